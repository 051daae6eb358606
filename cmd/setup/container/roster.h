/* The planned members of a cluster of containers, and requests to those that
 * wait on an empty volume (waiting_member.h). All containers have the same list
 * and secret in their environment. Failures of the settings end the process. */
#ifndef CMD_SETUP_CONTAINER_ROSTER_H
#define CMD_SETUP_CONTAINER_ROSTER_H

#include "cmd/local/local_machine.h"

#define ROSTER_MEMBERS "KEELFS_MEMBERS"
#define ROSTER_SECRET  "KEELFS_SETUP_SECRET"
#define ROSTER_MAX     16

/* Offsets from a member's client port. */
#define ROSTER_ENROLLMENT 2
#define ROSTER_WAITING    3

/* Long enough for the other members to be scheduled and started. */
#define ROSTER_TOKEN_TTL_S 86400

/* The timeout of a check of a running member, and the pause before the next
 * one. */
#define ROSTER_CHECK_MS 3000
#define ROSTER_POLL_MS  500

struct roster_member {
    char name[65], host[201];
    int64_t port;
};

struct roster {
    struct roster_member members[ROSTER_MAX];
    size_t count;
    char secret[257];
};

void roster_read(struct roster *r);
/* Finds a member. One that is not listed is assumed to have this member's
 * domain and port, because a running container keeps its old list when a
 * StatefulSet grows. */
struct roster_member roster_find(const struct roster *r, const char *name);
/* Finds the member that $ETCD_NAME or the host name names. */
const struct roster_member *roster_self(const struct roster *r);
/* Replaces the contents of `ret` with "host:port", and returns them. */
const char *roster_address(const struct roster_member *m, int64_t offset,
                           struct buf *ret);

/* Each of these returns ST_OK only if that member proves that it has the
 * secret, and is waiting. ST_DENIED means that its secret differs. */
enum status roster_probe(const struct roster *r, const struct roster_member *m,
                         struct fault *reterr) MUST_USE;
/* Makes the member create the cluster. */
enum status roster_create(const struct roster *r, const struct roster_member *m,
                          struct fault *reterr) MUST_USE;
/* Makes the member join through this process's member, with the token. */
enum status roster_invite(const struct roster *r, const struct roster_member *m,
                          const char *token, struct fault *reterr) MUST_USE;

/* Returns true if the member runs: its enrollment port responds. */
bool roster_is_serving(const struct roster_member *m);

#endif
