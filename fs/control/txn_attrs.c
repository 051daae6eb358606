#include "fs/control/txn_attrs.h"

#include <inttypes.h>

#include "fs/core/access/owners.h"
#include "fs/core/access/role_paths.h"
#include "fs/core/attr.h"
#include "fs/core/path.h"
#include "fs/core/target.h"
#include "lib/base/text.h"
#include "lib/kv/words.h"
#include "lib/kv/xattr_codec.h"

/* Of all values that `get --stat` returns in one response. */
#define STAT_BYTES_MAX (UINT64_C(2) << 20)

static bool read_given_record(const struct kv_op *op, struct fs_record *ret)
{
    return op->type == KV_OP_PUT && op->put.set_attrs &&
           fs_record_read(op->put.attrs, ret);
}

bool fs_txn_attrs_wait(struct fs_call *c, const struct txn_text *t,
                       fs_step *next)
{
    for (size_t i = 0; i < t->success_count; i++) {
        const struct kv_op *op = &t->success[i];
        struct fs_record r;
        if (read_given_record(op, &r) &&
            fs_owners_wait(c, op->put.key, r.uid, r.gid, next)) {
            return true;
        }
    }
    return false;
}

/* --- put --mode --- */

/* Whether the transaction succeeds only if the key is as this mount sees it. */
static bool is_pinned(struct fs *fs, const struct txn_text *t, struct bytes key,
                      bool *ret_exists)
{
    for (size_t i = 0; i < t->compares_count; i++) {
        const struct kv_compare *c = &t->compares[i];
        if (c->target == KV_COMPARE_MOD && c->result == KV_COMPARE_EQUAL &&
            keys_single(&c->keys) && bytes_equal(c->keys.key, key)) {
            *ret_exists = c->number != 0;
            return c->number <= fs_status(fs).header.revision;
        }
    }
    return false;
}

/* An existing directory keeps all but its mode and owners, and a new one gets
 * the marks for owners and for the keys of roles, as from mkdir. */
static enum status complete_directory(struct fs *fs, const struct txn_text *t,
                                      struct bytes key, struct fs_record *r,
                                      struct buf *xattrs, struct buf *mark,
                                      struct fault *reterr)
{
    const struct bytes given = r->xattrs;
    struct kv_item item;
    struct fs_record old = {};
    bool exists;
    if (!is_pinned(fs, t, key, &exists)) {
        return fault_set(reterr, ST_INVALID,
                         "a directory's --mode needs a comparison such as "
                         "mod(\"DIRECTORY/\") = \"0\", with the revision that "
                         "this mount shows for it");
    }
    const bool has_record = exists && kv_peek(fs->kv, key, &item) &&
                            fs_record_read(item.attrs, &old);
    const bool had_mode = has_record && (old.given & FS_GIVEN_MODE) != 0;
    if (has_record) {
        fs_record_give(&old, r);
        *r = old;
    } else {
        r->xattrs = fs_owners_inherited(fs, key);
    }
    fs_xattrs_change(r->xattrs, given, xattrs);
    r->xattrs = buf_bytes(xattrs);
    if (fs_xattrs_size(r->xattrs) > FS_XATTRS_MAX) {
        return fault_set(reterr, ST_INVALID,
                         "the directory has no room for that --xattr");
    }
    if (!had_mode) {
        fs_role_mark_directory(fs, key, r, mark);
    }
    return ST_OK;
}

static enum status complete_put(struct fs *fs, struct txn_text *t,
                                struct kv_put *put, struct fs_record *r,
                                struct fault *reterr)
{
    scoped_buf encoded = {0}, xattrs = {0}, mark = {0};
    const bool is_directory = fs_key_is_marker(put->key);
    const bool is_ordinary = r->kind == 0 && r->xattrs.size == 0;
    if (is_directory && (r->kind != 0 || put->value.size > 0)) {
        return fault_set(reterr, ST_INVALID,
                         "a directory takes no value or --symlink");
    }
    if (!is_directory && put->ignore_value) {
        return fault_set(reterr, ST_INVALID, "a file's --mode needs a value");
    }
    if (fs->plain && !is_ordinary) {
        return fault_set(reterr, ST_UNSUPPORTED,
                         "stock etcd stores no links or extended attributes");
    }
    fs_owners_store(fs, put->key, r);
    const enum status st =
        is_directory
            ? complete_directory(fs, t, put->key, r, &xattrs, &mark, reterr)
            : ST_OK;
    fs_record_write(r, &encoded);
    put->attrs = arena_copy(&t->arena, buf_bytes(&encoded));
    return st;
}

/* --- get --stat --- */

static void limit_value(struct fs *fs, struct kv_range_spec *get,
                        uint64_t *bytes_left)
{
    struct kv_item item;
    get->keys_only |= !kv_peek(fs->kv, get->keys.key, &item) || item.group ||
                      item.value_size > *bytes_left;
    *bytes_left -= get->keys_only ? 0 : item.value_size;
}

/* A directory's item lacks the revision of its marker. A remote mount's copy
 * has the same marker from that revision up to the one of the response. */
static bool is_same_version(const struct fs_call *c,
                            const struct kv_item *peeked,
                            const struct kv_item *got)
{
    if (!peeked->group) {
        return peeked->mod_revision == got->mod_revision;
    }
    if (!fs_is_remote(c->fs)) {
        return bytes_equal(peeked->attrs, got->attrs);
    }
    const int64_t copied = fs_status(c->fs).header.revision;
    return got->mod_revision <= copied && copied <= c->txn.call.header.revision;
}

/* A remote member's response has no attribute records, so they come from the
 * mount's copy if that has the same version. */
void fs_txn_attrs_put_stat(void *call, struct buf *to,
                           const struct kv_range_spec *get,
                           const struct kv_range_result *found)
{
    const struct fs_call *c = call;
    struct fs *fs = c->fs;
    const struct kv_item *got = found->items_count > 0 ? found->items : NULL;
    struct kv_item item;
    struct fs_record record;
    struct stat attr;
    buf_printf(to, "%" PRId64, got != NULL ? got->mod_revision : 0);
    const bool wants_attrs = !get->keys_only || fs_key_is_marker(get->keys.key);
    if (got != NULL && wants_attrs && fs_attr_peek(fs, get->keys.key, &attr) &&
        kv_peek(fs->kv, get->keys.key, &item) &&
        is_same_version(c, &item, got) && fs_record_read(item.attrs, &record)) {
        struct reader xattrs = reader_of(record.xattrs);
        buf_printf(to, " %o %u %u ", attr.st_mode, attr.st_uid, attr.st_gid);
        words_quote(to, got->value);
        for (struct fs_xattr x; fs_xattrs_next(&xattrs, &x);) {
            buf_append_byte(to, ' ');
            words_quote(to, x.name);
            buf_append_byte(to, ' ');
            words_quote(to, x.value);
        }
    }
    buf_append_byte(to, '\n');
}

enum status fs_txn_attrs_prepare(struct fs *fs, struct txn_text *t,
                                 struct fault *reterr)
{
    uint64_t bytes_left = STAT_BYTES_MAX;
    enum status st = ST_OK;
    for (size_t i = 0; i < t->success_count && st == ST_OK; i++) {
        struct kv_op *op = &t->success[i];
        struct fs_record r;
        if (read_given_record(op, &r)) {
            st = complete_put(fs, t, &op->put, &r, reterr);
        } else if (op->type == KV_OP_RANGE && t->has_stats) {
            limit_value(fs, &op->range, &bytes_left);
        }
    }
    return st;
}
