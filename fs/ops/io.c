/* Reading and writing through handles: nothing here asks the store, except a
 * write that must be durable when it returns or may not fit (admission.h). */

#include <errno.h>
#include <fcntl.h>
#include <linux/falloc.h>

#include "fs/core/attr.h"
#include "fs/core/target.h"
#include "fs/file/handle.h"
#include "fs/file/pages.h"
#include "fs/file/sparse.h"
#include "fs/file/unresolved_append.h"
#include "fs/file/working_copy.h"
#include "fs/lock/lock.h"
#include "fs/ops/admission.h"
#include "fs/ops/handlers.h"
#include "fs/ops/page_io.h"
#include "lib/base/must.h"

/* A process that lost a lock on the file gets nothing from it until it unlocks.
 * True: EIO has been replied. */
static bool is_refused(fuse_req_t req, const struct fs_handle *h)
{
    const bool lost = fs_lock_is_lost(h);
    if (lost) {
        (void)fs_send_err(req, EIO); /* or aborted */
    }
    return lost;
}

static void read_on(struct fs_call *c)
{
    struct fs_handle *h = c->handle;
    must(h != NULL); /* its release comes after this */
    if (fs_handle_before(h)->size > 0) {
        fs_handle_fetch(c, h, read_on);
        return;
    }
    const struct bytes b =
        fs_slice(fs_handle_content(h), (uint64_t)c->offset, c->size);
    fs_handle_was_read(h, (uint64_t)c->offset, c->size, b.size);
    fs_reply_bytes(c, b);
}

void fs_read(fuse_req_t req, fuse_ino_t id, size_t size, off_t offset,
             struct fuse_file_info *file)
{
    struct fs_handle *h = fs_handle_of(fuse_req_userdata(req), file);
    if (is_refused(req, h)) {
        return;
    }
    /* Whatever the thread has looked up, that system call is over. */
    (void)fs_is_by_path(h->fs, fs_asker_of(req).thread, h->node);
    /* Only a program's own read says whose table it was asked through. */
    if (file->lock_owner == 0) {
        fs_read_pages(req, id, h, size, offset);
        return;
    }
    if (fs_handle_is_cut_at(h, (uint64_t)offset)) {
        (void)fs_send_buf(req, NULL, 0); /* the end of the value it read */
        return;
    }
    fs_handle_use(h, fs_asker_of(req).thread, false);
    const bool moves = size > 0 && offset >= 0 &&
                       (fs_handle_moves(h, FS_USE_READ, (uint64_t)offset) ||
                        fs_handle_follows_end(h, (uint64_t)offset, size));
    if (!moves && fs_handle_before(h)->size == 0) {
        const struct bytes b =
            fs_slice(fs_handle_content(h), (uint64_t)offset, size);
        fs_handle_was_read(h, (uint64_t)offset, size, b.size);
        /* or aborted: nothing more to do */
        (void)fs_send_buf(req, (const char *)b.data, b.size);
        return;
    }
    struct fs_call *c = fs_call_begin(h->fs, req, FS_CALL_READS);
    if (c == NULL) {
        return;
    }
    c->offset = offset;
    c->size = size;
    if (moves) {
        fs_handle_move(c, h, FS_USE_READ, read_on);
    } else {
        fs_handle_fetch(c, h, read_on);
    }
}

/* A synced edit is published before its reply. That includes each part of a
 * write that the kernel splits: no request says that more will follow, and the
 * program is told of the parts so far if a later one fails. */
static void finish_edit(struct fs_call *c, struct fs_writing *w, int open_flags,
                        fs_step *reply)
{
    if ((open_flags & O_DSYNC) == 0 || !fs_writing_is_dirty(w)) {
        reply(c);
        return;
    }
    fs_call_locks(c, w->node);
    fs_publish_or_fail(c, w, reply);
}

/* --- WRITE --- */

static void reply_count(struct fs_call *c)
{
    fs_reply_write(c, c->size);
}

static void reply_written(struct fs_call *c)
{
    fs_size_extend(c, (uint64_t)c->offset + c->size, reply_count);
}

/* True: a publication is under way, behind which `next` is called. */
static bool waits(struct fs_call *c, bool appends, fs_step *next)
{
    fs_working_copy_join(c->handle);
    struct fs_writing *w = fs_writing_of(c->handle, c->who.thread);
    if (c->node != c->handle->node) { /* a new file may have joined another */
        fs_node_drop(c->fs, c->node);
        c->node = NULL;
        fs_call_hold_node(c, c->handle->node);
    }
    if (fs_node_is_mapped(c->node)) {
        fs_call_locks(c, c->node);
    }
    return fs_pages_wait_for_edits(c, w, next) || fs_edit_waits(c, w, next) ||
           (!appends && fs_append_delays(c, w, UINT64_MAX, next));
}

static void write_step(struct fs_call *c)
{
    struct fs *fs = c->fs;
    struct fs_handle *h = c->handle;
    if (!fs_handle_writes(h) || h->untold != ST_OK) {
        !fs_handle_writes(h) ? fs_reply_errno(c, EBADF)
                             : fs_reply_status(c, fs_handle_tells(h));
        return;
    }
    const bool append = (c->flags & O_APPEND) != 0;
    if (waits(c, append, write_step)) {
        return;
    }
    struct fs_writing *w = h->writing;
    const uint64_t offset = append ? fs_handle_size(h) : (uint64_t)c->offset;
    if (!fs_admits_write(c, offset, c->size, write_step)) {
        return;
    }
    if (w != NULL && w->untold != ST_OK) {
        const enum status st = w->untold;
        w->untold = ST_OK;
        fs_reply_status(c, st);
        return;
    }
    w = fs_writing_begin(h, &c->who);
    if (append
            ? w->before.size > 0 && (fs_writing_is_sparse(w) ||
                                     (!fs_value_is_large(fs, w->before.size) &&
                                      !fs_status(fs).edits))
            : !fs_writing_takes_edit(w)) {
        fs_handle_fetch(c, h, write_step);
        return;
    }
    fs_writing_write(w, h, (uint64_t)c->offset, buf_bytes(&c->data), append);
    finish_edit(c, w, c->flags, reply_written);
}

