/* MD5, by which dpkg knows its files. It is no protection against anyone. */
#ifndef LIB_BASE_HASH_MD5_H
#define LIB_BASE_HASH_MD5_H

#include <openssl/evp.h>

#include "lib/base/bytes.h"

#define MD5_SIZE 16

/* Returns false if OpenSSL's configuration forbids MD5. */
static inline bool md5(struct bytes of, uint8_t ret[MD5_SIZE])
{
    return EVP_Digest(of.data, of.size, ret, NULL, EVP_md5(), NULL) == 1;
}

#endif
