/* Clients that watch, as etcd's own does (etcd-surface 1.5): each begins
 * anywhere in history, at any member, and when its watch ends, by itself or by
 * the member's end, asks the same or another member for what follows the last
 * that it knows.  It knows of events, and of moments when it was told that it
 * has everything up to a revision (a bookmark).  What it saw in all must be
 * what the final history has for it: nothing missing, doubled, invented or out
 * of order, no revision split, and the value before each change right where it
 * was asked for.  Only a compaction may come in between, and only where it says
 * so.
 */

#include "lib/base/hmap.h"
#include "lib/base/must.h"
#include "tests/sim/internal.h"

#define MARK_NS (300 * MS)

static void act(struct sim *s, struct event *e);

static void on_events(struct kv_watch *kw, const struct kv_event *events,
                      size_t count, struct kv_header header)
{
    struct watcher *w = container_of(kw, struct watcher, watch);
    (void)header;
    for (size_t i = 0; i < count; i++) {
        const struct change c = change_of(&events[i], i + 1 == count);
        if (c.revision < w->next_revision) {
            sim_fail(w->sim, "watcher %u was given revision %lld again",
                     w->number, (long long)c.revision);
        }
        if (c.revision <= w->progress) {
            sim_fail(w->sim,
                     "watcher %u got revision %lld after a bookmark at %lld",
                     w->number, (long long)c.revision, (long long)w->progress);
        }
        if (c.is_last) {
            w->next_revision = c.revision + 1;
        }
        changes_add(&w->seen, c);
    }
}

/* The member says how far it has told everything. */
static void mark(struct watcher *w)
{
    struct kv *kv = replica_kv(w->member->replica);
    const int64_t told = kv_watched(kv, &w->watch);
    struct kv_status status;
    kv_status(kv, &status);
    w->kept_up = told >= status.header.revision;
    if (told >= w->next_revision) {
        w->next_revision = told + 1;
    }
}

static void on_end(struct kv_watch *kw, enum status why,
                   int64_t compact_revision)
{
    struct watcher *w = container_of(kw, struct watcher, watch);
    struct sim *s = w->sim;
    if (why == ST_COMPACTED) {
        if (compact_revision > s->compact_asked ||
            compact_revision != store_compact_revision(w->member->store) ||
            w->next_revision >= compact_revision) {
            sim_fail(s,
                     "watcher %u at %lld was told that all below %lld is gone; "
                     "nobody compacted beyond %lld",
                     w->number, (long long)w->next_revision,
                     (long long)compact_revision, (long long)s->compact_asked);
        } else if (w->kept_up && !w->moved) {
            sim_fail(s,
                     "watcher %u kept up, and was ended as compacted at %lld",
                     w->number, (long long)compact_revision);
        }
        if (w->moved) {
            sim_count(s, SIM_FAULT_WATCH_CUT_OFF);
        }
        w->compacted = compact_revision;
    } else if (why != ST_STOPPED) {
        sim_fail(s, "watcher %u ended: %s", w->number, status_name(why));
    }
    w->member = NULL;
}

static bool is_for(const struct watcher *w, const struct change *c)
{
    return w->key == KEYS || w->key == c->key;
}

static void check_prev(struct watcher *w, const struct change *c,
                       const struct changes *all)
{
    int64_t mod;
    const uint64_t was = value_at(all, c->key, c->revision - 1, &mod);
    const bool may_be_gone = c->revision <= w->sim->compact_asked;
    if (c->key < KEYS && w->watch.prev_kv && c->prev != was &&
        !(may_be_gone && c->prev == 0)) {
        sim_fail(w->sim,
                 "watcher %u: before revision %lld key %u was %llu, not %llu",
                 w->number, (long long)c->revision, c->key,
                 (unsigned long long)was, (unsigned long long)c->prev);
    }
}

static void check_one(struct watcher *w, const struct change *got,
                      const struct change *want, const struct changes *all)
{
    if (got->revision != want->revision || got->key != want->key ||
        got->value != want->value) {
        sim_fail(w->sim,
                 "watcher %u saw revision %lld key %u value %llu where "
                 "revision %lld key %u value %llu was due",
                 w->number, (long long)got->revision, got->key,
                 (unsigned long long)got->value, (long long)want->revision,
                 want->key, (unsigned long long)want->value);
        return;
    }
    check_prev(w, got, all);
    const bool is_last = want + 1 == all->list + all->count;
    if (got->is_last && !is_last && is_for(w, want + 1) &&
        want[1].revision == want->revision) {
        sim_fail(w->sim, "watcher %u was given a part of revision %lld",
                 w->number, (long long)want->revision);
    }
}

/* That it saw everything up to the revision that it wants next; of a watch that
 * goes on after quiet, all there is. */
static void check_seen(struct watcher *w, int64_t until)
{
    const struct changes *all = &w->sim->all;
    size_t at = 0;
    for (size_t i = changes_at(all, w->start);
         i < all->count && !sim_failed(w->sim); i++) {
        const struct change *want = &all->list[i];
        if (!is_for(w, want)) {
            continue;
        }
        if (at < w->seen.count) {
            check_one(w, &w->seen.list[at++], want, all);
        } else if (want->revision < until) {
            sim_fail(w->sim, "watcher %u never saw revision %lld", w->number,
                     (long long)want->revision);
        } else {
            break;
        }
    }
    if (at < w->seen.count && !sim_failed(w->sim)) {
        sim_fail(w->sim, "watcher %u saw revision %lld, which never was",
                 w->number, (long long)w->seen.list[at].revision);
    }
}

