/* Lock requests: which are granted, which wait, and how waiting ends. */

#include <errno.h>
#include <fcntl.h>

#include "fs/lock/state.h"
#include "lib/base/must.h"
#include "tests/fs/rig.h"

static struct rig r;
static uint64_t node;
static uint64_t handles[4];

static void begin(void)
{
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/k", "1");
    node = rig_walk(&r, "k");
    for (size_t i = 0; i < count_of(handles); i++) {
        r.pid = (uint32_t)(PID_A + 10 * i);
        EXPECT_INT(rig_open(&r, node, O_RDWR, &handles[i]), 0);
    }
}

static void end(void)
{
    for (size_t i = 0; i < count_of(handles); i++) {
        EXPECT_INT(rig_release(&r, node, handles[i]), 0);
    }
    rig_end(&r);
}

enum { FLOCK = 1, WAITS = 2 };

/* Requests a lock through the handle with that number, as a process that has
 * only that handle, or as one thread if the process has several. */
static uint64_t ask(size_t who, uint32_t type, uint64_t start, uint64_t last,
                    int how)
{
    r.pid = (uint32_t)(PID_A + 10 * who);
    const struct fuse_lk_in in = {
        .fh = handles[who],
        .owner = 100 + who,
        .lk = {.start = start, .end = last, .type = type, .pid = r.pid},
        .lk_flags = (how & FLOCK) != 0 ? FUSE_LK_FLOCK : 0};
    const uint64_t unique =
        rig_ask(&r, (how & WAITS) != 0 ? FUSE_SETLKW : FUSE_SETLK, node, &in,
                sizeof in, NULL, 0);
    rig_run(&r);
    return unique;
}

static void answer(uint64_t unique, int error)
{
    const struct rig_reply *reply = rig_reply(&r);
    EXPECT(reply->there);
    EXPECT_INT(reply->unique, unique);
    EXPECT_INT(reply->error, error);
}

static void nothing(void)
{
    EXPECT(!rig_reply(&r)->there);
}

static void interrupt(uint64_t unique)
{
    const struct fuse_interrupt_in in = {.unique = unique};
    (void)rig_ask(&r, FUSE_INTERRUPT, 0, &in, sizeof in, NULL, 0);
    rig_run(&r);
}

TEST(lock, waits_without_a_deadline_and_is_granted_in_order)
{
    begin();
    answer(ask(0, F_WRLCK, 0, 9, 0), 0);
    answer(ask(1, F_WRLCK, 5, 5, 0), EAGAIN);
    const uint64_t first = ask(1, F_RDLCK, 0, 0, WAITS);
    const uint64_t second = ask(2, F_WRLCK, 0, 0, WAITS);
    const uint64_t third = ask(3, F_RDLCK, 0, 3, WAITS);
    rig_pass(&r, 3600000);
    nothing();
    const uint64_t done = ask(0, F_UNLCK, 0, 4, 0);
    answer(first, 0);
    answer(
        third,
        0); /* it does not queue after the second, which waits for the first */
    answer(done, 0);
    answer(ask(1, F_UNLCK, 0, 9, 0), 0);
    nothing();
    const uint64_t last = ask(3, F_UNLCK, 0, 9, 0);
    answer(second, 0);
    answer(last, 0);
    end();
}

static void expect_recorded_holder(size_t who)
{
    scoped_buf key = {0};
    struct fs_lock_record record = {0};
    fs_lock_key(fs_lock_number(fs_node_of(r.fs, node)), r.fs->locks->session,
                &key);
    fs_lock_record_read(fake_get_bytes(&r.kv, buf_bytes(&key))->value, &record);
    EXPECT_INT(record.held.count, 1);
    EXPECT_INT(record.held.locks[0].pid, PID_A + 10 * who);
    fs_lock_table_fini(&record.held);
    fs_lock_table_fini(&record.waits);
}

