/* Limits on what a read-only user adds to the store: lock records and leases
 * (lib/kv/locks.h has the numbers).
 *
 * Each member applies the limits to the requests that it proposes, counting
 * only the requests since it started. The counts are not part of the replicated
 * state, and need no data format. A user can exceed the limits by the requests
 * that are in flight, whose number the rate limit bounds. */
#ifndef NODE_REPLICA_READER_LIMITS_H
#define NODE_REPLICA_READER_LIMITS_H

#include "lib/base/omap.h"
#include "store/auth.h"

/* A "reader" is a read-only user. A zeroed struct is empty. */
struct reader_limits {
    struct omap readers; /* the read-only users, by name */
    /* When the map reaches this size, idle users are removed from it. */
    size_t sweep_at;
};

void reader_limits_fini(struct reader_limits *l);

/* The longest TTL of a read-only user's lease. A member that restarts forgets
 * which leases count against a user's limit. Within this time, each of them
 * either expires or is renewed, and a renewal makes the member count it
 * again. */
#define READER_TTL_MAX_S 3600

/* These charge a read-only user's request against the limits. For other callers
 * they just return ST_OK.
 *   ST_TOO_MANY    the user writes too fast, and may retry
 *   ST_LOCK_LIMIT  the user holds too many locks or leases */
enum status reader_limits_txn(struct reader_limits *l, struct store *s,
                              const struct kv_txn *txn, uint64_t entry_bytes,
                              int64_t now_ns) MUST_USE;
enum status reader_limits_grant(struct reader_limits *l, struct store *s,
                                const struct kv_caller *caller, int64_t id,
                                int64_t now_ns) MUST_USE;
/* Counts a renewed lease against the user's limit. A renewal is not
 * rate-limited, so this never returns ST_TOO_MANY. */
enum status reader_limits_renew(struct reader_limits *l, struct store *s,
                                const struct kv_caller *caller, int64_t id,
                                int64_t now_ns) MUST_USE;

/* Limits the leases of a user whose writable keys all have quotas. These are
 * counted in the store, so a restart changes nothing. Returns ST_QUOTA if the
 * user has too many. */
enum status reader_limits_tenant_grant(struct reader_limits *l, struct store *s,
                                       const struct kv_lease *grant,
                                       int64_t now_ns) MUST_USE;

#endif
