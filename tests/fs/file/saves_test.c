/* What a file keeps when programs save it in various ways: its lease
 * (fs/file/lease_inherit.h), and its inode number if it is renamed over
 * another. */

#include <errno.h>
#include <fcntl.h>

#include "tests/fs/rig.h"

#define TOP   FUSE_ROOT_ID
#define LEASE 0x7b

static struct rig r;

static void begin(void)
{
    rig_begin(&r, "");
    fake_grant(&r.kv, LEASE, 30);
    (void)fake_put_lease(&r.kv, "/f", "old", LEASE);
    (void)rig_walk(&r, "f");
}

static int64_t lease_of(const char *key)
{
    const struct kv_item *v = fake_get(&r.kv, key);
    return v == NULL ? -1 : v->lease;
}

/* Creates, writes and closes a file, as a program does. */
static uint64_t make(const char *name, uint32_t flags)
{
    uint64_t n, h;
    EXPECT_INT(rig_create(&r, TOP, name, O_WRONLY | flags, &n, &h), 0);
    EXPECT_INT(rig_write(&r, n, h, 0, "new", 0), 0);
    EXPECT_INT(rig_flush(&r, n, h), 0);
    EXPECT_INT(rig_release(&r, n, h), 0);
    return n;
}

static void move(const char *from, const char *to)
{
    EXPECT_INT(rig_rename(&r, TOP, from, TOP, to, 0), 0);
}

/* The old file is renamed to "f~" or removed; then the name is created
 * again. */
enum dance {
    CREATES,          /* vim, emacs, logrotate */
    CREATES_EXCL,     /* cp -b */
    RENAMES,          /* sed -i.bak, mv -b, rsync --backup */
    REMOVES_FIRST,    /* git checkout */
    REMOVES_AND_MOVES /* mv where rename(2) may not replace */
};
#define DANCES (REMOVES_AND_MOVES + 1)

static bool keeps_backup(enum dance d)
{
    return d < REMOVES_FIRST;
}

static void first_half(enum dance d)
{
    if (d == RENAMES || d == REMOVES_AND_MOVES) {
        (void)make("tmp", O_EXCL);
    }
    if (keeps_backup(d)) {
        move("f", "f~");
    } else {
        EXPECT_INT(rig_unlink(&r, TOP, "f"), 0);
    }
}

static void second_half(enum dance d)
{
    if (d == RENAMES || d == REMOVES_AND_MOVES) {
        move("tmp", "f");
    } else {
        (void)make("f", d == CREATES ? 0 : O_EXCL);
    }
    EXPECT_TEXT(rig_value(&r, "/f"), "new");
}

TEST(saves, the_name_has_its_lease_and_the_backup_none)
{
    for (enum dance d = 0; d < DANCES; d++) {
        begin();
        first_half(d);
        EXPECT_INT(lease_of("/f~"), keeps_backup(d) ? LEASE : -1);
        second_half(d);
        EXPECT_INT(lease_of("/f"), LEASE);
        EXPECT_INT(lease_of("/f~"), keeps_backup(d) ? 0 : -1);
        EXPECT_TEXT(rig_value(&r, "/f~"), keeps_backup(d) ? "old" : "-");
        /* And the next time, over the last backup. */
        first_half(d);
        second_half(d);
        EXPECT_INT(lease_of("/f"), LEASE);
        EXPECT_INT(lease_of("/f~"), keeps_backup(d) ? 0 : -1);
        rig_end(&r);
    }
}

/* Other clients must never see the file without its lease, or two files with
 * it. */
TEST(saves, a_lease_moves_in_one_revision)
{
    begin();
    first_half(CREATES);
    const size_t writes = r.kv.writes;
    second_half(CREATES);
    EXPECT_INT(r.kv.writes - writes, 1);
    EXPECT_INT(fake_get(&r.kv, "/f")->mod_revision,
               fake_get(&r.kv, "/f~")->mod_revision);
    EXPECT_INT(fake_get(&r.kv, "/f")->version, 1);
    rig_end(&r);
}