TEST(lock, a_new_holder_is_recorded_although_another_process_waits)
{
    begin();
    answer(ask(0, F_WRLCK, 0, 9, 0), 0);
    const uint64_t first = ask(1, F_WRLCK, 0, 9, WAITS);
    const uint64_t second = ask(2, F_WRLCK, 0, 9, WAITS);
    uint64_t done = ask(0, F_UNLCK, 0, 9, 0);
    answer(first, 0);
    answer(done, 0);
    rig_pass(&r, 5000);
    expect_recorded_holder(1);
    nothing();
    done = ask(1, F_UNLCK, 0, 9, 0);
    answer(second, 0);
    answer(done, 0);
    answer(ask(2, F_UNLCK, 0, 9, 0), 0);
    end();
}

TEST(lock, a_new_holder_is_recorded_although_another_process_polls)
{
    begin();
    answer(ask(0, F_WRLCK, 0, 9, 0), 0);
    answer(ask(0, F_UNLCK, 0, 9, 0), 0);
    answer(ask(1, F_WRLCK, 0, 9, 0), 0);
    for (int i = 0; i < 5; i++) {
        answer(ask(2, F_WRLCK, 0, 9, 0), EAGAIN);
        rig_pass(&r, 1000);
    }
    expect_recorded_holder(1);
    answer(ask(1, F_UNLCK, 0, 9, 0), 0);
    end();
}

TEST(lock, a_signal_ends_waiting_and_the_place_is_kept)
{
    begin();
    answer(ask(0, F_WRLCK, 0, INT64_MAX, FLOCK), 0);
    uint64_t first = ask(1, F_WRLCK, 0, INT64_MAX, FLOCK | WAITS);
    const uint64_t second = ask(2, F_WRLCK, 0, INT64_MAX, FLOCK | WAITS);
    interrupt(first);
    answer(first, EINTR);
    rig_pass(&r, 100);
    first = ask(1, F_WRLCK, 0, INT64_MAX, FLOCK | WAITS);
    nothing();
    const uint64_t done = ask(0, F_UNLCK, 0, INT64_MAX, FLOCK);
    answer(first, 0);
    answer(done, 0);
    interrupt(second);
    answer(second, EINTR);
    end();
}

/* RELEASE comes after close(2) has returned. */
TEST(lock, a_nonblocking_request_waits_briefly_for_a_release)
{
    begin();
    answer(ask(0, F_RDLCK, 0, INT64_MAX, FLOCK), 0);
    const uint64_t early = ask(1, F_WRLCK, 0, INT64_MAX, FLOCK);
    rig_pass(&r, 49);
    nothing();
    rig_pass(&r, 1);
    answer(early, EAGAIN);
    const uint64_t late = ask(1, F_WRLCK, 0, INT64_MAX, FLOCK);
    rig_pass(&r, 40);
    const struct fuse_release_in in = {.fh = handles[0]};
    const uint64_t released =
        rig_ask(&r, FUSE_RELEASE, node, &in, sizeof in, NULL, 0);
    rig_run(&r);
    answer(late, 0);
    answer(released, 0);
    EXPECT_INT(rig_open(&r, node, O_RDWR, &handles[0]), 0);
    end();
}

TEST(lock, the_request_that_would_deadlock_fails)
{
    begin();
    for (size_t i = 0; i < 3; i++) {
        answer(ask(i, F_WRLCK, i, i, 0), 0);
    }
    const uint64_t first = ask(0, F_WRLCK, 1, 1, WAITS);
    const uint64_t second = ask(1, F_WRLCK, 2, 2, WAITS);
    nothing();
    answer(ask(2, F_WRLCK, 0, 0, WAITS), EDEADLK);
    const uint64_t done = ask(2, F_UNLCK, 2, 2, 0);
    answer(second, 0);
    answer(done, 0);
    interrupt(first);
    answer(first, EINTR);
    end();
}