static void write_begin(fuse_req_t req, struct fs_handle *h, struct bytes data,
                        off_t offset, int flags)
{
    struct fs_call *c = fs_call_begin(h->fs, req, FS_CALL_WRITES);
    if (c == NULL) {
        return;
    }
    c->handle = h;
    c->flags = flags;
    c->offset = offset;
    c->size = data.size;
    buf_clear(&c->data);
    buf_append(&c->data, data);
    fs_handle_catch_up(c, h, write_step);
}

void fs_write(fuse_req_t req, fuse_ino_t id, const char *data, size_t size,
              off_t offset, struct fuse_file_info *file)
{
    struct fs_handle *h = fs_handle_of(fuse_req_userdata(req), file);
    const struct bytes bytes = {(const uint8_t *)data, size};
    if (file->writepage) {
        fs_write_pages(req, id, h, bytes, offset);
    } else if (!is_refused(req, h)) {
        write_begin(req, h, bytes, offset, file->flags);
    }
}

/* --- FALLOCATE --- */

static void reply_done(struct fs_call *c)
{
    fs_reply_errno(c, 0);
}

static void reply_allocated(struct fs_call *c)
{
    const bool extends = (c->flags & FALLOC_FL_KEEP_SIZE) == 0;
    fs_size_extend(c, extends ? (uint64_t)c->offset + c->size : 0, reply_done);
}

static void fallocate_step(struct fs_call *c)
{
    const uint64_t offset = (uint64_t)c->offset;
    if (waits(c, false, fallocate_step) ||
        ((c->flags & FALLOC_FL_KEEP_SIZE) == 0 &&
         !fs_admits_growth(c, offset, c->size, fallocate_step))) {
        return;
    }
    struct fs_writing *w = fs_writing_begin(c->handle, &c->who);
    if (!fs_writing_takes_edit(w)) {
        fs_handle_fetch(c, c->handle, fallocate_step);
        return;
    }
    fs_writing_allocate(w, c->flags, offset, c->size);
    if ((c->flags & (FALLOC_FL_PUNCH_HOLE | FALLOC_FL_ZERO_RANGE)) != 0) {
        fs_baseline_zero(w->node, offset, c->size);
    }
    finish_edit(c, w, c->handle->flags, reply_allocated);
}

void fs_fallocate(fuse_req_t req, fuse_ino_t id, int mode, off_t offset,
                  off_t size, struct fuse_file_info *file)
{
    (void)id;
    struct fs_handle *h = fs_handle_of(fuse_req_userdata(req), file);
    const int known =
        FALLOC_FL_KEEP_SIZE | FALLOC_FL_PUNCH_HOLE | FALLOC_FL_ZERO_RANGE;
    if (is_refused(req, h)) {
        return;
    }
    if ((mode & ~known) != 0) {
        (void)fs_send_err(req, EOPNOTSUPP); /* or aborted */
        return;
    }
    if (!fs_handle_writes(h)) {
        (void)fs_send_err(req, EBADF); /* or aborted */
        return;
    }
    struct fs_call *c =
        fs_call_begin(fuse_req_userdata(req), req, FS_CALL_WRITES);
    if (c == NULL) {
        return;
    }
    c->handle = h;
    c->flags = mode;
    c->offset = offset;
    c->size = (size_t)size;
    fs_handle_catch_up(c, h, fallocate_step);
}

/* --- COPY_FILE_RANGE --- */

void fs_copy_file_range(fuse_req_t req, fuse_ino_t id_in, off_t offset_in,
                        struct fuse_file_info *in, fuse_ino_t id_out,
                        off_t offset_out, struct fuse_file_info *out,
                        size_t size, int flags)
{
    (void)id_in;
    (void)id_out;
    if (flags != 0) {
        (void)fs_send_err(req, EINVAL); /* or aborted */
        return;
    }
    /* The bytes that the source's view shows, not the page cache's. */
    struct fs_handle *from = fs_handle_of(fuse_req_userdata(req), in);
    if (is_refused(req, from) || is_refused(req, fs_handle_of(from->fs, out))) {
        return;
    }
    fs_working_copy_join(from);
    if (fs_handle_before(from)->size > 0 || fs_handle_is_behind(from)) {
        (void)fs_send_err(req, EXDEV); /* it is read and written instead */
        return;                        /* or aborted */
    }
    const struct bytes b =
        fs_slice(fs_handle_content(from), (uint64_t)offset_in, size);
    if (offset_in >= 0) {
        fs_handle_was_read(from, (uint64_t)offset_in, size, b.size);
    }
    if (b.size == 0) { /* the kernel's size may be beyond this handle's end */
        (void)fs_send_write(req, 0); /* or aborted */
        return;
    }
    /* The request has no flags; fcntl() cannot change O_DSYNC. */
    struct fs_handle *to = fs_handle_of(from->fs, out);
    write_begin(req, to, b, offset_out, to->flags & O_DSYNC);
}
