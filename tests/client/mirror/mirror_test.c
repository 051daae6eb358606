/* A mirror over a store that has none of the extensions. */

#include <stdlib.h>

#include "client/mirror/mirror.h"
#include "lib/base/must.h"
#include "tests/client/rig.h"
#include "tests/fs/fake_kv.h"

struct world {
    struct rig rig;
    struct fake_kv fake;
    struct mirror *mirror;
    struct loop_hook pump;
    struct loop_timer *ticks; /* delivers the store's responses */
    struct kv_watch watch;
    bool loaded;
    char told[4096]; /* see on_events() */
    char text[4096];
};

static const struct kv_keys everything = {{(const uint8_t *)"", 1},
                                          {(const uint8_t *)"", 1}};

static bool pump(void *arg)
{
    return fake_kv_pump(&((struct world *)arg)->fake);
}

static void tick(void *arg)
{
    struct world *w = arg;
    loop_timer_at(w->ticks, loop_now_ns() + 1000000);
}

static void loaded(void *arg, enum status st)
{
    ((struct world *)arg)->loaded = st == ST_OK;
}

static void say_key(char *text, const char *before, struct bytes key)
{
    const size_t used = strlen(text);
    if (key.size > 0) {
        (void)snprintf(text + used, 4096 - used, "%s%.*s", before,
                       (int)key.size, (const char *)key.data);
    }
}

/* Appends "put NEW<OLD " or "delete OLD>NEW ", with "+PATH" if the key moved
 * with a directory, and "!" if this mirror made the change. */
static void on_events(struct kv_watch *watch, const struct kv_event *events,
                      size_t count, struct kv_header header)
{
    struct world *w = container_of(watch, struct world, watch);
    (void)header;
    for (size_t i = 0; i < count; i++) {
        const struct kv_event *e = &events[i];
        const bool put = e->type == KV_EVENT_PUT;
        say_key(w->told, put ? "put " : "delete ", e->item.key);
        say_key(w->told, "<", e->moved_from);
        say_key(w->told, ">", e->moved_to);
        if (e->along != 0) {
            say_key(w->told, "+",
                    bytes_after(e->item.key, e->item.key.size - e->along));
        }
        say_key(w->told, "", bytes_of(watch->maker == w ? "! " : " "));
    }
}

static struct world *begin_on(bool plain)
{
    struct world *w = xcalloc(1, sizeof *w);
    rig_begin(&w->rig);
    fake_kv_init(&w->fake);
    w->fake.server = plain ? FAKE_ETCD : FAKE_MEMBER;
    (void)fake_put(&w->fake, "/d/a", "one");
    (void)fake_put(&w->fake, "/d/sub/x", "two");
    w->pump = (struct loop_hook){.run = pump, .arg = w};
    loop_hook_add(w->rig.loop, &w->pump);
    w->ticks = loop_timer_new(w->rig.loop, tick, w);
    tick(w);
    const struct mirror_options options = {
        .keys = &everything, .keys_count = 1, .on_state = loaded, .arg = w};
    w->mirror = mirror_new(w->rig.loop, &w->fake.kv, &options);
    rig_until(&w->rig, &w->loaded);
    w->rig.kv = mirror_kv(w->mirror);
    w->watch = (struct kv_watch){
        .keys = everything, .first = true, .on_events = on_events};
    kv_watch(w->rig.kv, &w->watch);
    return w;
}

static struct world *begin(void)
{
    return begin_on(true);
}

static void end(struct world *w)
{
    mirror_stop(w->mirror);
    loop_hook_remove(&w->pump);
    loop_timer_free(w->ticks);
    mirror_free(w->mirror);
    fake_kv_fini(&w->fake);
    w->rig.kv = NULL;
    rig_end(&w->rig);
    free(w);
}

static const char *listing(struct world *w, const char *below)
{
    const struct kv_range_spec spec = {.keys = keys_of(below, "/~"),
                                       .keys_only = true,
                                       .grouped = true,
                                       .group_from = (uint32_t)strlen(below)};
    EXPECT_INT(rig_range(&w->rig, &spec, w->text, sizeof w->text), ST_OK);
    return w->text;
}

struct asked {
    struct kv_txn txn;
    int64_t moved;
    bool done;
};

static void txn_done(struct kv_call *call)
{
    struct asked *a = container_of(call, struct asked, txn.call);
    a->moved = call->status == ST_OK ? a->txn.result.results[0].move.moved : -1;
    a->done = true;
}

