/* user.keelfs.lock_revision: a number that grows with every holder of a file's
 * locks, for storage outside of the tree to tell a late write by.
 *
 * It is a revision committed while the lock was held, made when a holder first
 * asks.  Holders are who asked for the lock, who opened the file, and their
 * descendants: a script's getfattr.
 */

#include <errno.h>

#include "fs/lock/lock.h"
#include "fs/lock/state.h"

/* The asker's own lock, or that of an ancestor; NULL: it has none. */
static struct fs_lock *lock_of(const struct fs *fs, struct fs_lock_table *t,
                               uint32_t thread)
{
    const struct fs_system *s = &fs->system;
    uint32_t group = thread != 0 && t->count > 0 ? s->thread_group(thread) : 0;
    for (size_t i = 0; group > 1 && i < FS_LOCK_GENERATIONS_MAX; i++) {
        for (size_t j = 0; j < t->count; j++) {
            struct fs_lock *l = &t->locks[j];
            if ((l->pid != 0 && s->thread_group(l->pid) == group) ||
                (l->opener != 0 && s->thread_group(l->opener) == group)) {
                return l;
            }
        }
        group = s->parent != NULL ? s->parent(group) : 0;
    }
    return NULL;
}

void fs_lock_token_made(struct fs_call *c, int64_t revision)
{
    struct fs_locked *l = fs_locked_find(c->fs, fs_lock_number(c->node));
    struct fs_lock *lock =
        l == NULL ? NULL : lock_of(c->fs, &l->own, c->who.thread);
    if (lock == NULL) {
        fs_reply_errno(c, EIO); /* lost meanwhile */
        return;
    }
    lock->token = (uint64_t)revision;
    fs_xattr_reply_number(c, (int64_t)lock->token);
}

void fs_lock_token(fuse_req_t req, fuse_ino_t id, size_t size)
{
    struct fs *fs = fuse_req_userdata(req);
    struct fs_call *c = fs_call_begin(fs, req, FS_CALL_READS);
    struct fs_node *n = fs_node_of(fs, id);
    if (c == NULL) {
        return;
    }
    struct fs_locked *l =
        n == NULL ? NULL : fs_locked_find(fs, fs_lock_number(n));
    const struct fs_lock *lock =
        l == NULL ? NULL : lock_of(fs, &l->own, c->who.thread);
    if (lock == NULL) {
        const bool lost =
            l != NULL && lock_of(fs, &l->lost, c->who.thread) != NULL;
        fs_reply_errno(c, lost ? EIO : ENODATA);
        return;
    }
    c->size = size;
    fs_call_hold_node(c, n);
    if (lock->token != 0 && fs_lock_session_is_sure(fs)) {
        fs_xattr_reply_number(c, (int64_t)lock->token);
    } else {
        fs_lock_enqueue_token(c);
    }
}
