/* Finds the queued and delayed replays of one name, however long its
 * directory's queue is.
 *
 * A place (struct fs_place) is a directory and a name that a replay acts on.
 * The places with one name form a circular list, in the order in which they
 * were added. The oldest is in the hash map. */
#ifndef FS_NOTIFY_NAME_INDEX_H
#define FS_NOTIFY_NAME_INDEX_H

#include "fs/notify/replay.h"

/* Does nothing if the place is in the index. */
void fs_name_index_add(struct fs_replay *r, struct fs_place *p);
/* Does nothing if the place is not in the index. */
void fs_name_index_remove(struct fs_replay *r, struct fs_place *p);
/* These two functions iterate, oldest first, over the places (struct fs_place)
 * of the replays that act on the target's name. They return NULL at the end.
 * The caller may remove a place once it has fetched the next. */
struct fs_place *fs_name_index_first(const struct fs *fs,
                                     const struct fs_target *t);
struct fs_place *fs_name_index_next(const struct fs_place *p);

#endif
