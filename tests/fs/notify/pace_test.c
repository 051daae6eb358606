/* How often modifications are replayed (fs/notify/pace.h), with helpers that
 * are all busy: what would run next is what the queue holds. */

#include <stdlib.h>

#include "fs/notify/pace.h"
#include "tests/fs/rig.h"

static struct rig r;
static struct fs_op *busy;
static const char *const names[] = {"/a", "/b", "/c"};

static struct fs_replay *replay(void)
{
    return r.fs->replay;
}

static struct fs_op *op_on(enum fs_op_type type, const char *key)
{
    struct fs_node *n = fs_node_find(r.fs, false, bytes_of(key));
    struct fs_op *op = fs_op_new(r.fs, type, bytes_of(key), false, n);
    EXPECT(op != NULL && n != NULL);
    return op;
}

static void begin(void)
{
    rig_begin(&r, "");
    for (size_t i = 0; i < count_of(names); i++) {
        (void)fake_put(&r.kv, names[i], "1");
        (void)rig_walk(&r, names[i] + 1);
    }
    static struct fs_crew nobody; /* is asked */
    fs_replay_begin(r.fs, &nobody);
    busy = op_on(FS_OP_STAT, "/a");
    for (size_t i = 0; i < FS_HELPERS; i++) {
        r.fs->replay->helpers[i].op = busy;
    }
}

static struct list *queue(void)
{
    return fs_replay_queue(r.fs->root);
}

static struct fs_op *op_at(const struct list *all, struct list *at)
{
    return all == queue() ? container_of(at, struct fs_place, turn)->op
                          : container_of(at, struct fs_op, rests);
}

static void end(void)
{
    fs_replay_end(r.fs);
    fs_op_free(r.fs, busy);
    rig_end(&r);
}

/* The list as "Ma Ub …". */
static const char *text_of(const struct list *all)
{
    static char text[4096];
    size_t size = 0;
    text[0] = '\0';
    list_each (at, all) {
        const struct fs_op *op = op_at(all, at);
        size += (size_t)snprintf(
            text + size, sizeof text - size, "%s%c%.*s", size > 0 ? " " : "",
            op->type == FS_OP_MODIFY   ? 'M'
            : op->type == FS_OP_COMMIT ? 'C'
                                       : 'U',
            (int)op->place.name.size - 1, (const char *)op->place.name.data);
    }
    return text;
}

static size_t length_of(const struct list *all)
{
    size_t count = 0;
    list_each (at, all) {
        count++;
    }
    return count;
}

/* Uses up the burst, so that what comes next has to rest. */
static void exhaust(void)
{
    for (int i = 0; i < 2 * FS_PACE_BURST && list_is_empty(&replay()->resting);
         i++) {
        fs_replay_add(r.fs, op_on(FS_OP_COMMIT, "/a"));
    }
    EXPECT_TEXT(text_of(&replay()->resting), "Ca");
}

/* Telling every change of a busy cluster costs more than making it: three
 * files changed a thousand times must not be three thousand replays.  But each
 * file's last change is told. */
TEST(pace, a_backlog_of_one_file_is_told_once)
{
    begin();
    exhaust();
    const size_t told = length_of(queue());
    EXPECT(told >= FS_PACE_BURST && told <= FS_PACE_BURST + 1);
    for (int i = 0; i < 1000; i++) {
        fs_replay_add(r.fs, op_on(FS_OP_MODIFY, "/b"));
        fs_replay_add(r.fs, op_on(FS_OP_COMMIT, "/b"));
        fs_replay_add(r.fs, op_on(FS_OP_COMMIT, "/c"));
    }
    EXPECT_TEXT(text_of(&replay()->resting), "Ca Mb Cc");
    EXPECT_INT(length_of(queue()), told);
    EXPECT_INT(replay()->queued, told + 3);
    rig_pass(&r, 1);
    EXPECT_TEXT(text_of(&replay()->resting), "");
    EXPECT_INT(length_of(queue()), told + 3);
    end();
}

/* The other names are made unreadable, so a search of the queue would crash. */
TEST(pace, a_local_unlink_finds_its_replays_without_a_search_of_the_queue)
{
    struct fs_op *others[5];
    uint8_t *hidden[count_of(others)];
    begin();
    for (size_t i = 0; i < count_of(others); i++) {
        others[i] = op_on(FS_OP_UNLINK, names[i % 2]);
        fs_replay_add(r.fs, others[i]);
        fs_replay_add(r.fs, op_on(FS_OP_MODIFY, "/c"));
    }
    for (size_t i = 0; i < count_of(others); i++) {
        hidden[i] = others[i]->place.name.data;
        others[i]->place.name.data = NULL;
    }
    const int error = rig_unlink(&r, FUSE_ROOT_ID, "c");
    for (size_t i = 0; i < count_of(others); i++) {
        others[i]->place.name.data = hidden[i];
    }
    EXPECT_INT(error, 0);
    EXPECT_TEXT(text_of(queue()), "Ua Ub Ua Ub Ua");
    end();
}

