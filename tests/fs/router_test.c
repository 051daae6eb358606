/* Which table of operations gets a request (fs/router.c). */

#include <errno.h>
#include <fcntl.h>

#include "fs/notify/replay.h"
#include "tests/fs/rig.h"

enum { WORKER = PID_B + 100 };

static struct rig r;

static void stay_busy(struct fs_crew *crew, struct fs_helper *h)
{
    (void)crew;
    h->thread_id = WORKER;
}

static int try_flock(uint64_t node, uint64_t handle)
{
    const struct fuse_lk_in in = {.fh = handle,
                                  .owner = handle,
                                  .lk = {.end = INT64_MAX, .type = F_WRLCK},
                                  .lk_flags = FUSE_LK_FLOCK};
    (void)rig_ask(&r, FUSE_SETLK, node, &in, sizeof in, NULL, 0);
    rig_run(&r);
    rig_pass(&r, 0);
    rig_pass(&r, 500);
    const struct rig_reply *reply = rig_reply(&r);
    EXPECT(reply->there);
    return reply->error;
}

TEST(router, a_release_with_a_workers_thread_id_ends_the_programs_lock)
{
    static struct fs_crew crew = {.perform = stay_busy};
    uint64_t holder, other;
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/lock", "");
    const uint64_t node = rig_walk(&r, "lock");
    EXPECT_INT(rig_open(&r, node, O_RDONLY, &holder), 0);
    EXPECT_INT(try_flock(node, holder), 0);
    r.pid = PID_B;
    EXPECT_INT(rig_open(&r, node, O_RDONLY, &other), 0);
    EXPECT_INT(try_flock(node, other), EAGAIN);

    fs_replay_begin(r.fs, &crew);
    (void)fake_put(&r.kv, "/elsewhere", "x");
    rig_pass(&r, 100);
    EXPECT_INT(r.fs->replay->helpers[0].thread_id, WORKER);
    const struct fuse_release_in in = {.fh = holder,
                                       .release_flags =
                                           FUSE_RELEASE_FLOCK_UNLOCK,
                                       .lock_owner = holder};
    r.pid = WORKER;
    EXPECT_INT(rig_call(&r, FUSE_RELEASE, node, &in, sizeof in, NULL, 0)->error,
               0);
    fs_replay_end(r.fs);

    r.pid = PID_B;
    EXPECT_INT(try_flock(node, other), 0);
    rig_end(&r);
}