/* The next holder sees what the last one wrote, to that file and to others. */
TEST(lock, writes_are_published_before_the_unlock)
{
    begin();
    uint64_t other;
    (void)fake_put(&r.kv, "/o", "old");
    const uint64_t o = rig_walk(&r, "o");
    r.pid = PID_A;
    EXPECT_INT(rig_open(&r, o, O_WRONLY, &other), 0);
    answer(ask(0, F_WRLCK, 0, INT64_MAX, 0), 0);
    EXPECT_TEXT(rig_read_text(&r, node, handles[1]), "1");
    const uint64_t waits = ask(1, F_WRLCK, 0, INT64_MAX, WAITS);
    r.pid = PID_A;
    EXPECT_INT(rig_write(&r, o, other, 0, "new", 0), 0);
    EXPECT_INT(rig_write(&r, node, handles[0], 0, "22", 0), 0);
    r.kv.hold = true;
    const uint64_t done = ask(0, F_UNLCK, 0, INT64_MAX, 0);
    nothing();
    r.kv.hold = false;
    rig_run(&r);
    answer(waits, 0);
    answer(done, 0);
    EXPECT_TEXT(rig_value(&r, "/o"), "new");
    EXPECT_TEXT(rig_value(&r, "/k"), "22");
    EXPECT_TEXT(rig_read_text(&r, node, handles[1]), "22");
    EXPECT_INT(rig_release(&r, o, other), 0);
    end();
}

TEST(lock, a_close_releases_only_its_own_locks)
{
    begin();
    answer(ask(0, F_WRLCK, 0, 5, 0), 0);
    answer(ask(0, F_WRLCK, 0, INT64_MAX, FLOCK), 0);
    struct fuse_flush_in in = {.fh = handles[0], .lock_owner = 101};
    EXPECT_INT(rig_call(&r, FUSE_FLUSH, node, &in, sizeof in, NULL, 0)->error,
               0); /* another process's copy */
    answer(ask(1, F_RDLCK, 0, 0, 0), EAGAIN);
    in.lock_owner = 100;
    in.fh = handles[3]; /* any descriptor of this file */
    EXPECT_INT(rig_call(&r, FUSE_FLUSH, node, &in, sizeof in, NULL, 0)->error,
               0);
    answer(ask(1, F_RDLCK, 0, 0, 0), 0);
    const uint64_t waits = ask(1, F_WRLCK, 0, INT64_MAX, FLOCK | WAITS);
    nothing();
    const struct fuse_release_in last = {.fh = handles[0]};
    const uint64_t released =
        rig_ask(&r, FUSE_RELEASE, node, &last, sizeof last, NULL, 0);
    rig_run(&r);
    answer(waits, 0);
    answer(released, 0);
    EXPECT_INT(rig_open(&r, node, O_RDWR, &handles[0]), 0);
    end();
}

/* A close is never refused, however many requests there are. */
TEST(lock, is_released_by_a_close_despite_the_limit_on_calls)
{
    begin();
    answer(ask(0, F_WRLCK, 0, 5, 0), 0);
    const uint64_t waits = ask(1, F_WRLCK, 0, 5, WAITS);
    r.fs->calls_max = 1;
    const struct fuse_flush_in in = {.fh = handles[0], .lock_owner = 100};
    const uint64_t closed =
        rig_ask(&r, FUSE_FLUSH, node, &in, sizeof in, NULL, 0);
    rig_run(&r);
    answer(waits, 0);
    answer(closed, 0);
    end();
}

/* If creating the file failed once, it must not be locked under an inode number
 * that no other mount knows. */
