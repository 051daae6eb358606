/* Compares: a key, or every key of a range, against an operand. */

#include "lib/kv/compare.h"
#include "store/apply.h"
#include "store/mvcc/steps.h"

#define SLICE_KEYS_MAX 4096
#define SLICE_BYTES    (1 << 20)

/* Reads the keys in slices of growing size. A compare that fails at an early
 * key thus reads no more, and a large range is never in memory as a whole. */
static enum status compare_one(const struct store *s,
                               const struct kv_compare *c, int64_t revision,
                               struct arena *arena, bool *ret,
                               struct fault *reterr)
{
    struct kv_range_spec spec = {.keys = c->keys,
                                 .keys_only = c->target != KV_COMPARE_VALUE,
                                 .slice_keys = 1,
                                 .slice_bytes = SLICE_BYTES};
    struct kv_range_result found;
    struct buf next = {0};
    bool has_keys = false;
    enum status st;
    *ret = true;
    while ((st = range_run(s, &spec, revision, arena, false, &found, reterr)) ==
           ST_OK) {
        has_keys |= found.items_count > 0;
        for (size_t i = 0; i < found.items_count && *ret && st == ST_OK; i++) {
            *ret = compare_holds(c, &found.items[i]);
            st = steps_pass(s, 1);
        }
        if (st != ST_OK || !*ret || found.next.size == 0) {
            break;
        }
        buf_clear(&next);
        buf_append(&next, found.next);
        arena_clear(arena);
        spec.keys.key = buf_bytes(&next);
        spec.slice_keys *= spec.slice_keys < SLICE_KEYS_MAX ? 64 : 1;
    }
    buf_fini(&next);
    *ret = *ret && (has_keys || compare_holds_absent(c));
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
