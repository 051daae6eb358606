#include "cmd/history/event_window.h"

#include <stdlib.h>

#include "cmd/ctl/binary_data.h"
#include "cmd/history/trial_attributes.h"
#include "lib/base/array.h"

#define MARK_EVENTS 1024

/* A key that exists at the current point of the history. */
struct live_key {
    struct omap_node node;
    bool has_lease, has_events; /* in the window */
    uint8_t name[];
};

struct activity {
    struct omap_node node; /* the author */
    int64_t since_ns, last_ns;
};

struct reading {
    struct window_request request;
    struct event_window window;
    struct omap keys, authors;
    size_t before_count, after_count;
    /* The revision of every MARK_EVENTS-th event that before_count counts. */
    int64_t *marks;
    size_t marks_count, marks_capacity;
};

struct key_event key_event_of(const struct change *c)
{
    const bool is_put = c->event->type == MVCCPB__EVENT__EVENT_TYPE__PUT;
    struct key_event e = {.key = bytes_in(c->event->kv->key),
                          .author = c->author,
                          .revision = c->event->kv->mod_revision,
                          .time_ns = c->time_ns};
    if (is_put) {
        e.result = (struct key_version){c->event->kv, c->extra};
    }
    if (c->extra != NULL) {
        e.other_name =
            bytes_in(is_put ? c->extra->moved_from : c->extra->moved_to);
        e.is_along = c->extra->along != 0;
    }
    if (!e.is_along && key_is_in_stage(e.other_name)) {
        e.is_staged = true;
        e.other_name = BYTES_NONE;
    }
    return e;
}

struct key_version key_version_copy(struct arena *arena, struct key_version v)
{
    struct key_version copy = {0};
    if (v.kv != NULL) {
        Mvccpb__KeyValue *kv = arena_get(arena, sizeof *kv);
        *kv = (Mvccpb__KeyValue){.create_revision = v.kv->create_revision,
                                 .version = v.kv->version,
                                 .lease = v.kv->lease};
        copy.kv = kv;
    }
    if (v.extra != NULL) {
        Etcdserverpb__Extra *extra = arena_get(arena, sizeof *extra);
        *extra = (Etcdserverpb__Extra){
            .attrs = data_of(arena_copy(arena, bytes_in(v.extra->attrs))),
            .attrs_only = v.extra->attrs_only,
            .value_size = v.extra->value_size,
            .value_sum = v.extra->value_sum};
        copy.extra = extra;
    }
    return copy;
}

static void keep(struct event_window *w, struct key_event e)
{
    e.key = arena_copy(&w->arena, e.key);
    e.other_name = arena_copy(&w->arena, e.other_name);
    e.result = key_version_copy(&w->arena, e.result);
    array_grow(w->events, w->count, w->capacity);
    w->events[w->count++] = e;
}

/* An omitted event still keeps its author's burst going. */
static void track_author(struct reading *r, struct key_event *e)
{
    struct activity *a = (struct activity *)omap_find(&r->authors, e->author);
    if (a == NULL) {
        a = arena_get_zeroed(&r->window.arena, sizeof *a);
        a->node.key = arena_copy(&r->window.arena, e->author);
        (void)omap_insert(&r->authors, &a->node);
    }
    if (llabs(e->time_ns - a->last_ns) >= CHANGESET_PAUSE_NS) {
        a->since_ns = e->time_ns;
    }
    a->last_ns = e->time_ns;
    e->author = a->node.key;
    e->busy_since_ns = a->since_ns;
}

static void forget_key(struct reading *r, struct omap_node *node)
{
    omap_remove(&r->keys, node);
    free(node);
}

static bool is_overfull(const struct reading *r)
{
    return r->before_count > r->request.before_max;
}

/* Returns true if the event is needed. If a key gains a lease after an event
 * that was kept, that write and the key's deletion are needed too. */
static bool track_key(struct reading *r, const struct key_event *e)
{
    struct live_key *k = (struct live_key *)omap_find(&r->keys, e->key);
    const bool always_counts =
        e->is_along || bytes_equal(e->key, r->request.named);
    if (e->result.kv == NULL) {
        const bool is_needed = always_counts || k == NULL || k->has_events;
        if (k != NULL) {
            forget_key(r, &k->node);
        }
        return is_needed;
    }
    const bool has_lease = e->result.kv->lease != 0;
    if (k == NULL && !has_lease && is_overfull(r)) {
        return true; /* it is only counted */
    }
    if (k == NULL) {
        k = xcalloc(1, sizeof *k + e->key.size);
        memcpy(k->name, e->key.data, e->key.size);
        k->node.key = (struct bytes){k->name, e->key.size};
        (void)omap_insert(&r->keys, &k->node);
    }
    const bool is_needed =
        always_counts || !has_lease || (k->has_events && !k->has_lease);
    k->has_lease = has_lease;
    k->has_events |= is_needed;
    return is_needed;
}

/* Frees all but the window. */
static void reading_fini(struct reading *r)
{
    while (r->keys.count > 0) {
        forget_key(r, omap_first(&r->keys));
    }
    free(r->marks);
}

static void restart(struct reading *r)
{
    const struct window_request request = r->request;
    reading_fini(r);
    event_window_fini(&r->window);
    *r = (struct reading){.request = request, .window.end = request.now};
}

static bool visit(struct history *h, const struct change *c)
{
    struct reading *r = container_of(h, struct reading, request.history);
    struct key_event e = key_event_of(c);
    if (h->count == 0) {
        restart(r);
        r->window.start = e.revision;
        r->window.start_ns = e.time_ns;
    }
    const bool is_before = e.revision < r->request.first;
    if (e.revision > r->window.end) {
        return h->count <
               h->last; /* the count shows whether older events exist */
    }
    if (is_overfull(r) && !is_before) {
        return false;
    }
    if (e.revision > r->request.last &&
        ++r->after_count >= r->request.after_max) {
        r->window.end = e.revision;
    }
    track_author(r, &e);
    if (e.key.size == 0 || change_is_trial(c) || !track_key(r, &e)) {
        return true;
    }
    if (is_before && r->before_count++ % MARK_EVENTS == 0) {
        array_grow(r->marks, r->marks_count, r->marks_capacity);
        r->marks[r->marks_count++] = e.revision;
    }
    if (!is_overfull(r)) {
        keep(&r->window, e);
    }
    return true;
}

struct event_window event_window_read(const struct selection *s,
                                      struct window_request request)
{
    struct reading r = {.request = request};
    struct history *h = &r.request.history;
    h->visit = visit;
    history_read(s->from, s->end, request.now, h);
    if (is_overfull(&r)) {
        /* The history can only be read forwards, so begin again, further on. */
        h->after =
            r.marks[(r.before_count - request.before_max) / MARK_EVENTS] - 1;
        h->last = 0;
        r.request.before_max = SIZE_MAX;
        history_read(s->from, s->end, request.now, h);
    }
    if (h->count == 0) {
        restart(&r);
    }
    if (h->last == 0 || h->count < h->last) {
        r.window.start = h->after > 0 && h->from == 0 ? h->after + 1 : 0;
    }
    r.window.compacted = h->from;
    r.window.begins_in_gap = h->begins_in_gap;
    reading_fini(&r);
    return r.window;
}

void event_window_fini(struct event_window *w)
{
    free(w->events);
    arena_fini(&w->arena);
}
