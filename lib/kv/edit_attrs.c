/* Applies an edit to a file's attribute record. */

#include "lib/kv/edit.h"

#include "lib/kv/skew.h"
#include "lib/kv/xattr_codec.h"

static bool is_expected(const struct kv_edit *e, const struct fs_record *r)
{
    const struct fs_record *x = &e->expected;
    const uint32_t differs = (r->given ^ x->given) |
                             (r->mode != x->mode ? FS_GIVEN_MODE : 0) |
                             (r->uid != x->uid ? FS_GIVEN_UID : 0) |
                             (r->gid != x->gid ? FS_GIVEN_GID : 0);
    return r->kind == 0 && r->number == x->number &&
           (differs & e->checked) == 0;
}

/* Replaces r->xattrs by the changed set, which is kept in `set`. */
static bool change_xattrs(const struct kv_edit *e, struct fs_record *r,
                          struct buf *set)
{
    struct reader changes = reader_of(e->change.xattrs);
    struct fs_xattr x, old;
    bool adds = false;
    while (fs_xattrs_next(&changes, &x)) {
        const bool has = fs_xattrs_find(r->xattrs, x.name, &old);
        if ((e->flags & (has ? KV_EDIT_NEW_XATTRS : KV_EDIT_OLD_XATTRS)) != 0) {
            return false;
        }
        adds |= !x.removed;
    }
    fs_xattrs_change(r->xattrs, e->change.xattrs, set);
    r->xattrs = buf_bytes(set);
    return !adds || fs_xattrs_size(r->xattrs) <= FS_XATTRS_MAX;
}

/* Writes the times that the file shows into its record. */
static void keep_times(const struct kv_item *item, struct fs_record *r)
{
    fs_times_resolve(item, r);
    if ((r->given & FS_GIVEN_TIMES) == 0) {
        r->given |= FS_GIVEN_TIMES | FS_GIVEN_WRITTEN;
        r->mtime_ns = r->atime_ns =
            item->written_ns != 0 ? item->written_ns : item->mtime_ns;
    }
    r->changed_ns = r->changed_ns != 0 ? r->changed_ns : item->mtime_ns;
}

static void give(const struct kv_edit *e, struct fs_record *r)
{
    const int64_t mtime_ns = r->mtime_ns, ctime_ns = r->changed_ns;
    struct fs_record change = e->change;
    if ((e->flags & KV_EDIT_KEEPS_MTIME) != 0) {
        change.mtime_ns = r->mtime_ns;
    }
    if ((e->flags & KV_EDIT_KEEPS_ATIME) != 0) {
        change.atime_ns = r->atime_ns;
    }
    if (change.changed_ns != 0) {
        change.changed_ns =
            kv_time_after(ctime_ns, change.changed_ns, KV_FILE_SKEW_NS);
    }
    fs_record_give(r, &change);
    fs_times_follow(r, &change, mtime_ns, ctime_ns);
    if ((e->flags & KV_EDIT_CLEARS_SETID) != 0 &&
        fs_mode_unprivileged(r->mode) != r->mode) {
        r->mode = fs_mode_unprivileged(r->mode);
        r->raises |= FS_RAISES_ATTRIB;
    }
}

bool kv_edit_attrs(const struct kv_edit *e, const struct kv_item *item,
                   uint32_t sum, struct buf *to)
{
    struct fs_record r;
    struct buf xattrs = {0};
    (void)fs_record_read(item->attrs, &r); /* a damaged one counts as empty */
    const bool suits =
        item->ino == e->ino && is_expected(e, &r) &&
        (e->change.xattrs.size == 0 || change_xattrs(e, &r, &xattrs));
    if (suits) {
        keep_times(item, &r);
        give(e, &r);
        r.sum = sum;
        r.version = item->version + (item->version < INT64_MAX);
        fs_record_write(&r, to);
    }
    buf_fini(&xattrs);
    return suits;
}
