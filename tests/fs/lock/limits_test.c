/* Locks at their limits, and under a store that refuses lock records. */

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>

#include "fs/lock/limits.h"
#include "tests/fs/rig.h"

enum { ROOT, READER, OTHER_READER, WRITER, USERS };
enum { WAITS = 1 };

static struct rig r;
static uint64_t node;
static uint64_t handles[USERS];

static void become(size_t user)
{
    r.pid = (uint32_t)(PID_A + 10 * user);
    r.uid = r.gid = user == ROOT ? 0 : (uint32_t)(1000 + user);
}

/* WRITER is not root, but has a descriptor that root opened for writing. */
static void begin(void)
{
    rig_begin(&r, "timeout=5s");
    (void)fake_put(&r.kv, "/k", "1");
    node = rig_walk(&r, "k");
    for (size_t i = 0; i < USERS; i++) {
        const bool writes = i == ROOT || i == WRITER;
        become(writes ? ROOT : i);
        EXPECT_INT(rig_open(&r, node, writes ? O_RDWR : O_RDONLY, &handles[i]),
                   0);
    }
}

static uint64_t ask_as(size_t user, uint64_t owner, uint32_t type,
                       uint64_t start, uint64_t last, int how)
{
    become(user);
    const struct fuse_lk_in in = {
        .fh = handles[user],
        .owner = owner,
        .lk = {.start = start, .end = last, .type = type, .pid = r.pid}};
    const uint64_t unique = rig_ask(&r, how == WAITS ? FUSE_SETLKW : FUSE_SETLK,
                                    node, &in, sizeof in, NULL, 0);
    rig_run(&r);
    return unique;
}

#define PENDING (-1)

static int reply(void)
{
    const struct rig_reply *got = rig_reply(&r);
    return got->there ? got->error : PENDING;
}

static int lock(size_t user, uint32_t type, uint64_t start, uint64_t last)
{
    (void)ask_as(user, 100 + user, type, start, last, 0);
    return reply();
}

/* The owner and the offsets have as many digits as real ones can. */
static int lock_range(size_t user, uint32_t type, uint64_t i)
{
    const uint64_t start = (UINT64_C(1) << 62) + 4 * i;
    (void)ask_as(user, UINT64_MAX - user, type, start, start + 2, 0);
    return reply();
}

static int split_range(size_t user, uint64_t i)
{
    const uint64_t middle = (UINT64_C(1) << 62) + 4 * i + 1;
    (void)ask_as(user, UINT64_MAX - user, F_UNLCK, middle, middle, 0);
    return reply();
}

/* Another mount takes part, so each lock and unlock costs a commit. */
static void share_file(void)
{
    struct buf key = {.size = 0};
    fs_lock_key(fs_lock_number(fs_node_of(r.fs, node)), 77, &key);
    (void)fake_put_bytes(&r.kv, buf_bytes(&key), bytes_of("member 2\nname /k"));
    buf_fini(&key);
    rig_run(&r);
}

/* This mount's lock record in the store. */
static struct fs_lock_record recorded(void)
{
    struct buf key = {.size = 0};
    struct fs_lock_record record = {.all = false};
    fs_lock_key(fs_lock_number(fs_node_of(r.fs, node)), r.fs->locks->session,
                &key);
    const struct kv_item *v = fake_get_bytes(&r.kv, buf_bytes(&key));
    fs_lock_record_read(v != NULL ? v->value : BYTES_NONE, &record);
    buf_fini(&key);
    return record;
}

static void expect_recorded(size_t held, size_t waits)
{
    struct fs_lock_record record = recorded();
    EXPECT(!record.all);
    EXPECT_INT(record.held.count, held);
    EXPECT_INT(record.waits.count, waits);
    fs_lock_table_fini(&record.held);
    fs_lock_table_fini(&record.waits);
}

static enum status refusal;
static size_t refused_from; /* bytes of the record */
static size_t refusals;

static enum status refuse(struct fake_kv *f, const struct kv_caller *caller,
                          const struct kv_txn_spec *txn)
{
    (void)f;
    (void)caller;
    const struct kv_op *op = txn->success;
    const bool refuses = txn->success_count > 0 && op->type == KV_OP_PUT &&
                         op->put.value.size >= refused_from;
    refusals += refuses;
    return refuses ? refusal : ST_OK;
}

static void refuse_records(enum status why, size_t from)
{
    refusal = why;
    refused_from = from;
    refusals = 0;
    r.kv.judge = refuse;
}