/* Returns the number of moved keys, or -1 if the move was refused. */
static int64_t move(struct world *w, const char *from, const char *to)
{
    const bool prefix = from[strlen(from) - 1] == '/';
    const struct kv_op op = {
        .type = KV_OP_MOVE,
        .move = {.from = bytes_of(from), .to = bytes_of(to), .prefix = prefix}};
    struct asked a = {.txn = {.call = {.done = txn_done, .maker = w},
                              .spec = {.success = &op, .success_count = 1}}};
    kv_txn(w->rig.kv, &a.txn);
    rig_until(&w->rig, &a.done);
    return a.moved;
}

/* Danger: `ls` misses another client's acknowledged write, and shows a deleted
 * file or omits a new one. */
TEST(mirror, a_read_sees_what_was_done_before_it_by_anybody)
{
    struct world *w = begin();
    EXPECT_TEXT(listing(w, "/d/"), "/d/a=@2,2,1(3) /d/sub/ 2");
    (void)fake_put(&w->fake, "/d/b", "three");
    (void)fake_delete(&w->fake, "/d/sub/x");
    EXPECT_TEXT(listing(w, "/d/"), "/d/a=@2,2,1(3) /d/b=@4,4,1(5) 2");
    EXPECT_TEXT(w->told, "put /d/b delete /d/sub/x ");
    end(w);
}

/* Danger: a response arrives before the events of its revision, and shows
 * programs a state that the mount's table lacks. */
TEST(mirror, a_move_is_told_as_one_and_as_ours_before_it_is_answered)
{
    struct world *w = begin();
    EXPECT_INT(move(w, "/d/a", "/d/sub/y"), 1);
    EXPECT_TEXT(w->told, "put /d/sub/y</d/a! delete /d/a>/d/sub/y! ");
    EXPECT(fake_get(&w->fake, "/d/a") == NULL);
    EXPECT_INT(move(w, "/d/sub/", "/e/"), 2);
    EXPECT_TEXT(listing(w, "/e/"), "/e/x=@5,5,1(3) /e/y=@5,5,1(3) 2");
    EXPECT_INT(move(w, "/d/none", "/x"), 0);
    EXPECT_INT(move(w, "/e/", "/e/below/"), -1);
    end(w);
}

/* In etcd, moving a directory's last file looks the same as moving the
 * directory. */
TEST(mirror, an_own_move_says_whether_a_directory_moved)
{
    struct world *w = begin();
    EXPECT_INT(move(w, "/d/sub/", "/e/"), 1);
    EXPECT_TEXT(w->told, "put /e/x</d/sub/x+/x! delete /d/sub/x>/e/x+/x! ");
    w->told[0] = 0;
    EXPECT_INT(move(w, "/e/x", "/f/x"), 1);
    EXPECT_TEXT(w->told, "put /f/x</e/x! delete /e/x>/f/x! ");
    end(w);
}

/* Another client renames keys as etcd allows, by puts and deletes in one
 * revision.  `names` has pairs of old and new.  Returns the events. */
static const char *renamed_by_other(struct world *w, const char *const *names,
                                    size_t count)
{
    struct kv_op ops[4];
    must(count <= count_of(ops));
    for (size_t i = 0; i < count; i += 2) {
        ops[i] = (struct kv_op){
            .type = KV_OP_PUT,
            .put = {.key = bytes_of(names[i + 1]),
                    .value = fake_get(&w->fake, names[i])->value}};
        ops[i + 1] =
            (struct kv_op){.type = KV_OP_DELETE_RANGE,
                           .delete_range.keys.key = bytes_of(names[i])};
    }
    (void)listing(w, "/");
    w->told[0] = 0;
    (void)fake_apply(&w->fake, ops, count);
    (void)listing(w, "/");
    return w->told;
}

TEST(mirror, another_client_moves_a_directory_if_all_its_keys_move)
{
    static const char *const all[] = {"/d/a", "/e/a", "/d/sub/x", "/e/sub/x"};
    static const char *const sub[] = {"/e/sub/x", "/f/sub/x"};
    static const char *const one[] = {"/e/a", "/f/a"};
    struct world *w = begin();
    EXPECT_TEXT(renamed_by_other(w, all, count_of(all)),
                "put /e/a</d/a+/a delete /d/a>/e/a+/a "
                "put /e/sub/x</d/sub/x+/sub/x "
                "delete /d/sub/x>/e/sub/x+/sub/x ");
    EXPECT_TEXT(renamed_by_other(w, sub, count_of(sub)),
                "put /f/sub/x</e/sub/x+/x delete /e/sub/x>/f/sub/x+/x ");
    /* /f/ exists, so only the file has moved. */
    EXPECT_TEXT(renamed_by_other(w, one, count_of(one)),
                "put /f/a</e/a delete /e/a>/f/a ");
    end(w);
}

