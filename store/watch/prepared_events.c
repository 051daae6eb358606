#include "store/watch/prepared_events.h"

#include <stdlib.h>

#include "lib/base/must.h"
#include "lib/kv/links.h"
#include "store/mvcc/steps.h"

struct shared_value {
    struct omap_node node; /* its key is the value's list of chunks */
    struct bytes value;
};

enum status event_item_of(const struct store *s, struct arena *a,
                          struct omap *values, struct bytes key,
                          struct version v, struct kv_item *ret,
                          struct fault *reterr)
{
    const struct bytes chunks = v.value;
    const bool shares =
        v.pieced && kv_link_of(v.attrs, v.mod_revision).count > 1;
    struct omap_node *known = shares ? omap_find(values, chunks) : NULL;
    enum status st = known != NULL ? version_check(s, key, &v, reterr) : ST_OK;
    if (st == ST_OK) {
        st = item_of_version(s, a, key, &v,
                             (struct item_shape){.keys_only = known != NULL},
                             ret, reterr);
    }
    if (st == ST_OK && known != NULL) {
        ret->value = container_of(known, struct shared_value, node)->value;
    } else if (st == ST_OK && shares) {
        struct shared_value *first = arena_get(a, sizeof *first);
        *first = (struct shared_value){.node = {.key = arena_copy(a, chunks)},
                                       .value = ret->value};
        (void)omap_insert(values, &first->node);
    }
    return st;
}

enum status event_of_change(const struct store *s, struct arena *a,
                            struct omap *values, struct change *c, bool bare,
                            struct kv_event *ret, struct fault *reterr)
{
    struct version *v = &c->version;
    *ret = (struct kv_event){
        .type = v->tombstone ? KV_EVENT_DELETE : KV_EVENT_PUT,
        .groups_changed = v->groups_changed,
        .attrs_only = v->attrs_only,
        .along = v->along,
    };
    if (v->moved && v->tombstone) {
        ret->moved_to = v->other;
    } else if (v->moved) {
        ret->moved_from = v->other;
    }
    if (bare && v->pieced && v->value_size >= STORE_LARGE_MIN) {
        return item_of_version(s, a, c->key, v,
                               (struct item_shape){.keys_only = true},
                               &ret->item, reterr);
    }
    return event_item_of(s, a, values, c->key, *v, &ret->item, reterr);
}

static enum status add(const struct store *s, struct ready *r,
                       const struct mem_version *mv)
{
    const struct bytes key = mv->key->key;
    struct change c = {.key = key, .version = mv->v};
    if (r->count == 0 || bytes_compare(key, r->least) < 0) {
        r->least = key;
    }
    if (r->count == 0 || bytes_compare(key, r->greatest) > 0) {
        r->greatest = key;
    }
    r->whole = r->whole && !mv->v.pieced;
    const enum status st = event_of_change(s, &r->arena, &r->values, &c, true,
                                           &r->events[r->count], NULL);
    r->count++;
    return st == ST_OK ? steps_pass(s, 1) : st;
}

void ready_make(struct store *s)
{
    const struct memtable *m = s->active;
    const int64_t revision = s->state.numbers.revision;
    const size_t from = memtable_changes_from(m, revision);
    const size_t count = memtable_changes_count(m) - from;
    const struct hub *h = &s->hub;
    ready_free(s);
    if (count <= s->options.watch_changes_max ||
        (list_is_empty(&h->first) && list_is_empty(&h->ranges))) {
        return;
    }
    struct ready *r = xcalloc(1, sizeof *r);
    r->revision = revision;
    r->whole = true;
    r->events = arena_get(&r->arena, count * sizeof *r->events);
    s->ready = r;
    for (size_t i = 0; i < count; i++) {
        if (add(s, r, memtable_change(m, from + i)) != ST_OK) {
            ready_free(s); /* the normal delivery will report the error */
            return;
        }
    }
}

void ready_free(struct store *s)
{
    if (s->ready != NULL) {
        arena_fini(&s->ready->arena);
        free(s->ready);
        s->ready = NULL;
    }
}
