/* FLUSH, FSYNC and RELEASE: when a writing is published (filesystem.md V3).
 *
 * A shell closes copies of a descriptor before and after its command writes, a
 * parent closes what it handed to a child, and each child that inherited it
 * closes it too.  So a close publishes only when nobody known to have the
 * description is left (fs/file/last_close.c); what nobody knew of goes out with
 * the last close.
 */

#include "fs/core/attr.h"
#include "fs/file/handle.h"
#include "fs/ops/handlers.h"
#include "lib/base/must.h"

static void published(struct fs_call *c)
{
    fs_reply_status(c, c->outcome);
}

/* Another description through which some of it was written is open still: it is
 * one value, unless it only grows. */
static bool is_shared(const struct fs_writing *w, const struct fs_handle *h)
{
    list_each (at, &w->views) {
        const struct fs_handle *other =
            container_of(at, struct fs_handle, shown);
        if (other != h && other->wrote && !other->released) {
            return !w->grows;
        }
    }
    return false;
}

static void flush_step(struct fs_call *c)
{
    struct fs_handle *h = c->handle;
    struct fs_writing *w = h->writing;
    const uint32_t thread = fs_asker_of(c->req).thread;
    if (h->untold != ST_OK) {
        fs_reply_status(c, fs_handle_tells(h));
        return;
    }
    if (w != NULL && w->publication.running) {
        fs_call_wait(c, &w->waiters, flush_step);
        return;
    }
    if (w == NULL || !h->wrote || !fs_writing_is_dirty(w) || is_shared(w, h) ||
        fs_handle_is_held(h, thread)) {
        fs_reply_status(c, ST_OK);
        return;
    }
    const struct fs_system *system = &c->fs->system;
    w->killed = w->empties && thread != 0 && system->was_killed(thread) &&
                fs_handle_has_user(h, system->thread_group(thread));
    fs_call_wait(c, &w->waiters, published);
    fs_publish(w, FS_PUBLISH_CLOSE);
}

/* Threads of one process that close at once need one look at its descriptors.
 */
static bool may_have_company(const struct fs_call *c)
{
    const struct fs *fs = c->fs;
    const uint32_t thread = fs_asker_of(c->req).thread;
    return fs->closes != NULL && c->handle->wrote && thread != 0 &&
           fs->system.thread_group(thread) != thread;
}

void fs_flush(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *file)
{
    (void)id;
    struct fs_call *c =
        fs_call_begin(fuse_req_userdata(req), req, FS_CALL_CLOSES);
    if (c == NULL) {
        return;
    }
    c->handle = fs_handle_of(c->fs, file);
    if (may_have_company(c)) {
        fs_call_wait(c, c->fs->closes, flush_step);
    } else {
        flush_step(c);
    }
}

static void fsync_step(struct fs_call *c)
{
    struct fs_writing *w = c->handle->writing;
    if (c->handle->untold != ST_OK) {
        fs_reply_status(c, fs_handle_tells(c->handle));
        return;
    }
    if (w != NULL && w->publication.running) {
        fs_call_wait(c, &w->waiters, fsync_step);
        return;
    }
    if (w == NULL || !fs_writing_is_dirty(w)) {
        fs_reply_status(c, ST_OK);
        return;
    }
    fs_call_wait(c, &w->waiters, published);
    fs_publish(w, FS_PUBLISH_SYNC);
}

void fs_fsync(fuse_req_t req, fuse_ino_t id, int data_only,
              struct fuse_file_info *file)
{
    (void)id;
    (void)data_only;
    struct fs_call *c =
        fs_call_begin(fuse_req_userdata(req), req, FS_CALL_WRITES);
    if (c == NULL) {
        return;
    }
    c->handle = fs_handle_of(c->fs, file);
    fs_call_locks_once(c, c->handle->node);
    fsync_step(c);
}

void fs_release(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *file)
{
    struct fs_handle *h = fs_handle_of(fuse_req_userdata(req), file);
    (void)id;
    (void)fuse_reply_err(req, 0); /* nobody waits for the outcome */
    fs_handle_release(h);
}
