/* mtime and ctime with several writers and clocks (fs/core/times.c). */

#include <fcntl.h>

#include "tests/fs/rig.h"

#include "fs/core/times.h"

#define SECOND INT64_C(1000000000)

static struct rig r;

struct times {
    int64_t mtime, ctime;
};

static struct times times_of(uint64_t node)
{
    struct fuse_attr a;
    EXPECT_INT(rig_getattr(&r, node, &a), 0);
    return (struct times){(int64_t)a.mtime * SECOND + a.mtimensec,
                          (int64_t)a.ctime * SECOND + a.ctimensec};
}

static uint64_t begin_write(uint64_t node, const char *text)
{
    uint64_t handle;
    EXPECT_INT(rig_open(&r, node, O_WRONLY | O_TRUNC, &handle), 0);
    EXPECT_INT(rig_write(&r, node, handle, 0, text, 0), 0);
    return handle;
}

static void end_write(uint64_t node, uint64_t handle)
{
    EXPECT_INT(rig_flush(&r, node, handle), 0);
    EXPECT_INT(rig_release(&r, node, handle), 0);
}

static uint64_t make(const char *key)
{
    (void)fake_put(&r.kv, key, "old");
    return rig_walk(&r, key + 1);
}

TEST(times, a_close_and_a_handover_change_no_times)
{
    rig_begin(&r, "");
    const uint64_t k = make("/k");
    const struct times before = times_of(k);
    const uint64_t handle = begin_write(k, "new");
    const struct times written = times_of(k);
    EXPECT(written.mtime > before.mtime);
    EXPECT_INT(written.ctime, written.mtime);
    rig_pass(&r, 100);
    rig_hand_over(&r, NULL);
    end_write(k, handle);
    EXPECT_INT(times_of(k).mtime, written.mtime);
    EXPECT_INT(times_of(k).ctime, written.ctime);
    rig_end(&r);
}

TEST(times, an_overtaken_write_gets_a_later_mtime)
{
    rig_begin(&r, "");
    const uint64_t k = make("/k");
    const uint64_t first = begin_write(k, "first");
    r.pid = PID_B;
    end_write(k, begin_write(k, "second"));
    const struct times second = times_of(rig_walk(&r, "k")); /* by path */
    r.pid = PID_A;
    end_write(k, first);
    EXPECT_TEXT(rig_value(&r, "/k"), "first");
    EXPECT(times_of(k).mtime > second.mtime);
    EXPECT(times_of(k).ctime > second.ctime);
    rig_end(&r);
}

/* make: the target was built where the clock is a minute ahead. */
TEST(times, a_slow_clock_follows_what_the_mount_has_seen)
{
    rig_begin(&r, "");
    const uint64_t source = make("/source");
    const int64_t built = times_of(make("/target")).mtime;
    r.fs->wall_offset_ns = built - 60 * SECOND - r.fs->now_ns;
    r.fs->newest_ns = 0;
    const int64_t rebuilt = times_of(make("/target")).mtime;
    end_write(source, begin_write(source, "edited"));
    EXPECT(times_of(source).mtime > rebuilt);
    rig_end(&r);
}

TEST(times, a_broken_clock_is_not_followed)
{
    rig_begin(&r, "");
    fs_clock_saw(r.fs, fs_wall_ns(r.fs) + 86400 * SECOND);
    EXPECT(fs_clock_next(r.fs, 0) < fs_wall_ns(r.fs) + SECOND);
    EXPECT(fs_clock_next(r.fs, INT64_MAX) < fs_wall_ns(r.fs) + SECOND);
    rig_end(&r);
}

/* A mount of 0.2.0 keeps the fields that it does not know. */
TEST(times, a_record_of_an_earlier_version_gives_no_ctime_or_events)
{
    const struct fs_record touched = {.given =
                                          FS_GIVEN_TIMES | FS_GIVEN_WRITTEN,
                                      .mtime_ns = 5,
                                      .changed_ns = 5,
                                      .raises = FS_RAISES_CLOSE_WRITE,
                                      .version = 2};
    struct buf bytes = {0};
    fs_record_write(&touched, &bytes);
    struct kv_item item = {
        .version = 2, .mtime_ns = 9, .attrs = buf_bytes(&bytes)};
    struct fs_record got;
    fs_record_of_item(&item, &got);
    EXPECT_INT(got.changed_ns, 5);
    EXPECT_INT(fs_raises_of(&item), FS_RAISES_CLOSE_WRITE);
    item.version = 3;
    fs_record_of_item(&item, &got);
    EXPECT_INT(got.changed_ns, 0);
    EXPECT_INT(got.given, touched.given);
    EXPECT_INT(fs_raises_of(&item), 0);
    buf_fini(&bytes);
}