TEST(lock, a_new_file_is_published_before_it_is_locked)
{
    rig_begin(&r, "");
    EXPECT_INT(rig_create(&r, FUSE_ROOT_ID, "n", O_RDWR, &node, &handles[0]),
               0);
    r.kv.fail = ST_TIMEOUT;
    EXPECT_INT(rig_fsync(&r, node, handles[0]), ETIMEDOUT);
    r.kv.fail = ST_OK;
    EXPECT(fake_get(&r.kv, "/n") == NULL);
    answer(ask(0, F_WRLCK, 0, 5, 0), 0);
    EXPECT(fake_get(&r.kv, "/n") != NULL);
    EXPECT_INT(rig_release(&r, node, handles[0]), 0);
    rig_end(&r);
}

/* The expected texts are what a local disk gives for the same calls. */
TEST(lock, a_holder_that_writes_first_reads_what_the_last_holder_wrote)
{
    begin();
    (void)fake_put(&r.kv, "/k", "abcd");
    rig_run(&r);
    answer(ask(0, F_WRLCK, 0, 5, FLOCK), 0);
    EXPECT_INT(rig_write(&r, node, handles[0], 0, "X", 0), 0);
    EXPECT_TEXT(rig_read_text(&r, node, handles[0]), "Xbcd");
    EXPECT_TEXT(rig_value(&r, "/k"), "abcd");
    EXPECT_INT(rig_write(&r, node, handles[0], 4, "e", O_APPEND), 0);
    EXPECT_INT(rig_write(&r, node, handles[0], 2, "Y", 0), 0);
    EXPECT_TEXT(rig_read_text(&r, node, handles[0]), "XbYde");
    answer(ask(0, F_UNLCK, 0, 5, FLOCK), 0);
    EXPECT_TEXT(rig_value(&r, "/k"), "XbYde");
    end();
}

TEST(lock, a_holder_with_earlier_edits_reads_what_the_last_holder_wrote)
{
    begin();
    r.pid = PID_A;
    EXPECT_INT(rig_write(&r, node, handles[0], 0, "X", 0), 0);
    (void)fake_put(&r.kv, "/k", "1bcd");
    rig_run(&r);
    answer(ask(0, F_WRLCK, 0, 5, FLOCK), 0);
    EXPECT_TEXT(rig_read_text(&r, node, handles[0]), "Xbcd");
    EXPECT_INT(rig_fsync(&r, node, handles[0]), 0);
    EXPECT_TEXT(rig_value(&r, "/k"), "Xbcd");
    end();
}

/* A process has appended "+1" to "1" without publishing it, or without learning
 * the outcome. Then the key gets the value `theirs`, and the process locks it.
 */
static void read_after_append(bool large, bool doubtful, const char *theirs,
                              const char *wanted)
{
    const int flags = O_WRONLY | O_APPEND;
    uint64_t log;
    begin();
    r.kv.status.behind_min = large ? 1 : 0;
    r.pid = PID_A;
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "k", NULL), 0);
    EXPECT_INT(rig_open(&r, node, flags, &log), 0);
    EXPECT_INT(rig_write(&r, node, log, 0, "+1", flags), 0);
    if (doubtful) {
        r.kv.lie = ST_TIMEOUT;
        r.kv.lies = strstr(theirs, "+1") != NULL;
        r.kv.fail = r.kv.lies > 0 ? ST_OK : ST_TIMEOUT;
        EXPECT_INT(rig_fsync(&r, node, log), ETIMEDOUT);
        r.kv.fail = ST_OK;
    }
    (void)fake_put(&r.kv, "/k", theirs);
    rig_run(&r);
    answer(ask(0, F_WRLCK, 0, 5, FLOCK), 0);
    EXPECT_TEXT(rig_read_text(&r, node, handles[0]), wanted);
    EXPECT_INT(rig_fsync(&r, node, log), 0);
    EXPECT_TEXT(rig_value(&r, "/k"), wanted);
    EXPECT_INT(rig_release(&r, node, log), 0);
    end();
}

TEST(lock, a_holder_that_appended_to_a_large_file_reads_the_newest_value)
{
    read_after_append(true, false, "1 theirs", "1 theirs+1");
    read_after_append(true, false, "other", "other+1");
}

