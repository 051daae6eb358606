/* SHA-256 (FIPS 180-4), computed by libcrypto.  It cannot fail, allocates
 * nothing, and does not depend on OpenSSL's configuration. */
#ifndef LIB_BASE_HASH_SHA256_H
#define LIB_BASE_HASH_SHA256_H

#include <openssl/sha.h>

#include "lib/base/bytes.h"

#define SHA256_SIZE 32

/* Owns no memory, so it may be copied or abandoned at any point. */
struct sha256 {
    SHA256_CTX state;
};

void sha256_init(struct sha256 *s);
void sha256_add(struct sha256 *s, struct bytes more);
/* Writes the digest.  Afterwards only sha256_init() may be called on *s. */
void sha256_end(struct sha256 *s, uint8_t ret[SHA256_SIZE]);

/* The digest of one buffer. */
void sha256(struct bytes of, uint8_t ret[SHA256_SIZE]);

#endif
