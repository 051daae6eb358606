/* The size that fstat gives a process with several versions of a file open. */

#include <fcntl.h>

#include "tests/fs/rig.h"

#define POOL_THREAD (PID_A + 1)

static struct rig r;
static uint64_t node;

static uint64_t open_value(uint32_t thread, const char *value)
{
    uint64_t handle;
    (void)fake_put(&r.kv, "/k", value);
    rig_run(&r);
    r.pid = thread;
    node = rig_walk(&r, "k");
    EXPECT_INT(rig_open(&r, node, O_RDONLY, &handle), 0);
    return handle;
}

static uint64_t stat_size(uint32_t thread)
{
    struct fuse_attr attr;
    r.pid = thread;
    EXPECT_INT(rig_getattr(&r, node, &attr), 0);
    return attr.size;
}

static void end(uint64_t first, uint64_t second)
{
    EXPECT_INT(rig_release(&r, node, first), 0);
    EXPECT_INT(rig_release(&r, node, second), 0);
    rig_end(&r);
}

TEST(new_readers, fstat_covers_a_descriptor_beside_the_one_that_was_read_last)
{
    rig_begin(&r, "");
    const uint64_t old = open_value(PID_A, "short");
    EXPECT_INT(rig_pread(&r, node, old, 0, 1)->size, 1);
    const uint64_t fresh = open_value(PID_A, "much longer");
    EXPECT_INT(rig_pread(&r, node, old, 1, 1)->size, 1);
    EXPECT_INT(stat_size(PID_A), 11);
    EXPECT_INT(stat_size(PID_A), 5); /* each new reader counts for one call */
    end(old, fresh);
}

TEST(new_readers, a_slow_thread_pool_gets_no_size_that_cuts_a_value)
{
    rig_begin(&r, "");
    const uint64_t first = open_value(POOL_THREAD, "much longer");
    const uint64_t second = open_value(POOL_THREAD, "short");
    rig_pass(&r, 2000);
    EXPECT_INT(stat_size(POOL_THREAD), 11);
    EXPECT_INT(stat_size(POOL_THREAD), 11);
    EXPECT_TEXT(rig_read_text(&r, node, first), "much longer");
    EXPECT_TEXT(rig_read_text(&r, node, second), "short");
    end(first, second);
}

TEST(new_readers, a_descriptor_keeps_its_value_at_anothers_fstat)
{
    rig_begin(&r, "");
    const uint64_t first = open_value(POOL_THREAD, "short");
    EXPECT_INT(stat_size(POOL_THREAD), 5);
    const uint64_t second = open_value(POOL_THREAD + 1, "much longer");
    rig_pass(&r, 2000);
    EXPECT_INT(stat_size(POOL_THREAD), 11);
    EXPECT_TEXT(rig_read_text(&r, node, first), "short");
    end(first, second);
}

TEST(new_readers, a_descriptor_that_is_only_kept_stops_counting)
{
    static const struct {
        uint32_t thread;
        bool has_fstat;
        int64_t wait_ms;
    } cases[] = {{POOL_THREAD, true, 0},
                 {PID_A, false, 100},
                 {POOL_THREAD, false, 10000}};
    for (size_t i = 0; i < count_of(cases); i++) {
        rig_begin(&r, "");
        const uint64_t kept = open_value(cases[i].thread, "much longer");
        if (cases[i].has_fstat) {
            EXPECT_INT(stat_size(cases[i].thread), 11);
        }
        rig_pass(&r, cases[i].wait_ms);
        const uint64_t fresh = open_value(cases[i].thread, "short");
        EXPECT_INT(stat_size(cases[i].thread), 5);
        end(kept, fresh);
    }
}
