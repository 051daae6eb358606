/* The revision that reports a close after all changes were committed. */

#include <errno.h>
#include <fcntl.h>

#include "fs/core/times.h"
#include "tests/fs/rig.h"

static struct rig r;
static uint64_t node, handle;

/* /k is open, and its new value is committed. */
static void begin(void)
{
    rig_begin(&r, "");
    (void)fake_put_lease(&r.kv, "/k", "old", 7);
    node = rig_walk(&r, "k");
    EXPECT_INT(rig_open(&r, node, O_WRONLY, &handle), 0);
    EXPECT_INT(rig_write(&r, node, handle, 0, "new", 0), 0);
    EXPECT_INT(rig_fsync(&r, node, handle), 0);
}

static void close_file(void)
{
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_INT(rig_release(&r, node, handle), 0);
}

static int64_t revision(void)
{
    return fake_get(&r.kv, "/k")->mod_revision;
}

static bool is_closed(const char *key)
{
    const uint32_t raises = fs_raises_of_write(fake_get(&r.kv, key));
    return (fs_write_events(raises) & FS_RAISES_CLOSE_WRITE) != 0;
}

TEST(close_notice, keeps_the_value_the_lease_and_the_times)
{
    struct fuse_attr before, after;
    begin();
    const int64_t written = revision();
    EXPECT(!is_closed("/k"));
    EXPECT_INT(rig_getattr(&r, node, &before), 0);
    rig_pass(&r, 5000);
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT(is_closed("/k"));
    EXPECT_INT(rig_release(&r, node, handle), 0);
    EXPECT_INT(revision(), written + 1);
    EXPECT_TEXT(rig_value(&r, "/k"), "new");
    EXPECT_INT(fake_get(&r.kv, "/k")->lease, 7);
    EXPECT_INT(rig_getattr(&r, rig_walk(&r, "k"), &after), 0);
    EXPECT(after.mtime == before.mtime && after.mtimensec == before.mtimensec);
    EXPECT(after.ctime == before.ctime && after.ctimensec == before.ctimensec);
    rig_end(&r);
}

static void other_puts(struct fake_kv *f)
{
    (void)fake_put(f, "/k", "theirs");
}

static void other_deletes(struct fake_kv *f)
{
    (void)fake_delete(f, "/k");
}

static void other_renames(struct fake_kv *f)
{
    (void)fake_move(f, "/k", "/moved", false, false);
}

TEST(close_notice, keeps_a_value_that_arrives_first)
{
    begin();
    r.kv.before_txn = other_puts;
    close_file();
    EXPECT_TEXT(rig_value(&r, "/k"), "theirs");
    EXPECT_INT(fs_raises_of(fake_get(&r.kv, "/k")), FS_RAISES_ONLY_CLOSE);
    rig_end(&r);
}

TEST(close_notice, does_not_bring_a_deleted_key_back)
{
    begin();
    r.kv.before_txn = other_deletes;
    close_file();
    rig_pass(&r, 5000);
    EXPECT_TEXT(rig_value(&r, "/k"), "-");
    rig_end(&r);
}

TEST(close_notice, follows_a_rename_that_arrives_first)
{
    begin();
    r.kv.before_txn = other_renames;
    close_file();
    EXPECT_TEXT(rig_value(&r, "/k"), "-");
    EXPECT_INT(fs_raises_of(fake_get(&r.kv, "/moved")), FS_RAISES_ONLY_CLOSE);
    rig_end(&r);
}

TEST(close_notice, is_retried_across_a_reload_and_does_not_fail_the_close)
{
    static const enum status failures[] = {ST_TIMEOUT, ST_NO_SPACE};
    for (size_t i = 0; i < count_of(failures); i++) {
        begin();
        r.kv.fail = failures[i];
        close_file();
        rig_pass(&r, 2000);
        rig_hand_over(&r, NULL);
        EXPECT(!is_closed("/k"));
        r.kv.fail = ST_OK;
        rig_pass(&r, 2000);
        EXPECT(is_closed("/k"));
        rig_end(&r);
    }
}

TEST(close_notice, does_not_delay_a_close_without_a_leader)
{
    begin();
    rig_lose_leader(&r);
    close_file();
    EXPECT(!is_closed("/k"));
    rig_end(&r);
}

TEST(close_notice, lets_the_close_succeed_when_the_store_is_silent)
{
    begin();
    const struct fuse_flush_in in = {.fh = handle};
    r.kv.hold = true;
    (void)rig_ask(&r, FUSE_FLUSH, node, &in, sizeof in, NULL, 0);
    rig_run(&r);
    EXPECT(!rig_reply(&r)->there);
    rig_pass(&r, r.fs->options.timeout_ms + 1);
    const struct rig_reply *reply = rig_reply(&r);
    EXPECT(reply->there);
    EXPECT_INT(reply->error, 0);
    r.kv.hold = false;
    rig_run(&r);
    rig_pass(&r, 2000);
    EXPECT(is_closed("/k"));
    rig_end(&r);
}

TEST(close_notice, is_not_repeated_after_a_lost_response)
{
    begin();
    const int64_t written = revision();
    r.kv.lie = ST_TIMEOUT;
    r.kv.lies = 1;
    close_file();
    rig_pass(&r, 2000);
    EXPECT_INT(revision(), written + 1);
    rig_end(&r);
}

TEST(close_notice, survives_a_reload_with_its_open_file)
{
    begin();
    rig_hand_over(&r, NULL);
    rig_run(&r);
    EXPECT(!is_closed("/k"));
    close_file();
    EXPECT(is_closed("/k"));
    rig_end(&r);
}

TEST(close_notice, is_left_out_when_the_close_publishes)
{
    begin();
    const int64_t written = revision();
    EXPECT_INT(rig_write(&r, node, handle, 3, "er", 0), 0);
    close_file();
    EXPECT_INT(revision(), written + 1);
    EXPECT(is_closed("/k"));
    rig_end(&r);
}

/* The process keeps one descriptor. It must be the second handle's, unless a
 * descriptor of that handle was closed too. */
TEST(close_notice, waits_for_release_if_a_descriptor_may_remain)
{
    for (int is_ambiguous = 0; is_ambiguous < 2; is_ambiguous++) {
        uint64_t second;
        begin();
        EXPECT_INT(rig_open(&r, node, O_WRONLY, &second), 0);
        if (is_ambiguous) {
            EXPECT_INT(rig_flush(&r, node, second), 0);
        }
        rig_processes[0] =
            (struct rig_process){.group = PID_A, .holds = 1, .flags = O_WRONLY};
        EXPECT_INT(rig_write(&r, node, handle, 3, "er", 0), 0);
        EXPECT_INT(rig_flush(&r, node, handle), 0);
        EXPECT_TEXT(rig_value(&r, "/k"), "newer");
        EXPECT_INT(is_closed("/k"), !is_ambiguous);
        EXPECT_INT(rig_release(&r, node, handle), 0);
        EXPECT(is_closed("/k"));
        rig_end(&r);
    }
}
