#include "fs/ops/local_names.h"

#include <errno.h>
#include <stdio.h>

#include "fs/core/access/users.h"
#include "fs/core/author.h"
#include "fs/core/target.h"
#include "fs/core/temp_names.h"
#include "fs/core/times.h"
#include "fs/file/default_lease.h"
#include "fs/file/handle.h"
#include "fs/file/lease_inherit.h"
#include "fs/notify/empty_dirs.h"
#include "fs/notify/replay.h"
#include "fs/ops/names.h"

#define HOLD_NS 2000000000LL

bool fs_local_may_change(struct fs_call *c, struct bytes key)
{
    const struct kv_keys keys = {.key = key};
    /* A change that stays on this mount has no revision, so give the call the
     * store's current one. The change then cancels the replays that are already
     * queued for the same name (fs-F24). */
    c->request.call.header = fs_status(c->fs).header;
    return !fs_call_fails(c, fs_users_may(&c->who, AUTH_WRITE, &keys) ? 0
                                                                      : EACCES);
}

static bool is_directory(struct fs *fs, const struct fs_target *t)
{
    return t->kind == FS_TARGET_KEY &&
           fs_key_is_directory(fs, buf_bytes(&t->key));
}

static bool is_file(struct fs *fs, const struct fs_target *t)
{
    const struct bytes key = buf_bytes(&t->key);
    struct kv_item item;
    return !fs_key_is_marker(key) && fs_key_peek(fs, key, &item);
}

/* --- creation and attributes --- */

/* Encodes `record` into c->data, and checks the caller's permission and
 * temp_max. Returns false if it has replied with an error. */
static bool may_put(struct fs_call *c, struct bytes key, uint64_t size,
                    const struct fs_record *record)
{
    buf_clear(&c->data);
    fs_record_write(record, &c->data);
    return fs_local_may_change(c, key) &&
           !fs_call_fails(
               c, fs_local_fits(c->fs, key, size + c->data.size) ? 0 : ENOSPC);
}

static void put(struct fs_call *c, struct fs_node *n, struct payload *value)
{
    fs_local_put(c->fs, n, value, buf_bytes(&c->data));
    if (n->directory) {
        fs_note_lost_mode(c->fs, &n->local->item);
    }
    if (n->state == FS_NODE_EMPTY) {
        fs_linger_keep(c->fs, fs_node_key(n));
    }
}

struct fs_node *fs_local_create(struct fs_call *c, bool directory,
                                struct bytes value, struct fs_record *record)
{
    struct fs *fs = c->fs;
    const struct fs_target *t = &c->target;
    const struct bytes key = buf_bytes(directory ? &t->below : &t->key);
    if (fs_call_fails(c, is_file(fs, t) || is_directory(fs, t) ? EEXIST : 0) ||
        !may_put(c, key, value.size, record)) {
        return NULL;
    }
    fs_replay_overtake(fs, t, fs_call_revision(c) + 1);
    struct fs_node *n;
    if (directory) {
        n = fs_node_of_directory(
            fs, key,
            &(struct kv_item){.group = true, .mtime_ns = fs_clock_next(fs, 0)});
        fs_node_set_empty(fs, n, true, 0);
    } else {
        n = c->node != NULL && fs_node_is_unnamed(c->node)
                ? fs_node_give_name(fs, c->node, key)
                : fs_node_create(fs, key);
        record->number = n->id;
        buf_clear(&c->data);
        fs_record_write(record, &c->data);
    }
    put(c, n, payload_copy_of(value));
    return n;
}

bool fs_local_set_record(struct fs_call *c, struct fs_node *n,
                         const struct fs_record *record)
{
    struct payload *value = n->local != NULL ? n->local->value : NULL;
    if (!may_put(c, fs_node_key(n), payload_bytes(value).size, record)) {
        return false;
    }
    put(c, n, payload_hold(value));
    return true;
}

/* --- renames --- */

/* Returns the errno that prevents renaming a file to c->other, or 0. */
static int obstacle(const struct fs_call *c)
{
    const bool directory = is_directory(c->fs, &c->other);
    return !fs_call_is_current(c) || fs_node_is_gone(c->other.parent) ? ESTALE
           : (c->flags & RENAME_NOREPLACE) != 0 &&
                   (directory || is_file(c->fs, &c->other))
               ? EEXIST
           : directory ? EISDIR
                       : 0;
}

