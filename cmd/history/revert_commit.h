/* Prints or carries out a revert's plan, for `revert` and `undo`. A key is
 * written only if it is still as planned. A failure ends the process. */
#ifndef CMD_HISTORY_REVERT_COMMIT_H
#define CMD_HISTORY_REVERT_COMMIT_H

#include "cmd/flags/args.h"
#include "cmd/history/revert_plan.h"

#define REVERTS_MAX 64 /* the most keys in one transaction */
/* If the revert is split into several transactions, this limits the total size
 * of the values in each. A larger value gets a transaction of its own. */
#define REVERT_BATCH_BYTES ((size_t)1 << 20)
/* Unless --command-timeout is given, each request may take this long, because
 * a value can have 256 MiB. */
#define REVERT_TIMEOUT_MS 120000

struct revert_result {
    size_t keys, transactions;
    int64_t revision;
};

/* Returns false if the plan may need several transactions. */
bool revert_fits_transaction(const struct revert_plan *plan);
/* Returns false if the changes do not fit into one transaction. */
bool revert_at_once(struct revert_plan *plan, struct revert_result *ret);
/* Marks the following writes as one revert, which `changes` lists as one row.
 */
void revert_set_author(const struct revert_plan *plan);
/* `advice` is the sentence that ends the message if the revert stops halfway.
 */
struct revert_result revert_in_batches(struct revert_plan *plan,
                                       const char *advice);

/* Ends a suggested command: appends the connection flags that were typed,
 * without the password, and the path. ETCDCTL_ENDPOINTS counts as typed,
 * because it may have been set for this command only. */
void revert_put_arguments(struct buf *to, const struct args *a,
                          const char *path);
const char *revert_verb(const struct revert_entry *e);
/* Prints a line for each key that would change, and returns their number. */
size_t revert_print_plan(const struct revert_plan *plan);
void revert_add_result(const struct revert_plan *plan, struct revert_result r);

#endif
