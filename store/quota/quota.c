/* Sets and removes quotas, and counts their usage (store-S25). */

#include "store/quota/quota.h"

#include "lib/kv/prefix.h"
#include "store/apply.h"
#include "store/mvcc/steps.h"
#include "store/quota/table.h"

bool store_has_quotas(const struct store *s)
{
    return quota_table(s).count > 0;
}

size_t store_quotas(const struct store *s, struct store_results *r,
                    const struct kv_quota **ret)
{
    const struct quota_table t = quota_table(s);
    struct kv_quota *list = arena_get(&r->arena, t.count * sizeof *list);
    for (size_t i = 0; i < t.count; i++) {
        list[i] = quota_table_at(&t, i);
    }
    *ret = list;
    return t.count;
}

struct kv_quota quota_covering(const struct store *s, struct bytes key)
{
    const struct quota_table t = quota_table(s);
    const size_t i = quota_table_find(&t, key);
    struct kv_quota quota = {.limit_bytes = 0};
    if (i < t.count) {
        quota = quota_table_at(&t, i);
        quota.prefix = BYTES_NONE;
    }
    return quota;
}

static enum status count_usage(const struct store *s, struct kv_quota *quota,
                               struct fault *reterr)
{
    scoped_arena arena = {0};
    const struct kv_keys keys = {quota->prefix,
                                 prefix_end(&arena, quota->prefix)};
    struct merge m = {0};
    bool found = true;
    enum status st =
        merge_open_on(&m, s, s->state.numbers.revision, &keys, &arena, reterr);
    while (st == ST_OK && found) {
        struct bytes key;
        struct version v;
        st = merge_next(&m, &found, &key, &v, reterr);
        quota->used_bytes += st == ST_OK && found ? quota_charge(key, &v) : 0;
    }
    merge_close(&m);
    return st;
}

enum status quota_apply(struct store *s, const struct kv_quota_change *change,
                        enum status *ret_outcome, struct fault *reterr)
{
    const struct quota_table t = quota_table(s);
    const size_t i = quota_table_find(&t, change->prefix);
    struct kv_quota quota = {change->prefix, change->limit_bytes, 0};
    if (i < t.count && quota_table_at(&t, i).prefix.size == quota.prefix.size) {
        quota.used_bytes = quota_table_at(&t, i).used_bytes;
        *ret_outcome = ST_OK;
        return quota_table_set(s, &quota, reterr);
    }
    *ret_outcome = quota.limit_bytes == 0                   ? ST_NOT_FOUND
                   : quota_table_overlaps(&t, quota.prefix) ? ST_QUOTA_NESTED
                   : t.count == KV_QUOTAS_MAX               ? ST_QUOTA_COUNT
                                                            : ST_OK;
    if (*ret_outcome != ST_OK) {
        return ST_OK;
    }
    const enum status st = count_usage(s, &quota, reterr);
    return st == ST_OK ? quota_table_set(s, &quota, reterr) : st;
}

static enum status account_change(const struct store *s, struct quota_growth *g,
                                  const struct mem_version *change,
                                  struct fault *reterr)
{
    const struct bytes key = change->key->key;
    if (quota_table_find(&g->table, key) == g->table.count) {
        return ST_OK;
    }
    struct version prev;
    bool found = false;
    const enum status st =
        find_live(s, key, change->v.mod_revision - 1, &found, &prev, reterr);
    if (st == ST_OK) {
        const uint64_t before = found ? quota_charge(key, &prev) : 0;
        const uint64_t after =
            change->v.tombstone ? 0 : quota_charge(key, &change->v);
        quota_growth_add(g, key, (int64_t)after - (int64_t)before);
    }
    return st;
}

enum status quota_account(struct store *s, struct fault *reterr)
{
    struct quota_growth g = {.table = quota_table(s),
                             .arena = &s->outcome_arena};
    if (g.table.count == 0) {
        return ST_OK;
    }
    const struct memtable *m = s->active;
    enum status st = ST_OK;
    for (size_t i = memtable_changes_from(m, s->state.numbers.revision);
         i < memtable_changes_count(m) && st == ST_OK; i++) {
        st = account_change(s, &g, memtable_change(m, i), reterr);
        st = st == ST_OK ? steps_pass(s, 1) : st;
    }
    if (st == ST_OK) {
        quota_growth_commit(&g, s);
    }
    return st;
}

enum status quota_recount(struct store *s, struct fault *reterr)
{
    struct buf saved = {0};
    buf_append(&saved, store_record(s, STORE_QUOTAS_RECORD));
    if (saved.size == 0) {
        buf_fini(&saved);
        return ST_OK;
    }
    const struct quota_table t = quota_table_of(buf_bytes(&saved));
    enum status outcome = t.count > 0 ? ST_OK : ST_INVALID;
    enum status st = store_raise_format(s, STORE_QUOTAS_FORMAT, reterr);
    if (st == ST_OK) {
        st = store_set_record(s, STORE_QUOTAS_RECORD, BYTES_NONE, reterr);
    }
    for (size_t i = 0; i < t.count && st == ST_OK && outcome == ST_OK; i++) {
        const struct kv_quota q = quota_table_at(&t, i);
        const struct kv_quota_change change = {q.prefix, q.limit_bytes};
        outcome = ST_INVALID;
        if (kv_quota_change_is_valid(&change)) {
            st = quota_apply(s, &change, &outcome, reterr);
        }
    }
    buf_fini(&saved);
    return st != ST_OK || outcome == ST_OK
               ? st
               : fault_set(reterr, ST_CORRUPT,
                           "the snapshot is damaged: its quotas cannot be "
                           "read; use another copy");
}
