/* Calls by path whose file is renamed elsewhere at the same moment.
 *
 * A look-up that finds something is answered from applied state, and the file
 * may have left that name before the system call began.  The call that ends the
 * walk is confirmed: by then the table knows.  The first time the answer is
 * ESTALE, on which the kernel walks again, once; then each look-up of that
 * thread is confirmed, so that the name was the file's while the system call
 * ran, and the file is followed wherever it goes; who only reads is given what
 * it was when it was replaced.
 */

#include <errno.h>

#include "fs/core/attr.h"
#include "fs/core/call.h"

#define WALKS_NS 1000000000LL

bool fs_call_walks_again(const struct fs_call *c)
{
    const uint32_t thread = c->who.thread;
    for (size_t i = 0; thread != 0 && i < FS_WALKS_MAX; i++) {
        if (c->fs->walks_again[i].thread == thread) {
            return c->fs->now_ns < c->fs->walks_again[i].until_ns;
        }
    }
    return false;
}

static void walk_again(struct fs_call *c)
{
    struct fs *fs = c->fs;
    const uint32_t thread = c->who.thread;
    size_t at = 0; /* its own place, or the oldest one */
    for (size_t i = 0; i < FS_WALKS_MAX; i++) {
        if (fs->walks_again[i].thread == thread) {
            at = i;
            break;
        }
        if (fs->walks_again[i].until_ns < fs->walks_again[at].until_ns) {
            at = i;
        }
    }
    fs->walks_again[at].thread = thread;
    fs->walks_again[at].until_ns = fs->now_ns + WALKS_NS;
    fs_reply_errno(c, ESTALE);
}

bool fs_call_doubts_path(struct fs_call *c)
{
    const struct fs_node *n = c->node;
    return n->moved_ns != 0 && c->fs->now_ns - n->moved_ns <= WALKS_NS &&
           fs_call_doubts_look_up(c);
}

bool fs_call_doubts_look_up(struct fs_call *c)
{
    const struct fs *fs = c->fs;
    if (fs->options.consistency == FS_SERIALIZABLE || fs_call_walks_again(c)) {
        return false;
    }
    if (fs_status(fs).role == KV_LEADER) {
        return false; /* what is applied here is all that was acknowledged */
    }
    walk_again(c);
    return true;
}

bool fs_call_moved(struct fs_call *c, void (*again)(struct fs_call *c))
{
    const struct fs_node *n = c->node;
    if (n->life != FS_GONE &&
        bytes_equal(fs_node_key(n), buf_bytes(&c->target.key))) {
        return false;
    }
    if (!fs_call_walks_again(c)) {
        walk_again(c);
    } else if (n->life == FS_GONE) {
        fs_reply_errno(c, ESTALE);
    } else {
        again(c);
    }
    return true;
}

bool fs_call_was_there(const struct fs_call *c)
{
    const struct fs_node *n = c->node;
    return n->life == FS_GONE && !n->lost && !n->directory &&
           n->mod_revision > 0 && c->by_path && fs_call_walks_again(c);
}

void fs_looked_up(struct fs *fs, uint32_t thread, const struct fs_node *n,
                  bool whole, bool known)
{
    const size_t at = thread % FS_LOOKS_MAX;
    fs->looked[at].thread = thread;
    fs->looked[at].node = n != NULL ? n->id : 0;
    fs->looked[at].key_hash = n != NULL ? hash_bytes(fs_node_key(n), 0) : 0;
    fs->looked[at].at_ns = fs->now_ns;
    fs->looked[at].whole = whole;
    fs->looked[at].known = known;
}

bool fs_is_by_path(struct fs *fs, uint32_t thread, const struct fs_node *n)
{
    const size_t at = thread % FS_LOOKS_MAX;
    const bool is =
        fs->looked[at].thread == thread && fs->looked[at].node == n->id;
    fs->looked[at].node = 0;
    return is;
}
