/* The contents of .keelfs/at: files, links, extended attributes and
 * directories.
 *
 * A file's value is read when it is opened, and stays with the handle even if
 * its revision is compacted later. Directories are listed by fs_list(), like
 * current ones. */

#include <errno.h>
#include <string.h>
#include <unistd.h>

#include "fs/control/history.h"
#include "fs/control/line_filter.h"
#include "fs/control/past_values.h"
#include "fs/core/access/users.h"
#include "fs/core/author.h"
#include "fs/core/fh_table.h"
#include "fs/core/quorum.h"
#include "fs/core/target.h"
#include "fs/file/handle.h"
#include "fs/ops/readdir.h"
#include "fs/ops/user_xattr.h"

/* Begins a call that reads the inode's key. Returns NULL if it has replied with
 * an error. */
static struct fs_call *begin(fuse_req_t req, const struct fs_vnode *v,
                             bool keys_only)
{
    struct fs_call *c =
        fs_call_begin(fuse_req_userdata(req), req, FS_CALL_READS);
    if (c != NULL) {
        buf_clear(&c->target.key);
        buf_append(&c->target.key, v->key);
        *fs_call_range(c) = (struct kv_range_spec){
            .keys = {.key = buf_bytes(&c->target.key)},
            .revision = v->number,
            .keys_only = keys_only,
            .serializable = true}; /* history never changes */
    }
    return c;
}

/* An open that has not yet read all of the file's value. */
struct opening {
    struct fs *fs;
    struct fs_past_fetch fetch;
};

static void free_opening(void *arg)
{
    struct opening *o = arg;
    fs_past_fetch_reset(o->fs, &o->fetch);
    free(o);
}

static void got_part(struct fs_call *c)
{
    struct opening *o = c->kept;
    const int error =
        fs_past_fetch_add(c->fs, &o->fetch, c->who.uid, &c->range.result);
    if (fs_call_fails(c, error)) {
        return;
    }
    if (!fs_past_fetch_is_done(&o->fetch)) {
        struct kv_range_spec spec = c->range.spec;
        spec.value_offset = o->fetch.offset;
        *fs_call_range(c) = spec;
        /* The timeout applies to each part. */
        fs_request_start(&c->request, fs_call_deadline_ns(c->fs, c->kind));
        fs_call_ask_or_fail(c, got_part);
        return;
    }
    struct fs_vfile *f = fs_vfile_new(c->fs, FS_VFILE_VALUE, BYTES_NONE);
    f->value = o->fetch.value;
    o->fetch.value = NULL;
    c->file.keep_cache = fs_past_cache_s(c->fs) > 0;
    fs_vfile_reply_open(c->req, &c->file, f);
    fs_call_replied(c);
}

static void open_file(fuse_req_t req, const struct fs_vnode *v,
                      struct fuse_file_info *file)
{
    struct fs_call *c = begin(req, v, false);
    if (c == NULL) {
        return;
    }
    struct opening *o = xmalloc(sizeof *o);
    *o = (struct opening){.fs = c->fs};
    fs_call_keep(c, o, free_opening);
    /* A remote mount's copy has only whole values, but may have this one, and
     * then needs no cluster. */
    if (v->attr.st_size > FS_VALUE_PART_MAX && !fs_is_remote(c->fs)) {
        c->range.spec.value_max = FS_VALUE_PART_MAX;
    }
    c->file = *file;
    fs_call_ask_or_fail(c, got_part);
}

static void got_target(struct fs_call *c)
{
    if (c->range.result.items_count == 0) {
        fs_reply_errno(c, ESTALE);
    } else {
        fs_reply_bytes(c, c->range.result.items[0].value);
    }
}

static void read_link(fuse_req_t req, const struct fs_vnode *v)
{
    struct fs_call *c = begin(req, v, false);
    if (c != NULL) {
        fs_call_ask_or_fail(c, got_target);
    }
}

static void got_xattrs(struct fs_call *c)
{
    const struct kv_range_result *r = &c->range.result;
    struct fs_record record = {.number = 0};
    if (c->range.spec.authors) {
        fs_author_reply(c, r->items_count > 0 ? r->items : NULL);
        return;
    }
    if (r->items_count > 0) {
        /* If the attribute record is damaged, `record` stays empty. */
        (void)fs_record_read(r->items[0].attrs, &record);
    }
    fs_xattr_reply_from(c, record.xattrs);
}

