/* Finds the handles of a process and its descendants among all handles of the
 * mount, so that a lock costs the same however many other files are open.
 *
 * The index is lazy. A change only puts the handle on a list, and the next
 * search files it under its users and their ancestors. An open therefore never
 * reads /proc for this index, and a search reads it only for processes that
 * have opened a file since the last search. */
#ifndef FS_FILE_PROCESS_INDEX_H
#define FS_FILE_PROCESS_INDEX_H

#include "fs/file/handle.h"

void fs_process_index_init(struct fs *fs);
/* All handles must have been removed. */
void fs_process_index_fini(struct fs *fs);

/* Must follow each change of the handle's users, edits or renewal. */
void fs_process_index_touch(struct fs_handle *h);
void fs_process_index_remove(struct fs_handle *h);

/* Both searches append pointers to handles to `ret`. */

/* Finds all handles that have unpublished edits. */
void fs_process_index_editors(struct fs *fs, struct buf *ret);
/* Finds the handles of these processes and their descendants, except those that
 * are already marked to move to the newest revision. Some may appear twice. */
void fs_process_index_unrenewed(struct fs *fs, const uint32_t *processes,
                                size_t count, struct buf *ret);

/* Whether one of these processes, or a descendant of one, uses the handle. */
bool fs_process_index_matches(const struct fs_handle *h,
                              const uint32_t *processes, size_t count);

#endif
