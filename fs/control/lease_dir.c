/* .keelfs/leases: a directory for each lease.
 *
 *   leases/grant            write a TTL, read the id on the same handle
 *   leases/ID/ttl           seconds left
 *   leases/ID/granted_ttl   what it was granted
 *   leases/ID/keys          the attached keys, one a line
 *   touch leases/ID         renews it
 *   rmdir leases/ID         revokes it
 *
 * IDs are hex, as user.keelfs.lease shows them.  A lease's files say what was
 * so when they were opened.  grant answers what is written to it: a handle's
 * next read gives the id, whatever its offset, since a shell that writes and
 * reads on one descriptor has moved on by then.
 */

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "fs/control/line_filter.h"
#include "fs/control/vnode.h"
#include "fs/core/fh_table.h"
#include "fs/core/quorum.h"
#include "fs/ops/lease.h"

/* Writing is granting, renewing and revoking. */
static int may(fuse_req_t req, const struct fs_vnode *v, int mask)
{
    struct fs *fs = fuse_req_userdata(req);
    const struct fs_asker who = fs_asker_of(req);
    return (mask & X_OK) != 0 && !S_ISDIR(v->attr.st_mode) ? EACCES
           : (mask & W_OK) == 0                            ? 0
           : v->kind > FS_V_LEASE ||
                   !fs_may_indirectly(fs, fs->root, &who, W_OK)
               ? EACCES
           : fs_is_writable(fs) ? 0
                                : EROFS;
}

/* A call with that request about a lease.  NULL: replied, with `error` if that
 * is one. */
static struct fs_call *begin(fuse_req_t req, int error, enum kv_lease_op op,
                             int64_t lease)
{
    if (error != 0) {
        (void)fs_send_err(req, error); /* or aborted */
        return NULL;
    }
    const bool reads = op == KV_LEASE_TTL || op == KV_LEASE_LIST;
    struct fs_call *c = fs_call_begin(fuse_req_userdata(req), req,
                                      reads ? FS_CALL_READS : FS_CALL_WRITES);
    if (c != NULL) {
        (void)fs_call_lease(c, op, lease);
    }
    return c;
}

/* --- directories --- */

/* The id that is written like this in v, and no other way; false: none is. */
static bool lease_of_name(const struct fs_vnode *v, const char *name,
                          int64_t *ret)
{
    char proper[FS_LEASE_NAME_SIZE];
    if (v->kind != FS_V_LEASES || !fs_lease_read_id(bytes_of(name), ret) ||
        *ret == 0) {
        return false;
    }
    fs_lease_name(*ret, proper);
    return strcmp(name, proper) == 0;
}

static void looked_up(struct fs_call *c)
{
    const struct fs_vnode v = {.kind = FS_V_LEASE, .number = c->lease.id};
    if (c->lease.result.ttl_s < 0) {
        fs_reply_errno(c, ENOENT);
    } else {
        fs_vnode_reply_entry(c->req, &v, 0);
        fs_call_replied(c);
    }
}

static void lookup(fuse_req_t req, const struct fs_vnode *v, const char *name)
{
    int64_t lease;
    if (!lease_of_name(v, name, &lease)) {
        fs_vnode_lookup(req, v, name);
        return;
    }
    struct fs_call *c = begin(req, 0, KV_LEASE_TTL, lease);
    if (c != NULL) {
        fs_call_ask_or_fail(c, looked_up);
    }
}

static void renewed(struct fs_call *c)
{
    struct fs_vnode v;
    if (c->lease.result.ttl_s == 0 || !fs_vnode_find(c->fs, c->size, &v)) {
        fs_reply_errno(c, ESTALE); /* it has ended */
    } else {
        fs_reply_own_attr(c, &v.attr);
    }
}

static void renew_if_allowed(struct fs_call *c)
{
    if (!fs_call_fails(c, fs_lease_refusal(c, FS_LEASE_RENEWS, ESTALE))) {
        (void)fs_call_lease(c, KV_LEASE_KEEPALIVE, c->lease.id);
        fs_call_ask_or_fail(c, renewed);
    }
}

static void touch(fuse_req_t req, const struct fs_vnode *v)
{
    struct fs_call *c =
        begin(req, v->kind == FS_V_LEASE ? may(req, v, W_OK) : EROFS,
              KV_LEASE_KEEPALIVE, v->number);
    if (c != NULL) {
        c->size = v->id;
        fs_call_ask_or_fail(
            c, fs_lease_asks_keys(c, v->number) ? renew_if_allowed : renewed);
    }
}

static void revoked(struct fs_call *c)
{
    fs_reply_status(c, fs_call_status(c));
}

