/* Appending to values that are not fetched for it (fs/file/append_only.c).  All
 * tests that append run like this too: the fake store takes it of every size.
 */

#include <errno.h>
#include <fcntl.h>

#include "tests/fs/rig.h"

#define APPENDS (O_WRONLY | O_APPEND)

static struct rig r;
static uint64_t node, handle;

static void begin_with(uint64_t behind_min)
{
    rig_begin(&r, "");
    r.kv.status.behind_min = behind_min;
    (void)fake_put(&r.kv, "/log", "one\n");
    node = rig_walk(&r, "log");
    EXPECT_INT(rig_open(&r, node, APPENDS, &handle), 0);
}

static void begin(void)
{
    begin_with(1);
}

static void end(void)
{
    EXPECT_INT(rig_release(&r, node, handle), 0);
    rig_end(&r);
}

static void append(const char *text)
{
    EXPECT_INT(rig_write(&r, node, handle, 0, text, APPENDS), 0);
}

static uint64_t size_now(void)
{
    struct fuse_attr attr;
    EXPECT_INT(rig_getattr(&r, node, &attr), 0);
    return attr.size;
}

static void put_another(struct fake_kv *f)
{
    (void)fake_put(f, "/log", "one\nanother's\n");
}

/* Danger: a line costs as much as the whole log, in memory, time and log. */
TEST(before, a_line_costs_what_it_is)
{
    begin();
    append("two\n");
    EXPECT_INT(size_now(), 8);
    EXPECT_INT(rig_fsync(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/log"), "one\ntwo\n");
    append("three\n");
    r.kv.before_txn = put_another;
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/log"), "one\nanother's\nthree\n");
    EXPECT_INT(size_now(), 20);
    EXPECT_INT(r.kv.fetched, 0);
    end();
}

/* Danger: a log that a daemon began itself is copied for each line. */
TEST(before, a_log_that_becomes_large)
{
    begin_with(8);
    append("two\n");
    EXPECT_INT(rig_fsync(&r, node, handle), 0);
    append("three\n");
    EXPECT_INT(rig_fsync(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/log"), "one\ntwo\nthree\n");
    EXPECT_INT(r.kv.sent, 8 + 6); /* whole while it is small */
    end();
}

/* A process that reads its own log finds what it has written, and goes on in
 * the value that it was reading. */
TEST(before, who_reads_gets_the_bytes)
{
    uint64_t reader;
    begin();
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "log", NULL), 0);
    EXPECT_INT(rig_open(&r, node, O_RDONLY, &reader), 0);
    append("two\n");
    EXPECT_TEXT(rig_read_text(&r, node, reader), "one\ntwo\n");
    append("three\n");
    EXPECT_TEXT(rig_read_text(&r, node, reader), "one\ntwo\nthree\n");
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    append("four\n");
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    (void)fake_put(&r.kv, "/log", "rotated\n");
    rig_run(&r);
    const struct rig_reply *reply = rig_pread(&r, node, reader, 4, 9);
    EXPECT_BYTES(((struct bytes){reply->body, reply->size}),
                 bytes_of("two\nthree"));
    EXPECT_INT(rig_release(&r, node, reader), 0);
    end();
}

/* The very descriptor may be used for more: without O_APPEND, or to cut. */
TEST(before, other_edits_have_the_bytes)
{
    begin();
    append("two\n");
    EXPECT_INT(rig_write(&r, node, handle, 1, "N", O_WRONLY), 0);
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/log"), "oNe\ntwo\n");
    end();

    begin();
    append("two\n");
    EXPECT_INT(rig_truncate(&r, node, handle, 6), 0);
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/log"), "one\ntw");
    end();

    begin();
    append("two\n");
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "log", NULL), 0);
    EXPECT_INT(rig_truncate(&r, node, 0, 5), 0);
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/log"), "one\nt");
    end();

    begin();
    append("two\n");
    EXPECT_INT(rig_truncate(&r, node, handle, 0), 0);
    append("new\n");
    EXPECT_INT(r.kv.fetched, 0);
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/log"), "new\n");
    end();
}

/* Danger: a log that was opened before a member of the last release came has
 * its lines refused from then on, or replaced by the last of them. */
TEST(before, a_store_that_unlearns_it_gets_all)
{
    begin();
    append("two\n");
    r.kv.status.behind_min = 0;
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/log"), "one\ntwo\n");
    append("three\n");
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/log"), "one\ntwo\nthree\n");
    end();
}

/* Danger: what was appended to a file without a name is gone for who has it
 * open. */
TEST(before, a_file_without_a_name_keeps_what_it_got)
{
    uint64_t reader;
    begin();
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "log", NULL), 0);
    EXPECT_INT(rig_open(&r, node, O_RDONLY, &reader), 0);
    (void)fake_delete(&r.kv, "/log");
    rig_run(&r);
    append("two\n");
    EXPECT_INT(rig_fsync(&r, node, handle), 0);
    append("three\n");
    EXPECT_INT(rig_fsync(&r, node, handle), 0);
    EXPECT_TEXT(rig_read_text(&r, node, reader), "one\ntwo\nthree\n");
    EXPECT_INT(rig_release(&r, node, reader), 0);
    end();
}

/* Danger: a process that reads its own log is told EIO, since somebody else's
 * line came, and the revision that it was reading is compacted. */
TEST(before, a_compacted_value_begins_the_later_one)
{
    uint64_t reader;
    begin();
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "log", NULL), 0);
    EXPECT_INT(rig_open(&r, node, O_RDONLY, &reader), 0);
    append("two\n");
    EXPECT_INT(rig_fsync(&r, node, handle), 0);
    (void)fake_put(&r.kv, "/log", "one\ntwo\nthree\n");
    fake_compact(&r.kv);
    rig_run(&r);
    const struct rig_reply *reply = rig_pread(&r, node, reader, 4, 4);
    EXPECT_BYTES(((struct bytes){reply->body, reply->size}), bytes_of("two\n"));
    EXPECT_INT(rig_release(&r, node, reader), 0);
    end();
}

/* Danger: nothing can be logged any more as soon as there is no room for the
 * whole log once again. */
TEST(before, a_line_needs_room_for_itself)
{
    begin();
    r.kv.status.request_bytes_max = 12;
    r.kv.status.value_bytes_max = 100;
    r.kv.status.used_bytes = 100;
    r.kv.status.quota_bytes = 104;
    append("two\n");
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/log"), "one\ntwo\n");
    end();
}
