/* See attr_replies.h. */

#include "fs/core/attr_replies.h"

#include "fs/proc/procfs.h"

static struct fs_attr_reply *slot_of(struct fs *fs, uint32_t thread)
{
    return &fs->attr_replies[thread % count_of(fs->attr_replies)];
}

void fs_attr_replies_add(struct fs *fs, const struct fs_node *n,
                         uint32_t thread)
{
    const struct fs_attr_reply *r = slot_of(fs, thread);
    if (!n->directory && (r->id != n->id || r->thread != thread)) {
        *slot_of(fs, thread) =
            (struct fs_attr_reply){.id = n->id,
                                   .uses = fs->uses,
                                   .until_ns = fs->now_ns + FS_REPLY_NS,
                                   .thread = thread};
    }
}

void fs_attr_replies_remove(struct fs *fs, uint32_t thread)
{
    if (slot_of(fs, thread)->thread == thread) {
        slot_of(fs, thread)->id = 0;
    }
}

bool fs_attr_replies_pending(const struct fs *fs, const struct fs_node *n,
                             uint64_t before, unsigned states)
{
    for (size_t i = 0; i < count_of(fs->attr_replies); i++) {
        const struct fs_attr_reply *r = &fs->attr_replies[i];
        if (r->id == n->id && r->uses < before && fs->now_ns < r->until_ns &&
            (states & (1U << fs_proc_thread_state(r->thread))) != 0) {
            return true;
        }
    }
    return false;
}
