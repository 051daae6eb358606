/* A lost lock stops every change by the processes that ran under it. */

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "fs/lock/state.h"
#include "tests/fs/rig.h"

enum { HOLDER = PID_A, CHILD = PID_A + 10, GRANDCHILD = PID_A + 20 };

static struct rig r;
static uint64_t lock_node, lock_handle, file, directory;

static int flock_file(uint64_t node, uint64_t handle, uint32_t type)
{
    const struct fuse_lk_in in = {.fh = handle,
                                  .owner = handle,
                                  .lk = {.end = INT64_MAX, .type = type},
                                  .lk_flags = FUSE_LK_FLOCK};
    return rig_call(&r, FUSE_SETLK, node, &in, sizeof in, NULL, 0)->error;
}

static void take_lock(const char *key)
{
    (void)fake_put(&r.kv, key, "");
    lock_node = rig_walk(&r, key + 1);
    EXPECT_INT(rig_open(&r, lock_node, O_RDONLY, &lock_handle), 0);
    EXPECT_INT(flock_file(lock_node, lock_handle, F_WRLCK), 0);
}

/* Requests come from the holder's grandchild. */
static void begin(const char *options)
{
    rig_begin(&r, options);
    rig_processes[0] = (struct rig_process){.group = CHILD, .parent = HOLDER};
    rig_processes[1] =
        (struct rig_process){.group = GRANDCHILD, .parent = CHILD};
    (void)fake_put(&r.kv, "/f", "1");
    (void)fake_put(&r.kv, "/g", "2");
    (void)fake_put(&r.kv, "/d/", "");
    file = rig_walk(&r, "f");
    directory = rig_walk(&r, "d");
    take_lock("/lock");
    r.pid = GRANDCHILD;
}

static void lose_locks(void)
{
    EXPECT_INT(fake_revoke(&r.kv, (int64_t)r.fs->locks->session), ST_OK);
}

/* --- every kind of change --- */

static int rewrite(void)
{
    uint64_t handle;
    int error = rig_open(&r, file, O_WRONLY, &handle);
    if (error == 0) {
        EXPECT_INT(rig_write(&r, file, handle, 0, "new", 0), 0);
        error = rig_flush(&r, file, handle);
        EXPECT_INT(rig_release(&r, file, handle), 0);
    }
    return error;
}

static int truncate_file(void)
{
    return rig_truncate(&r, file, 0, 0);
}

static int create(void)
{
    uint64_t node;
    uint64_t handle;
    return rig_create(&r, directory, "new", O_WRONLY | O_EXCL, &node, &handle);
}

static int rename_file(void)
{
    return rig_rename(&r, FUSE_ROOT_ID, "f", directory, "f", 0);
}

static int rename_directory(void)
{
    return rig_rename(&r, FUSE_ROOT_ID, "d", FUSE_ROOT_ID, "e", 0);
}

static int exchange(void)
{
    return rig_rename(&r, FUSE_ROOT_ID, "f", FUSE_ROOT_ID, "g",
                      RENAME_EXCHANGE);
}

static int unlink_file(void)
{
    return rig_unlink(&r, FUSE_ROOT_ID, "f");
}

static int make_directory(void)
{
    uint64_t node;
    return rig_mkdir(&r, directory, "new", &node);
}

static int remove_directory(void)
{
    return rig_rmdir(&r, FUSE_ROOT_ID, "d");
}

static int make_symlink(void)
{
    return rig_call(&r, FUSE_SYMLINK, directory, "new", 4, "f", 2)->error;
}

static int change_mode(void)
{
    const struct fuse_setattr_in in = {.valid = FATTR_MODE,
                                       .mode = S_IFREG | 0600};
    return rig_call(&r, FUSE_SETATTR, file, &in, sizeof in, NULL, 0)->error;
}

static int set_attribute(void)
{
    const uint32_t in[] = {1, 0}; /* the value's size, and flags */
    return rig_call(&r, FUSE_SETXATTR, file, in, sizeof in, "user.a\0b", 8)
        ->error;
}

