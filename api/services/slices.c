/* See slices.h. */

#include "api/services/slices.h"

#define SLICE_KEYS  2048        /* some half a millisecond of the loop */
#define SLICE_BYTES (512 << 10) /* of keys and values */

void api_slices_fini(struct api_slices *s)
{
    buf_fini(&s->next);
}

static bool has_begun(const struct api_slices *s)
{
    return s->next.size > 0;
}

bool api_slices_are_sorted(const struct api_slices *s)
{
    return s->asked.sort_target != KV_SORT_KEY ||
           s->asked.sort_order == KV_SORT_DESCEND;
}

/* How many items are wanted before they are sorted; 0: all.  A target without
 * an order sorts what the limit lets through, and one more, as in etcd. */
static int64_t limit_of(const struct api_slices *s)
{
    const struct kv_range_spec *a = &s->asked;
    if (a->limit <= 0 || !api_slices_are_sorted(s)) {
        return a->limit > 0 ? a->limit : 0;
    }
    const bool is_filtered =
        a->min_mod_revision != 0 || a->max_mod_revision != 0 ||
        a->min_create_revision != 0 || a->max_create_revision != 0;
    return a->sort_order != KV_SORT_NONE || is_filtered || a->limit == INT64_MAX
               ? 0
               : a->limit + 1;
}

static bool is_full(const struct api_slices *s)
{
    return limit_of(s) > 0 && s->items == limit_of(s);
}

void api_slices_bound(struct kv_range_spec *spec, bool sliced)
{
    spec->slice_keys = sliced ? SLICE_KEYS : 0;
    spec->slice_bytes = sliced ? SLICE_BYTES : 0;
}

/* Whoever has begun to gather sorts by himself. The first slice may be all
 * there is, and the store answers it as asked. */
static void unsort(const struct api_slices *s, struct kv_range_spec *spec)
{
    const int64_t limit = limit_of(s);
    if (api_slices_are_sorted(s)) {
        spec->sort_order = KV_SORT_NONE;
        spec->sort_target = KV_SORT_KEY;
        spec->keys_only =
            spec->keys_only && s->asked.sort_target != KV_SORT_VALUE;
    }
    spec->limit = limit == 0 ? 0 : limit - s->items;
    if (is_full(s)) { /* one item tells that there is more */
        spec->limit = 1;
        spec->keys_only = true;
    }
}

void api_slices_ask(struct api_call *c, struct api_slices *s,
                    void (*done)(struct kv_call *))
{
    c->range = (struct kv_range){.spec = s->asked};
    struct kv_range_spec *spec = &c->range.spec;
    api_slices_bound(spec, s->restarts <= 1);
    if (has_begun(s)) {
        spec->keys.key = buf_bytes(&s->next);
        spec->serializable = true; /* this replica has that revision */
        spec->revision =
            s->asked.revision > 0 ? s->asked.revision : s->header.revision;
    }
    if (has_begun(s) || s->restarts > 0) {
        unsort(s, spec);
    }
    api_submit_range(c, done);
}

bool api_slices_take(struct api_slices *s, struct kv_range_result *r,
                     const struct kv_header *header)
{
    if (!has_begun(s)) {
        s->header = *header;
    }
    s->more = s->more || r->more || (is_full(s) && r->items_count > 0);
    r->items_count = is_full(s) ? 0 : r->items_count;
    s->items += (int64_t)r->items_count;
    s->count += r->count;
    buf_clear(&s->next);
    buf_append(&s->next, r->next);
    return !has_begun(s);
}
