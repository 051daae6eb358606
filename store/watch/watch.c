/* Watching: taking watchers in and letting them go; deliver.c feeds them. */

#include <stdlib.h>

#include "lib/base/must.h"
#include "store/internal.h"
#include "store/mvcc/gaps.h"
#include "store/watch/difference.h"
#include "store/watch/events.h"
#include "store/watch/resume.h"
#include "store/watch/watcher.h"

void hub_init(struct hub *h, int64_t revision)
{
    *h = (struct hub){.delivered = revision, .told = revision};
    list_init(&h->ranges);
    list_init(&h->lockers);
    list_init(&h->first);
    list_init(&h->catching);
    list_init(&h->parked);
    list_init(&h->ended);
    list_init(&h->dead);
}

void hub_open(struct hub *h)
{
    h->closed = false;
    list_splice(&h->catching, &h->parked);
}

static void watcher_free(struct watcher *w)
{
    free((void *)(uintptr_t)w->keys.key.data);
    free((void *)(uintptr_t)w->keys.end.data);
    resume_reset(w);
    free(w);
}

static void free_list(struct list *l)
{
    struct list *node;
    while ((node = list_pop(l)) != NULL) {
        watcher_free(container_of(node, struct watcher, link));
    }
}

void hub_bury(struct hub *h)
{
    free_list(&h->dead);
}

void hub_fini(struct hub *h)
{
    struct hmap_node *node;
    if (h->ranges.next == NULL) {
        return; /* never initialised */
    }
    while ((node = hmap_any(&h->single)) != NULL) {
        hmap_remove(&h->single, node);
        watcher_free(container_of(node, struct watcher, node));
    }
    hmap_fini(&h->single);
    hmap_fini(&h->stems);
    free_list(&h->ranges);
    free_list(&h->first);
    free_list(&h->catching);
    free_list(&h->parked);
    free_list(&h->ended);
    free_list(&h->dead);
    difference_free(h->difference);
    quiet_clear(&h->quiet);
    arena_fini(&h->arena);
}

uint64_t watcher_hash(struct bytes key)
{
    return hash_bytes(key, UINT64_C(0x77617463686b6579));
}

static struct bytes own_copy(struct bytes b)
{
    if (b.size == 0) {
        return BYTES_NONE;
    }
    uint8_t *copy = xmalloc(b.size);
    memcpy(copy, b.data, b.size);
    return (struct bytes){copy, b.size};
}

/* A prefix of every key of the range, up to HUB_STEM_MAX bytes. */
static struct bytes stem_of(const struct kv_keys *k)
{
    size_t size = 0;
    while (!keys_unbounded(k) && size < k->key.size && size < k->end.size &&
           k->key.data[size] == k->end.data[size]) {
        size++;
    }
    if (size < k->key.size && size + 1 == k->end.size &&
        k->key.data[size] + 1 == k->end.data[size]) {
        size++; /* the range of a prefix */
    }
    return (struct bytes){k->key.data,
                          size < HUB_STEM_MAX ? size : HUB_STEM_MAX};
}

static void count_stem(struct hub *h, const struct watcher *w, int change)
{
    h->stem_counts[w->stem_size] += (uint32_t)change;
    for (size_t i = 0; i < w->stem_size && i < HUB_HEAD_MAX; i++) {
        h->head_counts[i][w->keys.key.data[i]] += (uint32_t)change;
    }
}

void watcher_leave(struct hub *h, struct watcher *w)
{
    if (w->place == PLACE_RANGE) {
        hmap_remove(&h->stems, &w->node);
        count_stem(h, w, -1);
        list_remove(&w->lock_link);
    }
    if (w->place == PLACE_SINGLE) {
        hmap_remove(&h->single, &w->node);
    } else {
        list_remove(&w->link);
    }
}

void watcher_enter_synced(struct hub *h, struct watcher *w)
{
    if (keys_single(&w->keys)) {
        w->place = PLACE_SINGLE;
        hmap_insert(&h->single, &w->node, watcher_hash(w->keys.key));
    } else {
        const struct bytes stem = stem_of(&w->keys);
        w->place = PLACE_RANGE;
        list_push(&h->ranges, &w->link);
        hmap_insert(&h->stems, &w->node, watcher_hash(stem));
        w->stem_size = stem.size;
        count_stem(h, w, 1);
        if (w->with_locks) {
            list_push(&h->lockers, &w->lock_link);
        }
    }
}

/* The others go on where they are, if this one begins before that. */
static void watcher_enter_first(struct hub *h, struct watcher *w)
{
    w->place = PLACE_FIRST;
    list_each (node, &h->first) {
        struct watcher *other = container_of(node, struct watcher, link);
        if (other->next_revision <= h->told) {
            other->next_revision = h->told + 1;
        }
    }
    if (w->next_revision <= h->told) {
        h->told = w->next_revision - 1;
    }
    list_push(&h->first, &w->link);
}