static int transact(void)
{
    uint64_t handle;
    const uint64_t txn = rig_walk(&r, ".keelfs/txn");
    EXPECT_INT(rig_open(&r, txn, O_RDWR, &handle), 0);
    EXPECT_INT(rig_write(&r, txn, handle, 0,
                         "mod(\"/f\") = \"0\"\n\n\nput /f new\n\n", 0),
               0);
    const int error = rig_flush(&r, txn, handle);
    EXPECT_INT(rig_release(&r, txn, handle), 0);
    return error;
}

static int (*const changes[])(void) = {
    rewrite,          truncate_file, create,      rename_file,
    rename_directory, exchange,      unlink_file, make_directory,
    remove_directory, make_symlink,  change_mode, set_attribute,
    transact};

static int64_t revision_of_loss;

/* The lease expires after the mount has sent a change, just before it is
 * applied. */
static void lose_in_flight(struct fake_kv *f)
{
    lose_locks();
    revision_of_loss = f->status.header.revision;
}

TEST(fence, changes_under_a_held_lock_take_place)
{
    for (size_t i = 0; i < count_of(changes); i++) {
        begin("");
        const int64_t before = r.kv.status.header.revision;
        EXPECT_INT(changes[i](), 0);
        EXPECT_INT(r.kv.status.header.revision, before + 1);
        rig_end(&r);
    }
}

TEST(fence, a_descendant_changes_nothing_until_the_lost_lock_is_released)
{
    for (size_t i = 0; i < count_of(changes); i++) {
        begin("");
        lose_locks();
        rig_run(&r);
        const int64_t before = r.kv.status.header.revision;
        EXPECT_INT(changes[i](), EIO);
        EXPECT_INT(r.kv.status.header.revision, before);
        EXPECT_INT(rig_release(&r, lock_node, lock_handle), 0);
        EXPECT_INT(changes[i](), 0);
        rig_end(&r);
    }
}

TEST(fence, the_store_refuses_a_change_that_was_in_flight)
{
    for (size_t i = 0; i < count_of(changes); i++) {
        begin("");
        r.kv.before_txn = lose_in_flight;
        EXPECT_INT(changes[i](), EIO);
        EXPECT_INT(r.kv.status.header.revision, revision_of_loss);
        rig_end(&r);
    }
}

TEST(fence, other_processes_are_not_affected)
{
    for (size_t i = 0; i < count_of(changes); i++) {
        begin("");
        r.pid = PID_B;
        r.kv.before_txn = lose_in_flight;
        EXPECT_INT(changes[i](), 0);
        rig_end(&r);
    }
}

TEST(fence, it_holds_with_plain_keys_and_after_a_reload)
{
    for (int reloads = 0; reloads < 2; reloads++) {
        begin("keys=plain");
        if (reloads) {
            rig_hand_over(&r, NULL);
            rig_run(&r);
        }
        r.kv.before_txn = lose_in_flight;
        EXPECT_INT(rename_file(), EIO);
        EXPECT_TEXT(rig_value(&r, "/f"), "1");
        rig_hand_over(&r, NULL);
        EXPECT_INT(make_directory(), EIO);
        rig_end(&r);
    }
}

TEST(fence, it_holds_under_any_number_of_locks)
{
    static const int counts[] = {3, 4, 5, 8, 127, 128, 129, 256};
    for (size_t i = 0; i < count_of(counts); i++) {
        char key[16];
        begin("");
        r.pid = HOLDER;
        for (int k = 1; k < counts[i]; k++) {
            (void)snprintf(key, sizeof key, "/lock%d", k);
            take_lock(key);
        }
        EXPECT_INT(rewrite(), 0);
        r.kv.before_txn = lose_in_flight;
        EXPECT_INT(unlink_file(), EIO);
        EXPECT_TEXT(rig_value(&r, "/f"), "new");
        rig_end(&r);
    }
}

