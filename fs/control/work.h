/* Spreads the formatting of control files over iterations of the event loop
 * (fs-F75).
 *
 * All readers of a mount share one budget for each iteration. A job works in
 * small steps while the budget lasts, and reports what each step has cost. Then
 * it queues itself, and the queued jobs take turns in the next iterations. */
#ifndef FS_CONTROL_WORK_H
#define FS_CONTROL_WORK_H

#include "fs/core/internal.h"

/* Costs are counted in bytes that are examined or written. */
#define FS_WORK_BUDGET ((uint64_t)2 << 20)
#define FS_LINE_COST   512 /* of a line, besides its bytes */

struct fs_job {
    struct list link; /* list_remove() cancels the job */
    void (*run)(struct fs_job *job);
};

struct fs_work {
    struct list jobs;
    uint64_t spent;
    struct fs_timer timer; /* renews the budget */
};

void fs_work_init(struct fs_work *w);
void fs_work_charge(struct fs *fs, uint64_t cost);
/* Returns true if the job may do a step now. Otherwise it is queued. */
bool fs_work_admits(struct fs *fs, struct fs_job *job);
/* Whether even work that is not queued, such as taking a watch's events, has to
 * stop for this iteration. */
bool fs_work_is_overdrawn(const struct fs *fs);

#endif
