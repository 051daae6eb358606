/* Records each thread's last LOOKUP. A FUSE request does not show whether the
 * system call used a path or a descriptor. If it follows a LOOKUP of the same
 * inode, a path is assumed. */

#include "fs/core/call.h"

struct fs_last_lookup *fs_last_lookup_of(struct fs *fs, uint32_t thread)
{
    struct fs_last_lookup *last = &fs->looked[thread % FS_LOOKS_MAX];
    if (last->thread != thread) {
        *last = (struct fs_last_lookup){.thread = thread};
    }
    return last;
}

void fs_looked_up(struct fs *fs, uint32_t thread, const struct fs_node *n,
                  bool whole)
{
    struct fs_last_lookup *last = fs_last_lookup_of(fs, thread);
    *last = (struct fs_last_lookup){
        .thread = thread,
        .node = n != NULL ? n->id : 0,
        .renamed_in = n != NULL ? n->renamed_in : 0,
        .name_id = n != NULL && !n->directory ? n->name_id : last->name_id,
        .whole = whole,
        .dropped = last->dropped,
        .entered = last->entered,
        .left = last->left,
        .revalidated = last->revalidated};
}

bool fs_is_by_path(struct fs *fs, uint32_t thread, const struct fs_node *n)
{
    struct fs_last_lookup *last = fs_last_lookup_of(fs, thread);
    const bool is = last->node == n->id;
    last->node = 0;
    return is;
}
