/* O_TMPFILE, and the LINK that gives such a file its first name.
 *
 * Until then the file behaves like a removed one: its writes and attributes
 * are published to its inode (fs/file/orphans.h). The LINK stores them with one
 * put, and the inode becomes that key's. */

#include "fs/ops/tmpfile.h"

#include <errno.h>
#include <linux/fuse.h>
#include <stdlib.h>

#include "fs/core/access/owners.h"
#include "fs/core/target.h"
#include "fs/core/times.h"
#include "fs/file/default_lease.h"
#include "fs/file/handle.h"
#include "fs/file/lease_inherit.h"
#include "fs/file/pages.h"
#include "fs/notify/replay.h"
#include "fs/ops/local_names.h"
#include "fs/ops/names.h"
#include "lib/base/hash/crc32c.h"

void fs_tmpfile_translate(struct fuse_buf *request)
{
    struct fuse_in_header *in = request->mem;
    if (request->size >= sizeof *in && in->opcode == FUSE_TMPFILE) {
        in->opcode = FUSE_CREATE;
    }
}

static void create(struct fs_call *c)
{
    const struct bytes key = buf_bytes(&c->target.key);
    if (fs_names_refused(c) || !fs_local_may_change(c, key)) {
        return;
    }
    struct fs_node *n = fs_node_create_unnamed(c->fs, key);
    fs_attr_begin(c->fs, c->target.parent, &c->who, c->op.create.mode,
                  &n->record);
    struct fs_handle *h = fs_handle_new(c, n);
    h->pinned_revision = n->mod_revision;
    fs_reply_create(c, h);
}

/* No LOOKUP precedes this request, so a read must bring the directory's
 * permissions up to date. */
static void read_directory(struct fs_call *c)
{
    if (fs_owners_wait_to_create(c, read_directory)) {
        return;
    }
    *fs_call_range(c) = fs_op_key(fs_target_key(&c->target)).range;
    c->range.spec.serializable = c->fs->options.consistency == FS_SERIALIZABLE;
    fs_call_ask_or_fail(c, create);
}

void fs_tmpfile_open(fuse_req_t req, fuse_ino_t parent, mode_t mode,
                     const struct fuse_file_info *file)
{
    /* The store's roles apply as they would to a temporary name. */
    struct fs_call *c = fs_names_resolve(req, parent, "#unnamed");
    if (c == NULL) {
        return;
    }
    c->op.create.mode = mode;
    c->file = *file;
    c->flags = file->flags;
    read_directory(c);
}

/* The state of a LINK that is giving an O_TMPFILE file its first name. */
struct linking {
    struct fs *fs;
    struct fs_node *node;  /* a counted reference */
    struct payload *value; /* a counted reference */
    int64_t writes;        /* the inode's mod_revision while it had no name */
    /* The lease that the new name inherits, or NULL. */
    struct fs_inheritance *inheritance;
};

/* While a file has no name, its revision fields hold a count of its writes.
 * Converts such a count, `writes`, into a store revision. The final count
 * becomes the revision that created the key, and any earlier count becomes the
 * revision before that. */
static int64_t revision_of(const struct linking *l, int64_t writes)
{
    return l->node->create_revision - (writes == l->writes ? 0 : 1);
}

static void end_linking(void *linking)
{
    struct linking *l = linking;
    struct fs_node *n = l->node;
    if (fs_node_is_unnamed(n)) {
        fs_node_set_linking(n, false);
    } else {
        list_each (at, &n->handles) {
            struct fs_handle *h = container_of(at, struct fs_handle, node_link);
            h->pinned_revision = revision_of(l, h->pinned_revision);
            if (fs_writing_is_first(h)) {
                h->writing->base_revision =
                    revision_of(l, h->writing->base_revision);
            }
            fs_handle_touch(h);
        }
        /* The link has stored the effect of edits that changed no byte. */
        list_each_safe (at, fs_buffers_of(n)) {
            struct fs_writing *w = container_of(at, struct fs_writing, link);
            if (!fs_draft_is_dirty(&w->draft) && !fs_writing_is_publishing(w)) {
                fs_writing_discard(w);
            }
        }
    }
    fs_inheritance_free(l->inheritance);
    payload_drop(l->value);
    fs_node_drop(l->fs, n);
    free(l);
}

static void put(struct fs_call *c);