void watcher_enter_ended(struct hub *h, struct watcher *w, enum status why)
{
    w->place = PLACE_ENDED;
    w->why = why;
    list_push(&h->ended, &w->link);
}

/* Where it belongs by the revision that it wants next. */
static void watcher_enter(struct store *s, struct watcher *w)
{
    struct hub *h = &s->hub;
    const bool is_compacted = w->next_revision < store_compact_revision(s);
    resume_reset(w); /* it may come from a store with another horizon */
    w->tail = (struct tail){0};
    if (is_compacted && !resume_is_possible(s, w)) {
        watcher_enter_ended(h, w, ST_COMPACTED);
    } else if (!is_compacted && w->next_revision > h->delivered) {
        watcher_enter_synced(h, w);
    } else {
        w->place = PLACE_CATCHING;
        list_push(h->closed ? &h->parked : &h->catching, &w->link);
    }
}

/* Whether the watcher resumes after a revision that this store has skipped. */
static bool has_seen_lost_changes(const struct store *s, struct watcher *w)
{
    struct store_gap gap;
    if (w->next_revision > 1 && store_find_gap(s, w->next_revision - 1, &gap) &&
        w->next_revision < gap.to) {
        w->gap_end = gap.to;
    }
    return w->gap_end != 0;
}

void store_watch(struct store *s, struct kv_watch *watch)
{
    static const uint8_t zero[1] = {0};
    struct hub *h = &s->hub;
    const struct state_numbers *n = &s->state.numbers;
    struct watcher *w = xcalloc(1, sizeof *w);
    list_init(&w->link);
    list_init(&w->touched);
    w->watch = watch;
    w->prev_kv = watch->prev_kv;
    w->no_puts = watch->no_puts;
    /* Either way, only large values are left out here. */
    w->no_values = watch->no_values || watch->no_large_values;
    w->takes_medium_values = watch->no_large_values && !watch->no_values;
    w->with_locks = watch->with_locks && !keys_single(&watch->keys);
    w->splits = watch->splits && !w->with_locks && !watch->first;
    w->position = w->splits ? watch->position : 0;
    list_init(&w->lock_link);
    w->keys.key =
        own_copy(watch->keys.key.size > 0 ? watch->keys.key
                                          : (struct bytes){zero, sizeof zero});
    w->keys.end = own_copy(watch->keys.end);
    w->next_revision =
        watch->start_revision == 0 ? n->revision + 1 : watch->start_revision;
    watch->state = w;

    const bool empty = !keys_single(&w->keys) && !keys_unbounded(&w->keys) &&
                       bytes_compare(w->keys.end, w->keys.key) <= 0;
    if (empty) {
        watcher_enter_ended(h, w, ST_INVALID);
    } else if (!watch->first && has_seen_lost_changes(s, w)) {
        watcher_enter_ended(h, w, ST_COMPACTED);
    } else if (!watch->first || w->next_revision < n->compact_revision) {
        watcher_enter(s, w);
        w->tail.missing = w->with_locks ? 0 : watch->last;
    } else if (h->difference != NULL && w->next_revision <= h->told) {
        watcher_enter_ended(h, w, ST_COMPACTED); /* likewise, not told anew */
    } else {
        watcher_enter_first(h, w);
    }
}

enum status watcher_read(struct store *s, const struct watcher *w, int64_t last,
                         struct changes *ret, int64_t *ret_next)
{
    const struct changes_bounds bounds = {
        .keys = &w->keys,
        .with_locks = w->with_locks,
        .lists = w->no_values && !w->takes_medium_values,
        .yields_from = watcher_yields_from(&s->hub, w),
        .seen_max = s->options.watch_changes_max,
        .bytes_max = HUB_CATCH_UP_BYTES,
        .position = w->position,
        .split_count = w->splits ? HUB_SPLIT_EVENTS : 0,
        .split_bytes = HUB_SLICE_BYTES};
    return changes_read(s, w->next_revision, last, bounds, &s->hub.arena, ret,
                        ret_next, NULL);
}

enum status watcher_find_tail(struct store *s, struct watcher *w,
                              int64_t *ret_next)
{
    struct tail *t = &w->tail;
    const struct changes_bounds bounds = {
        .keys = &w->keys,
        .keys_only = true,
        .yields_from = t->until - t->span + 1,
        .seen_max = s->options.watch_changes_max,
        .bytes_max = HUB_SLICE_BYTES,
        .split_count = t->missing > HUB_SPLIT_EVENTS ? (size_t)t->missing
                                                     : HUB_SPLIT_EVENTS,
        .split_bytes = UINT64_MAX};
    struct changes found;
    int64_t next;
    if (t->until == 0) {
        t->until = s->hub.delivered;
        t->span = 1;
    }
    for (struct store_gap gap; store_find_gap(s, t->until, &gap);) {
        t->until = gap.from;
    }
    *ret_next = w->next_revision;
    const int64_t from = t->until - t->span + 1;
    if (from <= w->next_revision) {
        t->span /= 2;
        t->missing = t->span == 0 ? 0 : t->missing; /* all is needed */
        return ST_OK;
    }
    const enum status st = changes_read(s, from, t->until, bounds,
                                        &s->hub.arena, &found, &next, NULL);
    if (st != ST_OK) {
        return st;
    }
    /* The read of a single revision ends early only if it has found enough. */
    if (next <= t->until && t->span > 1) {
        t->span /= 2; /* too much for one slice */
    } else if (found.count >= t->missing) {
        *ret_next = found.list[found.count - t->missing].version.mod_revision;
        t->missing = 0;
    } else {
        t->missing -= found.count;
        t->until = from - 1;
        t->span *= found.seen <= bounds.seen_max / 2 &&
                           found.bytes <= bounds.bytes_max / 2 &&
                           (size_t)t->span < bounds.seen_max
                       ? 2
                       : 1;
    }
    return ST_OK;
}