TEST(fence, a_lock_that_is_released_meanwhile_stops_nothing)
{
    begin("");
    const struct fuse_setattr_in in = {.valid = FATTR_MODE, .mode = 0600};
    r.kv.fail = ST_NO_LEADER;
    (void)rig_ask(&r, FUSE_SETATTR, file, &in, sizeof in, NULL, 0);
    rig_run(&r);
    r.kv.fail = ST_OK;
    r.pid = HOLDER;
    EXPECT_INT(flock_file(lock_node, lock_handle, F_UNLCK), 0);
    rig_pass(&r, 3100); /* the record is deleted */
    const struct rig_reply *reply = rig_reply(&r);
    EXPECT(reply->there);
    EXPECT_INT(reply->error, 0);
    rig_end(&r);
}

/* The writer has exited, so /proc no longer shows whose child it was. */
static uint64_t write_and_exit(void)
{
    uint64_t handle;
    EXPECT_INT(rig_open(&r, file, O_WRONLY, &handle), 0);
    EXPECT_INT(rig_write(&r, file, handle, 0, "late", 0), 0);
    memset(rig_processes, 0, sizeof rig_processes);
    return handle;
}

TEST(fence, the_writes_of_a_process_that_has_exited_are_discarded)
{
    begin("");
    const uint64_t handle = write_and_exit();
    lose_locks();
    rig_run(&r);
    EXPECT_INT(rig_release(&r, file, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/f"), "1");
    rig_end(&r);
}

TEST(fence, an_unlock_commits_the_writes_of_a_process_that_has_exited)
{
    begin("");
    (void)write_and_exit();
    EXPECT_INT(rig_release(&r, lock_node, lock_handle), 0);
    EXPECT_TEXT(rig_value(&r, "/f"), "late");
    rig_end(&r);
}

TEST(fence, writes_that_a_timer_discards_are_reported_by_the_close)
{
    begin("publish_idle=1s");
    const uint64_t handle = write_and_exit();
    lose_locks();
    rig_pass(&r, 1500);
    EXPECT_INT(rig_flush(&r, file, handle), EIO);
    EXPECT_TEXT(rig_value(&r, "/f"), "1");
    rig_end(&r);
}

TEST(fence, an_orphan_with_the_descriptor_is_stopped_but_no_other_opener)
{
    uint64_t handle;
    begin("");
    rig_processes[1] = (struct rig_process){.group = GRANDCHILD, .holds = 1};
    rig_processes[2] = (struct rig_process){.group = PID_B, .holds = 1};
    r.pid = PID_B;
    EXPECT_INT(rig_open(&r, lock_node, O_RDONLY, &handle), 0);
    rig_hand_over(&r, NULL);
    rig_run(&r);
    lose_locks();
    rig_run(&r);
    EXPECT_INT(change_mode(), 0);
    r.pid = GRANDCHILD;
    EXPECT_INT(unlink_file(), EIO);
    rig_end(&r);
}

TEST(fence, a_change_stays_fenced_while_any_of_its_locks_is_held)
{
    struct fs_fence kept = {0}, released = {0};
    const struct fs_asker who = {.thread = GRANDCHILD};
    begin("");
    const uint64_t node = lock_node, handle = lock_handle;
    r.pid = HOLDER;
    take_lock("/second");
    fs_lock_note(r.fs, &released, &who);
    EXPECT_INT(flock_file(lock_node, lock_handle, F_UNLCK), 0);
    EXPECT_INT(fs_lock_check(r.fs, &released), FS_FENCE_HELD);
    take_lock("/later");
    EXPECT_INT(flock_file(node, handle, F_UNLCK), 0);
    EXPECT_INT(fs_lock_check(r.fs, &released), FS_FENCE_NONE);

    /* The loss of any one lock is noticed, but not that of another holder. */
    const uint64_t later = lock_node;
    take_lock("/last");
    r.pid = PID_B;
    take_lock("/unrelated");
    fs_lock_note(r.fs, &kept, &who);
    for (int i = 0; i < 2; i++) {
        const struct fs_node *n =
            fs_node_numbered(r.fs, i == 0 ? lock_node : later);
        fs_locked_lose(fs_locked_find(r.fs, fs_lock_number(n)));
        EXPECT_INT(fs_lock_check(r.fs, &kept),
                   i == 0 ? FS_FENCE_HELD : FS_FENCE_LOST);
    }
    fs_fence_fini(&kept);
    fs_fence_fini(&released);
    rig_end(&r);
}

static uint64_t inherited_node;
static size_t searches;

/* Runs the real search on this process's descriptors, and reports the inode
 * number of /proc/self/exe as `inherited_node`. */
static size_t inherited_descriptors(uint32_t group, const struct fs_file *f,
                                    struct fs_descriptor *ret, size_t max)
{
    const uint32_t self = (uint32_t)getpid();
    searches++;
    if (f->seen != NULL && f->seen->size == 0) {
        struct stat exe;
        const int fd = open("/proc/self/exe", O_RDONLY | O_CLOEXEC);
        EXPECT_INT(fstat(fd, &exe), 0);
        const struct fs_file own = {
            .number = exe.st_ino, .waits = self, .seen = f->seen};
        EXPECT_INT(fs_system_real.descriptors(self, &own, ret, max), 1);
        EXPECT_INT(close(fd), 0);
        void *number = memmem(f->seen->data, f->seen->size, &own.number,
                              sizeof own.number);
        must(number != NULL);
        memcpy(number, &inherited_node, sizeof inherited_node);
    }
    return group == GRANDCHILD && f->number == inherited_node;
}

TEST(fence, an_inherited_lock_is_found_without_checking_every_locked_file)
{
    begin("");
    inherited_node = lock_node;
    rig_processes[1].parent = 0;
    r.pid = HOLDER;
    for (int i = 0; i < 100; i++) {
        char key[32];
        (void)snprintf(key, sizeof key, "/lock%d", i);
        take_lock(key);
    }
    r.fs->system.descriptors = inherited_descriptors;
    for (int i = 0; i < 4; i++) {
        struct fs_fence f = {0};
        const struct fs_asker who = {.req = (fuse_req_t)(void *)&r,
                                     .thread = i < 2 ? PID_B : GRANDCHILD};
        searches = 0;
        fs_lock_note(r.fs, &f, &who);
        EXPECT_INT(fs_lock_check(r.fs, &f),
                   i < 2 ? FS_FENCE_NONE : FS_FENCE_HELD);
        EXPECT(searches < 20);
        fs_fence_fini(&f);
    }
    rig_end(&r);
}

static bool is_two_seconds_old(uint32_t process, int64_t age_ns)
{
    (void)process;
    return age_ns <= 2000000000LL;
}

/* The orphan is too old to have inherited the first lock's descriptor. */
TEST(fence, an_orphan_is_stopped_by_the_second_of_two_shared_locks)
{
    uint64_t handle;
    begin("");
    rig_processes[1] = (struct rig_process){.group = GRANDCHILD, .holds = 1};
    r.fs->system.is_older = is_two_seconds_old;
    r.pid = HOLDER;
    EXPECT_INT(flock_file(lock_node, lock_handle, F_UNLCK), 0);
    rig_pass(&r, 2500);
    r.pid = PID_B;
    EXPECT_INT(rig_open(&r, lock_node, O_RDONLY, &handle), 0);
    EXPECT_INT(flock_file(lock_node, handle, F_RDLCK), 0);
    r.pid = HOLDER;
    EXPECT_INT(flock_file(lock_node, lock_handle, F_RDLCK), 0);
    lose_locks();
    rig_run(&r);
    r.pid = GRANDCHILD;
    EXPECT_INT(unlink_file(), EIO);
    rig_end(&r);
}

TEST(fence, a_holder_outside_the_pid_namespace_is_stopped_by_its_uid)
{
    begin("fmode=666,dmode=777");
    r.pid = 0;
    r.uid = 1000;
    take_lock("/hidden");
    lose_locks();
    rig_run(&r);
    EXPECT_INT(unlink_file(), EIO);
    r.uid = 1001;
    EXPECT_INT(unlink_file(), 0);
    rig_end(&r);
}

/* The mount once remembered only the last 1,024 processes that got a lock. */
TEST(fence, an_unlock_commits_however_many_processes_have_locked_since)
{
    static const uint32_t counts[] = {1023, 1024, 1025, 2048};
    for (size_t i = 0; i < count_of(counts); i++) {
        begin("");
        const uint64_t node = lock_node;
        const uint64_t handle = lock_handle;
        (void)write_and_exit();
        r.pid = PID_B;
        take_lock("/other");
        for (uint32_t k = 1; k <= counts[i]; k++) {
            r.pid = PID_B + 10 * k;
            EXPECT_INT(flock_file(lock_node, lock_handle, F_UNLCK), 0);
            EXPECT_INT(flock_file(lock_node, lock_handle, F_WRLCK), 0);
        }
        EXPECT(r.fs->locks->grants_count < 1100);
        EXPECT_INT(rig_release(&r, node, handle), 0);
        EXPECT_TEXT(rig_value(&r, "/f"), "late");
        rig_end(&r);
    }
}

/* Each of the other files is open in a process of its own, and every tenth has
 * unpublished writes. */
static size_t parent_lookups_of_a_lock(uint32_t other_files)
{
    begin("");
    for (uint32_t i = 0; i < other_files; i++) {
        char key[32];
        uint64_t handle;
        (void)snprintf(key, sizeof key, "/other%u", i);
        (void)fake_put(&r.kv, key, "1");
        r.pid = PID_B + 10 * i;
        const uint64_t node = rig_walk(&r, key + 1);
        EXPECT_INT(rig_open(&r, node, O_RDWR, &handle), 0);
        if (i % 10 == 0) {
            EXPECT_INT(rig_write(&r, node, handle, 0, "2", 0), 0);
        }
    }
    r.pid = HOLDER;
    for (int i = 0; i < 2; i++) { /* the first round indexes the handles */
        rig_parent_lookups = 0;
        EXPECT_INT(flock_file(lock_node, lock_handle, F_UNLCK), 0);
        EXPECT_INT(flock_file(lock_node, lock_handle, F_WRLCK), 0);
    }
    const size_t lookups = rig_parent_lookups;
    rig_end(&r);
    return lookups;
}

TEST(fence, a_lock_inspects_no_process_that_has_only_other_files_open)
{
    EXPECT_INT(parent_lookups_of_a_lock(200), parent_lookups_of_a_lock(0));
}

/* The first open file is indexed under the ancestors of the ID's first process.
 */
TEST(fence, a_lock_updates_the_open_files_of_a_child_that_has_a_reused_id)
{
    uint64_t inherited;
    uint64_t handle;
    begin("");
    r.pid = PID_B;
    EXPECT_INT(rig_open(&r, rig_walk(&r, "g"), O_RDONLY, &inherited), 0);
    r.pid = HOLDER;
    EXPECT_INT(flock_file(lock_node, lock_handle, F_UNLCK), 0);
    EXPECT_INT(flock_file(lock_node, lock_handle, F_WRLCK), 0);

    (void)fake_put(&r.kv, "/f", "older");
    rig_processes[2] = (struct rig_process){.group = PID_B, .parent = HOLDER};
    r.pid = PID_B;
    EXPECT_INT(rig_open(&r, file, O_RDONLY, &handle), 0);
    r.pid = HOLDER;
    EXPECT_INT(flock_file(lock_node, lock_handle, F_UNLCK), 0);
    (void)fake_put(&r.kv, "/f", "newer");
    EXPECT_INT(flock_file(lock_node, lock_handle, F_WRLCK), 0);
    r.pid = PID_B;
    const struct rig_reply *read = rig_pread(&r, file, handle, 2, 10);
    EXPECT(
        bytes_equal((struct bytes){read->body, read->size}, bytes_of("wer")));
    rig_end(&r);
}

TEST(fence, writes_discarded_at_the_unlock_fail_the_close)
{
    uint64_t handle;
    begin("");
    r.pid = HOLDER;
    EXPECT_INT(rig_open(&r, file, O_WRONLY, &handle), 0);
    EXPECT_INT(rig_write(&r, file, handle, 0, "new", 0), 0);
    lose_locks();
    EXPECT_INT(rig_release(&r, lock_node, lock_handle), 0);
    EXPECT_INT(rig_flush(&r, file, handle), EIO);
    EXPECT_INT(rig_release(&r, file, handle), 0);
    rig_end(&r);
}
