/* A file's lease by its attributes and its times.
 *
 *   set ttl     (published?) -> grant -> attach
 *   set attach  (published?) ----------> attach
 *
 * Attaching is a change of the key: a revision, and ATTRIB for who watches.
 * The lease of a file that the caller is still creating joins its first
 * revision instead.
 */

#include "fs/ops/lease.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

#include "fs/core/access/reach.h"
#include "fs/core/attr.h"
#include "fs/core/quorum.h"
#include "fs/core/target.h"
#include "fs/core/temp_names.h"
#include "fs/file/handle.h"
#include "fs/file/lease_inherit.h"
#include "fs/ops/local_names.h"
#include "fs/ops/used_name.h"
#include "lib/base/must.h"

enum fs_lease_attribute fs_lease_attribute_of(const char *name)
{
    if (strcmp(name, "user.keelfs.ttl") == 0) {
        return FS_LEASE_TTL;
    }
    return strcmp(name, "user.keelfs.attach") == 0 ? FS_LEASE_ATTACH
                                                   : FS_LEASE_NO_ATTRIBUTE;
}

/* --- what the file's key is --- */

/* Whether the item is the file, of the same life; else ESTALE is replied. */
static bool is_the_file(struct fs_call *c, const struct kv_item *item)
{
    if (item == NULL || !fs_item_is_file(item) ||
        fs_ino_of(item) != c->node->ino) {
        fs_reply_errno(c, ESTALE); /* the kernel walks again */
        return false;
    }
    return true;
}

/* Whether the file has no name, and cannot get one. */
static bool has_ended(const struct fs_node *n)
{
    return fs_node_is_gone(n) && n->state != FS_NODE_UNNAMED;
}

/* --- reading what is left --- */

static void got_ttl(struct fs_call *c)
{
    if (c->lease.result.ttl_s < 0) {
        fs_reply_errno(c, ENODATA); /* it has just ended */
    } else {
        fs_xattr_reply_number(c, c->lease.result.ttl_s);
    }
}

static void got_lease(struct fs_call *c)
{
    const struct kv_item *item = fs_first(&c->range.result);
    if (!is_the_file(c, item)) {
        return;
    }
    if (item->lease == 0) {
        fs_reply_errno(c, ENODATA);
        return;
    }
    (void)fs_call_lease(c, KV_LEASE_TTL, item->lease);
    fs_call_ask_or_fail(c, got_ttl);
}

static void read_lease(struct fs_call *c)
{
    fs_call_stat(c);
    fs_call_ask_or_fail(c, got_lease);
}

void fs_lease_get(fuse_req_t req, fuse_ino_t id, const char *name, size_t size)
{
    struct fs_call *c = fs_call_begin_on(req, FS_CALL_READS, id);
    if (c == NULL) {
        return;
    }
    const struct fs_node *n = c->node;
    c->size = size;
    if (has_ended(n)) {
        fs_reply_errno(c, ESTALE);
    } else if (fs_lease_attribute_of(name) != FS_LEASE_TTL || n->directory ||
               (!fs_node_exists(n) && n->lease == 0)) {
        fs_reply_errno(c, ENODATA);
    } else if (!fs_node_exists(n)) {
        (void)fs_call_lease(c, KV_LEASE_TTL, n->lease);
        fs_call_ask_or_fail(c, got_ttl);
    } else {
        fs_used_name_select(c, read_lease);
    }
}

/* --- attaching --- */

/* The lease that is to be the file's: c->op.lease. */
static void attach(struct fs_call *c);

/* A lease is a delayed unlink, so attaching one needs the right to remove the
 * name. Detaching one needs only a name that the caller can reach. Returns the
 * errno, or 0. */
static int attach_refusal(const struct fs_call *c)
{
    struct stat attr;
    if (c->node->state == FS_NODE_UNNAMED) {
        return 0;
    }
    fs_attr_for(c->fs, c->node, &c->who, &attr);
    const int error = c->op.lease != 0
                          ? fs_removal_refusal(c, fs_node_key(c->node), &attr)
                          : 0;
    return error != 0 ? error : fs_reach_refusal(c);
}

static void attached(struct fs_call *c)
{
    const struct kv_txn_result *r = &c->txn.result;
    const struct kv_item *item =
        fs_first(&r->results[r->succeeded ? 1 : 0].range);
    if (!is_the_file(c, item)) {
        return;
    }
    if (r->succeeded || item->lease == c->op.lease) {
        fs_reply_errno(c, 0);
    } else {
        attach(c); /* of another life in etcd's terms: it was moved */
    }
}

static void attach(struct fs_call *c)
{
    struct fs_node *n = c->node;
    if (has_ended(n)) {
        fs_reply_errno(c, ESTALE);
        return;
    }
    if (n->state == FS_NODE_NEW &&
        fs_publish_waits(c, n, fs_writing_making(n), attach)) {
        return;
    }
    if (fs_call_fails(c, attach_refusal(c))) {
        return; /* the file was moved, or has lost the selected name */
    }
    if (!fs_node_exists(n)) {
        n->lease = c->op.lease;
        if (n->state == FS_NODE_NEW) {
            fs_inheritance_choose(n, n->lease);
        }
        fs_node_touch(c->fs, n);
        fs_reply_errno(c, 0);
        return;
    }
    if (n->local != NULL) { /* the put that stores it attaches the lease */
        if (fs_local_may_change(c, fs_node_key(n))) {
            n->local->item.lease = c->node->lease = c->op.lease;
            fs_journal_touch(c->fs, FS_JOURNAL_LOCAL, &n->local->journal);
            fs_reply_errno(c, 0);
        }
        return;
    }
    const struct kv_keys key = fs_call_key(c, n);
    (void)fs_call_txn(c);
    fs_call_if(c, key, KV_COMPARE_CREATE, KV_COMPARE_EQUAL, n->create_revision);
    fs_call_if(c, key, KV_COMPARE_LEASE, KV_COMPARE_NOT_EQUAL, c->op.lease);
    fs_call_then(c, (struct kv_op){.type = KV_OP_PUT,
                                   .put = {.key = key.key,
                                           .ignore_value = true,
                                           .lease = c->op.lease}});
    fs_call_then(c, fs_op_key(key));
    fs_call_else(c, fs_op_key(key));
    fs_call_ask_or_fail(c, attached);
}

