/* The part of `keelfs recover` that opens the member's data. It runs the member
 * in this process, without mounts and ports, so no setting is left behind. */
#ifndef CMD_SERVER_RECOVERY_H
#define CMD_SERVER_RECOVERY_H

#include "lib/base/buf.h"
#include "lib/base/fault.h"

struct recovery;

/* Reads the server's flags and the environment, as `keelfs server` does. The
 * result lives until the process exits. */
enum status recovery_new(int argc, char *const *argv, struct recovery **ret,
                         struct fault *reterr) MUST_USE;
const char *recovery_data_dir(const struct recovery *r);
/* Returns the backup directory if it exists, or else the data directory. */
const char *recovery_snapshot_dir(const struct recovery *r);

/* Changes nothing, and works while the server runs. Appends a line for each of
 * the other members. `snapshot` is the file to be saved, or "" for none.
 * `switched_off` lists members' names, and is borrowed until the process exits.
 *   ST_EXISTS  a quorum is reachable */
enum status recovery_check(struct recovery *r, const char *snapshot,
                           const char *switched_off, struct buf *ret_others,
                           struct fault *reterr) MUST_USE;

/* Prevents a recovery of the other running members. Call it before the stop. */
enum status recovery_claim(struct recovery *r, struct fault *reterr) MUST_USE;
/* Undoes that after a failure. Returns false if they are removed already. */
bool recovery_cancel(struct recovery *r);

/* Makes the stopped member a single-node cluster, and saves all that it has
 * before any client can change it. Then raises its revision. *ret_revision is 0
 * if the member could not start, or that has failed. Otherwise a failure
 * concerns only the snapshot. */
enum status recovery_run(struct recovery *r, const char *snapshot,
                         int64_t *ret_revision, struct fault *reterr) MUST_USE;

/* In a cluster with a witness, these append sentences: on the revisions that a
 * recovery loses, after recovery_check() or recovery_run(); and on what has
 * become of the witness, after recovery_run(). */
void recovery_describe_loss(const struct recovery *r, struct buf *to);
void recovery_describe_witness(const struct recovery *r, struct buf *to);

#endif