TEST(lock, a_holder_whose_append_timed_out_reads_the_newest_value)
{
    for (int large = 0; large < 2; large++) {
        read_after_append(large, true, "1+1 theirs", "1+1 theirs");
        read_after_append(large, true, "1 theirs", "1 theirs+1");
    }
}

TEST(lock, a_holder_reads_after_its_earlier_publication)
{
    begin();
    answer(ask(0, F_WRLCK, 0, 5, FLOCK), 0); /* later locks need no request */
    answer(ask(0, F_UNLCK, 0, 5, FLOCK), 0);
    EXPECT_INT(rig_write(&r, node, handles[0], 0, "X", 0), 0);
    (void)fake_put(&r.kv, "/k", "1bcd");
    rig_run(&r);
    r.kv.hold = true;
    const struct fuse_fsync_in in = {.fh = handles[0]};
    const uint64_t synced =
        rig_ask(&r, FUSE_FSYNC, node, &in, sizeof in, NULL, 0);
    answer(ask(0, F_WRLCK, 0, 5, FLOCK), 0);
    const struct fuse_read_in all = {.fh = handles[0],
                                     .size = 100,
                                     .read_flags = FUSE_READ_LOCKOWNER,
                                     .lock_owner = 100};
    const uint64_t read =
        rig_ask(&r, FUSE_READ, node, &all, sizeof all, NULL, 0);
    rig_run(&r);
    nothing();
    r.kv.hold = false;
    rig_run(&r);
    answer(synced, 0);
    answer(read, 0);
    EXPECT_TEXT(rig_read_text(&r, node, handles[0]), "Xbcd");
    end();
}

/* The holder's lease has expired and others have the lock, so its writes must
 * fail. */
TEST(lock, a_holder_that_lost_its_lock_changes_nothing)
{
    begin();
    answer(ask(0, F_WRLCK, 0, 5, FLOCK), 0);
    EXPECT_INT(rig_write(&r, node, handles[0], 0, "2", 0), 0);
    EXPECT_INT(fake_revoke(&r.kv, (int64_t)r.fs->locks->session), ST_OK);
    rig_run(&r);
    EXPECT_INT(rig_write(&r, node, handles[0], 0, "3", 0), EIO);
    EXPECT_INT(rig_flush(&r, node, handles[0]), EIO);
    EXPECT_TEXT(rig_value(&r, "/k"), "1");
    end();
}

static void lose_lock_of(size_t who)
{
    const uint64_t unique = ask(who, F_WRLCK, 0, 5, FLOCK);
    rig_pass(&r, 10);
    answer(unique, 0);
    EXPECT_INT(fake_revoke(&r.kv, (int64_t)r.fs->locks->session), ST_OK);
    rig_run(&r);
}

TEST(lock, losses_are_logged_at_a_bounded_rate)
{
    scoped_buf files = {.size = 0};
    begin();
    EXPECT(!fs_take_lost_locks(r.fs, true, &files));
    lose_lock_of(0);
    EXPECT(fs_take_lost_locks(r.fs, false, &files));
    lose_lock_of(1);
    EXPECT(!fs_take_lost_locks(r.fs, false, &files));
    rig_pass(&r, 2000);
    EXPECT(fs_take_lost_locks(r.fs, false, &files));
    lose_lock_of(2);
    EXPECT(fs_take_lost_locks(r.fs, true, &files));
    EXPECT(bytes_equal(buf_bytes(&files), bytes_of("'k''k''k'")));
    end();
}

/* A write that failed under the lock must not be published later, over the next
 * holder's data. */
