/* Prefix quotas in the replicated state (store-S25, store-S26). */
#ifndef STORE_QUOTA_QUOTA_H
#define STORE_QUOTA_QUOTA_H

#include "lib/kv/quota.h"
#include "store/store.h"

#define STORE_QUOTAS_RECORD "quotas"
#define STORE_QUOTAS_FORMAT 5

/* The change must be valid. The command's outcome is one of:
 *   ST_QUOTA_NESTED  another quota covers the prefix or lies below it
 *   ST_QUOTA_COUNT   there are KV_QUOTAS_MAX quotas already
 *   ST_NOT_FOUND     the prefix has no quota to remove */
void store_encode_quota(const struct store_stamp *stamp,
                        const struct kv_quota_change *change, struct buf *to);

bool store_has_quotas(const struct store *s);
/* Lists the quotas in order of their prefixes, which are borrowed until the
 * next apply. Returns their number. */
size_t store_quotas(const struct store *s, struct store_results *r,
                    const struct kv_quota **ret);
/* Whether a transaction whose only change is this put would now be refused. */
bool store_put_exceeds_quota(const struct store *s, const struct kv_put *put);

/* --- for the store itself; a failure means that the store is broken --- */

/* Returns kv_range_result.quota for the key. */
struct kv_quota quota_covering(const struct store *s, struct bytes key);
/* Applies the command. A new quota reads every key below its prefix. */
enum status quota_apply(struct store *s, const struct kv_quota_change *change,
                        enum status *ret_outcome,
                        struct fault *reterr) MUST_USE;
/* Sets *ret_fits to whether the validated transaction may run. If not, discards
 * the chunks that were uploaded for it. */
struct path;
enum status quota_admit(struct store *s, const struct path *path,
                        bool *ret_fits, struct fault *reterr) MUST_USE;
/* Adds the changes of the newest revision to the usage. Must be the last part
 * of each command that creates a revision (store-S17). */
enum status quota_account(struct store *s, struct fault *reterr) MUST_USE;
/* Validates a record from a snapshot file and counts its usage again, because
 * etcd may have changed the file's keys. */
enum status quota_recount(struct store *s, struct fault *reterr) MUST_USE;

#endif