/* Gives a local file the name c->other, and ends the call. */
static void rename_locally(struct fs_call *c, struct fs_node *n)
{
    struct fs *fs = c->fs;
    struct fs_node *there = fs_target_file(fs, &c->other);
    struct kv_item item = n->local->item;
    if (there != NULL) {
        fs_node_end(fs, fs_node_hold(there), FS_NODE_REMOVED);
        fs_node_drop(fs, there);
    }
    item.key = buf_bytes(&c->other.key);
    fs_node_move(fs, n, &item);
    fs_names_done(c);
}

/* The state of a rename that has sent a request. */
struct renaming {
    struct fs *fs;
    struct fs_local_copy copy;
    /* The lease that the new name inherits, or NULL. */
    struct fs_inheritance *inheritance;
    struct kv_op ops[2];
    struct kv_txn_spec nested;
};

static void free_renaming(void *renaming)
{
    struct renaming *r = renaming;
    fs_local_copy_end(r->fs, &r->copy, false);
    fs_inheritance_free(r->inheritance);
    free(r);
}

static struct renaming *begin_request(struct fs_call *c, fs_step *again)
{
    struct renaming *r = xcalloc(1, sizeof *r);
    r->fs = c->fs;
    fs_call_keep(c, r, free_renaming);
    fs_call_set_continuation(c, again);
    (void)fs_call_txn(c);
    fs_call_if_no_directory(c, &c->other);
    if ((c->flags & RENAME_NOREPLACE) != 0) {
        fs_call_if_absent(c, fs_target_key(&c->other));
    }
    return r;
}

static void retry(struct fs_call *c)
{
    fs_call_keep(c, NULL, NULL);
    fs_node_drop(c->fs, c->node);
    c->node = NULL;
    if (!fs_call_fails(c, obstacle(c))) {
        fs_call_continue(c);
    }
}

static void stored(struct fs_call *c)
{
    struct renaming *r = c->kept;
    const enum status st = fs_call_status(c);
    if (st == ST_LEASE_NOT_FOUND &&
        (r->inheritance != NULL || c->default_lease != 0)) {
        c->default_lease = 0;
        retry(c); /* retry without that lease, which has expired */
    } else if (st != ST_OK) {
        fs_reply_status(c, st);
    } else if (!c->txn.result.succeeded) {
        retry(c);
    } else {
        fs_local_copy_end(c->fs, &r->copy, true);
        fs_names_done(c);
    }
}

/* Renames a local file to an ordinary name with one put. The put's event then
 * moves the inode (fs/notify/local_events.c). */
static void store(struct fs_call *c, struct fs_node *n, fs_step *again)
{
    const struct bytes key = buf_bytes(&c->other.key);
    const bool replaces = is_file(c->fs, &c->other);
    struct fs_record record;
    if (n->lease == 0 && !fs_inheritance_replaces_permanent(c) &&
        fs_default_lease_waits(c, c->other.parent, again)) {
        return;
    }
    const int64_t lease = n->lease != 0 ? n->lease : c->default_lease;
    if (replaces && fs_record_read(n->local->item.attrs, &record) &&
        record.number == 0) {
        /* Other mounts detect the replacement by the changed inode number. */
        record.number = n->id;
        fs_times_keep(c->fs, n, &record);
        if (!fs_local_set_record(c, n, &record)) {
            return;
        }
    }
    struct renaming *r = begin_request(c, again);
    fs_call_hold_node(c, n);
    fs_call_then(c, fs_local_copy_begin(&r->copy, n, key, lease));
    r->inheritance = lease == 0 && !replaces
                         ? fs_inheritance_take(c->fs, key, c->who.thread)
                         : NULL;
    c->txn.spec.success_count +=
        fs_inheritance_give(r->inheritance, &c->success[0].put, &c->success[1]);
    c->txn.large = true;
    c->replaces_file = (c->flags & RENAME_NOREPLACE) == 0;
    fs_call_within(c, c->other.parent);
    fs_call_ask(c, stored);
}

