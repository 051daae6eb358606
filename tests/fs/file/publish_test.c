/* Handles: what is pinned, what is published, and when (filesystem.md 3, 4). */

#include <errno.h>
#include <fcntl.h>

#include "fs/core/inode.h"
#include "lib/base/must.h"
#include "tests/fs/rig.h"

/* --- reading --- */

static struct rig r;
static uint64_t node, handle;

static void begin(uint32_t flags)
{
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/k", "old");
    node = rig_walk(&r, "k");
    EXPECT_INT(rig_open(&r, node, flags, &handle), 0);
}

static void end(void)
{
    EXPECT_INT(rig_release(&r, node, handle), 0);
    rig_end(&r);
}

/* What read(2) gives there. */
static const char *part(uint64_t h, uint64_t offset, uint32_t size)
{
    static char text[256];
    const struct rig_reply *reply = rig_pread(&r, node, h, offset, size);
    (void)snprintf(text, sizeof text, "%.*s", (int)reply->size,
                   (const char *)reply->body);
    return text;
}

/* By the descriptor; a stat by path comes behind its look-up. */
static uint64_t size_now(void)
{
    struct fuse_attr attr;
    EXPECT_INT(rig_getattr(&r, node, &attr), 0);
    return attr.size;
}

static uint64_t size_by_path(void)
{
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "k", NULL), 0);
    return size_now();
}

/* Danger: a configuration read half old, half new is worse than either. */
TEST(read, a_view_is_one_revision_while_it_is_read)
{
    uint64_t other;
    begin(O_RDONLY);
    EXPECT_TEXT(part(handle, 1, 1), "l");
    (void)fake_put(&r.kv, "/k", "newer");
    rig_run(&r);
    EXPECT_TEXT(part(handle, 0, 1), "o");
    r.pid = PID_B;
    EXPECT_INT(rig_open(&r, node, O_RDONLY, &other), 0);
    EXPECT_TEXT(part(other, 0, 2), "ne");
    EXPECT_INT(size_now(), 5); /* each process means its own */
    r.pid = PID_A + 3;         /* another thread of A */
    EXPECT_TEXT(part(handle, 2, 1), "d");
    EXPECT_INT(size_now(), 3);
    (void)fake_delete(&r.kv, "/k");
    rig_run(&r);
    EXPECT_TEXT(part(handle, 0, 9), "old");
    EXPECT_TEXT(part(handle, 0, 9), "newer"); /* removed: its last value */
    EXPECT_INT(size_now(), 5);
    EXPECT_INT(rig_release(&r, node, other), 0);
    end();
}

/* A daemon keeps its descriptor, and reads the file anew from the beginning. */
TEST(read, the_next_pass_shows_the_news)
{
    begin(O_RDONLY);
    EXPECT_TEXT(part(handle, 0, 9), "old");
    (void)fake_put(&r.kv, "/k", "new");
    EXPECT_TEXT(part(handle, 0, 2), "ne");
    (void)fake_put(&r.kv, "/k", "newest");
    EXPECT_TEXT(part(handle, 0, 9), "new"); /* it had not come to the end */
    EXPECT_INT(size_now(), 6);
    EXPECT_TEXT(part(handle, 3, 9), "est");
    end();
}

/* Archives are read from their end, and then in the middle. */
TEST(read, who_begins_at_the_end_gets_the_rest_of_it)
{
    begin(O_RDONLY);
    EXPECT_TEXT(part(handle, 2, 9), "d");
    EXPECT_TEXT(part(handle, 3, 9), "");
    (void)fake_put(&r.kv, "/k", "something else");
    rig_run(&r);
    EXPECT_TEXT(part(handle, 3, 9), "");
    EXPECT_INT(size_now(), 3);
    EXPECT_TEXT(part(handle, 0, 2), "ol");
    end();
}

/* cat reads once more when it has everything: what comes then is the rest of
 * the same value, or nothing. */
TEST(read, the_last_read_of_a_copy_is_no_part_of_another_value)
{
    begin(O_RDONLY);
    EXPECT_TEXT(part(handle, 0, 9), "old");
    (void)fake_put(&r.kv, "/k", "something else");
    rig_run(&r);
    EXPECT_TEXT(part(handle, 3, 9), "");
    (void)fake_put(&r.kv, "/k", "older");
    rig_run(&r);
    EXPECT_TEXT(part(handle, 3, 9), "er");
    end();
}

/* tail -f reads exactly as much as fstat says, and fstat tells it that the file
 * was emptied. */
TEST(read, followers_go_on)
{
    begin(O_RDONLY);
    EXPECT_TEXT(part(handle, 0, 3), "old");
    (void)fake_put(&r.kv, "/k", "old+1");
    EXPECT_INT(size_now(), 5);
    EXPECT_TEXT(part(handle, 3, 2), "+1");
    (void)fake_put(&r.kv, "/k", "");
    EXPECT_INT(size_now(), 0);
    (void)fake_put(&r.kv, "/k", "2");
    EXPECT_INT(size_now(), 1);
    EXPECT_TEXT(part(handle, 0, 9), "2");
    end();
    /* A script that only reads, time and again. */
    begin(O_RDONLY);
    EXPECT_TEXT(part(handle, 0, 9), "old");
    EXPECT_TEXT(part(handle, 3, 9), "");
    (void)fake_put(&r.kv, "/k", "1");
    rig_pass(&r, 1000);
    EXPECT_TEXT(part(handle, 3, 9), "");
    (void)fake_put(&r.kv, "/k", "1234");
    rig_pass(&r, 1000);
    EXPECT_TEXT(part(handle, 3, 9), "4");
    /* Closed while an fstat was on its way. */
    r.kv.hold = true;
    const struct fuse_getattr_in stat_in = {.getattr_flags = 0};
    (void)rig_ask(&r, FUSE_GETATTR, node, &stat_in, sizeof stat_in, NULL, 0);
    rig_run(&r);
    EXPECT(!rig_reply(&r)->there);
    const struct fuse_release_in close_in = {.fh = handle};
    (void)rig_ask(&r, FUSE_RELEASE, node, &close_in, sizeof close_in, NULL, 0);
    rig_run(&r);
    EXPECT_INT(rig_reply(&r)->error, 0);
    r.kv.hold = false;
    rig_run(&r);
    EXPECT_INT(rig_reply(&r)->error, 0);
    EXPECT_INT(rig_open(&r, node, O_RDONLY, &handle), 0);
    end();
}

/* tail -n 0 reads nothing of what is there. */
TEST(read, who_has_read_nothing_is_told_of_what_comes)
{
    begin(O_RDONLY);
    (void)fake_put(&r.kv, "/k", "old+1");
    rig_run(&r);
    EXPECT_INT(size_now(), 3); /* who has just opened it may read it now */
    rig_pass(&r, 1000);
    EXPECT_INT(size_now(), 5);
    EXPECT_TEXT(part(handle, 3, 2), "+1");
    end();
}

/* A daemon makes its file, and waits for others to fill it. */
TEST(read, what_is_empty_is_soon_read)
{
    rig_begin(&r, "");
    EXPECT_INT(rig_create(&r, FUSE_ROOT_ID, "k", O_RDONLY, &node, &handle), 0);
    (void)fake_put(&r.kv, "/k", "filled");
    rig_run(&r);
    EXPECT_INT(size_now(), 6);
    EXPECT_TEXT(part(handle, 0, 9), "filled");
    end();
    rig_begin(&r, "");
    EXPECT_INT(rig_create(&r, FUSE_ROOT_ID, "k", O_RDONLY, &node, &handle), 0);
    (void)fake_put(&r.kv, "/k", "filled");
    rig_run(&r);
    EXPECT_TEXT(part(handle, 0, 9), "filled");
    end();
}

/* Pages are a pass only once they reach the end, as those of sendfile do. */
TEST(read, pages_move_a_view_only_at_an_fstat_after_the_end)
{
    begin(O_RDONLY);
    struct fuse_read_in in = {.fh = handle, .size = 2};
    EXPECT_INT(rig_call(&r, FUSE_READ, node, &in, sizeof in, NULL, 0)->size, 2);
    (void)fake_put(&r.kv, "/k", "newer");
    rig_run(&r);
    rig_pass(&r, 1000);
    EXPECT_INT(size_now(), 3);
    in.size = 4096; /* the pages themselves always have the newest value */
    EXPECT_INT(rig_call(&r, FUSE_READ, node, &in, sizeof in, NULL, 0)->size, 5);
    EXPECT_INT(rig_call(&r, FUSE_READ, node, &in, sizeof in, NULL, 0)->size, 5);
    EXPECT_INT(size_now(), 5);
    end();
}

