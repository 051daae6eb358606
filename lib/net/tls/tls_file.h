/* Reads certificates, keys and revocation lists from files. A file may be DER,
 * or PEM with any line endings, indentation, byte order marks and text between
 * the blocks. If a file cannot be used, the error states the cause. */
#ifndef LIB_NET_TLS_TLS_FILE_H
#define LIB_NET_TLS_TLS_FILE_H

#include <openssl/x509.h>

#include "lib/base/fault.h"

/* Each returns at least one object, which the caller frees.  `what` names the
 * file's role in messages.
 *
 *   ST_INVALID  the file has no object or a damaged one, or is too large
 *   others      it cannot be read                                          */
enum status tls_file_certificates(const char *path, const char *what,
                                  STACK_OF(X509) * *ret,
                                  struct fault *reterr) MUST_USE;
enum status tls_file_revocations(const char *path, STACK_OF(X509_CRL) * *ret,
                                 struct fault *reterr) MUST_USE;
/* Reads the file's first key. A public key may also come from a certificate. */
enum status tls_file_key(const char *path, bool is_private, EVP_PKEY **ret,
                         struct fault *reterr) MUST_USE;

#endif