static void pass(int ms)
{
    for (; ms > 0; ms -= 10) {
        rig_pass(&r, 10);
    }
}

TEST(lock_limits, a_busy_store_is_retried_until_the_timeout)
{
    begin();
    share_file();
    refuse_records(ST_TOO_MANY, 0);
    EXPECT_INT(lock(ROOT, F_WRLCK, 0, 0), PENDING);
    pass(1000);
    EXPECT_INT(reply(), PENDING);
    EXPECT(refusals > 1 && refusals < 20);
    r.kv.judge = NULL;
    pass(200);
    EXPECT_INT(reply(), 0);
    refuse_records(ST_TOO_MANY, 0);
    EXPECT_INT(lock(ROOT, F_WRLCK, 2, 2), PENDING);
    pass(5100);
    EXPECT_INT(reply(), ETIMEDOUT);
    rig_end(&r);
}

/* Otherwise another mount would get EAGAIN after the unlock had returned. */
TEST(lock_limits, an_unlock_waits_for_a_busy_store)
{
    begin();
    share_file();
    EXPECT_INT(lock(ROOT, F_WRLCK, 0, 9), 0);
    refuse_records(ST_TOO_MANY, 0);
    EXPECT_INT(lock(ROOT, F_UNLCK, 0, 0), PENDING);
    pass(5200);
    EXPECT_INT(reply(), 0);
    rig_end(&r);
}

TEST(lock_limits, a_refused_record_ends_new_requests_and_keeps_locks)
{
    begin();
    share_file();
    EXPECT_INT(lock(ROOT, F_WRLCK, 0, 0), 0);
    refuse_records(ST_LOCK_LIMIT, 0);
    EXPECT_INT(lock(WRITER, F_WRLCK, 2, 2), ENOLCK);
    (void)ask_as(WRITER, 1, F_WRLCK, 0, 0, WAITS);
    EXPECT_INT(reply(), ENOLCK);
    pass(1000);
    EXPECT(refusals < 10);
    EXPECT_INT(lock(WRITER, F_WRLCK, 0, 0), EAGAIN);
    expect_recorded(1, 0);
    rig_end(&r);
}

TEST(lock_limits, a_refused_lease_ends_the_requests)
{
    begin();
    r.kv.fail = ST_LOCK_LIMIT;
    (void)ask_as(ROOT, 1, F_WRLCK, 0, 0, WAITS);
    EXPECT_INT(reply(), ENOLCK);
    const size_t asked = r.kv.asked;
    pass(5000);
    EXPECT_INT(r.kv.asked, asked);
    r.kv.fail = ST_OK;
    EXPECT_INT(lock(ROOT, F_WRLCK, 0, 0), 0);
    rig_end(&r);
}

TEST(lock_limits, a_lone_mount_grants_only_what_the_store_would_accept)
{
    begin();
    refuse_records(ST_LOCK_LIMIT, 64 << 10);
    size_t count = 0;
    while (count < 2000 && lock_range(ROOT, F_WRLCK, count) == 0) {
        count++;
    }
    EXPECT(count > 800 && count < 900); /* lines of 76 bytes */
    EXPECT(r.kv.writes < 10);
    EXPECT_INT(split_range(ROOT, 0), ENOLCK);
    share_file();
    expect_recorded(count, 0);
    EXPECT_INT(lock_range(ROOT, F_UNLCK, 1), 0);
    EXPECT_INT(split_range(ROOT, 0), 0);
    expect_recorded(count, 0);
    rig_end(&r);
}

static void fill(size_t user, uint32_t type, size_t limit)
{
    for (size_t i = 0; i < limit + 2; i++) {
        EXPECT_INT(lock_range(user, type, i), i < limit ? 0 : ENOLCK);
    }
    EXPECT_INT(split_range(user, 0), ENOLCK);
    EXPECT_INT(lock_range(user, F_RDLCK, 0), 0); /* it adds no range */
    EXPECT_INT(lock_range(user, F_UNLCK, 1), 0);
    EXPECT_INT(split_range(user, 0), 0);
    EXPECT_INT(lock_range(user, type, 1), ENOLCK);
}

TEST(lock_limits, a_user_has_8192_ranges_and_leaves_room_for_others)
{
    begin();
    fill(WRITER, F_WRLCK, 8192);
    EXPECT_INT(lock(ROOT, F_WRLCK, 0, 0), 0);
    EXPECT(r.kv.writes < 10);
    share_file();
    expect_recorded(8193, 0);
    rig_end(&r);
}

