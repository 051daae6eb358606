/* Reports when the certificates of a `struct tls` expire. */
#ifndef LIB_NET_TLS_TLS_EXPIRY_H
#define LIB_NET_TLS_TLS_EXPIRY_H

#include "lib/net/tls/tls.h"

enum tls_kind { TLS_LEAF, TLS_CHAIN, TLS_CA };

struct tls_expiry {
    enum tls_kind kind;
    int index; /* position in its file, from 0 */
    const char *file;
    char subject[160];                 /* printable ASCII, as in RFC 2253 */
    int64_t not_before_s, not_after_s; /* Unix time; 0: unreadable */
};

/* Visits each certificate that a new session would use, so changed files are
 * read first.  The system's CAs are left out.  *e is borrowed for the call. */
void tls_expiry_each(struct tls *t,
                     void (*visit)(void *arg, const struct tls_expiry *e),
                     void *arg);

/* Returns true if the certificate has expired, or is in the last fifth of its
 * lifetime and has less than 30 days left.  A certificate that is renewed after
 * two thirds of its lifetime never reaches that point. */
bool tls_expiry_is_near(const struct tls_expiry *e, int64_t now_s);

#endif
