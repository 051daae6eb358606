/* OPEN, CREATE, MKNOD and SYMLINK.
 *
 * Opening pins one committed revision.  Creating makes the name visible on this
 * mount at once; the key is committed with the first publication, except with
 * O_EXCL, where the one who commits it is the winner.
 */

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "fs/cache/cache.h"
#include "fs/core/access/owners.h"
#include "fs/core/access/users.h"
#include "fs/core/attr.h"
#include "fs/core/path.h"
#include "fs/core/quorum.h"
#include "fs/core/target.h"
#include "fs/core/temp_names.h"
#include "fs/file/close_notice.h"
#include "fs/file/default_lease.h"
#include "fs/file/handle.h"
#include "fs/file/lease_inherit.h"
#include "fs/file/memory.h"
#include "fs/file/orphans.h"
#include "fs/file/pages.h"
#include "fs/file/shared_fetch.h"
#include "fs/file/sparse.h"
#include "fs/file/working_copy.h"
#include "fs/lock/lock.h"
#include "fs/notify/replay.h"
#include "fs/ops/admission.h"
#include "fs/ops/handlers.h"
#include "fs/ops/local_names.h"
#include "fs/ops/other_writers.h"
#include "fs/ops/tmpfile.h"
#include "lib/base/hash/crc32c.h"
#include "lib/base/must.h"
#include "lib/kv/attr_record.h"

static bool is_for_writing(int flags)
{
    return (flags & O_ACCMODE) != O_RDONLY || (flags & O_TRUNC) != 0;
}

/* The write buffer that the open joins; or NULL. An append from outside the pid
 * namespace may be the rewriter's own, as to /dev/stderr. Published by itself,
 * it would extend the old value and then be lost. */
static struct fs_writing *writing_for(const struct fs_call *c,
                                      const struct fs_node *n)
{
    const bool appends =
        (c->flags & (O_ACCMODE | O_APPEND | O_TRUNC)) == (O_WRONLY | O_APPEND);
    struct fs_writing *w = fs_writing_found(n, c->who.thread);
    return w == NULL && c->who.thread == 0 && appends
               ? fs_writing_hidden_rewrite(n)
               : w;
}

/* Whether a handle that joins the buffer must show the newest value below the
 * edits. Otherwise the buffer keeps its base, which its writer may be reading.
 */
static bool must_be_current(const struct fs_writing *w)
{
    return !fs_writing_is_dirty(w) ||
           fs_handle_is_renewing(
               container_of(w->views.next, struct fs_handle, shown));
}

/* Returns the sparse buffer that the open needs the value of, or NULL. */
static struct fs_writing *buffer_to_fill(const struct fs_call *c,
                                         const struct fs_node *n)
{
    return (c->flags & O_ACCMODE) != O_WRONLY ? fs_sparse_buffer(n) : NULL;
}

/* A view of the file, which has this value (NULL: none yet); or of what its own
 * process has written to it. */
static struct fs_handle *open_handle(struct fs_call *c, struct fs_node *n,
                                     const struct kv_item *item)
{
    struct fs_writing *w = writing_for(c, n);
    struct fs_writing *sparse = buffer_to_fill(c, n);
    struct fs_handle *h = fs_handle_new(c, n);
    if (sparse != NULL && !fs_writing_is_publishing(sparse) && item != NULL &&
        item->value.size == item->value_size &&
        item->mod_revision >= sparse->base_revision) {
        fs_writing_rebase(sparse, item);
    }
    if (item != NULL) {
        fs_handle_pin(h, item);
    }
    if (w != NULL && must_be_current(w)) {
        fs_writing_share(w, h);
    } else if (w != NULL) {
        fs_writing_join(w, h);
    }
    if ((c->flags & O_TRUNC) != 0) {
        (void)fs_writing_replace(h, &c->who,
                                 item != NULL ? item->value_size : 0);
    } else if (item != NULL && fs_handle_writes(h) &&
               item->mod_revision < n->mod_revision) {
        fs_handle_renew(h); /* another writer has published since the read */
    }
    return h;
}

/* A process reads its own writes: publications on their way come first.  The
 * kernel caches nothing of a file that is open for writing.  True: the call
 * waits. */
