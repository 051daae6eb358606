/* Compares: a key, or every key of a range, against an operand. */

#include "lib/kv/compare.h"
#include "store/apply.h"
#include "store/mvcc/steps.h"

static enum status compare_one(const struct store *s,
                               const struct kv_compare *c, int64_t revision,
                               struct arena *arena, bool *ret,
                               struct fault *reterr)
{
    /* "Nothing is there" fails at the first key, however many follow. */
    const bool absence =
        (c->target == KV_COMPARE_CREATE || c->target == KV_COMPARE_VERSION) &&
        c->result == KV_COMPARE_EQUAL && c->number == 0;
    const struct kv_range_spec spec = {.keys = c->keys,
                                       .keys_only =
                                           c->target != KV_COMPARE_VALUE,
                                       .limit = absence ? 1 : 0,
                                       .count_bounded = absence};
    struct kv_range_result found;
    const enum status st =
        range_run(s, &spec, revision, arena, false, &found, reterr);
    if (st != ST_OK) {
        return st;
    }
    *ret = found.items_count > 0 || compare_holds_absent(c);
    enum status passed = ST_OK;
    for (size_t i = 0; i < found.items_count && *ret && passed == ST_OK; i++) {
        *ret = compare_holds(c, &found.items[i]);
        passed = steps_pass(s, 1);
    }
    return passed;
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