static void attach_if_allowed(struct fs_call *c)
{
    if (!fs_call_fails(c, fs_lease_refusal(c, FS_LEASE_RENEWS, ENOENT))) {
        attach(c);
    }
}

static void granted(struct fs_call *c)
{
    c->op.lease = c->lease.result.id;
    attach(c);
}

static void attach_if_alive(struct fs_call *c)
{
    if (!fs_call_fails(c, c->lease.result.ttl_s < 0 ? ENOENT : 0)) {
        attach(c);
    }
}

/* Whether the lease can wait for the first revision of a new file. */
static bool joins_creation(const struct fs_call *c)
{
    return c->op.lease != 0 &&
           fs_writing_found(c->node, c->who.thread) != NULL &&
           !fs_is_temp_name(c->fs, fs_node_key(c->node));
}

/* Any other file that is not in the store yet has to be there first. */
static void set_when_published(struct fs_call *c)
{
    struct fs_node *n = c->node;
    struct fs_writing *w = fs_writing_making(n);
    if (has_ended(n)) {
        fs_reply_errno(c, ESTALE);
    } else if (fs_publish_waits(c, n, NULL, set_when_published)) {
        return;
    } else if (n->state == FS_NODE_NEW && w == NULL) {
        fs_reply_errno(c, EIO); /* its creation has failed */
    } else if (n->state == FS_NODE_NEW && !joins_creation(c)) {
        fs_publish_for(c, w, FS_PUBLISH_SYNC, set_when_published);
    } else if (c->flags == FS_LEASE_TTL && c->op.lease != 0) {
        fs_call_lease(c, KV_LEASE_GRANT, 0)->ttl_s = c->op.lease;
        fs_call_ask_or_fail(c, granted);
    } else if (c->op.lease != 0 && fs_lease_asks_keys(c, c->op.lease)) {
        fs_call_ask_or_fail(c, attach_if_allowed);
    } else if (c->op.lease != 0 && !fs_node_exists(n)) {
        (void)fs_call_lease(c, KV_LEASE_TTL, c->op.lease);
        fs_call_ask_or_fail(c, attach_if_alive);
    } else {
        attach(c);
    }
}

static void set_if_allowed(struct fs_call *c)
{
    if (!fs_call_fails(c, has_ended(c->node) ? ESTALE : attach_refusal(c))) {
        /* A new file stays reachable for the caller once it is published. */
        fs_last_lookup_of(c->fs, c->who.thread)->name_id = c->node->name_id;
        set_when_published(c);
    }
}

void fs_lease_set(fuse_req_t req, fuse_ino_t id, const char *name,
                  struct bytes value)
{
    struct fs_call *c = fs_call_begin_on(req, FS_CALL_WRITES, id);
    if (c == NULL) {
        return;
    }
    c->flags = (int)fs_lease_attribute_of(name);
    const bool valid = c->flags == FS_LEASE_TTL
                           ? fs_lease_read_ttl(value, &c->op.lease)
                           : fs_lease_read_id(value, &c->op.lease);
    if (has_ended(c->node)) {
        fs_reply_errno(c, ESTALE);
    } else if (c->node->directory) {
        fs_reply_errno(c, EOPNOTSUPP);
    } else if (!fs_may(c->fs, c->node, &c->who, W_OK)) {
        fs_reply_errno(c, EACCES);
    } else if (!valid) {
        fs_reply_errno(c, EINVAL);
    } else if (!fs_is_writable(c->fs)) {
        fs_reply_errno(c, EROFS);
    } else {
        fs_call_locks(c, c->node); /* the kernel keeps the inode's lock */
        fs_used_name_select(c, set_if_allowed);
    }
}

/* --- touching --- */

static void renewed(struct fs_call *c)
{
    if (c->lease.result.ttl_s == 0) {
        fs_reply_errno(c, ESTALE); /* it has ended, and the file with it */
    } else {
        fs_call_continue(c);
    }
}

static void touch_got(struct fs_call *c)
{
    const struct kv_item *item = fs_first(&c->range.result);
    if (!is_the_file(c, item)) {
        return;
    }
    if (item->lease == 0) {
        fs_call_continue(c);
        return;
    }
    (void)fs_call_lease(c, KV_LEASE_KEEPALIVE, item->lease);
    fs_call_ask_or_fail(c, renewed);
}

void fs_lease_touch(struct fs_call *c, void (*next)(struct fs_call *c))
{
    must(fs_node_exists(c->node) && !c->node->directory);
    fs_call_set_continuation(c, next);
    fs_call_stat(c);
    fs_call_ask_or_fail(c, touch_got);
}
