/* Editing values without fetching them (fs/file/sparse.h). All other tests that
 * write through O_WRONLY use this path too, because the fake store allows it at
 * every size. */

#include <fcntl.h>

#include "tests/fs/rig.h"

static struct rig r;
static uint64_t node, handle;

static void begin(void)
{
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/f", "0123456789");
    node = rig_walk(&r, "f");
    EXPECT_INT(rig_open(&r, node, O_WRONLY, &handle), 0);
}

static void write_at(uint64_t offset, const char *text)
{
    EXPECT_INT(rig_write(&r, node, handle, offset, text, O_WRONLY), 0);
}

static void end_with(const char *value)
{
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/f"), value);
    EXPECT_INT(rig_release(&r, node, handle), 0);
    rig_end(&r);
}

TEST(sparse, writes_and_truncations_transfer_only_new_bytes)
{
    begin();
    write_at(1, "a");
    write_at(5, "bc");
    write_at(9, "de");
    EXPECT_INT(rig_fsync(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/f"), "0a234bc78de");
    EXPECT_INT(rig_truncate(&r, node, handle, 8), 0);
    EXPECT_INT(rig_fsync(&r, node, handle), 0);
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "f", NULL), 0);
    EXPECT_INT(rig_truncate(&r, node, 0, 6), 0);
    EXPECT_INT(r.kv.fetched, 0);
    EXPECT_INT(r.kv.sent, 5);
    end_with("0a234b");
}

/* The times in a file's record hold only for the value with their checksum,
 * which the mount does not know here. */
TEST(sparse, the_file_keeps_the_time_of_the_write)
{
    static const char *const texts[] = {"a", "overwrites all"};
    for (size_t i = 0; i < count_of(texts); i++) {
        struct fuse_attr written, published;
        begin();
        write_at(0, texts[i]);
        EXPECT_INT(rig_getattr(&r, node, &written), 0);
        EXPECT_INT(rig_fsync(&r, node, handle), 0);
        EXPECT_INT(rig_getattr(&r, node, &published), 0);
        EXPECT_INT(published.mtime, written.mtime);
        EXPECT_INT(published.mtimensec, written.mtimensec);
        end_with(i == 0 ? "a123456789" : texts[i]);
    }
}

static void put_longer(struct fake_kv *f)
{
    (void)fake_put(f, "/f", "ABCDEFGHIJKLM");
}

static void put_shorter(struct fake_kv *f)
{
    (void)fake_put(f, "/f", "AB");
}

TEST(sparse, edits_apply_to_a_value_that_another_writer_has_committed)
{
    begin();
    write_at(2, "x");
    r.kv.before_txn = put_longer;
    EXPECT_INT(rig_fsync(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/f"), "ABxDEFGHIJKLM");
    write_at(2, "y");
    r.kv.before_txn = put_shorter;
    EXPECT_INT(rig_fsync(&r, node, handle), 0);
    EXPECT_INT(r.kv.fetched, 0);
    end_with("ABy");
}

/* Danger: the reader needs the old bytes only after they are compacted. */
TEST(sparse, a_reader_gets_the_whole_buffer)
{
    uint64_t reader;
    begin();
    write_at(2, "x");
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "f", NULL), 0);
    EXPECT_INT(rig_open(&r, node, O_RDONLY, &reader), 0);
    put_longer(&r.kv);
    fake_compact(&r.kv);
    EXPECT_TEXT(rig_read_text(&r, node, reader), "01x3456789");
    EXPECT_INT(rig_release(&r, node, reader), 0);
    end_with("ABxDEFGHIJKLM");
}

TEST(sparse, an_append_follows_the_edits)
{
    begin();
    EXPECT_INT(rig_truncate(&r, node, handle, 4), 0);
    EXPECT_INT(rig_write(&r, node, handle, 0, "x", O_WRONLY | O_APPEND), 0);
    end_with("0123x");
}

