/* See work.h. */

#include "fs/control/work.h"

#include "fs/control/vnode.h"

static void renew(struct fs *fs, struct fs_timer *timer)
{
    struct fs_work *w = container_of(timer, struct fs_work, timer);
    (void)fs;
    w->spent = 0;
    while (w->spent < FS_WORK_BUDGET && !list_is_empty(&w->jobs)) {
        struct fs_job *job =
            container_of(list_pop(&w->jobs), struct fs_job, link);
        job->run(job);
    }
}

void fs_work_init(struct fs_work *w)
{
    *w = (struct fs_work){.timer.fire = renew};
    list_init(&w->jobs);
}

void fs_work_charge(struct fs *fs, uint64_t cost)
{
    struct fs_work *w = &fs->vnodes->work;
    if (w->spent < FS_WORK_BUDGET && w->spent + cost >= FS_WORK_BUDGET) {
        /* A timer for the present time would fire in this iteration. */
        fs_timer_set(fs, &w->timer, fs->now_ns + 1);
    }
    w->spent += cost;
}

bool fs_work_admits(struct fs *fs, struct fs_job *job)
{
    struct fs_work *w = &fs->vnodes->work;
    if (w->spent >= FS_WORK_BUDGET && list_is_empty(&job->link)) {
        list_push(&w->jobs, &job->link);
    }
    return w->spent < FS_WORK_BUDGET;
}

bool fs_work_is_overdrawn(const struct fs *fs)
{
    return fs->vnodes->work.spent >= 4 * FS_WORK_BUDGET;
}