TEST(read, slices)
{
    rig_begin(&r, "");
    uint64_t h;
    (void)fake_put(&r.kv, "/k", "0123456789");
    node = rig_walk(&r, "k");
    EXPECT_INT(rig_open(&r, node, O_RDONLY, &h), 0);
    struct fuse_read_in in = {.fh = h, .offset = 4, .size = 3};
    const struct rig_reply *reply =
        rig_call(&r, FUSE_READ, node, &in, sizeof in, NULL, 0);
    EXPECT_BYTES(((struct bytes){reply->body, reply->size}), bytes_of("456"));
    in.offset = 9;
    reply = rig_call(&r, FUSE_READ, node, &in, sizeof in, NULL, 0);
    EXPECT_BYTES(((struct bytes){reply->body, reply->size}), bytes_of("9"));
    in.offset = 10;
    EXPECT_INT(rig_call(&r, FUSE_READ, node, &in, sizeof in, NULL, 0)->size, 0);
    EXPECT_INT(rig_release(&r, node, h), 0);
    rig_end(&r);
}

/* An open by a cached name whose key is gone makes the kernel walk again. */
TEST(open, gone_is_stale)
{
    rig_begin(&r, "consistency=serializable");
    uint64_t h;
    (void)fake_put(&r.kv, "/k", "1");
    node = rig_walk(&r, "k");
    (void)fake_delete(&r.kv, "/k");
    r.pid = PID_B; /* has looked nothing up */
    EXPECT_INT(rig_open(&r, node, O_RDONLY, &h), ESTALE);
    (void)fake_put(&r.kv, "/k", "2");
    node = rig_walk(&r, "k");
    (void)fake_delete(&r.kv, "/k");
    (void)fake_put(&r.kv, "/k", "3");
    r.pid = PID_A;
    EXPECT_INT(rig_open(&r, node, O_RDONLY, &h), ESTALE); /* another life */
    /* If that walk ends here again, it went through a bind mount. */
    EXPECT_INT(rig_open(&r, node, O_WRONLY, &h), ESTALE);
    EXPECT_INT(rig_open(&r, node, O_RDONLY, &h), 0);
    EXPECT_TEXT(rig_read_text(&r, node, h), "2");
    EXPECT_INT(rig_release(&r, node, h), 0);
    rig_end(&r);
}

/* Danger: unlink says that it is gone, and then it is published. */
TEST(publish, an_unlink_meanwhile_comes_after_it)
{
    rig_begin(&r, "");
    uint64_t h;
    EXPECT_INT(rig_create(&r, FUSE_ROOT_ID, "k", O_WRONLY, &node, &h), 0);
    EXPECT_INT(rig_write(&r, node, h, 0, "x", O_WRONLY), 0);
    const struct fuse_flush_in flush = {.fh = h};
    (void)rig_ask(&r, FUSE_UNLINK, FUSE_ROOT_ID, NULL, 0, "k", 2);
    rig_read(&r); /* it asks, and the store takes its time */
    (void)rig_ask(&r, FUSE_FLUSH, node, &flush, sizeof flush, NULL, 0);
    rig_run(&r);
    for (int i = 0; i < 2; i++) {
        const struct rig_reply *reply = rig_reply(&r);
        EXPECT(reply->there);
        EXPECT_INT(reply->error, 0);
    }
    EXPECT_TEXT(rig_value(&r, "/k"), "-");
    EXPECT_INT(rig_release(&r, node, h), 0);
    EXPECT_TEXT(rig_value(&r, "/k"), "-");
    rig_end(&r);
}

static void put_longer(struct fake_kv *f)
{
    (void)fake_put(f, "/k", "longer");
}

/* Danger: a value of two halves, which nobody wrote.  Whether O_TRUNC found no
 * file, an empty one or a full one, what is written replaces what others have
 * put there until the close. */
TEST(open, what_is_cut_off_is_replaced_whole)
{
    for (int i = 0; i < 4; i++) {
        rig_begin(&r, "");
        uint64_t h;
        if (i > 0) {
            (void)fake_put(&r.kv, "/k", i == 1 ? "" : "old");
        }
        if (i == 0 || i == 3) {
            EXPECT_INT(rig_create(&r, FUSE_ROOT_ID, "k", O_WRONLY | O_TRUNC,
                                  &node, &h),
                       0);
        } else {
            node = rig_walk(&r, "k");
            EXPECT_INT(rig_open(&r, node, O_WRONLY | O_TRUNC, &h), 0);
        }
        EXPECT_INT(rig_write(&r, node, h, 0, "new", O_WRONLY), 0);
        r.kv.before_txn = put_longer;
        EXPECT_INT(rig_flush(&r, node, h), 0);
        EXPECT_TEXT(rig_value(&r, "/k"), "new");
        EXPECT_INT(rig_release(&r, node, h), 0);
        rig_end(&r);
    }
}

/* Found out before the user believes that it was written. */
TEST(open, for_writing_without_a_leader_fails_at_once)
{
    rig_begin(&r, "");
    uint64_t h;
    uint64_t n;
    (void)fake_put(&r.kv, "/k", "1");
    node = rig_walk(&r, "k");
    rig_lose_leader(&r);
    r.kv.hold = true; /* it does not take an answer */
    EXPECT_INT(rig_open(&r, node, O_WRONLY, &h), EROFS);
    EXPECT_INT(rig_open(&r, node, O_RDONLY | O_TRUNC, &h), EROFS);
    EXPECT_INT(rig_create(&r, FUSE_ROOT_ID, "n", O_WRONLY, &n, &h), EROFS);
    EXPECT_INT(rig_mkdir(&r, FUSE_ROOT_ID, "d", NULL), EROFS);
    EXPECT_INT(rig_unlink(&r, FUSE_ROOT_ID, "k"), EROFS);
    EXPECT_INT(rig_rename(&r, FUSE_ROOT_ID, "k", FUSE_ROOT_ID, "l", 0), EROFS);
    EXPECT_INT(rig_truncate(&r, node, 0, 0), EROFS);
    r.kv.hold = false;
    rig_end(&r);

    rig_begin(&r, "ro");
    EXPECT_INT(rig_mkdir(&r, FUSE_ROOT_ID, "d", NULL), EROFS);
    rig_end(&r);
}

/* --- when it is published --- */

/* Rule 1. */
TEST(publish, close_by_the_opener)
{
    begin(O_WRONLY | O_TRUNC);
    const size_t writes = r.kv.writes;
    EXPECT_INT(rig_write(&r, node, handle, 0, "new ", 0), 0);
    EXPECT_INT(rig_write(&r, node, handle, 4, "value", 0), 0);
    EXPECT_TEXT(rig_value(&r, "/k"), "old");
    r.pid = PID_A + 1; /* another thread of the same process */
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/k"), "new value");
    EXPECT_INT(r.kv.writes - writes, 1); /* one revision */
    EXPECT_INT(rig_release(&r, node, handle), 0);
    EXPECT_INT(r.kv.writes - writes, 1); /* and no other with the last close */
    rig_end(&r);
}

/* The close waits for the outcome, and says it. */
TEST(publish, close_returns_the_outcome)
{
    begin(O_WRONLY | O_TRUNC);
    static const struct {
        enum status status;
        int error;
    } rows[] = {{ST_NO_SPACE, ENOSPC},
                {ST_CORRUPT, EIO},
                {ST_TOO_LARGE, EFBIG},
                {ST_DENIED, EACCES},
                {ST_TOO_MANY, EAGAIN}};
    for (size_t i = 0; i < count_of(rows); i++) {
        EXPECT_INT(rig_write(&r, node, handle, 0, "x", 0), 0);
        r.kv.fail = rows[i].status;
        EXPECT_INT(rig_flush(&r, node, handle), rows[i].error);
        r.kv.fail = ST_OK;
    }
    const struct fuse_flush_in in = {.fh = handle};
    EXPECT_INT(rig_write(&r, node, handle, 0, "y", 0), 0);
    r.kv.hold = true;
    (void)rig_ask(&r, FUSE_FLUSH, node, &in, sizeof in, NULL, 0);
    rig_run(&r);
    EXPECT(!rig_reply(&r)->there);
    r.kv.hold = false;
    rig_run(&r);
    EXPECT_INT(rig_reply(&r)->error, 0);
    EXPECT_TEXT(rig_value(&r, "/k"), "y");
    end();
}

/* A program that was told of a failure does something else about it; what it
 * wrote may not appear behind its back. */
