#include "fs/file/default_lease.h"

#include "fs/core/access/users.h"
#include "fs/core/lease_text.h"
#include "fs/core/target.h"
#include "fs/file/inode_private.h"
#include "fs/file/lease_inherit.h"
#include "lib/kv/xattr_codec.h"

int64_t fs_default_ttl(const struct fs_node *directory)
{
    struct fs_xattr x;
    int64_t ttl_s = 0;
    return directory != NULL &&
                   fs_xattrs_find(directory->record.xattrs,
                                  bytes_of(FS_DEFAULT_TTL_NAME), &x) &&
                   fs_lease_read_ttl(x.value, &ttl_s)
               ? ttl_s
               : 0;
}

int64_t fs_default_ttl_above(struct fs *fs, const struct fs_node *file)
{
    return fs_default_ttl(fs_node_find(fs, true, fs_node_parent_key(fs, file)));
}

/* --- calls that create a key --- */

static void granted(struct fs_call *c)
{
    c->default_lease = c->lease.result.id;
    fs_call_continue(c);
}

bool fs_default_lease_waits(struct fs_call *c, const struct fs_node *directory,
                            fs_step *next)
{
    const int64_t ttl_s = fs_default_ttl(directory);
    if (ttl_s == 0 || c->default_lease != 0) {
        return false;
    }
    fs_call_set_continuation(c, next);
    fs_call_lease(c, KV_LEASE_GRANT, 0)->ttl_s = ttl_s;
    fs_call_ask_or_fail(c, granted);
    return true;
}

/* --- publications --- */

static struct fs_request *prepare(struct fs_writing *w,
                                  enum fs_request_type type)
{
    struct fs_request *r = &w->publication.request;
    fs_request_prepare(r, type);
    r->call.caller = fs_users_caller(w->fs, w->uid, &r->caller);
    r->call.author = buf_bytes(&w->author);
    return r;
}

static struct kv_keys key_of(struct fs_writing *w)
{
    struct buf *key = &w->publication.key;
    buf_clear(key);
    buf_append(key, fs_node_key(w->node));
    return (struct kv_keys){.key = buf_bytes(key)};
}

/* The new key is a new file, which the mount treats like another mount's. The
 * open descriptors keep the removed one. */
static void prepare_creation(struct fs_writing *w, struct bytes value)
{
    struct fs_publication *p = &w->publication;
    struct fs_record old = w->node->record;
    fs_record_give(&old, &w->given);
    const struct fs_record record = {
        .number = fs_number_new(w->fs),
        .given = old.given & (FS_GIVEN_MODE | FS_GIVEN_UID | FS_GIVEN_GID),
        .mode = fs_mode_unprivileged(old.mode),
        .uid = old.uid,
        .gid = old.gid,
        .xattrs = old.xattrs};
    buf_clear(&p->attrs);
    fs_record_write(&record, &p->attrs);
    const struct kv_keys key = key_of(w);
    p->compares[0] =
        (struct kv_compare){.keys = key, .target = KV_COMPARE_CREATE};
    p->success[0] = (struct kv_op){.type = KV_OP_PUT,
                                   .put = {.key = key.key,
                                           .value = value,
                                           .lease = p->leasing.live,
                                           .set_attrs = true,
                                           .attrs = buf_bytes(&p->attrs)}};
    struct fs_request *r = prepare(w, FS_REQUEST_TXN);
    r->txn.large = true;
    r->txn.spec = (struct kv_txn_spec){.compares = p->compares,
                                       .compares_count = 1,
                                       .success = p->success,
                                       .success_count = 1};
    fs_guard_put(w->fs, &r->guard, fs_node_parent_key(w->fs, w->node),
                 &r->txn.spec);
}

static bool needs_new_lease(const struct fs_writing *w)
{
    const struct fs_node *n = w->node;
    return n->state == FS_NODE_NEW ||
           (n->lease != 0 && n->lease == w->publication.leasing.expired);
}