TEST(lock, unpublishable_writes_are_discarded_at_the_unlock)
{
    begin();
    answer(ask(0, F_WRLCK, 0, 5, FLOCK), 0);
    EXPECT_INT(rig_write(&r, node, handles[0], 0, "2", 0), 0);
    r.kv.fail = ST_NO_SPACE;
    answer(ask(0, F_UNLCK, 0, 5, FLOCK), ENOSPC);
    r.kv.fail = ST_OK;
    (void)fake_put(&r.kv, "/k", "3");
    EXPECT_TEXT(rig_read_text(&r, node, handles[0]), "3");
    const struct fuse_flush_in in = {.fh = handles[0]};
    const uint64_t closed =
        rig_ask(&r, FUSE_FLUSH, node, &in, sizeof in, NULL, 0);
    rig_run(&r);
    answer(closed,
           ENOSPC); /* not every program checks the result of an unlock */
    EXPECT_TEXT(rig_value(&r, "/k"), "3");
    end();
}

TEST(lock, an_unlock_waits_for_the_retry_of_a_failed_fsync)
{
    begin();
    answer(ask(0, F_WRLCK, 0, 5, FLOCK), 0);
    EXPECT_INT(rig_write(&r, node, handles[0], 0, "2", 0), 0);
    r.kv.fail = ST_NO_SPACE;
    EXPECT_INT(rig_fsync(&r, node, handles[0]), ENOSPC);
    r.kv.fail = ST_OK;
    r.kv.hold = true;
    const struct fuse_fsync_in in = {.fh = handles[0]};
    const uint64_t synced =
        rig_ask(&r, FUSE_FSYNC, node, &in, sizeof in, NULL, 0);
    const uint64_t unlocked = ask(0, F_UNLCK, 0, 5, FLOCK);
    nothing();
    r.kv.hold = false;
    rig_run(&r);
    answer(synced, 0);
    answer(unlocked, 0);
    EXPECT_TEXT(rig_value(&r, "/k"), "2");
    end();
}

/* Stores another mount's lock record for the file. */
static uint64_t put_record(uint64_t session,
                           const struct fs_lock_record *record)
{
    const uint64_t number = fs_lock_number(fs_node_of(r.fs, node));
    struct buf key = {.size = 0}, value = {.size = 0};
    fs_lock_key(number, session, &key);
    fs_lock_record_write(record, &value);
    (void)fake_put_bytes(&r.kv, buf_bytes(&key), buf_bytes(&value));
    buf_fini(&key);
    buf_fini(&value);
    rig_run(&r);
    return number;
}

static uint64_t others_say(const struct fs_lock_record *record)
{
    return put_record(77, record);
}

enum role { LEAVES, HOLDS, QUEUES };

static void other_mount(uint64_t session, enum role role)
{
    struct fs_lock lock = {
        .kind = FS_LOCK_RANGE, .exclusive = true, .owner = 1, .end = 5};
    (void)put_record(session,
                     &(struct fs_lock_record){
                         .member = 2,
                         .held = {.locks = &lock, .count = role == HOLDS},
                         .waits = {.locks = &lock, .count = role == QUEUES}});
}

/* Mount 70 releases the lock for which mounts 71 and 72, and then this one,
 * wait. */
static uint64_t wait_third_in_line(void)
{
    begin();
    other_mount(70, HOLDS);
    other_mount(71, QUEUES);
    other_mount(72, QUEUES);
    const uint64_t waits = ask(0, F_WRLCK, 0, 5, WAITS);
    other_mount(70, LEAVES);
    return waits;
}

static void hold_for_long(uint64_t session)
{
    nothing();
    other_mount(session, HOLDS);
    rig_pass(&r, 20000);
    other_mount(session, LEAVES);
}

TEST(lock, waiters_keep_their_order_across_handovers)
{
    const uint64_t waits = wait_third_in_line();
    hold_for_long(71);
    hold_for_long(72);
    answer(waits, 0);
    end();
}

/* The second waiter may see the first one's turn end earlier or later. */
TEST(lock, a_frozen_waiter_delays_only_one_handover)
{
    for (int ms = 900; ms <= 1100; ms += 200) {
        const uint64_t waits = wait_third_in_line();
        rig_pass(&r, ms);
        hold_for_long(72);
        answer(waits, 0);
        end();
    }
}