/* It asks for nothing any more; or goes on behind what is gone. */
static void judge(struct watcher *w)
{
    const struct changes *all = &w->sim->all;
    const int64_t known =
        all->count > 0 ? all->list[all->count - 1].revision : 0;
    if (w->next_revision - 1 <= known) {
        check_seen(w, w->next_revision);
    } /* else ahead of all members' own watches: not judged */
    w->seen.count = 0;
    w->lives = false;
}

static void leave(struct watcher *w)
{
    if (w->member != NULL) {
        if (prng_chance(&w->prng, 1, 2)) {
            mark(w);
        }
        kv_unwatch(replica_kv(w->member->replica), &w->watch);
        w->member = NULL;
    }
}

/* What it wants; `now` is the member's revision. */
static void choose(struct watcher *w, int64_t now)
{
    struct sim *s = w->sim;
    const uint32_t key = (uint32_t)prng_below(&s->prng, KEYS + 4);
    const bool prev_kv = prng_chance(&s->prng, 1, 2);
    int64_t start = 0;
    if (prng_chance(&s->prng, 2, 3)) {
        start = 1 + (int64_t)prng_below(&s->prng, (uint64_t)now + 3);
    } else if (prng_chance(&s->prng, 1, 3)) { /* what is long to come */
        start = now + 1 + (int64_t)prng_below(&s->prng, 100);
    }
    if (w->lives && w->compacted == 0 && prng_chance(&w->prng, 3, 4)) {
        w->watch.start_revision = w->next_revision; /* it goes on */
        return;
    }
    judge(w);
    w->key = key < KEYS ? key : KEYS;
    w->watch = (struct kv_watch){.on_events = on_events,
                                 .on_end = on_end,
                                 .start_revision = start,
                                 .prev_kv = prev_kv};
    if (w->compacted > 0 && prng_chance(&w->prng, 1, 2)) {
        w->watch.start_revision = w->compacted; /* from where it may */
    }
}

static void begin(struct watcher *w, struct member *m)
{
    static const struct kv_keys all = {{(const uint8_t *)"", 1},
                                       {(const uint8_t *)"", 1}};
    struct sim *s = w->sim;
    const int64_t now = store_revision(m->store);
    choose(w, now);
    if (sim_failed(s)) {
        return;
    }
    w->watch.keys = all;
    if (w->key < KEYS) {
        key_name(w->key, w->name);
        w->watch.keys = (struct kv_keys){.key = {w->name, sizeof w->name}};
    }
    if (!w->lives) {
        w->start =
            w->watch.start_revision > 0 ? w->watch.start_revision : now + 1;
        w->next_revision = w->start;
        w->lives = true;
    }
    w->compacted = w->progress = 0;
    w->kept_up = w->moved = false;
    w->member = m;
    sim_note(s, "watcher %u from %lld", w->number, (long long)w->next_revision);
    kv_watch(replica_kv(m->replica), &w->watch);
    member_turn(m);
}

static void act(struct sim *s, struct event *e)
{
    struct watcher *w = container_of(e, struct watcher, next);
    struct member *m = sim_pick(s, &s->prng);
    if (w->member != NULL) {
        leave(w);
    } else if (m->up) {
        begin(w, m);
    }
    sim_at(s, e, s->now_ns + (int64_t)prng_below(&s->prng, 2000 * MS), act);
}

static void mark_now(struct sim *s, struct event *e)
{
    struct watcher *w = container_of(e, struct watcher, bookmark);
    if (w->member != NULL) {
        mark(w);
    }
    sim_at(s, e, s->now_ns + (int64_t)prng_below(&w->prng, MARK_NS), mark_now);
}

/* A real member serves progress requests between two slices of a delivery.
 * Here no virtual time passes between them, so mark_now() never runs there. */
void watchers_note_progress(struct member *m)
{
    for (uint32_t i = 0; i < WATCHERS_MAX; i++) {
        struct watcher *w = &m->sim->watchers[i];
        if (w->member == m) {
            const int64_t now = kv_watched(replica_kv(m->replica), &w->watch);
            w->progress = now > w->progress ? now : w->progress;
        }
    }
}

void watchers_move(struct member *m)
{
    for (uint32_t i = 0; i < WATCHERS_MAX; i++) {
        struct watcher *w = &m->sim->watchers[i];
        if (w->member == m) {
            mark(w);
            w->moved = true;
        }
    }
}

void watchers_forget(struct sim *s, const struct member *m)
{
    for (uint32_t i = 0; i < WATCHERS_MAX; i++) {
        if (s->watchers[i].member == m) {
            leave(&s->watchers[i]);
        }
    }
}

void watchers_check(struct sim *s)
{
    for (uint32_t i = 0; i < WATCHERS_MAX; i++) {
        struct watcher *w = &s->watchers[i];
        if (w->lives) {
            check_seen(w, w->member != NULL ? INT64_MAX : w->next_revision);
        }
    }
}

void watcher_init(struct sim *s, uint32_t number)
{
    struct watcher *w = &s->watchers[number];
    w->sim = s;
    w->number = number;
    prng_init(&w->prng, hash_u64(s->options.seed ^ (uint64_t)number << 40));
    sim_at(s, &w->next, (int64_t)prng_below(&s->prng, 2000 * MS), act);
    sim_at(s, &w->bookmark, (int64_t)prng_below(&w->prng, MARK_NS), mark_now);
}

void watcher_fini(struct watcher *w)
{
    if (w->sim == NULL) {
        return; /* it never began */
    }
    heap_remove(&w->sim->events, &w->next.at);
    heap_remove(&w->sim->events, &w->bookmark.at);
    changes_fini(&w->seen);
}
