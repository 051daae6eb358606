/* See unlinking.h. */

#include "fs/core/unlinking.h"

#include "fs/core/links.h"
#include "fs/proc/procfs.h"

static struct fs_unlinking *slot_of(struct fs *fs, const struct fs_node *n)
{
    return &fs->unlinkings[hash_u64(n->id) % count_of(fs->unlinkings)];
}

void fs_unlinking_begin(const struct fs_call *c, const struct fs_node *n)
{
    if (n != NULL && fs_links_count(n) > 1 && c->fs->mount_point != NULL) {
        *slot_of(c->fs, n) =
            (struct fs_unlinking){.id = n->id,
                                  .thread = c->who.thread,
                                  .count = fs_links_count(n),
                                  .until_ns = c->request.deadline_ns};
    }
}

void fs_unlinking_end(const struct fs_call *c)
{
    for (size_t i = 0; i < count_of(c->fs->unlinkings); i++) {
        struct fs_unlinking *u = &c->fs->unlinkings[i];
        if (u->thread == c->who.thread && !u->is_answered) {
            u->is_answered = true;
            u->until_ns = c->fs->now_ns + FS_REPLY_NS;
        }
    }
}

void fs_unlinking_guard(struct fs *fs, const struct fs_node *n)
{
    struct fs_unlinking *u = slot_of(fs, n);
    if (u->id != n->id || fs_links_count(n) >= u->count) {
        return;
    }
    if (fs->now_ns >= u->until_ns ||
        (u->is_answered &&
         fs_proc_thread_state(u->thread) != FS_THREAD_RUNNABLE)) {
        u->id = 0;
    } else {
        fs_node_invalidate(fs, n);
    }
}
