#include "store/watch/prepared_events.h"

#include <stdlib.h>

#include "lib/base/must.h"
#include "store/mvcc/steps.h"

enum status event_of_change(const struct store *s, struct arena *a,
                            struct change *c, bool bare, struct kv_event *ret,
                            struct fault *reterr)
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
    const bool leaves_out =
        bare && v->pieced && v->value_size >= STORE_LARGE_MIN;
    return item_of_version(s, a, c->key, v,
                           (struct item_shape){.keys_only = leaves_out},
                           &ret->item, reterr);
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
    const enum status st =
        event_of_change(s, &r->arena, &c, true, &r->events[r->count], NULL);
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