static bool may_be_unchanged(const struct fs_writing *w, struct bytes value)
{
    const struct fs_node *n = w->node;
    return n->state == FS_NODE_STORED && n->lease != 0 &&
           n->size == value.size && w->before.size == 0 &&
           w->xattrs.size == 0 &&
           w->given.given == (FS_GIVEN_TIMES | FS_GIVEN_WRITTEN) &&
           w->given.raises == 0;
}

static enum fs_leasing_step next_step(const struct fs_writing *w,
                                      struct bytes value)
{
    const struct fs_node *n = w->node;
    const struct fs_leasing *l = &w->publication.leasing;
    const bool is_gone = fs_node_is_gone(n);
    if (n->local != NULL || fs_node_is_unnamed(n) ||
        fs_inheritance_is_own(n->file->inherited) ||
        (n->state == FS_NODE_NEW &&
         fs_inheritance_is_permanent(n->file->inherited)) ||
        (is_gone && (w->before.size > 0 || fs_writing_spoils(w) != ST_OK))) {
        return FS_LEASING_NONE;
    }
    if (n->lease != 0 && n->lease != l->live && n->lease != l->expired) {
        return FS_LEASING_RENEW;
    }
    if (!needs_new_lease(w)) {
        return l->last != FS_LEASING_COMPARE && may_be_unchanged(w, value)
                   ? FS_LEASING_COMPARE
                   : FS_LEASING_NONE;
    }
    return l->live == 0                              ? FS_LEASING_GRANT
           : is_gone && l->last != FS_LEASING_CREATE ? FS_LEASING_CREATE
                                                     : FS_LEASING_NONE;
}

bool fs_default_lease_build(struct fs_writing *w, struct bytes value)
{
    struct fs_publication *p = &w->publication;
    const struct fs_node *n = w->node;
    if (n->state != FS_NODE_NEW && n->lease == 0) {
        return false;
    }
    const int64_t ttl_s = fs_default_ttl_above(w->fs, n);
    p->leasing.asked = ttl_s > 0 ? next_step(w, value) : FS_LEASING_NONE;
    switch (p->leasing.asked) {
    case FS_LEASING_NONE:
        return false;
    case FS_LEASING_RENEW:
        prepare(w, FS_REQUEST_LEASE)->lease.op = KV_LEASE_KEEPALIVE;
        p->request.lease.id = n->lease;
        break;
    case FS_LEASING_GRANT:
        prepare(w, FS_REQUEST_LEASE)->lease.op = KV_LEASE_GRANT;
        p->request.lease.ttl_s = ttl_s;
        break;
    case FS_LEASING_COMPARE:
        prepare(w, FS_REQUEST_RANGE)->range.spec.keys = key_of(w);
        break;
    case FS_LEASING_CREATE:
        prepare_creation(w, value);
        break;
    }
    return true;
}

const struct kv_item *fs_default_lease_take(struct fs_writing *w,
                                            struct bytes value)
{
    struct fs_leasing *l = &w->publication.leasing;
    const struct fs_request *r = &w->publication.request;
    if (l->last == FS_LEASING_RENEW && r->lease.result.ttl_s <= 0) {
        l->expired = r->lease.id;
        l->live = 0;
    } else if (l->last == FS_LEASING_RENEW) {
        l->live = r->lease.id;
    } else if (l->last == FS_LEASING_GRANT) {
        l->live = r->lease.result.id;
    }
    const struct kv_item *item =
        l->last == FS_LEASING_COMPARE ? fs_first(&r->range.result) : NULL;
    /* An edit is not done just because another writer made the same one. */
    return item != NULL && w->node->state == FS_NODE_STORED &&
                   item->create_revision == w->node->create_revision &&
                   item->lease == l->live && item->value_size == value.size &&
                   bytes_equal(item->value, value) &&
                   (fs_draft_replaces(&w->draft) ||
                    item->mod_revision == w->base_revision)
               ? item
               : NULL;
}

void fs_default_lease_give(const struct fs_writing *w, struct kv_put *put)
{
    if (w->publication.leasing.live != 0 && needs_new_lease(w)) {
        put->keep_lease = false;
        put->lease = w->publication.leasing.live;
    }
}
