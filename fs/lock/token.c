/* user.keelfs.lock_revision: a fencing token, which grows with every holder of
 * a file's locks. External storage can use it to reject a late write of an
 * earlier holder.
 *
 * The token is a revision that is committed while the lock is held, when a
 * holder first reads the attribute. The holders are the process that requested
 * the lock, the one that opened the file, and their descendants, such as a
 * script's getfattr. */

#include <errno.h>

#include "fs/lock/lock.h"
#include "fs/lock/state.h"

/* Returns a lock of the caller or of one of its ancestors, or NULL. */
static struct fs_lock *lock_of(const struct fs *fs, struct fs_lock_table *t,
                               uint32_t thread)
{
    const struct fs_system *s = &fs->system;
    uint32_t group = thread != 0 && t->count > 0 ? s->thread_group(thread) : 0;
    for (size_t i = 0; group > 1 && i < FS_ANCESTORS_MAX; i++) {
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
        fs_reply_errno(c, EIO); /* the lock was lost meanwhile */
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
    if (lock->token != 0 && fs_lock_session_is_valid(fs)) {
        fs_xattr_reply_number(c, (int64_t)lock->token);
    } else {
        fs_lock_enqueue_token(c);
    }
}
