/* The state of the enrollment thread, and the functions that its files share.
 * Each of them may block. */
#ifndef CMD_SERVER_ENROLL_AGENT_H
#define CMD_SERVER_ENROLL_AGENT_H

#include "cmd/server/enroll/registry.h"
#include "cmd/server/options/server_options.h"
#include "lib/pki/files.h"

struct agent {
    const struct server_options *options;
    const char *dir;
    struct registry *registry;
    struct server_tls *tls;

    /* From the files. */
    struct pki_ca *ca;
    char id[PKI_ID_SIZE], key[PKI_KEY_SIZE];
};

/* --- identity.c: this member's files --- */

/* Reads them, and rewrites the CA list and the certificate if they are out of
 * date. */
enum status identity_refresh(struct agent *a, struct fault *reterr) MUST_USE;
/* Stores and frees `ca`, and refreshes. */
enum status identity_replace_ca(struct agent *a, struct pki_ca *ca,
                                struct fault *reterr) MUST_USE;

/* --- machines.c --- */

/* The member that a machine's record describes; ST_NOT_FOUND if none. */
enum status machine_member(struct agent *a, const struct buf *record,
                           struct registry_member *ret) MUST_USE;
/* The same, but ST_NOT_FOUND if that member is another machine's.  Needs a
 * quorum. */
enum status machine_own_member(struct agent *a, const struct buf *record,
                               struct registry_member *ret) MUST_USE;
/* Sets the fields "members" and "endpoints". */
enum status machine_addresses(struct agent *a, struct buf *to) MUST_USE;
/* Also removes its member and its token.  It need not exist. */
enum status machine_remove(struct agent *a, const char *id) MUST_USE;

/* --- reconcile.c --- */

struct generations {
    int64_t oldest, newest;   /* 0: there are no records */
    char hash[PKI_HASH_SIZE]; /* of the newest */
};
enum status reconcile_generations(struct agent *a,
                                  struct generations *ret) MUST_USE;
enum status reconcile_publish_ca(struct agent *a,
                                 const struct pki_ca *ca) MUST_USE;
/* Makes this member's files and its record agree with the registry.  The fault
 * is set only for errors in files. */
enum status reconcile_self(struct agent *a, struct fault *reterr) MUST_USE;
/* Deletes expired tokens, and the records of removed members that are no longer
 * needed. */
enum status reconcile_cluster(struct agent *a) MUST_USE;
/* Asks the other members for the CA with that hash or, if it is NULL, for any
 * newer one.  ST_MEMBER_NOT_FOUND: this member was removed. */
enum status reconcile_fetch_ca(struct agent *a, const char *hash,
                               struct fault *reterr) MUST_USE;

/* --- the operations of the enrollment port --- */

struct operation {
    char name[32];
    char key[PKI_KEY_SIZE]; /* that the caller owns; "": none */
    struct buf request, response;
    struct buf machine; /* the caller's record, if the operation needs one */
    struct fault why;   /* "": the text of the status */
};

/* operations.c: checks access, and runs it. */
enum status operation_run(struct agent *a, struct operation *op) MUST_USE;

#define OPERATION(name)                                                        \
    enum status operation_##name(struct agent *a, struct operation *op) MUST_USE
/* admission.c */
OPERATION(join);
OPERATION(token_create);
OPERATION(token_list);
OPERATION(token_revoke);
/* machines.c */
OPERATION(leave);
OPERATION(machine_list);
OPERATION(machine_remove);
/* issuance.c */
OPERATION(renew);
OPERATION(issue);
OPERATION(ca_key);
OPERATION(rotate_begin);
OPERATION(rotate_finish);

/* issuance.c: adds to the response what that machine needs in its directory.
 * It gets a certificate unless the request has one that is current. */
enum status issuance_equip(struct agent *a, struct operation *op,
                           const char *id) MUST_USE;

#endif
