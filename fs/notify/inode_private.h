/* The part of an inode that holds its queued replays. */
#ifndef FS_NOTIFY_INODE_PRIVATE_H
#define FS_NOTIFY_INODE_PRIVATE_H

#include "fs/core/inode.h"

struct fs_notify_part {
    /* A replay of a modification that the rate limit (pace.h) is delaying, or
     * NULL. */
    struct fs_op *resting;
    /* The sequence number (fs_op.added) of the last replay that gives the inode
     * a name. */
    uint64_t named_by;
    bool refresh_queued; /* an FS_OP_STAT for the inode is queued */

    /* The remaining fields are used only for directories. */
    bool events_lost;     /* a notice of lost events is queued in it */
    uint32_t packed;      /* its records in backlog.c */
    struct fs_op *marker; /* valid while there are some */
    struct list ops;      /* the directory's replay queue */
    struct list busy;     /* in fs_replay.busy while `ops` is not empty */
    int64_t unmarked;     /* the revision that deleted its marker */
};

#endif
