/* Client certificates from the local member, optionally with a user that has
 * only the stated access. Failures end the process. */
#ifndef CMD_SETUP_CERT_ISSUE_H
#define CMD_SETUP_CERT_ISSUE_H

#include "lib/base/buf.h"

struct credential_request {
    const char *user;
    int64_t lifetime_s;
    /* Comma-separated lists of the prefixes that the user may use, and of the
     * services that it may deploy. If both are NULL or "", the user must exist,
     * and keeps its roles. Otherwise it is created if necessary, and this
     * access replaces that of its earlier certificates. */
    const char *prefixes, *deploys;
    bool is_read_only; /* applies to the prefixes */
    /* The certificate that is renewed, which is empty for a further one. If it
     * is NULL, the new certificate takes the place of all the user's others. */
    const struct buf *old_cert;
};

struct credential {
    struct buf key, cert, trusted; /* PEM */
    struct buf endpoints;          /* the members' client URLs, with commas */
};

/* Certifies c->key, or a new key if that is empty, and fills the other
 * fields. */
void credential_issue(const struct credential_request *q, struct credential *c);
void credential_fini(struct credential *c);

#endif
