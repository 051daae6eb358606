/* Certificates, keys and revocation lists in files, as people save them: DER,
 * or PEM with any line ends, indentation, byte order marks and text between the
 * blocks.  A file that cannot be used is refused with the cause. */
#ifndef LIB_NET_TLS_TLS_FILE_H
#define LIB_NET_TLS_TLS_FILE_H

#include <openssl/x509.h>
#include <stdbool.h>

#include "lib/base/fault.h"

/* Each returns at least one object, which the caller frees.  `what` names the
 * file's role in messages.
 *
 *   ST_INVALID  the file holds none, or a damaged one, or is too large
 *   others      it cannot be read                                          */
enum status tls_file_certificates(const char *path, const char *what,
                                  STACK_OF(X509) * *ret,
                                  struct fault *reterr) MUST_USE;
enum status tls_file_revocations(const char *path, STACK_OF(X509_CRL) * *ret,
                                 struct fault *reterr) MUST_USE;
/* The first key.  A certificate serves as a public key. */
enum status tls_file_key(const char *path, bool is_private, EVP_PKEY **ret,
                         struct fault *reterr) MUST_USE;

#endif
