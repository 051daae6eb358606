/* Local names (keys=plain) in races with other clients, and after failures. */

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>

#include "tests/fs/rig.h"

static struct rig r;
static uint64_t d;

static void write_file(uint64_t in, const char *name, const char *text)
{
    uint64_t node;
    uint64_t handle;
    EXPECT_INT(rig_create(&r, in, name, O_WRONLY, &node, &handle), 0);
    EXPECT_INT(rig_write(&r, node, handle, 0, text, O_WRONLY), 0);
    EXPECT_INT(rig_fsync(&r, node, handle), 0);
    EXPECT_INT(rig_release(&r, node, handle), 0);
}

static const char *text_of(const char *path)
{
    const uint64_t node = rig_walk(&r, path);
    uint64_t handle;
    EXPECT_INT(rig_open(&r, node, O_RDONLY, &handle), 0);
    return rig_read_text(&r, node, handle);
}

/* Two directories that this mount has made, each with a key and a temporary
 * file. */
static void begin(void)
{
    uint64_t e;
    rig_begin(&r, "keys=plain");
    EXPECT_INT(rig_mkdir(&r, FUSE_ROOT_ID, "d", &d), 0);
    EXPECT_INT(rig_mkdir(&r, FUSE_ROOT_ID, "e", &e), 0);
    write_file(d, "k", "own");
    write_file(d, "k.tmp", "own draft");
    write_file(e, "k", "other");
    write_file(e, "k.tmp", "other draft");
}

static void swap(struct fake_kv *f)
{
    (void)fake_move(f, "/d/", "/aside/", true, false);
    (void)fake_move(f, "/e/", "/d/", true, false);
    (void)fake_move(f, "/aside/", "/e/", true, false);
}

static void move_away(struct fake_kv *f)
{
    (void)fake_move(f, "/d/", "/moved/", true, false);
}

/* After ESTALE the kernel repeats the call. */
#define EXPECT_DONE(call)                                                      \
    do {                                                                       \
        const int error = (call);                                              \
        EXPECT_INT(error == ESTALE ? (call) : error, 0);                       \
    } while (0)

TEST(plain_keys, unlink_stays_in_a_directory_that_is_swapped)
{
    begin();
    r.kv.before_txn = swap;
    EXPECT_DONE(rig_unlink(&r, d, "k"));
    EXPECT_TEXT(rig_value(&r, "/d/k"), "other");
    EXPECT_TEXT(rig_value(&r, "/e/k"), "-");
    rig_end(&r);
}

