/* See xattr_codec.h. */

#include "lib/kv/xattr_codec.h"

bool fs_xattrs_next(struct reader *r, struct fs_xattr *ret)
{
    if (r->left.size == 0 || !reader_ok(r)) {
        return false;
    }
    ret->name = read_sized(r);
    const uint64_t size = read_varint(r);
    ret->removed = size == 0;
    ret->value = size > r->left.size + 1
                     /* An impossible size marks the reader as failed. */
                     ? read_bytes(r, SIZE_MAX)
                     : read_bytes(r, ret->removed ? 0 : (size_t)size - 1);
    return reader_ok(r);
}

bool fs_xattrs_find(struct bytes set, struct bytes name, struct fs_xattr *ret)
{
    struct reader r = reader_of(set);
    while (fs_xattrs_next(&r, ret)) {
        if (bytes_equal(ret->name, name)) {
            return true;
        }
    }
    return false;
}

void fs_xattrs_names(struct bytes set, struct buf *to)
{
    struct reader r = reader_of(set);
    struct fs_xattr x;
    while (fs_xattrs_next(&r, &x)) {
        buf_append(to, x.name);
        buf_append_byte(to, 0);
    }
}

void fs_xattrs_add(const struct fs_xattr *x, struct buf *to)
{
    write_sized(to, x->name);
    write_varint(to, x->removed ? 0 : x->value.size + 1);
    buf_append(to, x->removed ? BYTES_NONE : x->value);
}

void fs_xattrs_change_more(struct bytes before, struct bytes changes,
                           struct buf *to)
{
    struct reader r = reader_of(before);
    struct fs_xattr x;
    struct fs_xattr other;
    while (fs_xattrs_next(&r, &x)) {
        if (!fs_xattrs_find(changes, x.name, &other)) {
            fs_xattrs_add(&x, to);
        }
    }
    buf_append(to, changes);
}

void fs_xattrs_change(struct bytes set, struct bytes changes, struct buf *to)
{
    struct buf all = {.size = 0};
    fs_xattrs_change_more(set, changes, &all);
    struct reader r = reader_of(buf_bytes(&all));
    struct fs_xattr x;
    while (fs_xattrs_next(&r, &x)) {
        if (!x.removed) {
            fs_xattrs_add(&x, to);
        }
    }
    buf_fini(&all);
}

size_t fs_xattrs_size(struct bytes set)
{
    struct reader r = reader_of(set);
    struct fs_xattr x;
    size_t size = 0;
    while (fs_xattrs_next(&r, &x)) {
        size += x.name.size + 1 + x.value.size;
    }
    return size;
}
