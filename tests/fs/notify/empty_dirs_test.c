/* Directories whose last key has gone (fs/notify/empty_dirs.h). The test plays
 * the workers that search for processes which hold them. */

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "fs/notify/empty_dirs.h"
#include "fs/notify/replay.h"
#include "tests/fs/rig.h"

static struct rig r;
static size_t looks;

static void look(struct fs_crew *crew, struct fs_look *what)
{
    (void)crew;
    (void)what;
    looks++;
}

static void perform(struct fs_crew *crew, struct fs_helper *h)
{
    (void)crew;
    (void)h; /* it stays busy */
}

static void let_time_pass(void)
{
    rig_run(&r);
    fs_on_time(r.fs, r.fs->now_ns + 1);
}

static bool is_shown(void)
{
    return fs_node_find(r.fs, true, bytes_of("/d/")) != NULL;
}

/* A process may enter the directory while it has a key again. A search that had
 * passed that process earlier must not remove the directory. */
TEST(empty_dirs, a_search_is_ignored_if_the_directory_had_a_key_since)
{
    static struct fs_crew crew = {.perform = perform, .look = look};
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/d/f", "1");
    (void)rig_walk(&r, "d");
    fs_replay_begin(r.fs, &crew);
    (void)fake_delete(&r.kv, "/d/f");
    let_time_pass();
    EXPECT_INT(looks, 1);
    (void)fake_put(&r.kv, "/d/f", "2");
    (void)fake_delete(&r.kv, "/d/f");
    let_time_pass();
    fs_linger_looked(r.fs); /* nobody held it */
    EXPECT(is_shown());
    EXPECT_INT(looks, 2);
    fs_linger_looked(r.fs);
    EXPECT(!is_shown());
    fs_replay_end(r.fs);
    rig_end(&r);
}

TEST(empty_dirs, a_lookup_awaits_a_slow_search)
{
    struct fs_crew crew = {.perform = perform, .look = look};
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/d/f", "1");
    (void)rig_walk(&r, "d");
    fs_replay_begin(r.fs, &crew);
    (void)fake_delete(&r.kv, "/d/f");
    rig_run(&r);
    (void)rig_ask(&r, FUSE_LOOKUP, FUSE_ROOT_ID, "d", 2, NULL, 0);
    rig_run(&r);
    rig_pass(&r, 1000);
    EXPECT(r.fs->linger->scanning && !rig_reply(&r)->there);
    fs_linger_looked(r.fs);
    rig_run(&r);
    EXPECT_INT(rig_reply(&r)->error, ENOENT);
    fs_replay_end(r.fs);
    rig_end(&r);
}

static int by_id(const void *a, const void *b)
{
    const struct fs_looked_at *x = a, *y = b;
    return (x->id > y->id) - (x->id < y->id);
}

static void hold_all(struct fs_look *scan)
{
    qsort(scan->at, scan->count, sizeof *scan->at, by_id);
    for (size_t i = 0; i < scan->count; i++) {
        scan->at[i].held = true;
    }
}

/* A scan reads every watch of the machine, so a scan for each directory, or for
 * each hundred, would be quadratic. */
TEST(empty_dirs, directories_share_their_scans)
{
    static struct fs_crew crew = {.perform = perform, .look = look};
    const int count = 300;
    char key[32];
    rig_begin(&r, "");
    for (int i = 0; i < count; i++) {
        (void)snprintf(key, sizeof key, "/%d/f", i);
        (void)fake_put(&r.kv, key, "1");
        (void)rig_walk(&r, key + 1);
    }
    fs_replay_begin(r.fs, &crew);
    /* They are emptied over 30 s. Count the scans of the fourth minute. */
    for (int tick = 0; tick < 2400; tick++) {
        looks = tick == 1800 ? 0 : looks;
        if (tick < count) {
            (void)snprintf(key, sizeof key, "/%d/f", tick);
            (void)fake_delete(&r.kv, key);
        }
        rig_pass(&r, 100);
        while (r.fs->linger->scanning) {
            hold_all(&r.fs->linger->look);
            fs_linger_looked(r.fs);
        }
    }
    EXPECT(looks >= 2 && looks <= 4);
    EXPECT_INT(r.fs->empty_dirs[false].count, count);
    fs_replay_end(r.fs);
    rig_end(&r);
}