TEST(sparse, a_store_without_patches_gets_the_whole_value)
{
    begin();
    write_at(2, "x");
    r.kv.status.patches = false;
    end_with("01x3456789");
}

TEST(sparse, a_handover_keeps_the_edits)
{
    begin();
    write_at(2, "x");
    EXPECT_INT(rig_truncate(&r, node, handle, 8), 0);
    rig_run(&r);
    rig_hand_over(&r, NULL);
    rig_run(&r);
    write_at(4, "y");
    end_with("01x3y567");
}

TEST(sparse, a_removed_file_takes_writes_after_a_compaction)
{
    struct fuse_attr attr;
    begin();
    (void)fake_delete(&r.kv, "/f");
    (void)fake_put(&r.kv, "/other", "");
    fake_compact(&r.kv);
    rig_run(&r);
    EXPECT_INT(rig_truncate(&r, node, handle, 4), 0);
    EXPECT_INT(rig_fsync(&r, node, handle), 0);
    write_at(4, "xy");
    EXPECT_INT(rig_fsync(&r, node, handle), 0);
    EXPECT_INT(rig_getattr(&r, node, &attr), 0);
    EXPECT_INT(attr.size, 6);
    end_with("-");
}

/* The fake store has no role, like a remote one. */
TEST(sparse, a_remote_mount_fetches_at_the_first_read)
{
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/f", "0123456789");
    node = rig_walk(&r, "f");
    EXPECT_INT(rig_open(&r, node, O_RDWR, &handle), 0);
    write_at(1, "a");
    EXPECT_INT(rig_fsync(&r, node, handle), 0);
    write_at(3, "b");
    EXPECT_INT(r.kv.fetched, 0);
    EXPECT_TEXT(rig_read_text(&r, node, handle), "0a2b456789");
    end_with("0a2b456789");
}

TEST(sparse, the_first_read_after_a_compaction_gets_the_newest_value)
{
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/f", "0123456789");
    node = rig_walk(&r, "f");
    EXPECT_INT(rig_open(&r, node, O_RDWR, &handle), 0);
    put_longer(&r.kv);
    fake_compact(&r.kv);
    rig_run(&r);
    EXPECT_TEXT(rig_read_text(&r, node, handle), "ABCDEFGHIJKLM");
    end_with("ABCDEFGHIJKLM");
}

TEST(sparse, a_rewrite_of_equal_size_keeps_appends_but_no_other_tail)
{
    static const char *const rows[][2] = {{"ABCDEFGHIJKLM", "abcdefghij"},
                                          {"AB", "abcdefghij"},
                                          {"0123456789+", "abcdefghij+"}};
    for (size_t i = 0; i < 2 * count_of(rows); i++) {
        begin();
        write_at(0, "abcdefghij");
        EXPECT_INT(rig_truncate(&r, node, handle, 10), 0);
        (void)fake_put(&r.kv, "/f", rows[i / 2][0]);
        if (i % 2 == 1) {
            EXPECT_INT(rig_fsync(&r, node, handle), 0);
        }
        end_with(rows[i / 2][1]);
    }
}

TEST(sparse, a_partial_edit_of_equal_size_keeps_other_edits_and_appends)
{
    begin();
    write_at(2, "x");
    EXPECT_INT(rig_truncate(&r, node, handle, 10), 0);
    (void)fake_put(&r.kv, "/f", "A123456789+");
    EXPECT_INT(rig_fsync(&r, node, handle), 0);
    EXPECT_INT(r.kv.fetched, 0);
    end_with("A1x3456789+");
}

TEST(sparse, a_truncation_to_the_old_size_fetches_nothing)
{
    begin();
    write_at(2, "x");
    EXPECT_INT(rig_truncate(&r, node, handle, 10), 0);
    EXPECT_INT(rig_fsync(&r, node, handle), 0);
    EXPECT_INT(r.kv.fetched, 0);
    EXPECT_INT(r.kv.sent, 1);
    end_with("01x3456789");
}
