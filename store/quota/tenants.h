/* What limits the leases of a user whom quotas confine. */
#ifndef STORE_QUOTA_TENANTS_H
#define STORE_QUOTA_TENANTS_H

#include "store/auth.h"

/* The sum of the quotas on the keys that the caller may write, or 0 unless all
 * those keys have one. Lock records and single keys, such as an agent's report,
 * need none. */
uint64_t store_tenant_quota(const struct store *s,
                            const struct kv_caller *caller);
uint64_t store_leases_total(const struct store *s);
/* Counts the user's lock sessions or its other leases, by reading all leases.
 */
enum status store_tenant_leases(const struct store *s, struct bytes user,
                                bool for_locks, uint64_t *ret) MUST_USE;

#endif