TEST(publish, what_failed_at_close_does_not_go_out_later)
{
    begin(O_WRONLY | O_TRUNC);
    EXPECT_INT(rig_write(&r, node, handle, 0, "x", 0), 0);
    r.kv.fail = ST_NO_SPACE;
    EXPECT_INT(rig_flush(&r, node, handle), ENOSPC);
    r.kv.fail = ST_OK;
    EXPECT_INT(rig_release(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/k"), "old");
    rig_end(&r);
}

/* `cmd > f`: the shell closes its first copy before anything was written, and
 * each child that inherited the descriptor closes it too. */
TEST(publish, a_shell_redirection_is_one_revision)
{
    begin(O_WRONLY | O_TRUNC);
    const size_t writes = r.kv.writes;
    rig_processes[0] =
        (struct rig_process){.group = PID_A, .holds = 1, .flags = O_WRONLY};
    EXPECT_INT(rig_flush(&r, node, handle), 0); /* nothing written */
    EXPECT_TEXT(rig_value(&r, "/k"), "old");
    r.pid = PID_B; /* a child */
    EXPECT_INT(rig_write(&r, node, handle, 0, "one\n", 0), 0);
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/k"), "old");
    r.pid = PID_B + 100; /* another */
    EXPECT_INT(rig_write(&r, node, handle, 4, "two\n", 0), 0);
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/k"), "old");
    r.pid = PID_A;
    rig_processes[0].holds = 0;
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/k"), "one\ntwo\n");
    EXPECT_INT(rig_release(&r, node, handle), 0);
    EXPECT_INT(r.kv.writes - writes, 1);
    rig_end(&r);
}

/* A process of another pid namespace has no number, and may have a copy. */
TEST(publish, unknown_closer_leaves_it_to_the_release)
{
    begin(O_WRONLY | O_TRUNC);
    EXPECT_INT(rig_write(&r, node, handle, 0, "x", 0), 0);
    r.pid = 0;
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/k"), "old");
    EXPECT_INT(rig_release(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/k"), "x");
    rig_end(&r);
}

/* What a here document does: the temporary file is made, filled, and opened
 * again before it is closed.  Nobody knows whose it is, and nothing was there.
 */
TEST(publish, unknown_writers_find_what_they_have_begun)
{
    uint64_t again;
    rig_begin(&r, "");
    r.pid = 0;
    EXPECT_INT(
        rig_create(&r, FUSE_ROOT_ID, "k", O_RDWR | O_EXCL, &node, &handle), 0);
    EXPECT_INT(rig_write(&r, node, handle, 0, "document", 0), 0);
    EXPECT_INT(rig_open(&r, node, O_RDONLY, &again), 0);
    EXPECT_TEXT(rig_read_text(&r, node, again), "document");
    EXPECT_INT(rig_release(&r, node, again), 0);
    EXPECT_INT(rig_fsync(&r, node, handle), 0);
    /* It goes on where it has written; others have added to it. */
    (void)fake_put(&r.kv, "/k", "documents");
    rig_run(&r);
    EXPECT_TEXT(part(handle, 8, 9), "s");
    end();
    /* A good value is not risked. */
    begin(O_RDWR);
    r.pid = 0;
    EXPECT_INT(rig_write(&r, node, handle, 0, "x", 0), 0);
    EXPECT_INT(rig_open(&r, node, O_RDONLY, &again), 0);
    EXPECT_TEXT(rig_read_text(&r, node, again), "old");
    EXPECT_INT(rig_release(&r, node, again), 0);
    end();
}

/* Unlike one rig_pass(), this does not look like a stall of the mount. */
static void run_for(int64_t ms)
{
    for (; ms > 0; ms -= 50) {
        rig_pass(&r, 50);
    }
}

TEST(publish, an_idle_rewrite_does_not_undo_a_later_one)
{
    begin(O_WRONLY | O_TRUNC);
    EXPECT_INT(rig_write(&r, node, handle, 0, "running", 0), 0);
    uint64_t later;
    r.pid = PID_B;
    EXPECT_INT(rig_open(&r, node, O_WRONLY | O_TRUNC, &later), 0);
    EXPECT_INT(rig_write(&r, node, later, 0, "stopped", 0), 0);
    EXPECT_INT(rig_flush(&r, node, later), 0);
    EXPECT_INT(rig_release(&r, node, later), 0);
    r.pid = PID_A;
    run_for(11000);
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/k"), "stopped");
    end();
}

TEST(publish, a_hidden_process_empties_a_file_that_another_rewrites)
{
    begin(O_WRONLY | O_TRUNC);
    uint64_t hidden;
    r.pid = 0;
    EXPECT_INT(rig_open(&r, node, O_WRONLY | O_TRUNC, &hidden), 0);
    EXPECT_INT(rig_flush(&r, node, hidden), 0);
    EXPECT_INT(rig_release(&r, node, hidden), 0);
    EXPECT_TEXT(rig_value(&r, "/k"), "");
    r.pid = PID_A;
    end();
}

TEST(publish, a_stall_does_not_count_against_a_rewriter)
{
    begin(O_WRONLY | O_TRUNC);
    run_for(2000);
    rig_pass(&r, 12000);
    run_for(3000);
    rig_hand_over(&r, NULL);
    rig_pass(&r, 30000);
    EXPECT_INT(rig_write(&r, node, handle, 0, "a", 0), 0);
    run_for(4500);
    EXPECT_TEXT(rig_value(&r, "/k"), "old");
    run_for(1500);
    EXPECT_TEXT(rig_value(&r, "/k"), "a");
    end();
}

/* `: > f`, and `sleep 9 > f`: the shell closes a copy first.  Readers would see
 * nothing where a good value was. */
TEST(publish, emptying_goes_out_with_the_last_close_or_late)
{
    begin(O_WRONLY | O_TRUNC);
    rig_processes[0] =
        (struct rig_process){.group = PID_A, .holds = 1, .flags = O_WRONLY};
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    rig_pass(&r, 9000);
    EXPECT_TEXT(rig_value(&r, "/k"), "old");
    rig_processes[0].holds = 0;
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/k"), "");
    end();
    begin(O_WRONLY | O_TRUNC);
    EXPECT_INT(rig_write(&r, node, handle, 0, "a", 0), 0);
    run_for(9900);
    EXPECT_TEXT(rig_value(&r, "/k"), "old");
    run_for(200);
    EXPECT_TEXT(rig_value(&r, "/k"), "a");
    /* From then on it only grows. */
    EXPECT_INT(rig_write(&r, node, handle, 1, "b", 0), 0);
    rig_pass(&r, 1000);
    EXPECT_TEXT(rig_value(&r, "/k"), "ab");
    end();
}

/* `: > stamp` moves mtime, as on a local disk. */
TEST(publish, emptying_an_empty_file_is_one_revision)
{
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/k", "");
    node = rig_walk(&r, "k");
    const size_t writes = r.kv.writes;
    EXPECT_INT(rig_open(&r, node, O_WRONLY | O_TRUNC, &handle), 0);
    EXPECT_INT(rig_truncate(&r, node, handle, 0), 0);
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_INT(rig_release(&r, node, handle), 0);
    EXPECT_INT(r.kv.writes, writes + 1);
    rig_end(&r);
}

/* A parent closes what it handed to a child, before the child has written. */
TEST(publish, a_child_keeps_what_it_inherited)
{
    begin(O_WRONLY | O_TRUNC);
    rig_processes[0] = (struct rig_process){
        .group = PID_B, .parent = PID_A, .holds = 1, .flags = O_WRONLY};
    EXPECT_INT(rig_flush(&r, node, handle), 0); /* by the parent */
    r.pid = PID_B;
    EXPECT_INT(rig_write(&r, node, handle, 0, "whole", 0), 0);
    EXPECT_TEXT(rig_value(&r, "/k"), "old");
    rig_processes[0].holds = 0;
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/k"), "whole");
    end();
}

/* Two descriptions of one file: which of them is still open? */
TEST(publish, another_description_is_no_copy)
{
    uint64_t other;
    begin(O_RDWR);
    EXPECT_INT(rig_open(&r, node, O_RDWR, &other), 0);
    rig_processes[0] =
        (struct rig_process){.group = PID_A, .holds = 2, .flags = O_RDWR};
    EXPECT_INT(rig_write(&r, node, handle, 0, "O", 0), 0);
    EXPECT_INT(rig_flush(&r, node, handle), 0); /* a copy of one is left */
    EXPECT_TEXT(rig_value(&r, "/k"), "old");
    rig_processes[0].holds = 1;
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/k"), "Old");
    EXPECT_INT(rig_release(&r, node, other), 0);
    end();
}

/* cat /dev/stdin gets the newest value. If the file is removed, it begins with
 * the value of the open descriptor. */
TEST(open, through_a_descriptor)
{
    uint64_t other;
    begin(O_RDONLY);
    EXPECT_TEXT(part(handle, 0, 1), "o");
    (void)fake_put(&r.kv, "/k", "newer");
    rig_run(&r);
    EXPECT_INT(rig_open(&r, node, O_RDONLY, &other), 0);
    EXPECT_TEXT(part(other, 0, 9), "newer");
    EXPECT_INT(rig_release(&r, node, other), 0);
    EXPECT_INT(rig_unlink(&r, FUSE_ROOT_ID, "k"), 0);
    EXPECT_INT(rig_open(&r, node, O_RDONLY, &other), 0);
    EXPECT_TEXT(part(other, 0, 9), "old");
    EXPECT_INT(rig_release(&r, node, other), 0);
    end();
}

/* By its path it is another file, for who has the old one open, too. */
TEST(open, finds_what_was_renamed_over_it)
{
    uint64_t other;
    begin(O_RDONLY);
    (void)fake_put(&r.kv, "/new", "new");
    (void)fake_move(&r.kv, "/new", "/k", false, true);
    const uint64_t moved = rig_walk(&r, "k");
    EXPECT_INT(rig_open(&r, moved, O_RDONLY, &other), 0);
    EXPECT_TEXT(rig_read_text(&r, moved, other), "new");
    EXPECT_INT(rig_release(&r, moved, other), 0);
    end();
}

/* --- whose it is --- */

/* A process finds what it wrote whichever way it looks, and so do its children,
 * to whom it hands files by name; nobody else does. */
TEST(family, shares_what_is_not_published)
{
    uint64_t mine, childs, others;
    begin(O_WRONLY | O_TRUNC);
    EXPECT_INT(rig_open(&r, node, O_RDONLY, &mine), 0);
    EXPECT_INT(rig_write(&r, node, handle, 0, "draft", 0), 0);
    EXPECT_TEXT(part(mine, 0, 9), "draft");
    EXPECT_INT(size_by_path(), 5);
    rig_processes[0] = (struct rig_process){.group = PID_B, .parent = PID_A};
    r.pid = PID_B;
    EXPECT_INT(size_by_path(), 5);
    (void)rig_walk(&r, "k");
    EXPECT_INT(rig_open(&r, node, O_RDONLY, &childs), 0);
    EXPECT_TEXT(part(childs, 0, 9), "draft");
    r.pid = PID_B + 1000; /* a stranger */
    EXPECT_INT(size_by_path(), 3);
    (void)rig_walk(&r, "k");
    EXPECT_INT(rig_open(&r, node, O_RDONLY, &others), 0);
    EXPECT_TEXT(part(others, 0, 1), "o");
    r.pid = PID_A;
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_TEXT(part(others, 0, 9), "old");
    EXPECT_TEXT(part(childs, 0, 9), "draft");
    EXPECT_INT(rig_release(&r, node, mine), 0);
    EXPECT_INT(rig_release(&r, node, childs), 0);
    EXPECT_INT(rig_release(&r, node, others), 0);
    end();
}

/* --- a part is no value --- */

/* A copy that does not fit, or is killed, leaves what was there. */
TEST(part, never_replaces_a_good_value)
{
    rig_begin(&r, "");
    r.kv.status.request_bytes_max = 1000;
    (void)fake_put(&r.kv, "/k", "old");
    node = rig_walk(&r, "k");
    EXPECT_INT(rig_open(&r, node, O_WRONLY | O_TRUNC, &handle), 0);
    EXPECT_INT(rig_write(&r, node, handle, 0, "begin", 0), 0);
    EXPECT_INT(rig_write(&r, node, handle, 5000, "end", 0), EFBIG);
    rig_pass(&r, 20000);
    EXPECT_TEXT(rig_value(&r, "/k"), "old");
    EXPECT_INT(rig_flush(&r, node, handle), EFBIG);
    EXPECT_INT(rig_release(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/k"), "old");
    rig_end(&r);
    /* What was refused is cut off. */
    begin(O_WRONLY | O_TRUNC);
    EXPECT_INT(rig_write(&r, node, handle, 0, "whole", 0), 0);
    EXPECT_INT(rig_write(&r, node, handle, 1ULL << 40, "x", 0), EFBIG);
    EXPECT_INT(rig_truncate(&r, node, handle, 4), 0);
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/k"), "whol");
    end();
}

TEST(part, of_a_new_file_that_is_too_large_is_not_stored)
{
    rig_begin(&r, "");
    r.kv.status.request_bytes_max = 1000;
    EXPECT_INT(rig_create(&r, FUSE_ROOT_ID, "k", O_WRONLY, &node, &handle), 0);
    EXPECT_INT(rig_write(&r, node, handle, 0, "a line\n", 0), 0);
    EXPECT_INT(rig_write(&r, node, handle, 5000, "end", 0), EFBIG);
    rig_pass(&r, 20000);
    EXPECT_INT(rig_flush(&r, node, handle), EFBIG);
    EXPECT_INT(rig_release(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/k"), "-");
    /* A file from mktemp exists already, and stays. */
    (void)fake_put(&r.kv, "/k", "");
    node = rig_walk(&r, "k");
    EXPECT_INT(rig_open(&r, node, O_WRONLY | O_TRUNC, &handle), 0);
    EXPECT_INT(rig_write(&r, node, handle, 0, "a line\n", 0), 0);
    EXPECT_INT(rig_write(&r, node, handle, 5000, "end", 0), EFBIG);
    EXPECT_INT(rig_flush(&r, node, handle), EFBIG);
    EXPECT_TEXT(rig_value(&r, "/k"), "");
    end();
}

/* Whole lines count as a log otherwise, and `cp` can write such blocks. */
TEST(part, of_lines_that_are_too_many_replaces_nothing)
{
    rig_begin(&r, "");
    r.kv.status.request_bytes_max = 1000;
    (void)fake_put(&r.kv, "/k", "old");
    node = rig_walk(&r, "k");
    EXPECT_INT(rig_open(&r, node, O_WRONLY | O_TRUNC, &handle), 0);
    EXPECT_INT(rig_write(&r, node, handle, 0, "a line\n", 0), 0);
    EXPECT_INT(rig_write(&r, node, handle, 5000, "end\n", 0), EFBIG);
    rig_pass(&r, 20000);
    EXPECT_INT(rig_flush(&r, node, handle), EFBIG);
    EXPECT_TEXT(rig_value(&r, "/k"), "old");
    end();
}

TEST(part, of_who_was_killed)
{
    static const struct {
        const char *text, *value;
        bool killed, by_child;
    } rows[] = {{"a part", "old", true, false},
                {"lines\n", "lines\n", true, false},
                {"a part", "a part", false, false},
                {"a part", "a part", true, true}}; /* it only inherited it */
    for (size_t i = 0; i < count_of(rows); i++) {
        begin(O_WRONLY | O_TRUNC);
        EXPECT_INT(rig_write(&r, node, handle, 0, rows[i].text, 0), 0);
        r.pid = rows[i].by_child ? PID_B : PID_A;
        rig_processes[0] =
            (struct rig_process){.group = r.pid, .killed = rows[i].killed};
        (void)rig_flush(&r, node, handle);
        EXPECT_INT(rig_release(&r, node, handle), 0);
        EXPECT_TEXT(rig_value(&r, "/k"), rows[i].value);
        rig_end(&r);
    }
}

/* --- errors --- */

/* Shells do not look at what close says. */
TEST(errors, a_full_store_is_told_by_open_and_write)
{
    begin(O_WRONLY | O_APPEND);
    uint64_t other;
    r.kv.status.no_space = true;
    EXPECT_INT(rig_write(&r, node, handle, 0, "+", O_APPEND), ENOSPC);
    EXPECT_INT(rig_open(&r, node, O_WRONLY | O_TRUNC, &other), ENOSPC);
    EXPECT_INT(rig_create(&r, FUSE_ROOT_ID, "n", O_WRONLY, &other, &other),
               ENOSPC);
    EXPECT_INT(rig_open(&r, node, O_RDWR, &other), 0); /* to lock it */
    EXPECT_INT(rig_release(&r, node, other), 0);
    end();
}

/* An election takes a second or two; then all goes on. */
TEST(errors, an_election_is_none)
{
    begin(O_WRONLY);
    r.kv.status.writable = false;
    r.kv.fail = ST_NO_LEADER;
    EXPECT_INT(rig_write(&r, node, handle, 0, "O", 0), 0);
    const struct fuse_flush_in in = {.fh = handle};
    (void)rig_ask(&r, FUSE_FLUSH, node, &in, sizeof in, NULL, 0);
    (void)rig_ask(&r, FUSE_MKDIR, FUSE_ROOT_ID,
                  &(struct fuse_mkdir_in){.mode = 0755},
                  sizeof(struct fuse_mkdir_in), "d", 2);
    rig_pass(&r, 2000);
    EXPECT(!rig_reply(&r)->there);
    r.kv.status.writable = true;
    r.kv.fail = ST_OK;
    rig_pass(&r, 110);
    EXPECT_INT(rig_reply(&r)->error, 0);
    EXPECT_INT(rig_reply(&r)->error, 0);
    EXPECT_TEXT(rig_value(&r, "/k"), "Old");
    end();
}

/* Without a quorum nobody shall believe that it was taken. */
TEST(errors, no_quorum_is_told_by_write)
{
    begin(O_WRONLY);
    rig_lose_leader(&r);
    EXPECT_INT(rig_write(&r, node, handle, 0, "x", 0), EROFS);
    r.kv.status.writable = true;
    EXPECT_INT(rig_write(&r, node, handle, 0, "O", 0), 0);
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/k"), "Old");
    end();
}

/* --- by itself --- */

/* Rule 2. */
TEST(publish, fsync)
{
    begin(O_WRONLY);
    EXPECT_INT(rig_write(&r, node, handle, 3, "er", 0), 0);
    EXPECT_INT(rig_fsync(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/k"), "older");
    const size_t writes = r.kv.writes;
    EXPECT_INT(rig_fsync(&r, node, handle), 0); /* nothing new */
    EXPECT_INT(r.kv.writes, writes);
    r.kv.fail = ST_NO_SPACE;
    EXPECT_INT(rig_write(&r, node, handle, 0, "O", 0), 0);
    EXPECT_INT(rig_fsync(&r, node, handle), ENOSPC);
    r.kv.fail = ST_OK;
    EXPECT_INT(rig_fsync(&r, node, handle), 0); /* tried again */
    EXPECT_TEXT(rig_value(&r, "/k"), "Older");
    end();
}

TEST(publish, synced_writes)
{
    begin(O_WRONLY | O_DSYNC);
    EXPECT_INT(rig_write(&r, node, handle, 0, "abc", O_WRONLY | O_DSYNC), 0);
    EXPECT_TEXT(rig_value(&r, "/k"), "abc");
    /* Nothing says whether more follows a write of the largest size. */
    r.fs->write_max = 4;
    EXPECT_INT(rig_write(&r, node, handle, 0, "wxyz", O_WRONLY | O_DSYNC), 0);
    EXPECT_TEXT(rig_value(&r, "/k"), "wxyz");
    end();
}

/* Rule 4: a long-lived writer's lines do appear. */
TEST(publish, idle)
{
    begin(O_WRONLY | O_APPEND);
    EXPECT_INT(rig_write(&r, node, handle, 0, "+1", O_WRONLY | O_APPEND), 0);
    rig_pass(&r, 900);
    EXPECT_TEXT(rig_value(&r, "/k"), "old");
    EXPECT_INT(rig_write(&r, node, handle, 0, "+2", O_WRONLY | O_APPEND), 0);
    rig_pass(&r, 900);
    EXPECT_TEXT(rig_value(&r, "/k"), "old+1+2");
    EXPECT_INT(rig_write(&r, node, handle, 0, "+3", O_WRONLY | O_APPEND), 0);
    rig_pass(&r, 1100);
    EXPECT_TEXT(rig_value(&r, "/k"), "old+1+2+3");
    end();

    rig_begin(&r, "publish_idle=0");
    (void)fake_put(&r.kv, "/k", "old");
    node = rig_walk(&r, "k");
    EXPECT_INT(rig_open(&r, node, O_WRONLY, &handle), 0);
    EXPECT_INT(rig_write(&r, node, handle, 0, "x", 0), 0);
    rig_pass(&r, 100000);
    EXPECT_TEXT(rig_value(&r, "/k"), "old");
    end();
}

/* --- what is published --- */

static void put_elsewhere(struct fake_kv *f)
{
    (void)fake_put(f, "/k", "elsewhere\n");
}

/* Lines appended from several nodes are all there, none torn. */
TEST(publish, appending_retries_on_the_current_value)
{
    begin(O_WRONLY | O_APPEND);
    EXPECT_INT(rig_write(&r, node, handle, 77, "mine\n", O_WRONLY | O_APPEND),
               0);
    r.kv.before_txn = put_elsewhere;
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/k"), "elsewhere\nmine\n");
    EXPECT_TEXT(rig_read_text(&r, node, handle), "elsewhere\nmine\n");
    end();
}

/* An append of unknown outcome that did happen may not happen twice. */
TEST(publish, a_doubtful_append_is_not_doubled)
{
    begin(O_WRONLY | O_APPEND);
    EXPECT_INT(rig_write(&r, node, handle, 0, "+1", O_WRONLY | O_APPEND), 0);
    r.kv.lie = ST_TIMEOUT;
    r.kv.lies = 1;
    EXPECT_INT(rig_fsync(&r, node, handle), ETIMEDOUT);
    EXPECT_TEXT(rig_value(&r, "/k"), "old+1");
    EXPECT_INT(rig_fsync(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/k"), "old+1");
    end();
}

/* Another writer's identical line must not pass for the one that was lost. */
TEST(publish, a_doubtful_append_is_identified_even_after_a_reload)
{
    const int flags = O_WRONLY | O_APPEND;
    for (size_t is_applied = 0; is_applied < 2; is_applied++) {
        begin(flags);
        EXPECT_INT(rig_write(&r, node, handle, 0, "+1", flags), 0);
        r.kv.lie = ST_TIMEOUT;
        r.kv.lies = is_applied;
        r.kv.fail = is_applied ? ST_OK : ST_TIMEOUT;
        EXPECT_INT(rig_fsync(&r, node, handle), ETIMEDOUT);
        r.kv.fail = ST_OK;
        (void)fake_put(&r.kv, "/k", is_applied ? "old+1+1" : "old+1");
        rig_hand_over(&r, NULL);
        EXPECT_INT(rig_fsync(&r, node, handle), 0);
        EXPECT_TEXT(rig_value(&r, "/k"), "old+1+1");
        end();
    }
}

static void append_after_doubt(uint64_t behind_min, size_t lies)
{
    const int flags = O_WRONLY | O_APPEND;
    begin(flags);
    r.kv.status.edits = behind_min > 0;
    r.kv.status.behind_min = behind_min;
    r.kv.lie = ST_TIMEOUT;
    r.kv.lies = lies;
    EXPECT_INT(rig_write(&r, node, handle, 0, "+1", flags), 0);
    EXPECT_INT(rig_fsync(&r, node, handle), ETIMEDOUT);
    EXPECT_INT(rig_write(&r, node, handle, 0, "+2", flags), 0);
    EXPECT_INT(rig_fsync(&r, node, handle), lies > 1 ? ETIMEDOUT : 0);
    EXPECT_INT(rig_write(&r, node, handle, 0, "+3", flags), 0);
    EXPECT_INT(rig_fsync(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/k"), "old+1+2+3");
    EXPECT_TEXT(rig_read_text(&r, node, handle), "old+1+2+3");
    end();
}

/* Danger: what a daemon logs after such an append is acknowledged and lost,
 * since the file has what it was to become then. */
TEST(publish, what_follows_a_doubtful_append_is_kept)
{
    append_after_doubt(0, 1);
    append_after_doubt(1, 1);
    append_after_doubt(0, 2);
    append_after_doubt(1, 2);
}

static void append_behind_doubt(uint64_t behind_min, const char *more,
                                const char *wanted)
{
    const int flags = O_WRONLY | O_APPEND;
    begin(flags);
    r.kv.status.edits = behind_min > 0;
    r.kv.status.behind_min = behind_min;
    r.kv.lie = ST_TIMEOUT;
    r.kv.lies = 1;
    EXPECT_INT(rig_write(&r, node, handle, 0, "+1", flags), 0);
    EXPECT_INT(rig_fsync(&r, node, handle), ETIMEDOUT);
    (void)fake_put(&r.kv, "/k", "old+1 theirs");
    if (more[0] != 0) {
        EXPECT_INT(rig_write(&r, node, handle, 0, more, flags), 0);
    }
    EXPECT_INT(rig_fsync(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/k"), wanted);
    EXPECT_TEXT(rig_read_text(&r, node, handle), wanted);
    end();
}

/* Nor when somebody else's line has come behind it. */
TEST(publish, a_doubtful_append_before_another_is_not_doubled)
{
    append_behind_doubt(0, "", "old+1 theirs");
    append_behind_doubt(1, "", "old+1 theirs");
    append_behind_doubt(0, "+2", "old+1 theirs+2");
    append_behind_doubt(1, "+2", "old+1 theirs+2");
}

static void put_other_range(struct fake_kv *f)
{
    (void)fake_put(f, "/k", "oLD and more");
}

/* Two writers of different ranges both survive. */
TEST(publish, ranges_are_merged_onto_the_current_value)
{
    begin(O_RDWR);
    EXPECT_INT(rig_write(&r, node, handle, 0, "O", 0), 0);
    r.kv.before_txn = put_other_range;
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/k"), "OLD and more");
    EXPECT_TEXT(rig_read_text(&r, node, handle), "OLD and more");
    end();
}

/* A truncation by path asks what is there; meanwhile another thread of the
 * process opens the file, writes and syncs. */
TEST(publish, a_truncation_meets_a_writing_that_began_meanwhile)
{
    uint64_t other;
    begin(O_RDWR);
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "k", NULL), 0);
    EXPECT_INT(rig_open(&r, node, O_RDWR, &other), 0);
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "k", NULL), 0);
    r.kv.hold = true;
    const struct fuse_setattr_in cut = {.valid = FATTR_SIZE, .size = 2};
    (void)rig_ask(&r, FUSE_SETATTR, node, &cut, sizeof cut, NULL, 0);
    rig_run(&r);
    const struct fuse_write_in in = {.fh = other, .offset = 4, .size = 1};
    (void)rig_ask(&r, FUSE_WRITE, node, &in, sizeof in, "x", 1);
    rig_run(&r);
    const struct fuse_fsync_in sync = {.fh = other};
    (void)rig_ask(&r, FUSE_FSYNC, node, &sync, sizeof sync, NULL, 0);
    rig_run(&r);
    r.kv.hold = false;
    rig_run(&r);
    for (int i = 0; i < 3; i++) { /* all three are answered */
        const struct rig_reply *reply = rig_reply(&r);
        EXPECT(reply->there && reply->error == 0);
    }
    EXPECT_INT(rig_flush(&r, node, other), 0);
    EXPECT_TEXT(rig_value(&r, "/k"), "ol");
    EXPECT_INT(rig_release(&r, node, other), 0);
    end();
}

static void delete_key(struct fake_kv *f)
{
    (void)fake_delete(f, "/k");
}

static void replace_key(struct fake_kv *f)
{
    (void)fake_delete(f, "/k");
    (void)fake_put(f, "/k", "another");
}

/* What was deleted does not come back because somebody still had it open. */
TEST(publish, a_deleted_file_stays_deleted)
{
    begin(O_RDWR | O_TRUNC);
    EXPECT_INT(rig_write(&r, node, handle, 0, "x", 0), 0);
    r.kv.before_txn = delete_key;
    EXPECT_INT(rig_flush(&r, node, handle), 0); /* as an unlinked file's */
    EXPECT_TEXT(rig_value(&r, "/k"), "-");
    EXPECT_TEXT(rig_read_text(&r, node, handle), "x");
    end();

    begin(O_RDWR | O_TRUNC);
    EXPECT_INT(rig_write(&r, node, handle, 0, "x", 0), 0);
    r.kv.before_txn = replace_key;
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/k"), "another");
    end();

    begin(O_RDWR);
    EXPECT_INT(rig_write(&r, node, handle, 0, "x", 0), 0);
    EXPECT_INT(rig_unlink(&r, FUSE_ROOT_ID, "k"), 0);
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/k"), "-");
    end();
}

static void move_key(struct fake_kv *f)
{
    (void)fake_move(f, "/k", "/moved", false, true);
}

/* An open file follows its key, here and elsewhere renamed. */
TEST(publish, follows_renames)
{
    begin(O_RDWR);
    EXPECT_INT(rig_write(&r, node, handle, 0, "O", 0), 0);
    EXPECT_INT(rig_rename(&r, FUSE_ROOT_ID, "k", FUSE_ROOT_ID, "l", 0), 0);
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/k"), "-");
    EXPECT_TEXT(rig_value(&r, "/l"), "Old");
    end();

    begin(O_RDWR);
    EXPECT_INT(rig_write(&r, node, handle, 0, "O", 0), 0);
    move_key(&r.kv);
    rig_run(&r); /* the watch says so */
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/k"), "-");
    EXPECT_TEXT(rig_value(&r, "/moved"), "Old");
    EXPECT_INT(rig_walk(&r, "moved"), node);
    end();
}

/* A write to a key with a lease keeps the lease. */
TEST(publish, leases_stay)
{
    rig_begin(&r, "");
    (void)fake_put_lease(&r.kv, "/k", "old", 77);
    node = rig_walk(&r, "k");
    EXPECT_INT(rig_open(&r, node, O_WRONLY | O_TRUNC, &handle), 0);
    EXPECT_INT(rig_write(&r, node, handle, 0, "x", 0), 0);
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_INT(fake_get(&r.kv, "/k")->lease, 77);
    end();
}

/* EFBIG at the write that crosses the limit, not at the close. */
TEST(publish, too_large)
{
    rig_begin(&r, "");
    r.kv.status.request_bytes_max = 1000;
    (void)fake_put(&r.kv, "/k", "old");
    node = rig_walk(&r, "k");
    EXPECT_INT(rig_open(&r, node, O_WRONLY, &handle), 0);
    EXPECT_INT(rig_write(&r, node, handle, 700, "x", 0), 0);
    EXPECT_INT(rig_write(&r, node, handle, 1000, "x", 0), EFBIG);
    EXPECT_INT(rig_write(&r, node, handle, 1ULL << 62, "x", 0), EFBIG);
    EXPECT_INT(rig_truncate(&r, node, handle, 1 << 30), EFBIG);
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_INT(fake_get(&r.kv, "/k")->value.size, 701);
    end();
}

/* --- what others see meanwhile --- */

TEST(publish, sizes_are_private_until_then)
{
    begin(O_RDWR);
    struct fuse_attr attr;
    EXPECT_INT(rig_write(&r, node, handle, 3, "er", 0), 0);
    EXPECT_INT(rig_getattr(&r, node, &attr), 0);
    EXPECT_INT(attr.size, 5);
    EXPECT_TEXT(rig_read_text(&r, node, handle), "older");
    r.pid = PID_B;
    EXPECT_INT(size_by_path(), 3);
    r.pid = PID_A;
    EXPECT_INT(rig_truncate(&r, node, handle, 1), 0);
    EXPECT_INT(rig_getattr(&r, node, &attr), 0);
    EXPECT_INT(attr.size, 1);
    EXPECT_INT(rig_flush(&r, node, handle), 0); /* asked for: goes out */
    EXPECT_TEXT(rig_value(&r, "/k"), "o");
    end();
}

/* A process reads its own writes: its next open waits for its last close. */
TEST(publish, open_waits_for_the_last_close)
{
    begin(O_WRONLY | O_TRUNC);
    uint64_t other;
    r.kv.hold = true;
    EXPECT_INT(rig_release(&r, node, handle), 0); /* answered at once */
    const struct fuse_open_in in = {.flags = O_RDONLY};
    const uint64_t unique =
        rig_ask(&r, FUSE_OPEN, node, &in, sizeof in, NULL, 0);
    rig_run(&r);
    EXPECT(!rig_reply(&r)->there);
    EXPECT_INT(fake_kv_waiting(&r.kv), 1); /* the publication alone */
    r.kv.hold = false;
    rig_run(&r);
    const struct rig_reply *reply = rig_reply(&r);
    EXPECT_INT(reply->unique, unique);
    struct fuse_open_out out;
    memcpy(&out, reply->body, sizeof out);
    other = out.fh;
    EXPECT_TEXT(rig_read_text(&r, node, other), "");
    EXPECT_INT(rig_release(&r, node, other), 0);
    rig_end(&r);
}

/* Writes that come while a publication is under way belong to the next. */
TEST(publish, writes_wait_for_a_publication)
{
    begin(O_WRONLY | O_TRUNC);
    EXPECT_INT(rig_write(&r, node, handle, 0, "one", 0), 0);
    r.kv.hold = true;
    const struct fuse_fsync_in sync = {.fh = handle};
    const uint64_t first =
        rig_ask(&r, FUSE_FSYNC, node, &sync, sizeof sync, NULL, 0);
    const struct fuse_write_in in = {.fh = handle, .offset = 3, .size = 3};
    const uint64_t second =
        rig_ask(&r, FUSE_WRITE, node, &in, sizeof in, "two", 3);
    rig_run(&r);
    EXPECT(!rig_reply(&r)->there);
    r.kv.hold = false;
    rig_run(&r);
    EXPECT_INT(rig_reply(&r)->unique, first);
    EXPECT_INT(rig_reply(&r)->unique, second);
    EXPECT_TEXT(rig_value(&r, "/k"), "one");
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/k"), "onetwo");
    end();
}

/* The file's handles belong to the write buffers A, B, A in this order. */
TEST(publish, two_writers_whose_opens_alternate_do_not_block_an_unlink)
{
    uint64_t theirs, second;
    begin(O_WRONLY);
    const uint32_t own = r.pid;
    r.pid = own + 10;
    EXPECT_INT(rig_open(&r, node, O_WRONLY, &theirs), 0);
    EXPECT_INT(rig_write(&r, node, theirs, 0, "b", 0), 0);
    r.pid = own;
    EXPECT_INT(rig_open(&r, node, O_RDONLY, &second), 0);
    EXPECT_INT(rig_write(&r, node, handle, 0, "a", 0), 0);
    EXPECT_INT(rig_unlink(&r, FUSE_ROOT_ID, "k"), 0);
    EXPECT_INT(rig_release(&r, node, theirs), 0);
    EXPECT_INT(rig_release(&r, node, second), 0);
    end();
}

/* --- by path, and the rest of the ways to change contents --- */

TEST(truncate, by_path_is_one_revision)
{
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/k", "0123456789");
    node = rig_walk(&r, "k");
    EXPECT_INT(rig_truncate(&r, node, 0, 4), 0);
    EXPECT_TEXT(rig_value(&r, "/k"), "0123");
    EXPECT_INT(rig_truncate(&r, node, 0, 6), 0);
    EXPECT_INT(fake_get(&r.kv, "/k")->value.size, 6);
    const size_t writes = r.kv.writes;
    EXPECT_INT(rig_truncate(&r, node, 0, 6), 0); /* moves mtime alone */
    EXPECT_INT(r.kv.writes, writes + 1);
    EXPECT_INT(rig_truncate(&r, node, 0, 0), 0);
    EXPECT_TEXT(rig_value(&r, "/k"), "");
    (void)fake_delete(&r.kv, "/k");
    EXPECT_INT(rig_truncate(&r, node, 0, 6), ESTALE);
    rig_end(&r);
}

TEST(truncate, fallocate_and_copies)
{
    begin(O_RDWR);
    struct fuse_fallocate_in in = {.fh = handle, .offset = 2, .length = 3};
    EXPECT_INT(
        rig_call(&r, FUSE_FALLOCATE, node, &in, sizeof in, NULL, 0)->error, 0);
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_INT(fake_get(&r.kv, "/k")->value.size, 5);
    in.mode = 0x08; /* FALLOC_FL_COLLAPSE_RANGE */
    EXPECT_INT(
        rig_call(&r, FUSE_FALLOCATE, node, &in, sizeof in, NULL, 0)->error,
        EOPNOTSUPP);
    (void)fake_put(&r.kv, "/from", "0123456789");
    const uint64_t from = rig_walk(&r, "from");
    uint64_t source;
    EXPECT_INT(rig_open(&r, from, O_RDONLY, &source), 0);
    (void)fake_put(&r.kv, "/from", "changed");
    const struct fuse_copy_file_range_in copy = {.fh_in = source,
                                                 .off_in = 4,
                                                 .nodeid_out = node,
                                                 .fh_out = handle,
                                                 .off_out = 1,
                                                 .len = 4};
    EXPECT_INT(
        rig_call(&r, FUSE_COPY_FILE_RANGE, from, &copy, sizeof copy, NULL, 0)
            ->error,
        0);
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/k"), "o4567"); /* the pinned bytes */
    EXPECT_INT(rig_release(&r, from, source), 0);
    end();
}

/* --- creation --- */

TEST(create, visible_here_at_once_and_committed_at_close)
{
    rig_begin(&r, "");
    struct fuse_entry_out e;
    EXPECT_INT(
        rig_create(&r, FUSE_ROOT_ID, "n", O_WRONLY | O_TRUNC, &node, &handle),
        0);
    EXPECT_TEXT(rig_value(&r, "/n"), "-");
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "n", &e), 0);
    EXPECT_INT(e.nodeid, node);
    EXPECT_TEXT(rig_list(&r, FUSE_ROOT_ID, 4096, false), "./ ../ n");
    EXPECT_INT(rig_mkdir(&r, FUSE_ROOT_ID, "n", NULL), EEXIST);
    EXPECT_INT(rig_write(&r, node, handle, 0, "x", 0), 0);
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/n"), "x");
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "n", &e), 0);
    EXPECT_INT(e.nodeid, node); /* known by the same number */
    EXPECT_INT(e.attr.ino, node);
    EXPECT_TEXT(rig_list(&r, FUSE_ROOT_ID, 4096, false), "./ ../ n");
    end();
}

TEST(create, empty_file_is_committed_by_the_last_close)
{
    rig_begin(&r, "");
    EXPECT_INT(rig_create(&r, FUSE_ROOT_ID, "n", O_RDONLY, &node, &handle), 0);
    EXPECT_TEXT(rig_value(&r, "/n"), "-");
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/n"), "");
    end();
    rig_begin(&r, "");
    EXPECT_INT(rig_create(&r, FUSE_ROOT_ID, "n", O_WRONLY, &node, &handle), 0);
    EXPECT_INT(rig_release(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/n"), "");
    rig_end(&r);
}

/* When it cannot be committed, the name may not stay as a ghost. */
TEST(create, failed_creation_leaves_no_name)
{
    rig_begin(&r, "");
    EXPECT_INT(rig_create(&r, FUSE_ROOT_ID, "n", O_WRONLY, &node, &handle), 0);
    EXPECT_INT(rig_write(&r, node, handle, 0, "x", 0), 0);
    r.kv.fail = ST_NO_SPACE;
    EXPECT_INT(rig_flush(&r, node, handle), ENOSPC);
    r.kv.fail = ST_OK;
    EXPECT_INT(rig_release(&r, node, handle), 0);
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "n", NULL), ENOENT);
    EXPECT_TEXT(rig_value(&r, "/n"), "-");
    rig_end(&r);
}

static void create_elsewhere(struct fake_kv *f)
{
    (void)fake_put(f, "/n", "theirs\n");
}

/* O_EXCL has exactly one winner; without it, the loser opens what won. */
TEST(create, races)
{
    rig_begin(&r, "");
    r.kv.before_txn = create_elsewhere;
    EXPECT_INT(
        rig_create(&r, FUSE_ROOT_ID, "n", O_WRONLY | O_EXCL, &node, &handle),
        EEXIST);
    EXPECT_INT(
        rig_create(&r, FUSE_ROOT_ID, "m", O_WRONLY | O_EXCL, &node, &handle),
        0);
    EXPECT_TEXT(rig_value(&r, "/m"), ""); /* committed at once */
    end();

    rig_begin(&r, "");
    EXPECT_INT(
        rig_create(&r, FUSE_ROOT_ID, "n", O_WRONLY | O_APPEND, &node, &handle),
        0);
    EXPECT_INT(rig_write(&r, node, handle, 0, "mine\n", O_APPEND), 0);
    r.kv.before_txn = create_elsewhere;
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/n"), "theirs\nmine\n");
    end();
}

/* The name that one process is making must not hide, from others on this mount,
 * a file that was made and acknowledged elsewhere meanwhile (found by the
 * simulator, seed 100027 with five members). */
TEST(create, what_is_being_made_does_not_hide_what_was_made_elsewhere)
{
    uint64_t reader;
    rig_begin(&r, "");
    EXPECT_INT(rig_create(&r, FUSE_ROOT_ID, "n", O_WRONLY, &node, &handle), 0);
    r.pid = PID_B;
    EXPECT_INT(rig_open(&r, node, O_RDONLY, &reader), 0);
    EXPECT_TEXT(rig_read_text(&r, node, reader), "");
    EXPECT_INT(rig_release(&r, node, reader), 0);
    create_elsewhere(&r.kv);
    (void)rig_walk(&r, "n");
    EXPECT_INT(rig_open(&r, node, O_RDONLY, &reader), 0);
    EXPECT_TEXT(rig_read_text(&r, node, reader), "theirs\n");
    EXPECT_INT(rig_release(&r, node, reader), 0);
    EXPECT_INT(rig_write(&r, node, handle, 0, "mine\n", 0), 0);
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/n"), "mine\ns\n"); /* over what is there */
    end();
}

/* A directory was renamed elsewhere, and made again, before this file was made
 * in it; the table follows the rename when its replay's turn has come. */
TEST(create, stays_where_it_was_made)
{
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/d/", "");
    (void)fake_move(&r.kv, "/d/", "/e/", true, false);
    (void)fake_put(&r.kv, "/d/", "");
    rig_run(&r);
    const uint64_t d = rig_walk(&r, "d");
    EXPECT_INT(rig_create(&r, d, "n", O_WRONLY, &node, &handle), 0);
    EXPECT_INT(rig_write(&r, node, handle, 0, "new", 0), 0);
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/d/n"), "new");
    EXPECT_TEXT(rig_value(&r, "/e/n"), "-");
    end();
}

/* Names change places elsewhere while a file is being made under one. */
TEST(create, follows_an_exchange_elsewhere)
{
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/m", "m");
    (void)rig_walk(&r, "m");
    EXPECT_INT(rig_create(&r, FUSE_ROOT_ID, "n", O_WRONLY, &node, &handle), 0);
    (void)fake_put(&r.kv, "/n", "theirs");
    (void)fake_exchange(&r.kv, "/m", "/n");
    rig_run(&r);
    EXPECT_INT(rig_write(&r, node, handle, 0, "mine", 0), 0);
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/n"), "m");
    EXPECT_TEXT(rig_value(&r, "/m"), "miners"); /* the file, not the name */
    end();
}

/* A read without a lock owner fills the page cache, as for a mapping. */
static void read_page(uint64_t page)
{
    const struct fuse_read_in in = {
        .fh = handle, .offset = page * 4096, .size = 4096};
    EXPECT_INT(rig_call(&r, FUSE_READ, node, &in, sizeof in, NULL, 0)->error,
               0);
}

/* memcpy may begin at the end, and the kernel may drop a page and ask again. */
TEST(pages, a_pass_in_any_order_lets_fstat_move_on)
{
    static char value[3 * 4096 + 1];
    memset(value, 'a', sizeof value - 1);
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/k", value);
    node = rig_walk(&r, "k");
    EXPECT_INT(rig_open(&r, node, O_RDONLY, &handle), 0);
    read_page(2);
    read_page(0);
    read_page(2);
    (void)fake_put(&r.kv, "/k", "new");
    EXPECT_INT(size_now(), sizeof value - 1); /* the pass is not over */
    read_page(1);
    EXPECT_INT(size_now(), 3);
    end();
}

/* Programs such as cat and Python call fstat right after the open. */
TEST(create, an_fstat_does_not_undo_the_truncation)
{
    rig_begin(&r, "");
    EXPECT_INT(
        rig_create(&r, FUSE_ROOT_ID, "n", O_WRONLY | O_TRUNC, &node, &handle),
        0);
    (void)fake_put(&r.kv, "/n", "theirs is longer");
    rig_run(&r);
    EXPECT_INT(size_now(), 0);
    EXPECT_INT(rig_write(&r, node, handle, 0, "mine", 0), 0);
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/n"), "mine");
    end();
}

TEST(create, fails_in_a_directory_that_was_removed_and_made_again)
{
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/d/", "");
    EXPECT_INT(rig_create(&r, rig_walk(&r, "d"), "n", O_WRONLY, &node, &handle),
               0);
    (void)fake_delete(&r.kv, "/d/");
    (void)fake_put(&r.kv, "/d/", "");
    rig_run(&r);
    EXPECT_INT(rig_write(&r, node, handle, 0, "mine", 0), 0);
    EXPECT_INT(rig_flush(&r, node, handle), ENOENT);
    EXPECT_TEXT(rig_value(&r, "/d/n"), "-");
    end();
}

/* Both inodes would have the same key. */
TEST(create, fails_in_a_directory_that_was_replaced)
{
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/d/", "");
    (void)fake_put(&r.kv, "/e/", "");
    (void)fake_put(&r.kv, "/e/n", "theirs");
    const uint64_t theirs = rig_walk(&r, "e/n");
    EXPECT_INT(rig_create(&r, rig_walk(&r, "d"), "n", O_WRONLY, &node, &handle),
               0);
    (void)fake_move(&r.kv, "/e/", "/d/", true, false);
    rig_run(&r);
    EXPECT_INT(rig_walk(&r, "d/n"), theirs);
    EXPECT_INT(rig_flush(&r, node, handle), ENOENT);
    EXPECT_TEXT(rig_value(&r, "/d/n"), "theirs");
    end();
}

TEST(create, fails_if_a_directory_was_made_under_the_name)
{
    rig_begin(&r, "");
    EXPECT_INT(rig_create(&r, FUSE_ROOT_ID, "n", O_WRONLY, &node, &handle), 0);
    (void)fake_put(&r.kv, "/n/", "");
    rig_run(&r);
    EXPECT_INT(rig_write(&r, node, handle, 0, "mine", 0), 0);
    EXPECT_INT(rig_flush(&r, node, handle), EIO);
    EXPECT_TEXT(rig_value(&r, "/n"), "-");
    end();
}

TEST(create, over_what_is_there)
{
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/d/x", "1");
    (void)fake_put(&r.kv, "/k", "old");
    EXPECT_INT(rig_create(&r, FUSE_ROOT_ID, "d", O_WRONLY, &node, &handle),
               EISDIR);
    EXPECT_INT(rig_create(&r, FUSE_ROOT_ID, "%=41", O_WRONLY, &node, &handle),
               EINVAL);
    EXPECT_INT(
        rig_create(&r, FUSE_ROOT_ID, ".keelfs", O_WRONLY, &node, &handle),
        EROFS);
    EXPECT_INT(rig_create(&r, FUSE_ROOT_ID, "k", O_RDWR, &node, &handle), 0);
    EXPECT_TEXT(rig_read_text(&r, node, handle), "old");
    end();
}

/* rm -r on one node while another creates below: nothing may reappear without
 * its directory. */
TEST(create, in_a_directory_that_was_removed)
{
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/d/", "");
    const uint64_t d = rig_walk(&r, "d");
    (void)fake_delete(&r.kv, "/d/");
    EXPECT_INT(rig_create(&r, d, "f", O_WRONLY, &node, &handle), ENOENT);
    EXPECT_INT(rig_mkdir(&r, d, "s", NULL), ENOENT);
    EXPECT_TEXT(rig_value(&r, "/d/f"), "-");
    rig_end(&r);
}

TEST(create, unlinked_before_it_was_published)
{
    rig_begin(&r, "");
    EXPECT_INT(rig_create(&r, FUSE_ROOT_ID, "n", O_RDWR, &node, &handle), 0);
    EXPECT_INT(rig_write(&r, node, handle, 0, "x", 0), 0);
    EXPECT_INT(rig_unlink(&r, FUSE_ROOT_ID, "n"), 0);
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "n", NULL), ENOENT);
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/n"), "-");
    EXPECT_TEXT(rig_read_text(&r, node, handle), "x");
    end();
}

/* A value in a directory's own name, and in its marker. */
TEST(create, names_of_the_table)
{
    rig_begin(&r, "");
    uint64_t d;
    EXPECT_INT(rig_mkdir(&r, FUSE_ROOT_ID, "d", &d), 0);
    EXPECT_INT(rig_create(&r, d, "%value", O_WRONLY, &node, &handle), 0);
    EXPECT_INT(rig_write(&r, node, handle, 0, "v", 0), 0);
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/d"), "v");
    EXPECT_INT(rig_release(&r, node, handle), 0);
    EXPECT_INT(rig_create(&r, d, "%", O_WRONLY, &node, &handle), 0);
    EXPECT_INT(rig_write(&r, node, handle, 0, "w", 0), 0);
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/d/"), "w");
    EXPECT_TEXT(rig_list(&r, d, 4096, false), "./ ../ %value %");
    EXPECT_INT(rig_release(&r, node, handle), 0);
    const uint64_t root = rig_walk(&r, "%root");
    EXPECT_INT(rig_create(&r, root, "foo", O_WRONLY, &node, &handle), 0);
    EXPECT_INT(rig_write(&r, node, handle, 0, "z", 0), 0);
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "foo"), "z");
    end();
}

TEST(publish, a_new_file_that_is_replaced_here_does_not_write_into_the_other)
{
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/b", "kept");
    EXPECT_INT(rig_create(&r, FUSE_ROOT_ID, "a", O_WRONLY, &node, &handle), 0);
    (void)rig_walk(&r, "b");
    EXPECT_INT(rig_rename(&r, FUSE_ROOT_ID, "b", FUSE_ROOT_ID, "a", 0), 0);
    EXPECT_INT(rig_write(&r, node, handle, 0, "lost", 0), 0);
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/a"), "kept");
    end();
}

TEST(read, the_last_lines_of_a_removed_log_are_read)
{
    begin(O_RDONLY);
    EXPECT_TEXT(part(handle, 0, 9), "old");
    EXPECT_TEXT(part(handle, 3, 9), "");
    (void)fake_put(&r.kv, "/k", "older");
    (void)fake_delete(&r.kv, "/k");
    (void)fake_put(&r.kv, "/k", "old another");
    rig_run(&r);
    EXPECT_TEXT(part(handle, 3, 9), "er");
    EXPECT_TEXT(part(handle, 5, 9), "");
    end();
}

TEST(publish, a_create_waits_for_a_publication_that_began_during_its_lookup)
{
    const struct fuse_create_in in = {.flags = O_WRONLY | O_CREAT | O_TRUNC,
                                      .mode = S_IFREG | 0644};
    rig_begin(&r, "");
    EXPECT_INT(rig_create(&r, FUSE_ROOT_ID, "f", O_WRONLY, &node, &handle), 0);
    EXPECT_INT(rig_write(&r, node, handle, 0, "text", O_WRONLY), 0);
    r.kv.hold = true;
    (void)rig_ask(&r, FUSE_CREATE, FUSE_ROOT_ID, &in, sizeof in, "f", 2);
    rig_run(&r);
    rig_pass(&r, 1100); /* publish_idle */
    r.kv.hold = false;
    rig_run(&r);
    const struct rig_reply *reply = rig_reply(&r);
    EXPECT(reply->there && reply->error == 0);
    EXPECT_INT(rig_fsync(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/f"), "");
    rig_end(&r);
}
