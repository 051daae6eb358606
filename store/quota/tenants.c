#include "store/quota/tenants.h"

#include "lib/base/codec.h"
#include "lib/kv/locks.h"
#include "lib/kv/prefix.h"
#include "store/auth_check.h"
#include "store/lease.h"
#include "store/quota/table.h"

/* Adds the quotas from position *next on that cover the span. Returns false if
 * a part of it has none. */
static bool add_span(const struct quota_table *t, const struct auth_span *span,
                     size_t *next, uint64_t *sum)
{
    scoped_arena arena = {0};
    bool is_covered = false;
    size_t i = quota_table_find(t, span->from);
    while (i < t->count && !is_covered) {
        const struct kv_quota q = quota_table_at(t, i);
        const struct bytes end = prefix_end(&arena, q.prefix);
        *sum += i < *next                    ? 0
                : q.limit_bytes < UINT32_MAX ? q.limit_bytes
                                             : UINT32_MAX;
        *next = i + 1;
        is_covered = keys_unbounded(&(struct kv_keys){q.prefix, end}) ||
                     (!span->open && bytes_compare(span->to, end) <= 0);
        i = quota_table_find(t, end) == i + 1 ? i + 1 : t->count;
    }
    return is_covered;
}

uint64_t store_tenant_quota(const struct store *s,
                            const struct kv_caller *caller)
{
    const struct quota_table t = quota_table(s);
    if (t.count == 0 || store_trust(s, caller) != STORE_TRUST_WRITER) {
        return 0;
    }
    const struct auth_spans *spans = auth_writable(s, caller->user);
    uint64_t sum = 0;
    for (size_t i = 0, next = 0; i < spans->count; i++) {
        const struct auth_span *span = &spans->list[i];
        const bool is_locks = !span->open &&
                              bytes_compare(span->from, KV_LOCKS.key) >= 0 &&
                              bytes_compare(span->to, KV_LOCKS.end) <= 0;
        const bool is_one_key = !span->open &&
                                span->to.size == span->from.size + 1 &&
                                span->to.data[span->from.size] == 0 &&
                                bytes_starts_with(span->to, span->from);
        if (!add_span(&t, span, &next, &sum) && !is_locks && !is_one_key) {
            return 0;
        }
    }
    return sum;
}

uint64_t store_leases_total(const struct store *s)
{
    return s->state.numbers.leases_count;
}

enum status store_tenant_leases(const struct store *s, struct bytes user,
                                bool for_locks, uint64_t *ret)
{
    const struct lease_owner owner = lease_owner_of(user);
    uint8_t from[LEASE_NAME_SIZE];
    struct lease_scan scan = {0};
    lease_name_write(from, 1);
    enum status st =
        lease_scan_open(&scan, s, (struct bytes){from, sizeof from}, NULL);
    *ret = 0;
    while (st == ST_OK) {
        struct lease_row row;
        struct bytes name;
        bool found;
        st = lease_scan_next(&scan, &found, &name, &row, NULL);
        if (st != ST_OK || !found) {
            break;
        }
        if (name.size <= LEASE_NAME_SIZE) {
            *ret += row.for_locks == for_locks &&
                    lease_owner_is(&row.owner, &owner);
        } else if (get_u64_be(name.data) != UINT64_MAX) { /* skip its keys */
            lease_name_write(from, (int64_t)(get_u64_be(name.data) + 1));
            st =
                lease_scan_seek(&scan, (struct bytes){from, sizeof from}, NULL);
        }
    }
    lease_scan_close(&scan);
    return st;
}