/* Commits a file once a millisecond, which the rate allows. */
static size_t replays_of_rewrites(int count)
{
    const size_t before = length_of(queue());
    for (int i = 0; i < count; i++) {
        rig_pass(&r, 1);
        fs_replay_add(r.fs, op_on(FS_OP_COMMIT, "/a"));
    }
    return length_of(queue()) - before;
}

TEST(pace, frequent_local_commits_are_replayed_in_batches)
{
    begin();
    EXPECT_INT(replays_of_rewrites(FS_PACE_COMMITS), FS_PACE_COMMITS);
    (void)replays_of_rewrites(FS_PACE_COMMITS);
    const size_t replays = replays_of_rewrites(20 * FS_PACE_BATCH_MS);
    EXPECT(replays >= 15 && replays <= 30);
    rig_pass(&r, FS_PACE_BATCH_MS);
    EXPECT_TEXT(text_of(&replay()->resting), "");
    rig_pass(&r, (int64_t)FS_PACE_COMMITS * FS_PACE_BATCH_MS);
    EXPECT_INT(replays_of_rewrites(FS_PACE_COMMITS), FS_PACE_COMMITS);
    end();
}

TEST(pace, a_remote_change_ends_a_batch)
{
    static const struct {
        enum fs_op_type type;
        const char *queue;
    } rows[] = {{FS_OP_MODIFY, "Ca Mb"}, {FS_OP_UNLINK, "Ca Ub"}};
    for (size_t i = 0; i < count_of(rows); i++) {
        begin();
        for (int n = 0; replays_of_rewrites(1) == 1; n++) {
            EXPECT(n < 2 * FS_PACE_COMMITS);
        }
        while (!list_is_empty(queue())) {
            fs_op_finish(r.fs, op_at(queue(), queue()->next));
        }
        fs_replay_add(r.fs, op_on(rows[i].type, "/b"));
        EXPECT_TEXT(text_of(queue()), rows[i].queue);
        end();
    }
}

/* A watcher that is told of a file's end, and then of its modification, has a
 * file that is not there. */
TEST(pace, nothing_about_a_name_overtakes_its_modification)
{
    begin();
    exhaust();
    fs_replay_add(r.fs, op_on(FS_OP_COMMIT, "/b"));
    fs_replay_add(r.fs, op_on(FS_OP_MODIFY, "/c"));
    while (!list_is_empty(queue())) {
        fs_op_finish(r.fs, op_at(queue(), queue()->next));
    }
    fs_replay_add(r.fs, op_on(FS_OP_UNLINK, "/c"));
    EXPECT_TEXT(text_of(queue()), "Mc Uc");
    EXPECT_TEXT(text_of(&replay()->resting), "Ca Cb");
    end();
}

/* Without watchers the same backlog may wait ten times as long; whoever comes
 * is seen by the next look and then told at the full rate. */
TEST(pace, the_rate_follows_what_a_look_saw)
{
    begin();
    fs_pace_saw(r.fs, false, 0);
    exhaust();
    rig_pass(&r, 1);
    EXPECT_TEXT(text_of(&replay()->resting), "Ca");
    fs_pace_saw(r.fs, true, 0);
    rig_pass(&r, 1);
    EXPECT_TEXT(text_of(&replay()->resting), "");
    end();
}

/* Nobody was seen, so what this mount has published itself waits for another
 * look, and goes when that shows nobody either; not what came since, nor what
 * others have changed. */
TEST(pace, what_nobody_hears_is_left_out)
{
    begin();
    fs_pace_saw(r.fs, false, 0);
    fs_replay_add(r.fs, op_on(FS_OP_COMMIT, "/a")); /* which looks */
    EXPECT_TEXT(text_of(queue()), "Ca");
    EXPECT(op_at(queue(), queue()->next)->looks);
    fs_replay_add(r.fs, op_on(FS_OP_COMMIT, "/b"));
    fs_pace_saw(r.fs, false, 0);
    EXPECT_TEXT(text_of(&replay()->resting), "Cb");
    rig_pass(&r, 1000);
    EXPECT_TEXT(text_of(queue()), "Ca Cb");
    EXPECT(op_at(queue(), queue()->prev)->looks);
    fs_replay_add(r.fs, op_on(FS_OP_COMMIT, "/a"));
    fs_replay_add(r.fs, op_on(FS_OP_MODIFY, "/c"));
    fs_replay_add(r.fs, op_on(FS_OP_COMMIT, "/b"));
    EXPECT_TEXT(text_of(&replay()->resting), "Ca Mc Cb");
    rig_pass(&r, 1000);
    fs_replay_add(r.fs, op_on(FS_OP_COMMIT, "/a"));
    EXPECT_TEXT(text_of(queue()), "Ca Cb Ca Mc");
    EXPECT_TEXT(text_of(&replay()->resting), "Cb Ca");
    fs_pace_saw(r.fs, false, 0);
    EXPECT_TEXT(text_of(&replay()->resting), "Ca");
    fs_pace_saw(r.fs, true, 0);
    rig_pass(&r, 1);
    EXPECT_TEXT(text_of(&replay()->resting), "");
    end();
}