static bool waits(struct fs_call *c, struct fs_node *n, fs_step *next)
{
    return fs_publish_waits(c, n, writing_for(c, n), next) ||
           (is_for_writing(c->flags) &&
            fs_publish_waits(c, NULL, buffer_to_fill(c, n), next)) ||
           (is_for_writing(c->flags) && fs_cache_waits(c, n, next));
}

/* 0, or ENOMEM. `item` is NULL for a new file. */
static int lack_of_room(const struct fs_call *c, const struct kv_item *item)
{
    return item == NULL || fs_memory_take_open(c->fs, c->who.uid, c->node, item)
               ? 0
               : ENOMEM;
}

/* 0, or EACCES; by the attributes that hold now. */
static int may_open(const struct fs_call *c, const struct fs_node *n)
{
    const int want = (c->flags & FS_OPEN_EXEC) != 0
                         ? X_OK
                         : ((c->flags & O_ACCMODE) != O_WRONLY ? R_OK : 0) |
                               (is_for_writing(c->flags) ? W_OK : 0);
    /* A CREATE may find a file that the kernel does not know. */
    const bool may = (c->flags & O_CREAT) != 0
                         ? fs_may_indirectly(c->fs, n, &c->who, want)
                         : fs_may(c->fs, n, &c->who, want);
    return may ? 0 : EACCES;
}

static void open_ask(struct fs_call *c);

static void opened_gone(struct fs_call *c, const struct kv_item *item)
{
    if (!waits(c, c->node, open_ask)) {
        fs_reply_open(c, open_handle(c, c->node, item));
    }
}

static void open_gone(struct fs_call *c)
{
    const bool stale = !fs_call_was_there(c) ||
                       (is_for_writing(c->flags) && !fs_orphan_takes_writes(c));
    if (!fs_call_fails(c, stale ? ESTALE : may_open(c, c->node))) {
        fs_orphan_read(c, opened_gone);
    }
}

/* Whether the new handle will show exactly the committed value. */
static bool reads_committed(const struct fs_call *c)
{
    return !is_for_writing(c->flags) && writing_for(c, c->node) == NULL;
}

/* A new writable mapping must not share pages with a former lock holder's, so
 * the file gets a new inode (fs-M11). Returns true if the open was answered. */
static bool replaces_inode(struct fs_call *c, struct fs_node *n)
{
    if ((c->flags & O_ACCMODE) != O_RDWR || n->state != FS_NODE_STORED ||
        !fs_mapping_has_former_holder(n)) {
        return false;
    }
    fs_pages_lose(n);
    fs_pages_discard(fs_pages_in(n));
    fs_node_lose(c->fs, n);
    fs_pages_closed(n);
    fs_replay_remove_away(c->fs, n);
    fs_replay_dispatch(c->fs);
    fs_reply_errno(c, ESTALE); /* the kernel repeats the path walk */
    return true;
}

/* A new file has no committed value to show. So another process's read waits
 * for the first one, and publishes it if the writer takes too long. */
static bool waits_for_contents(struct fs_call *c)
{
    const struct fs_options *o = &c->fs->options;
    struct fs_writing *w = fs_working_copy(c->node);
    if (w == NULL || fs_writing_size(w) == 0 || !reads_committed(c) ||
        o->publish_idle_ms == 0 || o->publish_idle_ms > o->timeout_ms) {
        return false;
    }
    const int64_t waited_ms =
        fs_read_timeout_ms(c->fs) -
        (c->request.deadline_ns - c->fs->now_ns) / 1000000;
    const bool is_ready = fs_writing_is_ready(w) && w->untold == ST_OK;
    if (!is_ready && !fs_writing_is_publishing(w)) {
        return false;
    }
    if (is_ready && waited_ms < o->publish_idle_ms &&
        waited_ms < o->timeout_ms / 2) {
        fs_request_retry_in(&c->request, (1 + waited_ms / 4) * 1000000);
    } else {
        fs_publish_for(c, w, FS_PUBLISH_LATE, open_ask);
    }
    return true;
}