/* Empties /a/b through the mount; then the kernel forgets both directories. */
static void empty_a_b(void)
{
    (void)fake_put(&r.kv, "/a/b/f", "1");
    const uint64_t a = rig_walk(&r, "a");
    const uint64_t b = rig_walk(&r, "a/b");
    EXPECT_INT(rig_unlink(&r, b, "f"), 0);
    rig_forget(&r, b, 99);
    rig_forget(&r, a, 99);
    rig_pass(&r, 60000);
}

TEST(empty_dirs, a_locally_emptied_directory_stays_without_a_key)
{
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/a/x", "1");
    empty_a_b();
    const int64_t revision = fake_delete(&r.kv, "/a/x");
    rig_run(&r);
    rig_hand_over(&r, NULL);
    rig_pass(&r, 60000);
    const uint64_t a = rig_walk(&r, "a");
    EXPECT_TEXT(rig_list(&r, a, 4096, false), "./ ../ b/");
    EXPECT_INT(rig_rmdir(&r, FUSE_ROOT_ID, "a"), ENOTEMPTY);
    EXPECT_INT(rig_rename(&r, a, "b", FUSE_ROOT_ID, "c", 0), 0);
    EXPECT_INT(rig_rmdir(&r, FUSE_ROOT_ID, "a"), 0);
    EXPECT_TEXT(rig_list(&r, FUSE_ROOT_ID, 4096, false), "./ ../ c/");
    EXPECT_INT(r.kv.status.header.revision, revision);
    EXPECT_INT(rig_mkdir(&r, rig_walk(&r, "c"), "d", NULL), 0);
    EXPECT_TEXT(rig_value(&r, "/c/d/"), "");
    rig_end(&r);
}

TEST(empty_dirs, a_locally_emptied_directory_stays_after_keys_came_and_went)
{
    rig_begin(&r, "");
    empty_a_b();
    (void)rig_walk(&r, "a/b");
    (void)fake_put(&r.kv, "/a/b/job", "1");
    (void)fake_delete(&r.kv, "/a/b/job");
    rig_pass(&r, 60000);
    EXPECT_TEXT(rig_list(&r, rig_walk(&r, "a"), 4096, false), "./ ../ b/");
    rig_end(&r);
}

TEST(empty_dirs, a_locally_emptied_directory_replaces_an_empty_directory)
{
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/c/", "");
    empty_a_b();
    const uint64_t b = rig_walk(&r, "a/b");
    EXPECT_INT(rig_rename(&r, rig_walk(&r, "a"), "b", FUSE_ROOT_ID, "c", 0), 0);
    EXPECT_INT(rig_walk(&r, "c"), b);
    EXPECT_TEXT(rig_list(&r, rig_walk(&r, "a"), 4096, false), "./ ../");
    rig_end(&r);
}

TEST(empty_dirs, a_locally_emptied_directory_is_removed_with_its_parent)
{
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/a/", "");
    empty_a_b();
    (void)fake_delete(&r.kv, "/a/");
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "a", NULL), ENOENT);
    (void)fake_put(&r.kv, "/a/", "");
    EXPECT_TEXT(rig_list(&r, rig_walk(&r, "a"), 4096, false), "./ ../");
    rig_end(&r);
}

TEST(empty_dirs, the_oldest_is_removed_beyond_the_limit)
{
    rig_begin(&r, "");
    for (int i = 0; i <= FS_EMPTY_KEPT_MAX; i++) {
        char name[16];
        char key[32];
        (void)snprintf(name, sizeof name, "%04d", i);
        (void)snprintf(key, sizeof key, "/%s/f", name);
        (void)fake_put(&r.kv, key, "1");
        EXPECT_INT(rig_unlink(&r, rig_walk(&r, name), "f"), 0);
    }
    rig_pass(&r, 60000);
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "0000", NULL), ENOENT);
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "0001", NULL), 0);
    rig_end(&r);
}
