/* Each local user's share of the memory that a mount holds for it (fs-F60).
 *
 * A user may hold as much of a pool as it leaves free, so the first user gets
 * half, the next a quarter, and so on. The last eighth of a pool is for root
 * and the user that runs keelfs, who have no share. All pools of a CSI driver's
 * volumes also have one budget together (lib/base/shared_budget.h). */
#ifndef FS_CORE_SHARES_H
#define FS_CORE_SHARES_H

#include "fs/core/internal.h"

enum fs_pool {
    /* The values and write buffers of open files. These figures are upper
     * bounds, which fs/file/memory.c corrects when they seem too high. */
    FS_POOL_OPEN,
    FS_POOL_PAST,    /* open files in .keelfs/at */
    FS_POOL_REMOVED, /* the values of removed and unnamed files */
    FS_POOL_LISTINGS,
    FS_POOL_REPLAYS, /* of no user; fs/notify/backlog.h limits it */
    FS_POOLS
};

void fs_shares_free(struct fs *fs);

/* `change` may be negative. */
void fs_share_add(struct fs *fs, enum fs_pool pool, uint32_t uid,
                  int64_t change);
/* Sets every user's figure to 0. */
void fs_shares_clear(struct fs *fs, enum fs_pool pool);
uint64_t fs_shares_total(const struct fs *fs, enum fs_pool pool);

/* Whether the user may hold `more` bytes. The first two pools have one limit
 * together. */
bool fs_share_has_room(const struct fs *fs, enum fs_pool pool, uint32_t uid,
                       uint64_t more);
/* The same, if false means a refusal, which is counted for the log. */
bool fs_share_admits(struct fs *fs, enum fs_pool pool, uint32_t uid,
                     uint64_t more);

#endif
