/* Resumed watches, compared with a store that never compacts.  A watch gets the
 * same events as there, or a prefix of them and then ends.  It ends only if a
 * client has compacted its start, or if its keys changed in the compacted
 * revisions. */

#include "lib/base/array.h"
#include "lib/base/hmap.h"
#include "tests/store/snapshot/transfer_rig.h"

#include <stdlib.h>

#define WATCHES 6

struct heard {
    int64_t revision;
    uint32_t event, prev; /* hashes; prev is 0 if there is none */
};

struct listener {
    struct kv_watch watch;
    char key[32], end[32];
    struct heard *list;
    size_t count, capacity;
    int64_t ended_at; /* the compact revision; 0: it has not ended */
};

struct run {
    struct prng chance;
    struct rig store, reference;
    unsigned names;    /* in each directory */
    int64_t requested; /* by clients */
    bool *was_compact_revision;
    struct listener listeners[WATCHES];
    unsigned resumed, cancelled;
};

static uint32_t hash_item(const struct kv_item *item)
{
    struct buf text = {0};
    rig_item(&text, item);
    const uint64_t hash = hash_bytes(buf_bytes(&text), 0);
    buf_fini(&text);
    return (uint32_t)hash | 1;
}

static void on_events(struct kv_watch *watch, const struct kv_event *events,
                      size_t count, struct kv_header header)
{
    struct listener *l = container_of(watch, struct listener, watch);
    (void)header;
    EXPECT(l->count == 0 ||
           l->list[l->count - 1].revision < events[0].item.mod_revision);
    for (const struct kv_event *e = events; e < events + count; e++) {
        if (!watch->no_puts || e->type != KV_EVENT_PUT) {
            array_grow(l->list, l->count, l->capacity);
            l->list[l->count++] =
                (struct heard){e->item.mod_revision, hash_item(&e->item),
                               e->prev == NULL ? 0 : hash_item(e->prev)};
        }
    }
}

static void on_end(struct kv_watch *watch, enum status why, int64_t compacted)
{
    EXPECT_INT(why, ST_COMPACTED);
    container_of(watch, struct listener, watch)->ended_at = compacted;
}

static unsigned pick(struct run *t, unsigned bound)
{
    return (unsigned)prng_below(&t->chance, bound);
}

/* Few directories are busy, so that watches of the others are often idle. */
static char pick_directory(struct run *t)
{
    return (char)('a' + pick(t, 1 + pick(t, 1 + pick(t, 12))));
}

static void change(struct run *t)
{
    char line[96];
    const char from = pick_directory(t);
    const char to = pick_directory(t);
    const unsigned name = pick(t, t->names);
    const unsigned lease = 1 + pick(t, 3);
    const unsigned kind = pick(t, 100);
    if (kind < 55) {
        (void)snprintf(line, sizeof line, "put %c/%u %u", from, name, kind);
    } else if (kind < 65) {
        (void)snprintf(line, sizeof line, "put %c/%u 1 lease=%u", from, name,
                       lease);
    } else if (kind < 80) {
        (void)snprintf(line, sizeof line, "del %c/%u", from, name);
    } else if (kind < 83) {
        (void)snprintf(line, sizeof line, "del %c/ to=%c0", from, from);
    } else if (kind < 90) {
        (void)snprintf(line, sizeof line, "move %c/%u %c/%u", from, name, to,
                       pick(t, t->names));
    } else if (kind < 93) {
        (void)snprintf(line, sizeof line, "move %c/ %c/ prefix", from, to);
    } else if (kind < 97) {
        (void)snprintf(line, sizeof line, "grant %u 10", lease);
    } else {
        (void)snprintf(line, sizeof line, "revoke %u term=1", lease);
    }
    t->reference.time_ns = t->store.time_ns;
    (void)rig_do(&t->store, "%s", line);
    (void)rig_do(&t->reference, "%s", line);
}

static void compact(struct run *t)
{
    const int64_t newest = store_revision(t->store.store);
    const int64_t revision = newest - pick(t, newest < 20 ? 1 : 20);
    if (pick(t, 40) > 0) {
        (void)rig_budget_compact(&t->store, revision);
    } else if (rig_compact(&t->store, revision) == ST_OK) {
        t->requested = revision;
    }
    t->was_compact_revision[revision] = true;
}

static void start(struct run *t, struct listener *l)
{
    const int64_t newest = store_revision(t->store.store);
    const char directory = (char)('a' + pick(t, 12));
    const unsigned kind = pick(t, 5);
    *l = (struct listener){0};
    if (kind < 2) {
        (void)snprintf(l->key, sizeof l->key, "%c/%u", directory,
                       pick(t, t->names));
    } else {
        (void)snprintf(l->key, sizeof l->key, "%c/", directory);
        (void)snprintf(l->end, sizeof l->end, "%c0",
                       kind < 4 ? directory : directory + 2);
    }
    l->watch = (struct kv_watch){.keys = {bytes_of(l->key), bytes_of(l->end)},
                                 .on_events = on_events,
                                 .on_end = on_end};
    l->watch.start_revision =
        newest - pick(t, newest < 60 ? (unsigned)newest : 60);
    l->watch.prev_kv = pick(t, 3) == 0;
    l->watch.no_puts = pick(t, 5) == 0;
    store_watch(t->store.store, &l->watch);
}

