/* SHA-1 and SHA-256 through libcrypto's low-level functions.
 *
 * OpenSSL 3 deprecates them in favor of EVP, which does not fit here.  EVP
 * reads openssl.cnf, and fails if that selects no provider of the digest;
 * applying a log entry must give the same result on every member.  It also
 * allocates its state, and takes seven times as long for a short input. */

#define OPENSSL_SUPPRESS_DEPRECATED

#include "lib/base/hash/sha1.h"
#include "lib/base/hash/sha256.h"
#include "lib/base/must.h"

void sha1(struct bytes of, uint8_t ret[SHA1_SIZE])
{
    SHA_CTX state;
    must(SHA1_Init(&state) == 1);
    must(SHA1_Update(&state, of.data, of.size) == 1);
    must(SHA1_Final(ret, &state) == 1);
}

void sha256_init(struct sha256 *s)
{
    must(SHA256_Init(&s->state) == 1);
}

void sha256_add(struct sha256 *s, struct bytes more)
{
    must(SHA256_Update(&s->state, more.data, more.size) == 1);
}

void sha256_end(struct sha256 *s, uint8_t ret[SHA256_SIZE])
{
    must(SHA256_Final(ret, &s->state) == 1);
}

/* Avoids libcrypto's SHA256(), which uses EVP (see the top of this file). */
void sha256(struct bytes of, uint8_t ret[SHA256_SIZE])
{
    struct sha256 s;
    sha256_init(&s);
    sha256_add(&s, of);
    sha256_end(&s, ret);
}