TEST(lock_limits, ranges_fit_into_a_small_request)
{
    begin();
    r.kv.status.request_bytes_max = 16 << 10;
    refuse_records(ST_TOO_LARGE, 16 << 10);
    size_t count = 0;
    while (count < 2000 && lock_range(ROOT, F_WRLCK, count) == 0) {
        count++;
    }
    EXPECT(count > 50);
    share_file();
    expect_recorded(count, 0);
    rig_end(&r);
}

TEST(lock_limits, a_reader_has_512_ranges)
{
    begin();
    fill(READER, F_RDLCK, 512);
    EXPECT_INT(lock_range(OTHER_READER, F_RDLCK, 0), 0);
    rig_end(&r);
}

TEST(lock_limits, the_records_of_a_reader_are_bounded_in_all_files)
{
    char key[256] = "/";
    int error = 0;
    size_t count = 0;
    begin();
    for (; error == 0 && count < 100; count++) {
        (void)snprintf(key + 1, sizeof key - 1, "%0200zu", count);
        (void)fake_put(&r.kv, key, "1");
        node = rig_walk(&r, key + 1);
        EXPECT_INT(rig_open(&r, node, O_RDONLY, &handles[READER]), 0);
        for (size_t i = 0; error == 0 && i < 500; i++) {
            error = lock_range(READER, F_RDLCK, i);
        }
    }
    EXPECT_INT(error, ENOLCK);
    EXPECT_INT(count, 22); /* 1 MiB in lines of up to 95 bytes */
    rig_end(&r);
}

/* The store responds only at the end, which saves a commit for each waiter. */
static void wait_in_crowd(size_t user, size_t limit)
{
    begin();
    EXPECT_INT(lock(ROOT, F_WRLCK, 0, 0), 0);
    r.kv.hold = true;
    share_file();
    for (size_t i = 0; i < 2 * limit; i++) {
        (void)ask_as(user, 1000 + i, F_RDLCK, 0, 0, WAITS);
        EXPECT_INT(reply(), i < limit ? PENDING : ENOLCK);
    }
    (void)ask_as(OTHER_READER, 1, F_RDLCK, 0, 0, WAITS);
    EXPECT_INT(reply(), PENDING);
    r.kv.hold = false;
    rig_run(&r);
    expect_recorded(1, limit + 1);
    rig_end(&r);
}

TEST(lock_limits, waiters_are_all_recorded_and_leave_room_for_others)
{
    wait_in_crowd(WRITER, 2048);
    wait_in_crowd(READER, 256);
}

/* Repeats the step for 20 seconds; returns the number of commits. */
static size_t hammer(int (*step)(size_t i))
{
    const size_t before = r.kv.writes;
    size_t i = 0;
    for (int ms = 0; ms < 20000 && i < 5000; i++) {
        int error = step(i);
        for (; error == PENDING; error = reply(), ms += 10) {
            rig_pass(&r, 10);
        }
        EXPECT_INT(error, 0);
    }
    return r.kv.writes - before;
}

static int toggle(size_t i)
{
    return lock(READER, i % 2 == 0 ? F_RDLCK : F_UNLCK, 0, 0);
}

static int trim(size_t i)
{
    return i == 0 ? lock(READER, F_RDLCK, 0, 1000000)
                  : lock(READER, F_UNLCK, i - 1, i - 1);
}

static int toggle_with_token(size_t i)
{
    const struct fuse_getxattr_in in = {.size = 64};
    if (i % 3 != 1) {
        return toggle(i % 3 / 2);
    }
    (void)rig_ask(&r, FUSE_GETXATTR, node, &in, sizeof in, FS_LOCK_TOKEN_NAME,
                  sizeof FS_LOCK_TOKEN_NAME);
    rig_run(&r);
    return reply();
}

TEST(lock_limits, a_reader_commits_50_times_a_second_after_500)
{
    int (*const steps[])(size_t) = {toggle, trim, toggle_with_token};
    for (size_t i = 0; i < count_of(steps); i++) {
        begin();
        if (steps[i] != toggle_with_token) {
            share_file();
        }
        const size_t commits = hammer(steps[i]);
        EXPECT(commits > 1450 && commits < 1550);
        for (size_t k = 0; k < 100; k++) { /* no time passes */
            EXPECT_INT(lock(OTHER_READER, k % 2 ? F_UNLCK : F_RDLCK, 0, 0), 0);
        }
        for (size_t k = 0; k < 2000; k++) {
            EXPECT_INT(lock(WRITER, k % 2 ? F_UNLCK : F_RDLCK, 0, 0), 0);
        }
        rig_end(&r);
    }
}