static void hear_reference(struct run *t, const struct kv_watch *like,
                           bool no_puts, struct listener *ret)
{
    *ret = (struct listener){.watch = *like};
    ret->watch.no_puts = no_puts;
    store_watch(t->reference.store, &ret->watch);
    rig_deliver(&t->reference);
    store_unwatch(t->reference.store, &ret->watch);
}

static void check_cancellation(struct run *t, const struct listener *l)
{
    struct listener all;
    const int64_t from = l->watch.start_revision;
    hear_reference(t, &l->watch, false, &all);
    const bool has_changed =
        all.count > 0 && all.list[0].revision <= l->ended_at;
    /* With more names than intervals, the summary may be in doubt. */
    EXPECT(from < t->requested || has_changed || t->names > 20);
    t->cancelled++;
    free(all.list);
}

static void finish(struct run *t, struct listener *l)
{
    struct listener wanted;
    rig_deliver(&t->store);
    store_unwatch(t->store.store, &l->watch);
    hear_reference(t, &l->watch, l->watch.no_puts, &wanted);
    EXPECT(l->ended_at != 0 ? l->count <= wanted.count
                            : l->count == wanted.count);
    for (size_t i = 0; i < l->count && i < wanted.count; i++) {
        const struct heard *h = &l->list[i];
        EXPECT_INT(h->revision, wanted.list[i].revision);
        EXPECT_INT(h->event, wanted.list[i].event);
        /* As in etcd, an event at the compact revision may lack prev_kv. */
        if (h->prev != 0 || !t->was_compact_revision[h->revision]) {
            EXPECT_INT(h->prev, wanted.list[i].prev);
        }
    }
    if (l->ended_at != 0) {
        check_cancellation(t, l);
    }
    free(wanted.list);
    free(l->list);
}

/* Continues on a member that has received this one's snapshot. */
static void transfer(struct run *t)
{
    struct buf stream = {0};
    struct rig *r = &t->store;
    rig_flush(r);
    rig_deliver(r);
    transfer_send(r, 4096, &stream);
    struct store_watches *watches = store_take_watches(r->store, NULL);
    store_close(r->store);
    r->store = NULL;
    EXPECT_INT(transfer_receive(r, buf_bytes(&stream), 4096, 2), ST_OK);
    transfer_open(r);
    store_give_watches(r->store, watches);
    buf_fini(&stream);
}

static void restart(struct run *t)
{
    for (size_t i = 0; i < WATCHES; i++) {
        finish(t, &t->listeners[i]);
    }
    rig_restart(&t->store);
    for (size_t i = 0; i < WATCHES; i++) {
        start(t, &t->listeners[i]);
    }
}

static void step(struct run *t)
{
    const unsigned kind = pick(t, 200);
    struct listener *l = &t->listeners[pick(t, WATCHES)];
    if (kind < 100) {
        change(t);
        (void)store_deliver(t->store.store, t->store.outcome.header);
    } else if (kind < 112) {
        compact(t);
    } else if (kind < 140) {
        rig_flush(&t->store);
    } else if (kind < 198) {
        finish(t, l);
        t->resumed +=
            l->ended_at == 0 &&
            l->watch.start_revision < store_compact_revision(t->store.store);
        start(t, l);
    } else if (kind < 199) {
        restart(t);
    } else {
        transfer(t);
    }
}

static void run_seed(uint64_t seed, unsigned names, unsigned steps)
{
    struct run t = {.names = names};
    t.was_compact_revision = xcalloc(steps + 2, sizeof(bool));
    prng_init(&t.chance, seed);
    rig_begin(&t.store);
    rig_begin(&t.reference);
    t.store.format = t.reference.format = STORE_FORMAT_MAX;
    EXPECT_INT(store_set_identity(t.store.store,
                                  &(struct store_identity){CLUSTER_ID, 1},
                                  &t.store.fault),
               ST_OK);
    t.store.program = t.reference.program = "test";
    t.store.options.watch_changes_max = 1 + pick(&t, 4);
    t.store.options.watch_quiet_slices = 1;
    t.store.options.sweep_rows_max = 1 + pick(&t, 8);
    rig_restart(&t.store);
    for (size_t i = 0; i < WATCHES; i++) {
        start(&t, &t.listeners[i]);
    }
    for (unsigned i = 0; i < steps; i++) {
        step(&t);
    }
    for (size_t i = 0; i < WATCHES; i++) {
        finish(&t, &t.listeners[i]);
    }
    EXPECT(t.resumed > steps / 100);
    EXPECT(t.cancelled > steps / 200);
    free(t.was_compact_revision);
    rig_end(&t.store);
    rig_end(&t.reference);
}

TEST(resume, watches_agree_with_a_store_that_never_compacts)
{
    for (unsigned i = 0; i < (test_is_soak() ? 200U : 8U); i++) {
        run_seed(test_seed() * 1000 + i, i % 4 == 3 ? 500 : 2 + i % 7, 4000);
    }
}
