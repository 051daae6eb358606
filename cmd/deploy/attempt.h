/* The writes that `keelfs deploy` makes to the store in one deployment attempt.
 * It holds the key `trial` under a lease, as a lock, and each write succeeds
 * only while it still holds that key (invariant cmd-D1 in README.md). */
#ifndef CMD_DEPLOY_ATTEMPT_H
#define CMD_DEPLOY_ATTEMPT_H

#include "admin/deploy/records.h"
#include "cmd/service/lease_keeper.h"

struct attempt {
    struct trial trial;
    int64_t revision; /* the revision at which the release became stable */
    bool is_lost;     /* the lease has expired, or cannot be renewed */

    /* The fields below are private to attempt.c. */
    struct service *service;
    struct bytes trial_key, release_key, own_key;
    struct lease_keeper lease;
    int64_t lease_id; /* it stays set when the lease ends */
    int64_t trial_revision;
    /* This attempt was the first to store the release's archive. */
    bool owns_archive;
    struct arena arena;
};

/* Grants a lease and creates the key `trial`. Returns ST_BUSY if another
 * deployer holds that key. Call attempt_end() even after a failure. */
enum status attempt_begin(struct attempt *t, struct service *c,
                          const char *release, struct fault *reterr) MUST_USE;
/* Stores the archive, unless an intact copy is stored already. */
enum status attempt_upload(struct attempt *t, struct bytes archive,
                           struct fault *reterr) MUST_USE;
/* Records the attempt in the key `attempt`, which only a commit deletes, and
 * with its message in a key that outlasts later attempts. `error` is the reason
 * why it has failed, or "" at its beginning. */
enum status attempt_record(struct attempt *t, const char *message,
                           const char *error, struct fault *reterr) MUST_USE;
/* Begins the deployment's next step, in which `machines` run the release. */
enum status attempt_advance(struct attempt *t, struct bytes machines,
                            struct fault *reterr) MUST_USE;
/* Writes the release's ID to the key `stable`, deletes `trial` and `attempt`,
 * and prunes old releases, all in one transaction. An empty message leaves the
 * release's message as it is. ST_TIMEOUT: the outcome is
 * unknown. */
enum status attempt_commit(struct attempt *t, const char *message,
                           struct fault *reterr) MUST_USE;
/* Revokes the lease, and deletes an archive that only this attempt needed.
 * Returns false if the cluster did not respond. */
bool attempt_end(struct attempt *t);

/* Sets and returns the error that means that the attempt no longer holds the
 * key `trial`. */
enum status attempt_lost(struct fault *reterr) MUST_USE;

#endif