static void get_xattr(fuse_req_t req, const struct fs_vnode *v,
                      const char *name, size_t size)
{
    const int error = v->kind == FS_V_AT ? EOPNOTSUPP
                      : name == NULL     ? 0
                                         : fs_past_may(req, v, R_OK);
    if (error != 0) {
        /* The reply fails only if the request was aborted. */
        (void)fs_send_err(req, error);
        return;
    }
    struct fs_call *c = begin(req, v, true);
    if (c != NULL) {
        c->range.spec.authors =
            name != NULL && strcmp(name, FS_AUTHOR_XATTR) == 0;
        fs_xattr_begin(c, name, size);
        fs_call_ask_or_fail(c, got_xattrs);
    }
}

/* --- directories --- */

static void listing_begun(struct fs_call *c)
{
    struct fs_listing *l = fs_opened(c->fs, c->file.fh);
    fs_listing_take_beside(l, c->txn.result.results,
                           c->txn.result.results_count);
    l->extras_count = l->entries_count;
    fs_opendir_end(c);
}

static void open_directory(fuse_req_t req, const struct fs_vnode *v,
                           struct fuse_file_info *file)
{
    struct fs *fs = fuse_req_userdata(req);
    const struct fs_asker who = fs_asker_of(req);
    if (v->kind == FS_V_AT) {
        (void)fs_send_open(req, file);
        return;
    }
    struct fs_call *c = fs_call_begin(fs, req, FS_CALL_READS);
    if (c == NULL) {
        return;
    }
    if (!fs_users_may_list(&who, v->key)) {
        fs_reply_errno(c, EACCES);
        return;
    }
    struct fs_listing *l = fs_listing_past(fs, v->key, v->number);
    /* The kernel may cache the listing only for a user who may read every file.
     * Other users are checked on each read. */
    file->cache_readdir = fs_sees_all(&who);
    file->keep_cache = fs_past_cache_s(fs) > 0;
    fs_opendir_begin(c, l, file);
    /* The listing includes keys outside the directory's prefix, so the request
     * is sent with the mount's permissions. */
    c->inner = true;
    struct kv_txn_spec *txn = fs_call_txn(c);
    txn->success_count = fs_listing_ask_beside(l, &c->target.key, c->success);
    for (size_t i = 0; i < txn->success_count; i++) {
        c->success[i].range.revision = l->revision;
        c->success[i].range.serializable = true;
    }
    if (txn->success_count > 0) {
        fs_call_ask_or_fail(c, listing_begun);
    } else {
        fs_opendir_end(c);
    }
}

static void describe(struct fs_call *c, const struct fs_listing *l,
                     const struct fs_listing_entry *e,
                     const struct kv_item *item, struct fuse_entry_param *ret)
{
    struct fs_vnode v = {.kind = FS_V_PAST_DIRECTORY,
                         .number = l->revision,
                         .key = buf_bytes(&l->below)};
    if (e != NULL) {
        /* A listed name always resolves. */
        must(fs_target_resolve_in(c->fs, &c->target, v.key,
                                  fs_listing_name(l, e)) == 0);
        v.kind = e->directory ? FS_V_PAST_DIRECTORY : FS_V_PAST_FILE;
        v.key = buf_bytes(e->directory ? &c->target.below : &c->target.key);
    }
    ret->attr.st_ino = fs_vnode_ino(&v);
    if (item != NULL) {
        fs_attr_stored_of_item(c->fs, item, &v.attr);
        fs_vnode_entry(c->fs, &v, fs_past_cache_s(c->fs), ret);
    }
}

void fs_past_readdir(fuse_req_t req, size_t size, off_t offset,
                     const struct fuse_file_info *file, bool plus)
{
    if (file->fh == 0) {
        (void)fs_send_buf(req, NULL, 0);
    } else {
        fs_list(req, size, offset, file, plus, describe);
    }
}

const struct fs_vnode_ops fs_past_ops = {.may = fs_past_may,
                                         .lookup = fs_past_lookup,
                                         .open = open_file,
                                         .opendir = open_directory,
                                         .readdir = fs_past_readdir,
                                         .readlink = read_link,
                                         .xattr = get_xattr};
