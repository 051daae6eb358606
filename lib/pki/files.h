/* The files in a machine's PKI directory. */
#ifndef LIB_PKI_FILES_H
#define LIB_PKI_FILES_H

#include <limits.h>
#include <sys/types.h>

#include "lib/base/buf.h"
#include "lib/base/fault.h"

#define PKI_KEY     "machine.key"
#define PKI_CERT    "machine.crt"
#define PKI_TRUSTED "ca.crt"
#define PKI_CA      "ca.key" /* members only: the key, then its certificates */
/* The members' enrollment addresses and client URLs, separated by commas. */
#define PKI_MEMBERS   "members"
#define PKI_ENDPOINTS "endpoints"
#define PKI_JOINING   "joining" /* this learner is to promote itself */
#define PKI_TOKEN     "token."  /* + ID: a token's record, to be registered */
/* The public half of a new recovery key, to be registered. */
#define PKI_RECOVERY "recovery.pub"
/* During a join: the CA that the token pins, and the self-signed certificate
 * that presents this machine's key. */
#define PKI_PINNED      "pinned.crt"
#define PKI_SELF_SIGNED "request.crt"

/* Returns `ret`, which is "" if the path is too long. */
char *pki_path(const char *dir, const char *name, char ret[PATH_MAX]);
bool pki_exists(const char *dir, const char *name);
/* Replaces the contents of `ret`, and puts a NUL after them. */
enum status pki_read(const char *dir, const char *name, struct buf *ret,
                     struct fault *reterr) MUST_USE;
/* Atomic and durable.  A file that already has these contents is left alone. */
enum status pki_write(const char *dir, const char *name, mode_t mode,
                      struct bytes contents, struct fault *reterr) MUST_USE;
/* A missing file is no error. */
enum status pki_delete(const char *dir, const char *name,
                       struct fault *reterr) MUST_USE;

#endif