static void opened(struct fs_call *c)
{
    struct fs_node *n = c->node;
    const struct kv_range_result *r = &c->range.result;
    if (waits(c, n, open_ask) || fs_call_fails(c, may_open(c, n))) {
        return;
    }
    if (n->state == FS_NODE_NEW) {
        if (!waits_for_contents(c)) {
            fs_reply_open(c, open_handle(c, n, NULL));
        }
        return;
    }
    if (fs_node_is_gone(n)) {
        open_gone(c);
        return;
    }
    if (fs_call_moved(c, open_ask)) {
        return;
    }
    if (r->items_count == 0) {
        fs_reply_errno(c, ESTALE); /* the kernel walks again */
        return;
    }
    if ((is_for_writing(c->flags) &&
         !fs_admits_open(c, &r->items[0], open_ask)) ||
        fs_call_fails(c, lack_of_room(c, &r->items[0])) ||
        replaces_inode(c, n)) {
        return;
    }
    struct fs_handle *h = open_handle(c, n, &r->items[0]);
    if (reads_committed(c)) {
        fs_cache_keep_value(n, h->pinned, h->pinned_revision);
    }
    fs_reply_open(c, h);
}

/* Answers the open with the value that was kept for a leased file. Returns
 * false if there is none. */
static bool open_leased(struct fs_call *c)
{
    struct kv_item item;
    struct payload *value = fs_cache_value(c->node, &item);
    if (value != NULL && !fs_call_fails(c, may_open(c, c->node))) {
        struct fs_handle *h = open_handle(c, c->node, &item);
        h->pinned = payload_hold(value);
        fs_reply_open(c, h);
    }
    return value != NULL;
}

static void ask_for_value(struct fs_call *c)
{
    struct kv_range_spec *range = fs_call_read(c, c->node);
    range->serializable = c->fs->options.consistency == FS_SERIALIZABLE;
    /* A value that is cut off at once need not be fetched. */
    range->keys_only = (c->flags & O_TRUNC) != 0 ||
                       fs_open_needs_no_value(c->fs, c->node, c->flags);
    fs_shared_fetch(c, opened, open_ask);
}

static void open_ask(struct fs_call *c)
{
    struct fs_node *n = c->node;
    if (waits(c, n, open_ask) ||
        (reads_committed(c) && fs_open_awaits_writers(c, open_ask))) {
        return;
    }
    if (fs_node_is_gone(n)) {
        open_gone(c);
    } else if (!reads_committed(c) || !open_leased(c)) {
        ask_for_value(c);
    }
}

/* /proc/self/fd/N, /dev/stdin: a new description that begins with what that one
 * shows, if the file has no name any more. */
static void open_again(struct fs_call *c, const struct fs_handle *from)
{
    if (fs_call_fails(c, may_open(c, c->node))) {
        return;
    }
    struct fs_handle *h = open_handle(c, c->node, NULL);
    h->pinned = payload_hold(from->pinned);
    h->before = from->before;
    h->pinned_revision = from->pinned_revision;
    h->pinned_sum = from->pinned_sum;
    fs_reply_open(c, h);
}

/* Whether an open without a LOOKUP can begin with this handle's value.  The
 * handle may be a stranger's, because a cached name needs no LOOKUP either. */
static bool can_share_value(const struct fs_call *c,
                            const struct fs_handle *from)
{
    const struct fs_node *n = c->node;
    /* A removed file may have had a later value than the handle shows. */
    return !(fs_call_was_there(c) && n->last_value != NULL &&
             from->pinned_revision < n->mod_revision);
}

void fs_open(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *file)
{
    struct fs *fs = fuse_req_userdata(req);
    const bool writes = is_for_writing(file->flags);
    struct fs_call *c =
        fs_call_begin_on(req, writes ? FS_CALL_WRITES : FS_CALL_READS, id);
    if (c == NULL) {
        return;
    }
    struct fs_node *n = c->node;
    if (n->directory || n->special != 0) {
        fs_reply_errno(c, n->directory          ? EISDIR
                          : S_ISLNK(n->special) ? ELOOP
                                                : ENXIO);
        return;
    }
    if (writes && !fs_is_writable(fs)) {
        fs_reply_errno(c, EROFS);
        return;
    }
    c->file = *file;
    c->flags = file->flags;
    if (writes && fs_cache_waits(c, n, open_ask)) {
        return;
    }
    const bool reopens =
        (c->flags & O_TRUNC) == 0 && !c->by_path && fs_node_is_gone(n);
    const struct fs_handle *from =
        reopens ? fs_handle_meant(fs, n, c->who.thread) : NULL;
    if (from != NULL && can_share_value(c, from)) {
        open_again(c, from);
    } else {
        open_ask(c);
    }
}