/* Changes a file remotely at that interval, on a machine without watchers that
 * has `files` descriptors. Returns how many of them the searches read. */
static size_t files_read(int changes, int interval_ms, size_t files)
{
    size_t total = 0;
    for (int i = 0; i < changes; i++) {
        rig_pass(&r, interval_ms);
        fs_replay_add(r.fs, op_on(FS_OP_MODIFY, "/a"));
        while (!list_is_empty(queue())) {
            struct fs_op *op = op_at(queue(), queue()->next);
            if (op->looks) {
                const size_t budget = replay()->pace.look_budget;
                const size_t cost = files < budget ? files : budget;
                total += cost;
                fs_pace_saw(r.fs, cost < files, cost);
            }
            fs_op_finish(r.fs, op);
        }
    }
    return total;
}

TEST(pace, occasional_changes_cause_no_search)
{
    begin();
    EXPECT(files_read(3000, 1, 500) > 0);
    EXPECT(replay()->pace.unwatched);
    (void)files_read(2, 1000, 500);
    EXPECT_INT(files_read(500, 1000, 500), 0);
    EXPECT(!replay()->pace.unwatched);
    end();
}

TEST(pace, searches_are_rare_while_the_host_is_too_large)
{
    begin();
    EXPECT(files_read(30000, 1, 120000) < 30000);
    EXPECT(!replay()->pace.unwatched);
    (void)files_read(30000, 1, 500);
    EXPECT(replay()->pace.unwatched);
    end();
}

TEST(pace, a_slow_search_does_not_drop_a_later_commit)
{
    begin();
    fs_pace_saw(r.fs, false, 0);
    fs_replay_add(r.fs, op_on(FS_OP_COMMIT, "/a"));
    EXPECT(op_at(queue(), queue()->next)->looks);
    busy->order.looks = true; /* the search runs, and then a watcher starts */
    fs_replay_add(r.fs, op_on(FS_OP_COMMIT, "/b"));
    fs_replay_add(r.fs, op_on(FS_OP_COMMIT, "/c"));
    rig_pass(&r, 300);
    busy->order.looks = false;
    fs_pace_saw(r.fs, false, 0);
    rig_pass(&r, 2000);
    EXPECT_TEXT(text_of(queue()), "Ca Cb Cc");
    end();
}

TEST(pace, a_delayed_modification_is_not_told_under_a_former_name)
{
    begin();
    exhaust();
    fs_replay_add(r.fs, op_on(FS_OP_MODIFY, "/b"));
    fs_replay_add(r.fs, op_on(FS_OP_MODIFY, "/c"));
    while (!list_is_empty(queue())) {
        fs_op_finish(r.fs, op_at(queue(), queue()->next));
    }
    EXPECT_INT(rig_unlink(&r, FUSE_ROOT_ID, "a"), 0);
    EXPECT_INT(rig_rename(&r, FUSE_ROOT_ID, "b", FUSE_ROOT_ID, "d", 0), 0);
    rig_pass(&r, 1);
    EXPECT_TEXT(text_of(queue()), "Mc");
    end();
}

/* Another replay for the same file ends the delay early. */
TEST(pace, a_delayed_modification_follows_a_local_rename_at_once)
{
    begin();
    exhaust();
    struct fs_op *op = op_on(FS_OP_MODIFY, "/b");
    op->revision = r.kv.status.header.revision;
    fs_replay_add(r.fs, op);
    while (!list_is_empty(queue())) {
        fs_op_finish(r.fs, op_at(queue(), queue()->next));
    }
    EXPECT_INT(rig_rename(&r, FUSE_ROOT_ID, "b", FUSE_ROOT_ID, "d", 0), 0);
    fs_replay_add(r.fs, op_on(FS_OP_UNLINK, "/d"));
    EXPECT_TEXT(text_of(queue()), "Md Ud");
    end();
}
