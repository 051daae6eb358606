/* Compares: a key, or every key of a range, against an operand. */

#include "lib/kv/compare.h"
#include "store/apply.h"
#include "store/mvcc/steps.h"

/* Compares the first `limit` keys; 0: all. *ret_more: there may be others. */
static enum status compare_first(const struct store *s,
                                 const struct kv_compare *c, int64_t revision,
                                 int64_t limit, struct arena *arena, bool *ret,
                                 bool *ret_more, struct fault *reterr)
{
    const struct kv_range_spec spec = {.keys = c->keys,
                                       .keys_only =
                                           c->target != KV_COMPARE_VALUE,
                                       .limit = limit,
                                       .count_bounded = limit > 0};
    struct kv_range_result found;
    const enum status st =
        range_run(s, &spec, revision, arena, false, &found, reterr);
    if (st != ST_OK) {
        return st;
    }
    *ret = found.items_count > 0 || compare_holds_absent(c);
    *ret_more =
        limit > 0 && found.items_count == (size_t)limit && c->keys.end.size > 0;
    enum status passed = ST_OK;
    for (size_t i = 0; i < found.items_count && *ret && passed == ST_OK; i++) {
        *ret = compare_holds(c, &found.items[i]);
        passed = steps_pass(s, 1);
    }
    return passed;
}

/* A compare that fails at an early key does not read the keys that follow. */
static enum status compare_one(const struct store *s,
                               const struct kv_compare *c, int64_t revision,
                               struct arena *arena, bool *ret,
                               struct fault *reterr)
{
    static const int64_t limits[] = {1, 64, 0};
    enum status st = ST_OK;
    bool more = true;
    *ret = true;
    for (size_t i = 0; i < count_of(limits) && st == ST_OK && *ret && more;
         i++) {
        st =
            compare_first(s, c, revision, limits[i], arena, ret, &more, reterr);
    }
    return st;
}

enum status compare_all(const struct store *s, const struct kv_compare *list,
                        size_t count, int64_t revision, bool *ret,
                        struct fault *reterr)
{
    struct arena arena = {0};
    enum status st = ST_OK;
    bool all = true;
    for (size_t i = 0; i < count && all && st == ST_OK; i++) {
        st = compare_one(s, &list[i], revision, &arena, &all, reterr);
        arena_clear(&arena);
    }
    arena_fini(&arena);
    *ret = all;
    return st;
}