static void revoke_if_allowed(struct fs_call *c)
{
    if (!fs_call_fails(c, fs_lease_refusal(c, FS_LEASE_REVOKES, ENOENT))) {
        (void)fs_call_lease(c, KV_LEASE_REVOKE, c->lease.id);
        fs_call_ask(c, revoked);
    }
}

static void revoke_lease(fuse_req_t req, const struct fs_vnode *v,
                         const char *name)
{
    int64_t lease = 0;
    const int error = lease_of_name(v, name, &lease) ? may(req, v, W_OK)
                      : strcmp(name, fs_vkinds[FS_V_GRANT].name) == 0 ? ENOTDIR
                                                                      : ENOENT;
    struct fs_call *c = begin(req, error, KV_LEASE_REVOKE, lease);
    if (c != NULL && fs_lease_asks_keys(c, lease)) {
        fs_call_ask_or_fail(c, revoke_if_allowed);
    } else if (c != NULL) {
        fs_call_ask(c, revoked);
    }
}

static void listed(struct fs_call *c)
{
    const struct kv_lease_result *r = &c->lease.result;
    buf_clear(&c->data);
    buf_append(&c->data, (struct bytes){(const uint8_t *)r->ids,
                                        r->ids_count * sizeof r->ids[0]});
    fs_vfile_opened_with_data(c, FS_VFILE_LEASES);
}

static void open_directory(fuse_req_t req, const struct fs_vnode *v,
                           struct fuse_file_info *file)
{
    if (v->kind == FS_V_LEASE) {
        (void)fs_send_open(req, file);
        return;
    }
    struct fs_call *c = begin(req, 0, KV_LEASE_LIST, 0);
    if (c != NULL) {
        c->file = *file;
        fs_call_ask_or_fail(c, listed);
    }
}

/* --- files --- */

static void keys_filtered(struct fs_call *c)
{
    fs_vfile_opened_with_data(c, FS_VFILE_STREAM);
}

/* c->flags: the file's kind. */
static void opened(struct fs_call *c)
{
    const struct kv_lease_result *r = &c->lease.result;
    if (r->ttl_s < 0) {
        fs_reply_errno(c, ESTALE); /* it has ended */
    } else if (c->flags == FS_V_KEYS) {
        (void)fs_filter_of_call(c);
        if (fs_filter_add_keys(c, r->keys, r->keys_count)) {
            fs_filter_finish(c, keys_filtered);
        } else {
            fs_reply_errno(c, ENOMEM);
        }
    } else {
        char text[32];
        (void)snprintf(text, sizeof text, "%" PRId64 "\n",
                       c->flags == FS_V_TTL ? r->ttl_s : r->granted_ttl_s);
        fs_vfile_opened(c, FS_VFILE_STREAM, bytes_of(text));
    }
}

static void open_file(fuse_req_t req, const struct fs_vnode *v,
                      struct fuse_file_info *file)
{
    struct fs *fs = fuse_req_userdata(req);
    if (v->kind == FS_V_GRANT) {
        fs_vfile_reply_open(req, file,
                            fs_vfile_new(fs, FS_VFILE_GRANT, BYTES_NONE));
        return;
    }
    struct fs_call *c = begin(req, 0, KV_LEASE_TTL, v->number);
    if (c != NULL) {
        c->file = *file;
        c->flags = (int)v->kind;
        c->lease.with_keys = v->kind == FS_V_KEYS;
        fs_call_ask_or_fail(c, opened);
    }
}

static void granted(struct fs_call *c)
{
    char name[FS_LEASE_NAME_SIZE];
    struct fs_vfile *f = fs_opened(c->fs, c->file.fh);
    fs_lease_name(c->lease.result.id, name);
    buf_clear(&f->text);
    f->read = 0;
    buf_append(&f->text, bytes_of(name));
    buf_append_byte(&f->text, '\n');
    fs_reply_write(c, c->size);
}

void fs_grant_write(fuse_req_t req, struct bytes data,
                    const struct fuse_file_info *file)
{
    int64_t ttl_s = 0;
    struct fs_call *c = begin(req, fs_lease_read_ttl(data, &ttl_s) ? 0 : EINVAL,
                              KV_LEASE_GRANT, 0);
    if (c != NULL) {
        c->file = *file;
        c->size = data.size;
        c->lease.ttl_s = ttl_s;
        fs_call_ask_or_fail(c, granted);
    }
}

const struct fs_vnode_ops fs_lease_ops = {.may = may,
                                          .lookup = lookup,
                                          .open = open_file,
                                          .opendir = open_directory,
                                          .touch = touch,
                                          .rmdir = revoke_lease};
