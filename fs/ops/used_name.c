#include "fs/ops/used_name.h"

#include "fs/core/access/reach.h"
#include "fs/core/quorum.h"
#include "fs/core/target.h"
#include "fs/file/handle.h"
#include "fs/ops/lookup_directory.h"

/* Whether the call has more than half of its time left. */
static bool has_time(const struct fs_call *c)
{
    const int64_t now_ns = c->fs->now_ns;
    return c->request.deadline_ns - now_ns >
           (fs_call_deadline_ns(c->fs, c->kind) - now_ns) / 2;
}

/* Without a LOOKUP or a handle, as with an O_PATH descriptor, the selected name
 * is the one that anybody has used last. Replaces it if the caller cannot reach
 * it but can reach another. */
static void prefer_reachable(struct fs_call *c)
{
    if (fs_links_next(c->node) == c->node || fs_reach_refusal(c) == 0) {
        return;
    }
    struct fs_node *n = fs_links_next(c->node);
    while (n != c->node && !fs_may_reach(c, fs_node_key(n))) {
        n = fs_links_next(n);
    }
    fs_call_use_name(c, n->name_id);
}

static void select_name(struct fs_call *c)
{
    struct fs *fs = c->fs;
    const uint32_t thread = c->who.thread;
    const struct fs_handle *h =
        c->node->link != NULL ? fs_handle_meant(fs, c->node, thread) : NULL;
    /* The thread's last LOOKUP may belong to an earlier system call that sent
     * no further request, such as a mkdir that failed with EEXIST. */
    if (h != NULL && c->by_path && h->name_id != c->name_id && thread != 0 &&
        fs->system.doing != NULL) {
        const int does = fs->system.doing(thread);
        if (does == FS_OPENS_UNSEEN && has_time(c)) {
            /* /proc shows the system call only once the thread sleeps. The
             * result of this delayed read is not used. */
            fs_call_stat(c);
            c->range.spec.serializable = true;
            fs_call_ask_later(c, FS_SIGHT_NS, select_name);
            return;
        }
        c->by_path = does != FS_DOES_USE_DESCRIPTOR;
    }
    if (h != NULL && !c->by_path) {
        fs_call_use_name(c, h->name_id);
    }
    prefer_reachable(c);
    fs_call_continue(c);
}

void fs_used_name_select(struct fs_call *c, fs_step *next)
{
    fs_call_set_continuation(c, next);
    select_name(c);
}
