/* Helpers for creating and changing a struct fs_op, which describes one
 * replay. */
#ifndef FS_NOTIFY_OP_H
#define FS_NOTIFY_OP_H

#include "fs/notify/replay.h"

/* Whether a program may hold or watch the inode. Accepts NULL. */
static inline bool fs_node_is_seen(const struct fs *fs, const struct fs_node *n)
{
    return n != NULL && (n->seen || n == fs->root);
}

struct fs_op *fs_op_alloc(void);
/* Stores a reference to `n` in a field of an operation, and drops the field's
 * previous reference. */
void fs_op_set_node(struct fs *fs, struct fs_node **field, struct fs_node *n);
/* Whether the worker opens the file for writing to replay this operation. */
bool fs_op_opens_for_writing(const struct fs_op *op);
/* Whether `op` is one of the two operations with which fs_replay_lost() reports
 * lost events. */
bool fs_op_is_notice(const struct fs_op *op);
/* Merges two replays of modifications: `op` then also raises the inotify events
 * of `other`. */
void fs_op_merge(struct fs_op *op, const struct fs_op *other);
/* Queues the operation even if the queues are full, without dispatching it. */
void fs_replay_add_notice(struct fs *fs, struct fs_op *op);

void fs_place_in(struct fs_op *op, struct fs_place *p, struct fs_node *in,
                 struct bytes name);
/* Sets `p` to a name in the stand-in directory, a hidden directory that replays
 * use when they cannot use the real one (fs-F15). */
void fs_place_away(struct fs *fs, struct fs_op *op, struct fs_place *p);
/* Removes the replay from the queue of the directory p->in. */
void fs_place_leave(struct fs *fs, struct fs_place *p);
void fs_place_fini(struct fs *fs, struct fs_place *p);

#endif