/* --- creation --- */

/* What the new file has from the beginning. */
static struct fs_record record_of_new(const struct fs_call *c)
{
    struct fs_record record;
    fs_attr_begin(c->fs, c->target.parent, &c->who, c->op.create.mode, &record);
    if (fs_key_is_marker(buf_bytes(&c->target.key))) {
        record.given = 0; /* it is the directory's */
    }
    if (!S_ISREG(c->op.create.mode)) {
        record.kind = IFTODT(c->op.create.mode);
        record.kind_sum = S_ISLNK(c->op.create.mode)
                              ? crc32c(0, buf_bytes(&c->other.key))
                              : 0;
        record.device = c->op.create.device;
    }
    return record;
}

static struct fs_inheritance *left_here(const struct fs_call *c)
{
    return fs_inheritance_take(c->fs, buf_bytes(&c->target.key), c->who.thread);
}

static void create_exclusively(struct fs_call *c);

static void resume_exclusively(struct fs_call *c)
{
    if (!fs_call_fails(c,
                       fs_target_is_current(c->fs, &c->target) ? 0 : ESTALE)) {
        create_exclusively(c);
    }
}

static void reply_created(struct fs_call *c, struct fs_node *n,
                          const struct kv_item *item)
{
    if (!c->op.create.opens) {
        fs_reply_entry(c, n); /* MKNOD, SYMLINK */
        return;
    }
    c->flags &= ~O_TRUNC; /* it is new: its times stay */
    struct fs_handle *h = open_handle(c, n, item);
    fs_close_notice_prepare(h, c->who.uid, buf_bytes(&c->author));
    fs_reply_create(c, h);
}

static void created_exclusively(struct fs_call *c)
{
    struct fs *fs = c->fs;
    if (fs_call_status(c) == ST_LEASE_NOT_FOUND) {
        fs_inheritance_end(c->kept);
        c->default_lease = 0;
        create_exclusively(c);
        return;
    }
    if (fs_call_status(c) != ST_OK) {
        fs_reply_status(c, fs_call_status(c));
        return;
    }
    if (!c->txn.result.succeeded) {
        fs_reply_errno(c, EEXIST);
        return;
    }
    const struct kv_op_result *result = &c->txn.result.results[1];
    must(result->range.items_count == 1); /* put by this very transaction */
    const struct kv_item *item = &result->range.items[0];
    fs_replay_overtake(fs, &c->target, item->mod_revision);
    reply_created(c, fs_node_of_item(fs, item), item);
}

/* The key, provided that there is neither a file nor a directory.  A link's
 * target is in c->other.key. */
static void create_exclusively(struct fs_call *c)
{
    if (fs_owners_wait_to_create(c, resume_exclusively)) {
        return;
    }
    const struct kv_keys key = fs_target_key(&c->target);
    const struct bytes target =
        S_ISLNK(c->op.create.mode) ? buf_bytes(&c->other.key) : BYTES_NONE;
    struct fs_record record = record_of_new(c);
    record.number = fs_number_new(c->fs);
    const bool is_local = fs_local_takes(c->fs, key.key, target.size);
    if (record.kind == 0 && record.given != 0 &&
        (!c->op.create.opens || (!c->fs->plain && !is_local))) {
        record.raises = FS_RAISES_NOTHING;
        record.version = 1;
    }
    if (is_local) {
        struct fs_node *n = fs_local_create(c, false, target, &record);
        if (n != NULL) {
            reply_created(c, n, &n->local->item);
        }
        return;
    }
    if (!fs_inheritance_is_permanent(c->kept) &&
        fs_default_lease_waits(c, c->target.parent, create_exclusively)) {
        return;
    }
    struct kv_txn_spec *txn = fs_call_txn(c);
    fs_call_if_absent(c, key);
    fs_call_if_no_directory(c, &c->target);
    fs_call_then_create(c, key.key, target, &record);
    c->success[0].put.lease = c->default_lease;
    fs_call_then(c, fs_op_key(key));
    txn->success_count +=
        fs_inheritance_give(c->kept, &c->success[0].put, &c->success[2]);
    fs_call_within(c, c->target.parent);
    fs_call_ask(c, created_exclusively);
}