static void put_done(struct fs_call *c)
{
    const struct linking *l = c->kept;
    const enum status st = fs_call_status(c);
    if (st == ST_LEASE_NOT_FOUND && c->node->lease != 0) {
        fs_reply_errno(c, ENOENT); /* the file has expired */
    } else if (st == ST_LEASE_NOT_FOUND) {
        fs_inheritance_end(l->inheritance);
        c->default_lease = 0;
        put(c);
    } else if (st != ST_OK) {
        fs_reply_status(c, st);
    } else if (!c->txn.result.succeeded) {
        fs_reply_errno(c, EEXIST);
    } else {
        const struct kv_item *item = fs_first(&c->txn.result.results[1].range);
        if (!fs_call_fails(c, item == NULL ? EIO : 0)) {
            fs_replay_overtake(c->fs, &c->target, item->mod_revision);
            fs_reply_entry(c, fs_node_of_item(c->fs, item));
        }
    }
}

static void put(struct fs_call *c)
{
    const struct linking *l = c->kept;
    const struct kv_keys key = fs_target_key(&c->target);
    const struct bytes value = payload_bytes(l->value);
    struct fs_record record = c->node->record;
    fs_times_change(c->fs, c->node, &record);
    record.number = c->node->id;
    record.sum = crc32c(0, value);
    record.raises = FS_RAISES_NOTHING; /* a link raises only CREATE */
    record.version = 1;
    const int64_t lease = c->node->lease;
    if (fs_local_takes(c->fs, key.key, value.size)) {
        if (fs_local_create(c, false, value, &record) != NULL) {
            c->node->local->item.lease = c->node->lease = lease;
            fs_reply_entry(c, c->node);
        }
        return;
    }
    if (lease != 0) {
        fs_inheritance_end(l->inheritance);
    } else if (!fs_inheritance_is_permanent(l->inheritance) &&
               fs_default_lease_waits(c, c->target.parent, put)) {
        return;
    }
    struct kv_txn_spec *txn = fs_call_txn(c);
    fs_call_if_absent(c, key);
    fs_call_if_no_directory(c, &c->target);
    fs_call_then_create(c, key.key, value, &record);
    c->success[0].put.lease = lease != 0 ? lease : c->default_lease;
    fs_call_then(c, fs_op_key(key));
    txn->success_count +=
        fs_inheritance_give(l->inheritance, &c->success[0].put, &c->success[2]);
    c->txn.large = true;
    fs_call_within(c, c->target.parent);
    fs_call_ask(c, put_done);
}

/* Returns the errno that prevents the link, or 0. */
static int obstacle(const struct fs_call *c)
{
    const struct bytes key = buf_bytes(&c->target.key);
    if (c->target.kind == FS_TARGET_DIRECTORY || fs_key_is_marker(key)) {
        return EINVAL;
    }
    /* The kernel sends one LINK of an inode at a time. */
    if (c->node->state != FS_NODE_UNNAMED) {
        return EBUSY;
    }
    if (fs_target_is_pending(c->fs, &c->target)) {
        return EEXIST;
    }
    if (fs_owners_bar_move(c->fs, c->node, fs_node_key(c->node), key)) {
        return EXDEV;
    }
    return c->node->size > fs_value_size_max(c->fs, key) ? EFBIG : 0;
}

/* Applies every write buffer to the unnamed file's value in memory, and then
 * puts that value in the store. */
static void gather(struct fs_call *c)
{
    struct fs_node *n = c->node;
    list_each (at, &n->handles) {
        struct fs_writing *w =
            container_of(at, struct fs_handle, node_link)->writing;
        if (w != NULL && fs_writing_is_dirty(w)) {
            fs_publish_or_fail(c, w, gather);
            return;
        }
    }
    if (fs_call_fails(c, obstacle(c))) {
        return;
    }
    struct linking *l = xmalloc(sizeof *l);
    *l = (struct linking){.fs = c->fs,
                          .node = fs_node_hold(n),
                          .value = payload_hold(n->last_value),
                          .writes = n->mod_revision,
                          .inheritance = fs_inheritance_take(
                              c->fs, buf_bytes(&c->target.key), c->who.thread)};
    fs_call_keep(c, l, end_linking);
    fs_node_set_linking(n, true);
    fs_request_start(&c->request,
                     c->request.deadline_ns + (int64_t)n->size * FS_BYTE_NS);
    put(c);
}

void fs_tmpfile_link(fuse_req_t req, struct fs_node *n, fuse_ino_t parent,
                     const char *name)
{
    struct fs_call *c = fs_names_begin(req, parent, name);
    if (c != NULL) {
        fs_call_hold_node(c, n);
        fs_call_locks(c, n);
        gather(c);
    }
}