TEST(plain_keys, a_new_file_stays_in_a_directory_that_is_swapped)
{
    uint64_t node;
    uint64_t handle;
    begin();
    EXPECT_INT(rig_create(&r, d, "new", O_WRONLY, &node, &handle), 0);
    EXPECT_INT(rig_write(&r, node, handle, 0, "text", O_WRONLY), 0);
    r.kv.before_txn = swap;
    EXPECT_INT(rig_fsync(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/d/new"), "-");
    EXPECT_TEXT(rig_value(&r, "/e/new"), "text");
    rig_end(&r);
}

TEST(plain_keys, a_save_stays_in_a_directory_that_is_swapped)
{
    begin();
    r.kv.before_txn = swap;
    EXPECT_DONE(rig_rename(&r, d, "k.tmp", d, "k", 0));
    EXPECT_TEXT(rig_value(&r, "/d/k"), "other");
    EXPECT_TEXT(rig_value(&r, "/e/k"), "own draft");
    EXPECT_TEXT(text_of("d/k.tmp"), "other draft");
    rig_end(&r);
}

TEST(plain_keys, a_backup_stays_in_a_directory_that_is_swapped)
{
    begin();
    (void)fake_put(&r.kv, "/d/k~", "own backup");
    (void)fake_put(&r.kv, "/e/k~", "other backup");
    r.kv.before_txn = swap;
    EXPECT_DONE(rig_rename(&r, d, "k", d, "k~", 0));
    EXPECT_TEXT(rig_value(&r, "/d/k~"), "other backup");
    EXPECT_TEXT(text_of("e/k~"), "own");
    rig_pass(&r, 3000);
    EXPECT_TEXT(rig_value(&r, "/d/k"), "other");
    EXPECT_TEXT(rig_value(&r, "/e/k~"), "own");
    EXPECT_TEXT(rig_value(&r, "/e/k"), "-");
    rig_end(&r);
}

TEST(plain_keys, a_delayed_rename_follows_a_directory_that_is_swapped)
{
    begin();
    EXPECT_INT(rig_rename(&r, d, "k", d, "k~", 0), 0);
    r.kv.before_txn = swap;
    for (int i = 0; i < 4; i++) {
        rig_pass(&r, 1000);
    }
    EXPECT_TEXT(rig_value(&r, "/d/k"), "other");
    EXPECT_TEXT(rig_value(&r, "/e/k~"), "own");
    EXPECT_TEXT(rig_value(&r, "/e/k"), "-");
    rig_end(&r);
}

TEST(plain_keys, a_file_stays_in_a_local_directory_whose_parent_is_renamed)
{
    uint64_t sub;
    begin();
    EXPECT_INT(rig_mkdir(&r, d, "sub", &sub), 0);
    write_file(sub, "f.tmp", "text");
    r.kv.before_txn = move_away;
    EXPECT_DONE(rig_rename(&r, sub, "f.tmp", sub, "f", 0));
    EXPECT_TEXT(rig_value(&r, "/d/sub/f"), "-");
    EXPECT_TEXT(rig_value(&r, "/moved/sub/f"), "text");
    rig_end(&r);
}

TEST(plain_keys, a_name_stays_free_after_its_backup_and_its_new_file_have_left)
{
    struct fuse_entry_out entry;
    uint64_t node;
    uint64_t handle;
    begin();
    EXPECT_INT(rig_rename(&r, d, "k", d, "k~", 0), 0);
    EXPECT_INT(rig_create(&r, d, "k", O_WRONLY | O_EXCL, &node, &handle), 0);
    EXPECT_INT(rig_release(&r, node, handle), 0);
    EXPECT_INT(rig_rename(&r, d, "k", d, "l", 0), 0);
    EXPECT_INT(rig_lookup(&r, d, "k", &entry), ENOENT);
    rig_pass(&r, 3000);
    EXPECT_TEXT(rig_value(&r, "/d/k"), "-");
    EXPECT_TEXT(rig_value(&r, "/d/k~"), "own");
    EXPECT_TEXT(rig_value(&r, "/d/l"), "");
    rig_end(&r);
}

TEST(plain_keys, a_moved_key_does_not_replace_a_temporary_file)
{
    begin();
    (void)fake_put(&r.kv, "/x/k.tmp", "stored");
    (void)rig_walk(&r, "x/k.tmp");
    (void)fake_delete(&r.kv, "/e/k");
    (void)fake_move(&r.kv, "/x/", "/e/", true, false);
    EXPECT_TEXT(text_of("e/k.tmp"), "other draft");
    rig_end(&r);
}

TEST(plain_keys, a_temporary_file_is_not_a_directory)
{
    uint64_t sub;
    begin();
    EXPECT_INT(rig_mkdir(&r, d, "sub", &sub), 0);
    EXPECT_INT(rig_rename(&r, d, "sub", d, "k.tmp", 0), ENOTDIR);
    EXPECT_INT(rig_rmdir(&r, d, "k.tmp"), ENOTDIR);
    EXPECT_TEXT(text_of("d/k.tmp"), "own draft");
    rig_end(&r);
}

TEST(plain_keys, a_failed_save_keeps_its_temporary_file)
{
    begin();
    r.kv.fail = ST_NO_SPACE;
    EXPECT_INT(rig_rename(&r, d, "k.tmp", d, "k", 0), ENOSPC);
    r.kv.fail = ST_OK;
    EXPECT_TEXT(text_of("d/k.tmp"), "own draft");
    EXPECT_TEXT(text_of("d/k"), "own");
    rig_end(&r);
}

TEST(plain_keys, a_write_during_the_commit_of_a_backup_is_kept)
{
    uint64_t handle;
    begin();
    EXPECT_INT(rig_rename(&r, d, "k", d, "k~", 0), 0);
    const uint64_t node = rig_walk(&r, "d/k~");
    EXPECT_INT(rig_open(&r, node, O_WRONLY, &handle), 0);
    EXPECT_INT(rig_write(&r, node, handle, 3, "+", O_WRONLY), 0);
    EXPECT_INT(rig_fsync(&r, node, handle), 0);
    r.kv.hold = true;
    rig_pass(&r, 2100);
    EXPECT_INT(fake_kv_waiting(&r.kv), 1);
    EXPECT_INT(rig_write(&r, node, handle, 4, "+", O_WRONLY), 0);
    rig_pass(&r, 1100); /* publish_idle */
    r.kv.hold = false;
    rig_pass(&r, 100);
    rig_pass(&r, 100);
    EXPECT_TEXT(rig_value(&r, "/d/k~"), "own++");
    rig_end(&r);
}

TEST(plain_keys, local_names_outlast_a_lost_watch)
{
    begin();
    (void)fake_put(&r.kv, "/x/y/k", "");
    write_file(rig_walk(&r, "x/y"), "f.tmp", "text");
    fake_miss(&r.kv);
    (void)fake_delete(&r.kv, "/x/y/k");
    rig_pass(&r, 100);
    EXPECT_TEXT(text_of("d/k.tmp"), "own draft");
    EXPECT_TEXT(text_of("x/y/f.tmp"), "text");
    rig_end(&r);
}

TEST(plain_keys, a_directory_that_got_keys_without_a_watch_is_guarded)
{
    rig_begin(&r, "keys=plain");
    EXPECT_INT(rig_mkdir(&r, FUSE_ROOT_ID, "d", &d), 0);
    write_file(d, "f.tmp", "text");
    fake_miss(&r.kv);
    (void)fake_put(&r.kv, "/d/k", "");
    rig_pass(&r, 100);
    r.kv.before_txn = move_away;
    EXPECT_DONE(rig_rename(&r, d, "f.tmp", d, "f", 0));
    EXPECT_TEXT(rig_value(&r, "/d/f"), "-");
    EXPECT_TEXT(rig_value(&r, "/moved/f"), "text");
    rig_end(&r);
}

TEST(plain_keys, an_unmount_cancels_a_rename_in_flight)
{
    begin();
    EXPECT_INT(rig_rename(&r, d, "k", d, "k~", 0), 0);
    r.kv.hold = true;
    rig_pass(&r, 2100);
    EXPECT_TEXT(rig_value(&r, "/d/k"), "own");
    rig_end(&r);
}

/* More than the mount remembers of directories that it has emptied. */
TEST(plain_keys, many_local_directories_outlast_the_kernels_memory)
{
    struct fuse_entry_out entry;
    char name[16];
    begin();
    for (int i = 0; i < 5000; i++) {
        uint64_t made;
        (void)snprintf(name, sizeof name, "%d", i);
        EXPECT_INT(rig_mkdir(&r, d, name, &made), 0);
        rig_forget(&r, made, 1);
    }
    rig_pass(&r, 60000);
    rig_hand_over(&r, NULL);
    for (int i = 0; i < 5000; i++) {
        (void)snprintf(name, sizeof name, "%d", i);
        EXPECT_INT(rig_lookup(&r, d, name, &entry), 0);
    }
    rig_end(&r);
}