static void fetched(struct fs_call *c)
{
    struct fs *fs = c->fs;
    const struct kv_txn_result *r = &c->txn.result;
    const struct kv_item *item =
        r->succeeded ? fs_first(&r->results[0].txn->results[0].range) : NULL;
    struct fs_node *n = fs_target_file(fs, &c->target);
    if (item == NULL || n == NULL || n->mod_revision != item->mod_revision ||
        fs_writing_published(n) != NULL || obstacle(c) != 0) {
        retry(c);
        return;
    }
    struct fs_hold *h = fs_hold_add(fs);
    buf_append(&h->key, item->key);
    buf_append(&h->author, buf_bytes(&c->author));
    h->mod_revision = item->mod_revision;
    h->lease = item->lease;
    h->backup = fs_number_new(fs);
    fs_hold_schedule(fs, h, fs->now_ns + HOLD_NS);
    const int64_t revision = ++fs->local.revision;
    fs_local_restore(fs, n, payload_copy_of(item->value),
                     &(struct kv_item){.create_revision = revision,
                                       .mod_revision = revision,
                                       .version = 1,
                                       .ino = h->backup,
                                       .mtime_ns = item->written_ns != 0
                                                       ? item->written_ns
                                                       : item->mtime_ns,
                                       .attrs = item->attrs,
                                       .value_sum = item->value_sum});
    rename_locally(c, n);
}

/* Reads the value of a key that is being renamed to a temporary name. The read
 * is nested in a transaction, so that, like a write, it fails if the caller has
 * lost a file lock. If the temporary name is a key in the store, that key is
 * deleted. */
static void fetch(struct fs_call *c, fs_step *again)
{
    const struct kv_keys to = fs_target_key(&c->other);
    struct renaming *r = begin_request(c, again);
    r->ops[0] = (struct kv_op){.type = KV_OP_RANGE,
                               .range = {.keys = fs_target_key(&c->target)}};
    r->ops[1] = (struct kv_op){.type = KV_OP_DELETE_RANGE,
                               .delete_range = {.keys = to}};
    r->nested = (struct kv_txn_spec){
        .success = r->ops,
        .success_count = fs_local_takes(c->fs, to.key, 0) ? 1 : 2};
    fs_call_if_file(c, &c->target);
    fs_call_then(c, (struct kv_op){.type = KV_OP_TXN, .txn = &r->nested});
    fs_call_if_seen(c, to.key);
    fs_call_ask_or_fail(c, fetched);
}

/* Whether the rename of a key to a temporary name can be made on this mount
 * only, and committed later. If not, it must be committed at once. */
static bool can_hold(const struct fs_call *c)
{
    struct fs *fs = c->fs;
    const struct bytes from = buf_bytes(&c->target.key);
    const struct bytes to = buf_bytes(&c->other.key);
    struct kv_item item;
    return fs_is_temp_name(fs, to) && !fs_is_temp_name(fs, from) &&
           !fs_key_is_marker(from) && fs->local.holds_count < FS_HOLDS_MAX &&
           fs_key_peek(fs, from, &item) && kv_item_link(&item).count <= 1 &&
           fs_local_fits(fs, to, item.value_size + item.attrs.size);
}

bool fs_local_renames(struct fs_call *c, fs_step *again)
{
    struct fs *fs = c->fs;
    const struct bytes to = buf_bytes(&c->other.key);
    struct fs_node *n = fs_target_file(fs, &c->target);
    if (!fs->options.plain_keys || n == NULL || is_directory(fs, &c->target) ||
        (n->local == NULL && !can_hold(c))) {
        return false;
    }
    if (!fs_local_may_change(c, fs_node_key(n)) ||
        !fs_local_may_change(c, to) || fs_call_fails(c, obstacle(c))) {
        return true;
    }
    if (n->local == NULL) {
        fetch(c, again);
    } else if (fs_is_temp_name(fs, to) && fs_local_takes(fs, to, n->size)) {
        rename_locally(c, n);
    } else if (fs->plain && n->special != 0) {
        /* Stock etcd cannot store the file type, so other mounts would show a
         * regular file. */
        fs_reply_errno(c, EXDEV);
    } else {
        store(c, n, again);
    }
    return true;
}
