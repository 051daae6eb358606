/* How much work watchers that catch up do in one delivery, and in all. */

#include <stdio.h>

#include "lib/base/must.h"
#include "tests/store/rig.h"

#define WATCHERS 200

struct counter {
    struct kv_watch watch;
    char key[16];
    int64_t events, last_revision;
};

static void count(struct kv_watch *watch, const struct kv_event *events,
                  size_t size, struct kv_header header)
{
    struct counter *c = container_of(watch, struct counter, watch);
    for (size_t i = 0; i < size; i++) {
        EXPECT(events[i].item.mod_revision > c->last_revision);
        c->last_revision = events[i].item.mod_revision;
        c->events++;
    }
    EXPECT(header.revision >= c->last_revision);
}

static void start(struct rig *r, struct counter *c, int key)
{
    *c = (struct counter){
        .watch = {.start_revision = 2, .prev_kv = true, .on_events = count}};
    (void)snprintf(c->key, sizeof c->key, "k%d", key);
    c->watch.keys.key = bytes_of(c->key);
    store_watch(r->store, &c->watch);
}

static void put(struct rig *r, int key, int times)
{
    char line[32];
    (void)snprintf(line, sizeof line, "put k%d v", key);
    for (int i = 0; i < times; i++) {
        (void)rig_do(r, line);
    }
}

static bool deliver(struct rig *r)
{
    return store_deliver(r->store, (struct kv_header){0});
}

/* Alone, each watcher would need 50 slices, and a delivery has eight. */
TEST(catch_up, quiet_watchers_share_their_pass)
{
    static struct counter counters[WATCHERS];
    struct rig r;
    rig_begin(&r);
    for (int i = 0; i < WATCHERS; i++) {
        put(&r, WATCHERS, 127);
        put(&r, i, 1);
        if (i == WATCHERS / 2) {
            rig_flush(&r);
        }
    }
    rig_deliver(&r);
    int deliveries = 0;
    for (int i = 0; i < WATCHERS; i++) { /* each ends before the next begins */
        start(&r, &counters[i], i);
        do {
            deliveries++;
        } while (deliver(&r));
    }
    EXPECT(deliveries < WATCHERS * 50 / 8 / 4);
    for (int i = 0; i < WATCHERS; i++) {
        EXPECT_INT(counters[i].events, 1);
        EXPECT_INT(counters[i].last_revision, 1 + 128 * (i + 1));
        store_unwatch(r.store, &counters[i].watch);
    }
    rig_end(&r);
}

/* More windows than are kept, and more changes in one than are looked at. */
TEST(catch_up, a_crowd_gets_a_burst_after_a_long_silence)
{
    static struct counter counters[10];
    struct rig r;
    rig_begin(&r);
    r.options.watch_changes_max = 8;
    r.options.watch_quiet_slices = 1;
    rig_restart(&r);
    put(&r, 2, 6000);
    put(&r, 0, 16);
    put(&r, 1, 17);
    put(&r, 2, 100);
    rig_deliver(&r);
    for (size_t i = 0; i < count_of(counters); i++) {
        start(&r, &counters[i], (int)(i % 2));
    }
    while (deliver(&r)) {
    }
    for (size_t i = 0; i < count_of(counters); i++) {
        EXPECT_INT(counters[i].events, 16 + i % 2);
        store_unwatch(r.store, &counters[i].watch);
    }
    rig_end(&r);
}

static bool always(struct store_memory *m)
{
    (void)m;
    return true;
}

TEST(catch_up, a_stall_ends_the_delivery_but_writes_do_not_outrun_the_watcher)
{
    struct store_memory slow = {.has_stalled = always};
    struct counter first, second;
    struct rig r;
    rig_begin(&r);
    put(&r, 0, 400);
    rig_flush(&r);
    rig_deliver(&r);
    store_yield_at_stalls(r.store, &slow);
    start(&r, &first, 0);
    start(&r, &second, 0);
    EXPECT(deliver(&r));
    EXPECT(first.events > 0 && first.events < 10);
    EXPECT_INT(second.events, 0);
    store_unwatch(r.store, &second.watch);
    for (int i = 0; i < 20; i++) {
        put(&r, 0, 25);
        (void)deliver(&r);
    }
    EXPECT_INT(first.events, 900);
    store_unwatch(r.store, &first.watch);
    rig_end(&r);
}

/* --- revisions in parts --- */

#define REVISION_KEYS 5000

struct splitter {
    struct kv_watch watch;
    struct store *store;
    bool resumes; /* from its position, after each call */
    int keys;
};

/* Expects the deletions of all its keys, in one revision. */
static void take_part(struct kv_watch *watch, const struct kv_event *events,
                      size_t size, struct kv_header header)
{
    struct splitter *s = container_of(watch, struct splitter, watch);
    EXPECT(size <= 2048);
    for (size_t i = 0; i < size; i++) {
        char key[16];
        (void)snprintf(key, sizeof key, "k%05d", s->keys++);
        EXPECT(bytes_equal(events[i].item.key, bytes_of(key)));
    }
    const bool is_midway = kv_watch_is_midway(watch, events, size, header);
    EXPECT_INT(is_midway, s->keys < REVISION_KEYS);
    EXPECT_INT(watch->position > 0, is_midway);
    if (s->resumes && is_midway) {
        store_unwatch(s->store, watch);
        watch->start_revision = events[0].item.mod_revision;
        store_watch(s->store, watch);
    }
}

static void start_splitter(struct rig *r, struct splitter *s, int64_t revision,
                           bool resumes)
{
    *s = (struct splitter){.watch = {.keys = {bytes_of("k"), bytes_of("l")},
                                     .start_revision = revision,
                                     .splits = true,
                                     .on_events = take_part},
                           .store = r->store,
                           .resumes = resumes};
    store_watch(r->store, &s->watch);
}

/* The revision also has keys before and after those of the watchers. The first
 * round gets it as it happens, the second from a memtable that is flushed
 * midway, and the third from the file. */
TEST(catch_up, a_large_revision_comes_in_parts_if_the_watcher_allows_it)
{
    struct rig r;
    struct splitter plain, resuming;
    rig_begin(&r);
    for (int i = 0; i < REVISION_KEYS; i++) {
        (void)rig_do(&r, "put k%05d v", i);
    }
    (void)rig_do(&r, "put a v");
    (void)rig_do(&r, "put z v");
    rig_deliver(&r);
    const int64_t revision = REVISION_KEYS + 4;
    for (int round = 0; round < 3; round++) {
        start_splitter(&r, &plain, revision, false);
        start_splitter(&r, &resuming, revision, true);
        if (round == 0) {
            (void)rig_do(&r, "del a to=*");
        }
        EXPECT(store_deliver(r.store, (struct kv_header){0}));
        EXPECT(plain.keys + resuming.keys <= 2048);
        EXPECT_INT(store_watched(r.store, &plain.watch), revision - 1);
        if (round == 1) {
            rig_flush(&r);
        }
        rig_deliver(&r);
        EXPECT_INT(plain.keys, REVISION_KEYS);
        EXPECT_INT(resuming.keys, REVISION_KEYS);
        store_unwatch(r.store, &plain.watch);
        store_unwatch(r.store, &resuming.watch);
    }
    rig_end(&r);
}
