/* Tracks the threads that may still be processing a reply with attributes.
 *
 * The kernel applies a reply in the thread that made the request. If the size
 * is new, that thread adopts it, waits for the last page to be unlocked, and
 * zeroes the page beyond the size. If the size has grown again by then, readers
 * get those zeros. So a page worker waits for such threads (fs-M9). */
#ifndef FS_CORE_ATTR_REPLIES_H
#define FS_CORE_ATTR_REPLIES_H

#include "fs/core/call.h"

/* Called before a reply with the inode's attributes. */
void fs_attr_replies_add(struct fs *fs, const struct fs_node *n,
                         uint32_t thread);
/* Called if that reply is delayed, and for every request, which shows that its
 * thread has processed all earlier replies. */
void fs_attr_replies_remove(struct fs *fs, uint32_t thread);
/* Whether a thread may still be processing a reply about the inode that was
 * sent before fs->uses reached `before`. `states` has a bit for each enum
 * fs_thread_state in which a thread counts. */
bool fs_attr_replies_pending(const struct fs *fs, const struct fs_node *n,
                             uint64_t before, unsigned states);

#endif