/* The watcher is nobody's any more. */
void watcher_discard(struct hub *h, struct watcher *w)
{
    w->watch->state = NULL;
    w->watch = NULL;
    watcher_leave(h, w);
    if (h->delivering) {
        list_push(&h->dead, &w->link);
    } else {
        watcher_free(w);
    }
}

void store_unwatch(struct store *s, struct kv_watch *watch)
{
    if (watch->state != NULL) {
        watcher_discard(&s->hub, watch->state);
    }
}

int64_t store_watched(const struct store *s, const struct kv_watch *watch)
{
    const struct watcher *w = watch->state;
    must(!s->hub.delivering);
    if (w == NULL) {
        return 0; /* it has ended */
    }
    switch (w->place) {
    case PLACE_SINGLE:
    case PLACE_RANGE:
        return s->hub.delivered;
    case PLACE_FIRST:
        return s->hub.told;
    case PLACE_CATCHING:
    case PLACE_ENDED:
        break;
    }
    return w->next_revision - 1;
}

struct store_watches {
    struct list all; /* each wants next_revision first */
    struct list first;
    struct list ended;
    int64_t delivered; /* those that want what follows this have all before */
    int64_t told;      /* likewise, those that are first */
    struct difference *difference; /* for these; NULL: history, or nothing */
};

/* One that waits for a later revision goes on waiting for it. */
static void detach(struct store_watches *to, struct watcher *w)
{
    if (w->next_revision <= to->delivered) {
        w->next_revision = to->delivered + 1;
    }
    w->place = PLACE_CATCHING;
    list_push(&to->all, &w->link);
}

struct store_watches *store_take_watches(struct store *s,
                                         struct store_comparison *c)
{
    struct hub *h = &s->hub;
    struct store_watches *take = xmalloc(sizeof *take);
    must(!h->delivering);
    *take = (struct store_watches){.delivered = h->delivered,
                                   .told = h->told,
                                   .difference =
                                       c != NULL ? comparison_take(c) : NULL};
    list_init(&take->all);
    list_init(&take->ended);
    list_init(&take->first);
    list_splice(&take->first, &h->first);
    struct hmap_node *node;
    while ((node = hmap_any(&h->single)) != NULL) {
        struct watcher *w = container_of(node, struct watcher, node);
        watcher_leave(h, w);
        detach(take, w);
    }
    while (!list_is_empty(&h->ranges)) {
        struct watcher *w = container_of(h->ranges.next, struct watcher, link);
        watcher_leave(h, w);
        detach(take, w);
    }
    hub_open(h);
    list_splice(&take->all, &h->catching);
    list_splice(&take->ended, &h->ended);
    return take;
}

/* Those that are first: history has what they want, or the difference has. */
static void take_first(struct store *s, struct store_watches *take)
{
    struct hub *h = &s->hub;
    const int64_t compacted = s->state.numbers.compact_revision;
    h->told = take->told;
    if (take->told + 1 >= compacted || list_is_empty(&take->first)) {
        list_splice(&h->first, &take->first);
        return;
    }
    if (take->difference != NULL) {
        must(take->difference->from == take->told &&
             take->difference->at == compacted);
        h->difference = take->difference;
        take->difference = NULL;
        list_splice(&h->first, &take->first);
        return;
    }
    struct list *link;
    while ((link = list_pop(&take->first)) != NULL) {
        watcher_enter_ended(h, container_of(link, struct watcher, link),
                            ST_COMPACTED);
    }
}

void store_give_watches(struct store *s, struct store_watches *take)
{
    struct hub *h = &s->hub;
    struct list *link;
    const int64_t compacted = s->state.numbers.compact_revision;
    must(!h->delivering && h->difference == NULL);
    take_first(s, take);
    /* Those that have all up to there go on together, if history lets them. */
    if (take->delivered < h->delivered && take->delivered + 1 >= compacted) {
        h->delivered = take->delivered;
    }
    while ((link = list_pop(&take->all)) != NULL) {
        watcher_enter(s, container_of(link, struct watcher, link));
    }
    list_splice(&h->ended, &take->ended);
    difference_free(take->difference);
    free(take);
}
