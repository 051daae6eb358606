/* Finds the queued and delayed replays of one name, however long its
 * directory's queue is.
 *
 * The places of a name form a ring in the order in which they were added. The
 * oldest one is in the hash map. */
#ifndef FS_NOTIFY_NAME_INDEX_H
#define FS_NOTIFY_NAME_INDEX_H

#include "fs/notify/replay.h"

/* Does nothing if the place is in the index. */
void fs_name_index_add(struct fs_replay *r, struct fs_place *p);
/* Does nothing if the place is not in the index. */
void fs_name_index_remove(struct fs_replay *r, struct fs_place *p);
/* The oldest place with the target's name, and the one after `p`; NULL: none.
 * A place may be removed once its successor has been asked for. */
struct fs_place *fs_name_index_first(const struct fs *fs,
                                     const struct fs_target *t);
struct fs_place *fs_name_index_next(const struct fs_place *p);

#endif