/* The save must succeed even if the lease's service dies meanwhile. */
TEST(saves, an_expired_lease_causes_no_error)
{
    for (enum dance d = 0; d < DANCES; d++) {
        begin();
        first_half(d);
        EXPECT_INT(fake_revoke(&r.kv, LEASE), ST_OK);
        second_half(d);
        EXPECT_INT(lease_of("/f"), 0);
        EXPECT_INT(lease_of("/f~"), -1);
        rig_end(&r);
    }
}

TEST(saves, a_backup_that_has_gone_or_has_another_lease_is_left_alone)
{
    for (int what = 0; what < 2; what++) {
        begin();
        first_half(CREATES);
        fake_grant(&r.kv, 0x99, 30);
        (void)(what == 0 ? fake_delete(&r.kv, "/f~")
                         : fake_put_lease(&r.kv, "/f~", "old", 0x99));
        second_half(CREATES);
        EXPECT_INT(lease_of("/f"), LEASE);
        EXPECT_INT(lease_of("/f~"), what == 0 ? -1 : 0x99);
        rig_end(&r);
    }
}

/* A file must not lose its lease to an unrelated file. */
TEST(saves, only_the_same_process_inherits_the_lease_and_only_briefly)
{
    for (int what = 0; what < 2; what++) {
        for (enum dance d = 0; d < DANCES; d++) {
            begin();
            first_half(d);
            if (what == 0) {
                r.pid = PID_B;
            } else {
                rig_pass(&r, 2001);
            }
            second_half(d);
            EXPECT_INT(lease_of("/f"), 0);
            EXPECT_INT(lease_of("/f~"), keeps_backup(d) ? LEASE : -1);
            rig_end(&r);
        }
    }
}

/* If a service writes its entries through one temporary name, an entry must not
 * take the lease from the previous one. */
TEST(saves, a_file_that_was_moved_to_another_name_keeps_its_lease)
{
    begin();
    move("f", "service");
    (void)make("f", O_EXCL);
    move("f", "another");
    (void)make("f", 0);
    EXPECT_INT(lease_of("/service"), LEASE);
    EXPECT_INT(lease_of("/another"), 0);
    EXPECT_INT(lease_of("/f"), 0);
    rig_end(&r);
}

/* An abandoned save must not leave the file without its lease. */
TEST(saves, a_backup_that_is_put_back_has_the_lease)
{
    for (int made = 0; made < 2; made++) {
        begin();
        move("f", "f~");
        if (made > 0) {
            (void)make("f", 0);
            EXPECT_INT(rig_unlink(&r, TOP, "f"), 0);
        }
        move("f~", "f");
        EXPECT_TEXT(rig_value(&r, "/f"), "old");
        EXPECT_INT(lease_of("/f"), LEASE);
        rig_end(&r);
    }
}

/* The mount must not remember every one of thousands of removed files. */
TEST(saves, the_number_of_remembered_leases_is_bounded)
{
    char name[16];
    begin();
    for (int i = 0; i < 300; i++) {
        (void)snprintf(name, sizeof name, "/g%d", i);
        (void)fake_put_lease(&r.kv, name, "", LEASE);
        (void)rig_walk(&r, name + 1);
        EXPECT_INT(rig_unlink(&r, TOP, name + 1), 0);
    }
    EXPECT_INT(r.fs->inheritances_count, 256);
    (void)make("g0", 0);
    (void)make("g299", 0);
    EXPECT_INT(lease_of("/g0"), 0);
    EXPECT_INT(lease_of("/g299"), LEASE);
    rig_pass(&r, 2001);
    (void)make("g298", 0);
    EXPECT_INT(r.fs->inheritances_count, 0);
    rig_end(&r);
}

/* --- inode numbers --- */