TEST(lock, frozen_waiters_are_skipped_one_after_another)
{
    const uint64_t waits = wait_third_in_line();
    rig_pass(&r, 1050);
    nothing();
    rig_pass(&r, 1050);
    answer(waits, 0);
    end();
}

TEST(lock, many_frozen_waiters_cost_at_most_two_seconds)
{
    begin();
    for (uint64_t session = 70; session < 90; session++) {
        other_mount(session, session == 70 ? HOLDS : QUEUES);
    }
    const uint64_t waits = ask(0, F_WRLCK, 0, 5, WAITS);
    other_mount(70, LEAVES);
    rig_pass(&r, 2050);
    answer(waits, 0);
    end();
}

TEST(lock, a_poller_does_not_prolong_the_turns_of_frozen_waiters)
{
    (void)wait_third_in_line();
    for (int polls = 0; !rig_reply(&r)->there; polls++) {
        EXPECT(polls < 12);
        other_mount(70, HOLDS);
        other_mount(70, LEAVES);
        rig_pass(&r, 250);
    }
    answer(ask(1, F_WRLCK, 0, 5, 0), EAGAIN);
    end();
}

TEST(lock, a_new_waiter_skips_a_mount_that_the_holder_has_passed)
{
    struct fs_lock later = {
        .kind = FS_LOCK_RANGE, .exclusive = true, .end = 5, .arrival = 1000};
    begin();
    other_mount(71, QUEUES);
    (void)put_record(
        72, &(struct fs_lock_record){.held = {.locks = &later, .count = 1}});
    const uint64_t waits = ask(0, F_WRLCK, 0, 5, WAITS);
    nothing();
    other_mount(72, LEAVES);
    answer(waits, 0);
    end();
}

TEST(lock, a_waiter_that_is_overtaken_at_once_keeps_its_turn)
{
    const uint64_t waits = wait_third_in_line();
    hold_for_long(72);
    hold_for_long(71);
    answer(waits, 0);
    end();
}

/* Returns this mount's lock record. */
static bool has_record(uint64_t number)
{
    struct buf key = {.size = 0};
    fs_lock_key(number, r.fs->locks->session, &key);
    const bool has = fake_get_bytes(&r.kv, buf_bytes(&key)) != NULL;
    buf_fini(&key);
    return has;
}

/* Other mounts must not wait for a request that has ended. */
static void ask_in_vain(enum status answers)
{
    begin();
    (void)others_say(&(struct fs_lock_record){.member = 2, .all = true});
    const uint64_t asks = ask(0, F_WRLCK, 0, 5, 0);
    nothing();
    struct fs_lock_record has = {.member = 2};
    fs_lock_table_add(&has.held, &(struct fs_lock){.kind = FS_LOCK_RANGE,
                                                   .exclusive = true,
                                                   .owner = 1,
                                                   .end = 5});
    r.kv.hold = true;
    const uint64_t number = others_say(&has);
    r.kv.fail = answers;
    EXPECT(fake_kv_answer_one(&r.kv)); /* it checks whether that still holds */
    r.kv.hold = false;
    r.kv.fail = ST_OK;
    rig_run(&r);
    answer(asks, answers == ST_OK ? EAGAIN : ETIMEDOUT);
    EXPECT(!has_record(number));
    fs_lock_table_fini(&has.held);
    end();
}

TEST(lock, a_failed_request_leaves_no_waiter)
{
    ask_in_vain(ST_OK);
    ask_in_vain(ST_TIMEOUT);
}

/* If a lock is released while its record is being committed, other mounts must
 * learn of the release. */
