/* Appending to values without fetching them (fs/file/append_only.c). All other
 * tests that append use this path too, because the fake store allows it at
 * every size. */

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

/* A line must not cost as much memory, time and WAL space as the whole file. */
TEST(append_only, an_append_costs_only_its_own_size)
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

/* A log that a daemon created itself must not be copied for each line. */
TEST(append_only, a_growing_log_switches_to_appends)
{
    begin_with(8);
    r.kv.status.edits = false; /* an edit never sends the old bytes */
    append("two\n");
    EXPECT_INT(rig_fsync(&r, node, handle), 0);
    append("three\n");
    EXPECT_INT(rig_fsync(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/log"), "one\ntwo\nthree\n");
    EXPECT_INT(r.kv.sent, 8 + 6); /* sent whole while it is small */
    end();
}

/* A process that reads its own log sees what it has written, and continues in
 * the value that it was reading. */
TEST(append_only, a_read_fetches_the_value)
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

/* The same descriptor may also write without O_APPEND, or truncate. */
TEST(append_only, other_edits_fetch_the_value)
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

/* If a member of an older release joins while a log is open, later lines must
 * neither be refused nor replace the log. */
TEST(append_only, a_store_that_stops_supporting_appends_gets_the_whole_value)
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

/* Data appended to a removed file must stay visible to those who have it
 * open. */
TEST(append_only, a_removed_file_keeps_its_appended_data)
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

/* A process that reads its own log must not get EIO when another client has
 * appended and the revision that it was reading is compacted. */
TEST(append_only, a_compacted_value_is_read_from_the_start_of_a_later_one)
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

/* Logging must continue when the quota has no space for a second copy of the
 * log. */
TEST(append_only, an_append_needs_free_space_only_for_itself)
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
