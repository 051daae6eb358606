/* Orphans: files that have lost their name and that the kernel still holds, by
 * a bind mount or an O_PATH descriptor. They can be opened for reading, so
 * their last value is fetched before a compaction removes it, and kept in
 * fs_node.last_value until the kernel forgets them. Writes to a removed file
 * are published there too, so that all its holders on this mount see them. */
#ifndef FS_FILE_ORPHANS_H
#define FS_FILE_ORPHANS_H

#include "fs/core/call.h"

/* Schedules the fetch of the last value. Called when the file has just lost its
 * name. */
void fs_orphan_add(struct fs *fs, struct fs_node *n);
/* Calls `next` with the last value of c->node, or replies with an error. */
void fs_orphan_read(struct fs_call *c,
                    void (*next)(struct fs_call *c,
                                 const struct kv_item *item));
/* Whether the call may start writing to the removed file c->node: either the
 * call found the file by name, or the file is open. A write through a bind
 * mount alone is refused, because the caller would assume that the data was
 * stored. */
bool fs_orphan_takes_writes(const struct fs_call *c);
/* Whether the file may have this size. No quota covers the values of removed
 * and unnamed files, so together they are limited to fs->views_max. */
bool fs_orphan_fits(struct fs *fs, const struct fs_node *n, uint64_t size);
/* fs_orphans_stop() is called when the mount closes, and fs_orphans_free()
 * after its inodes were freed. */
void fs_orphans_stop(struct fs *fs);
void fs_orphans_free(struct fs *fs);

#endif