static bool parent_is_gone(const struct fs_call *c)
{
    return c->op.create.parent_at > 0 &&
           c->target.parent->state != FS_NODE_EMPTY &&
           c->txn.result.results[c->op.create.parent_at].range.items_count ==
               0 &&
           !fs_has_pending_below(c->fs, buf_bytes(&c->other.below));
}

static void create_look(struct fs_call *c);

/* What is there was looked at: open it, or create it. */
static void create_looked(struct fs_call *c)
{
    struct fs *fs = c->fs;
    struct fs_node *known = fs_target_file(fs, &c->target);
    if (known != NULL && waits(c, known, create_look)) {
        return; /* a publication has begun since the request */
    }
    const struct fs_found found =
        fs_call_found(c, &c->target, c->txn.result.results);
    if (fs_call_fails(c, found.directory != NULL
                             ? EISDIR
                             : lack_of_room(c, found.file))) {
        return;
    }
    if (found.file != NULL && (c->flags & O_EXCL) != 0) {
        fs_reply_errno(c, EEXIST);
        return;
    }
    if ((found.file == NULL || is_for_writing(c->flags)) &&
        !fs_admits_open(c, found.file, create_look)) {
        return;
    }
    struct fs_node *n = found.file != NULL ? fs_node_of_item(fs, found.file)
                                           : fs_target_file(fs, &c->target);
    if (n != NULL) {
        const int error =
            n->special != 0 /* since the look-up: the kernel's affair */
                ? ESTALE
                : may_open(c, n);
        if (error != 0) {
            (void)fs_node_hold(n);
            fs_node_drop(fs, n); /* nobody may want it */
            fs_reply_errno(c, error);
            return;
        }
        if (replaces_inode(c, n)) {
            return;
        }
    } else {
        if (parent_is_gone(c) || !fs_target_is_current(fs, &c->target)) {
            fs_reply_errno(c, ESTALE); /* the kernel walks again */
            return;
        }
        n = fs_node_create(fs, buf_bytes(&c->target.key));
        n->record = record_of_new(c);
        fs_inheritance_attach(n, left_here(c));
        fs_replay_overtake(fs, &c->target, fs_call_revision(c) + 1);
    }
    struct fs_handle *h = open_handle(c, n, found.file);
    if (n->state == FS_NODE_NEW &&
        !fs_writing_is_publishing(fs_writing_of(h, c->who.thread))) {
        fs_writing_begin(h, &c->who)->makes = true;
    }
    fs_reply_create(c, h);
}

static void create_look(struct fs_call *c)
{
    struct fs_node *n = fs_target_file(c->fs, &c->target);
    if ((n != NULL && waits(c, n, create_look)) ||
        fs_owners_wait_to_create(c, create_look)) {
        return;
    }
    struct kv_txn_spec *txn = fs_call_txn(c);
    txn->success_count = fs_target_look(&c->target, c->success);
    const struct fs_node *parent = c->target.parent;
    if (parent != c->fs->root && !fs_directory_is_virtual(c->fs, parent)) {
        /* A file in a directory that was removed meanwhile would bring it back.
         */
        buf_clear(&c->other.below);
        buf_append(&c->other.below, fs_node_key(parent));
        fs_path_end(fs_node_key(parent), &c->other.end);
        c->op.create.parent_at = txn->success_count;
        fs_call_then(c, fs_op_group(buf_bytes(&c->other.below),
                                    buf_bytes(&c->other.end)));
    }
    c->success[0].range.keys_only = (c->flags & O_TRUNC) != 0;
    /* Within the same system call the kernel has looked the name up, and was
     * told that it is not there, which was confirmed (fs/ops/lookup.c): what is
     * applied here is at least as new, unless the look-up was stale. */
    c->success[0].range.serializable = !c->fs->options.available;
    fs_call_ask_or_fail(c, create_looked);
}