TEST(lock, a_lock_released_during_its_commit_is_not_left_in_the_record)
{
    begin();
    answer(ask(0, F_WRLCK, 0, 5, 0), 0);
    r.kv.hold = true;
    const uint64_t number = others_say(&(struct fs_lock_record){.member = 2});
    const uint64_t done = ask(0, F_UNLCK, 0, 5, 0);
    r.kv.hold = false;
    rig_run(&r);
    answer(done, 0);
    EXPECT(!has_record(number));
    end();
}

/* If an abandoned commit succeeds after all, it must not leave a lock that has
 * no holder and is never released. */
TEST(lock, a_record_that_is_committed_late_is_withdrawn)
{
    begin();
    answer(ask(0, F_WRLCK, 0, 5, 0), 0);
    answer(ask(0, F_UNLCK, 0, 5, 0), 0);
    rig_pass(&r, 3100); /* the mount has no record of the file any more */
    const uint64_t number = others_say(&(struct fs_lock_record){.member = 2});
    struct buf key = {.size = 0}, value = {.size = 0};
    r.kv.hold = true;
    const uint64_t late = ask(1, F_WRLCK, 0, 5, 0);
    const struct fs_locked *l = fs_locked_find(r.fs, number);
    buf_append(&key, buf_bytes(&l->key));
    buf_append(&value, buf_bytes(&l->value));
    r.kv.fail = ST_TIMEOUT;
    EXPECT(fake_kv_answer_one(&r.kv));
    answer(late, ETIMEDOUT);
    r.kv.hold = false;
    r.kv.fail = ST_OK;
    rig_pass(&r, 300);
    (void)fake_put_bytes(&r.kv, buf_bytes(&key), buf_bytes(&value));
    rig_run(&r);
    EXPECT(fake_get_bytes(&r.kv, buf_bytes(&key)) == NULL);
    buf_fini(&key);
    buf_fini(&value);
    end();
}

/* A mount that gets a lock request during an election must not retry in a busy
 * loop, which would starve its member. */
TEST(lock, an_election_is_awaited_without_busy_retries)
{
    begin();
    answer(ask(0, F_WRLCK, 0, 5, 0), 0);
    answer(ask(0, F_UNLCK, 0, 5, 0), 0);
    rig_pass(&r, 3100); /* the mount has no record of the file any more */
    r.kv.hold = true;
    r.kv.fail = ST_NO_LEADER;
    const uint64_t waits = ask(1, F_WRLCK, 0, 5, WAITS);
    EXPECT_INT(fake_kv_waiting(&r.kv), 1);
    EXPECT(fake_kv_answer_one(&r.kv));
    EXPECT_INT(fake_kv_waiting(&r.kv), 0);
    r.kv.hold = false;
    r.kv.fail = ST_OK;
    nothing();
    rig_pass(&r, 300);
    answer(waits, 0);
    end();
}

/* The places were once kept in 64 slots, by thread ID. */
TEST(lock, interrupted_waiters_keep_their_places_whatever_their_ids)
{
    begin();
    answer(ask(0, F_WRLCK, 0, 0, 0), 0);
    uint64_t first = ask(1, F_WRLCK, 0, 0, WAITS);
    const uint64_t second = ask(2, F_WRLCK, 0, 0, WAITS);
    interrupt(first);
    answer(first, EINTR);
    for (uint32_t i = 0; i < 128; i++) {
        const struct fuse_lk_in in = {
            .fh = handles[3], .owner = 1, .lk = {.type = F_WRLCK}};
        r.pid = PID_B + i;
        const uint64_t other =
            rig_ask(&r, FUSE_SETLKW, node, &in, sizeof in, NULL, 0);
        interrupt(other);
        answer(other, EINTR);
    }
    first = ask(1, F_WRLCK, 0, 0, WAITS);
    const uint64_t done = ask(0, F_UNLCK, 0, 0, 0);
    answer(first, 0);
    answer(done, 0);
    interrupt(second);
    answer(second, EINTR);
    end();
}
