/* Keeps long queues of replays small (fs-F15).
 *
 * A replay for a file that no program has looked up is packed into a record
 * without an inode. The record keeps the replay's position in its directory's
 * queue, and is unpacked when it reaches the head, or when a local call uses
 * its name. So the head of a queue is never packed. */
#ifndef FS_NOTIFY_BACKLOG_H
#define FS_NOTIFY_BACKLOG_H

#include "fs/notify/replay.h"

/* Shorter queues are not packed. */
#define FS_BACKLOG_MIN 1024

/* Returns the replay at a link of fs_replay_queue(), or NULL if it is packed.
 */
struct fs_op *fs_backlog_op_at(const struct list *turn);
/* Whether a packed replay, and all before it in its queue, have at most this
 * fs_op.added. */
bool fs_backlog_is_before(const struct list *turn, uint64_t added);

/* Counts the memory of a replay that has entered a queue or begun to rest. */
void fs_backlog_note(struct fs *fs, struct fs_op *op);
/* Whether the replays have used up their memory. */
bool fs_backlog_is_full(const struct fs *fs);
/* Packs the replays that were noted since the last call. This frees inodes to
 * which the caller has no reference. */
void fs_backlog_pack(struct fs *fs);

/* For a new replay. Returns true if it was merged into a packed modification
 * that rests, and freed. Otherwise such a modification is queued before it. */
bool fs_backlog_merge(struct fs *fs, struct fs_op *op);
/* Unpacks the oldest resting modification, which is then in no list; or NULL.
 */
struct fs_op *fs_backlog_next_resting(struct fs *fs);
void fs_backlog_unpack_head(struct fs *fs, const struct fs_node *directory);
/* These two report lost events for what does not fit into memory. */
void fs_backlog_unpack_name(struct fs *fs, const struct fs_target *t);
void fs_backlog_unpack_all(struct fs *fs);
void fs_backlog_clear(struct fs *fs);

#endif