/* What CREATE, MKNOD and SYMLINK begin with; NULL: answered. */
static struct fs_call *create_begin(fuse_req_t req, fuse_ino_t parent,
                                    const char *name)
{
    struct fs *fs = fuse_req_userdata(req);
    struct fs_call *c = fs_call_begin(fs, req, FS_CALL_WRITES);
    if (c == NULL) {
        return NULL;
    }
    int error = fs_target_resolve(c, &c->target, parent, name);
    if (error == 0) {
        error = c->target.kind == FS_TARGET_DIRECTORY
                    ? EISDIR
                    : fs_target_gone_errno(c, &c->target);
    }
    if (error == 0 &&
        (!fs_may(fs, c->target.parent, &c->who, W_OK | X_OK) ||
         !fs_users_may(&c->who, AUTH_WRITE,
                       &(struct kv_keys){.key = buf_bytes(&c->target.key)}))) {
        error = EACCES;
    } else if (error == 0 && !fs_is_writable(fs)) {
        error = EROFS;
    }
    if (fs_call_fails(c, error)) {
        return NULL;
    }
    fs_call_locks(c, c->target.parent);
    return c;
}

void fs_create(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode,
               struct fuse_file_info *file)
{
    if ((file->flags & O_TMPFILE) == O_TMPFILE) {
        fs_tmpfile_open(req, parent, mode, file);
        return;
    }
    struct fs_call *c = create_begin(req, parent, name);
    if (c == NULL) {
        return;
    }
    c->op.create.mode = mode;
    c->op.create.opens = true;
    c->file = *file;
    c->flags = file->flags;
    const bool exclusive = (c->flags & O_EXCL) != 0;
    if (exclusive && fs_target_is_pending(c->fs, &c->target)) {
        fs_reply_errno(c, EEXIST);
    } else if (!exclusive || fs_key_is_marker(buf_bytes(&c->target.key))) {
        /* Without a value a marker's key is a directory, not a file. */
        create_look(c);
    } else {
        fs_call_keep(c, left_here(c), fs_inheritance_free);
        create_exclusively(c);
    }
}

/* A name that is not opened: committed when this returns. */
static void make_node(struct fs_call *c, mode_t mode)
{
    if (fs_target_is_pending(c->fs, &c->target)) {
        fs_reply_errno(c, EEXIST);
    } else if (fs_key_is_marker(buf_bytes(&c->target.key))) {
        fs_reply_errno(c, EINVAL);
    } else if (c->fs->plain && !S_ISREG(mode) &&
               !fs_is_temp_name(c->fs, buf_bytes(&c->target.key))) {
        fs_reply_errno(c, EPERM); /* others would see an ordinary file */
    } else {
        c->op.create.mode = mode;
        fs_call_keep(c, left_here(c), fs_inheritance_free);
        create_exclusively(c);
    }
}

void fs_mknod(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode,
              dev_t device)
{
    const mode_t type = mode & S_IFMT;
    struct fs_call *c = create_begin(req, parent, name);
    if (c == NULL) {
        return;
    }
    if (type != 0 && type != S_IFREG && type != S_IFIFO && type != S_IFSOCK &&
        type != S_IFCHR && type != S_IFBLK) {
        fs_reply_errno(c, EINVAL);
        return;
    }
    c->op.create.device =
        type == S_IFCHR || type == S_IFBLK ? (uint32_t)device : 0;
    make_node(c, mode);
}

void fs_symlink(fuse_req_t req, const char *to, fuse_ino_t parent,
                const char *name)
{
    const struct bytes target = bytes_of(to);
    struct fs_call *c = create_begin(req, parent, name);
    if (c == NULL) {
        return;
    }
    if (target.size == 0 || target.size > FS_LINK_MAX) {
        fs_reply_errno(c, target.size == 0 ? ENOENT : ENAMETOOLONG);
        return;
    }
    buf_clear(&c->other.key);
    buf_append(&c->other.key, target);
    make_node(c, S_IFLNK | 0777);
}