/* The number as shown by a mount that has not seen the file before. */
static uint64_t number_elsewhere(const char *name, uint64_t node)
{
    struct fuse_entry_out entry;
    rig_forget(&r, node, 1000);
    EXPECT_INT(rig_lookup(&r, TOP, name, &entry), 0);
    return entry.attr.ino;
}

/* Programs that detect replaced files, such as tail -F, compare inode
 * numbers. */
TEST(saves, a_file_that_replaces_another_keeps_its_number_on_every_mount)
{
    for (int made = 0; made < 3; made++) {
        begin();
        struct fuse_entry_out old, entry;
        EXPECT_INT(rig_lookup(&r, TOP, "f", &old), 0);
        if (made == 0) {
            (void)fake_put(&r.kv, "/tmp", "new"); /* through the API */
        } else {
            (void)make("tmp", made == 1 ? 0 : O_EXCL);
        }
        EXPECT_INT(rig_lookup(&r, TOP, "tmp", &entry), 0);
        const size_t writes = r.kv.writes;
        move("tmp", "f");
        /* A file that a mount created already has its number. */
        EXPECT_INT(r.kv.writes - writes, made == 0 ? 2 : 1);
        EXPECT_INT(lease_of("/f"), LEASE);
        EXPECT(entry.attr.ino != old.attr.ino);
        EXPECT_INT(number_elsewhere("f", entry.nodeid), entry.attr.ino);
        rig_end(&r);
    }
}

static void put_new(struct fake_kv *f)
{
    (void)fake_put(f, "/new", "another");
}

/* Neither the kernel nor the mount knew that the target existed. */
TEST(saves, a_file_that_replaces_a_concurrently_created_one_keeps_its_number)
{
    begin();
    (void)fake_put(&r.kv, "/tmp", "new");
    const uint64_t tmp = rig_walk(&r, "tmp");
    r.kv.before_txn = put_new;
    move("tmp", "new");
    EXPECT_TEXT(rig_value(&r, "/new"), "new");
    EXPECT_INT(number_elsewhere("new", tmp), tmp);
    rig_end(&r);
}

TEST(saves, unnamed_files_share_a_memory_limit)
{
    uint64_t n[2];
    uint64_t h[2];
    begin();
    r.fs->views_max = 8;
    for (int i = 0; i < 2; i++) {
        EXPECT_INT(rig_create(&r, TOP, "/", O_TMPFILE | O_RDWR, &n[i], &h[i]),
                   0);
        EXPECT_INT(rig_write(&r, n[i], h[i], 0, "12345", 0),
                   i == 0 ? 0 : ENOSPC);
        EXPECT_INT(rig_fsync(&r, n[i], h[i]), 0);
    }
    EXPECT_INT(rig_truncate(&r, n[1], h[1], 5), ENOSPC);
    EXPECT_INT(rig_release(&r, n[0], h[0]), 0);
    rig_forget(&r, n[0], 1);
    EXPECT_INT(rig_write(&r, n[1], h[1], 0, "12345", 0), 0);
    rig_end(&r);
}

static void change_tmp(struct fake_kv *f)
{
    (void)fake_put(f, "/tmp", "newer");
}

static void remove_tmp(struct fake_kv *f)
{
    (void)fake_delete(f, "/tmp");
}

TEST(saves, a_file_that_changes_while_it_gets_its_number_is_moved_as_it_is)
{
    for (int what = 0; what < 2; what++) {
        begin();
        (void)fake_put(&r.kv, "/tmp", "new");
        (void)rig_walk(&r, "tmp");
        r.kv.before_txn = what == 0 ? change_tmp : remove_tmp;
        EXPECT_INT(rig_rename(&r, TOP, "tmp", TOP, "f", 0),
                   what == 0 ? 0 : ENOENT);
        EXPECT_TEXT(rig_value(&r, "/f"), what == 0 ? "newer" : "old");
        rig_end(&r);
    }
}