static void somebody_is_faster(struct fake_kv *f)
{
    (void)fake_put(f, "/d/a", "newer");
    (void)fake_put(f, "/d/sub/z", "new");
}

/* Danger: a move built from a stale copy restores an old value, or leaves newer
 * keys behind. */
TEST(mirror, a_move_takes_what_is_there_when_it_happens)
{
    struct world *w = begin();
    w->fake.before_txn = somebody_is_faster;
    EXPECT_INT(move(w, "/d/", "/e/"), 3);
    EXPECT(bytes_equal(fake_get(&w->fake, "/e/a")->value, bytes_of("newer")));
    EXPECT(fake_get(&w->fake, "/e/sub/z") != NULL);
    EXPECT(fake_get(&w->fake, "/d/sub/z") == NULL);
    end(w);
}

/* Danger: a disconnected watcher never learns of the changes that were
 * compacted meanwhile. */
TEST(mirror, what_was_compacted_is_told_as_the_difference)
{
    struct world *w = begin();
    fake_miss(&w->fake);
    (void)fake_delete(&w->fake, "/d/a");
    (void)fake_put(&w->fake, "/d/c", "new");
    EXPECT_TEXT(listing(w, "/d/"), "/d/c=@5,5,1(3) /d/sub/ 2");
    EXPECT_TEXT(w->told, "delete /d/a put /d/c ");
    end(w);
}

/* Simulates a cluster that was restored from a backup and has reached the same
 * revisions again, with the values of two keys swapped. */
static void another_history(struct world *w)
{
    (void)fake_put(&w->fake, "/long", "other");
    (void)fake_kv_pump(&w->fake);
    struct fake_kv backup;
    fake_kv_init(&backup);
    (void)fake_put(&backup, "/d/a", "other");
    (void)fake_put(&backup, "/d/sub/x", "two");
    (void)fake_put(&backup, "/long", "one");
    fake_restore(&w->fake, &backup);
}

/* Danger: the copy's metadata for a key is combined with another history's
 * value. */
TEST(mirror, another_history_is_read_anew)
{
    struct world *w = begin();
    const struct kv_range_spec spec = {.keys = keys_of("/d/a", NULL)};
    another_history(w);
    EXPECT_INT(rig_range(&w->rig, &spec, w->text, sizeof w->text), ST_OK);
    EXPECT_TEXT(w->text, "/d/a=other@2,2,1 1");
    EXPECT_TEXT(w->told,
                "put /long delete /d/a delete /long put /d/a put /long ");
    end(w);
}

/* The watch has just ended, so the copy is still the old cluster's. */
TEST(mirror, another_cluster_is_not_answered_for_from_the_copy)
{
    struct world *w = begin();
    EXPECT_TEXT(listing(w, "/d/"), "/d/a=@2,2,1(3) /d/sub/ 2");
    another_history(w);
    fake_end_watches(&w->fake, ST_IO);
    w->fake.status.header.cluster_id = 77;
    EXPECT_TEXT(listing(w, "/d/"), "/d/a=@2,2,1(5) /d/sub/ /long=@4,4,1(3) 3");
    end(w);
}

/* If the store can move a directory in one step, a remote mount must not copy
 * it, which would also lose the files' attributes. */
TEST(mirror, a_store_that_knows_moves_is_left_to_do_them)
{
    struct world *w = begin_on(false);
    char key[32];
    for (int i = 0; i < 100; i++) {
        (void)snprintf(key, sizeof key, "/d/%d", i);
        (void)fake_put(&w->fake, key, "v");
    }
    (void)fake_put_attrs(&w->fake, "/d/7", bytes_of("given"));
    EXPECT_INT(move(w, "/d/", "/e/"), 102);
    const struct kv_range_spec spec = {.keys = keys_of("/e/7", NULL)};
    EXPECT_INT(rig_range(&w->rig, &spec, w->text, sizeof w->text), ST_OK);
    EXPECT(fake_get(&w->fake, "/d/7") == NULL);
    EXPECT(bytes_equal(fake_get(&w->fake, "/e/7")->attrs, bytes_of("given")));
    EXPECT_INT(move(w, "/none", "/x"), 0);
    end(w);
}
