/* Encodes and decodes the attribute record. */

#include "lib/kv/attr_record.h"

#include "lib/base/codec.h"
#include "lib/base/hash/crc32c.h"
#include "lib/kv/links.h"
#include "lib/kv/skew.h"

#define FORMAT   1
#define MODE_ALL 07777
#define KIND_MAX 15

/* Fields are written in this order. New tags go at the end. */
enum tag {
    TAG_NUMBER = 1,
    TAG_MODE,
    TAG_UID,
    TAG_GID,
    TAG_TIMES,
    TAG_KIND,
    TAG_DEVICE,
    TAG_XATTRS,
    TAG_CHANGED,
    TAG_CALL
};

/* Reads a field that is one varint of at most `max`. Returns false
 * otherwise. */
static bool read_number(struct bytes field, uint64_t max, uint64_t *ret)
{
    struct reader r = {.left = field};
    *ret = read_varint(&r);
    return reader_ok(&r) && r.left.size == 0 && *ret <= max;
}

static bool read_small(struct bytes field, uint32_t max, uint32_t *ret)
{
    uint64_t value;
    const bool ok = read_number(field, max, &value);
    *ret = ok ? (uint32_t)value : 0;
    return ok;
}

static bool read_times(struct bytes field, struct fs_record *ret)
{
    struct reader r = {.left = field};
    ret->mtime_ns = read_svarint(&r);
    ret->atime_ns = read_svarint(&r);
    ret->sum = read_u32(&r);
    return reader_ok(&r) && r.left.size == 0;
}

static void read_kind(struct bytes field, struct fs_record *ret)
{
    struct reader r = {.left = field};
    const uint64_t kind = read_varint(&r);
    ret->kind_sum = read_u32(&r);
    ret->kind = reader_ok(&r) && r.left.size == 0 && kind <= KIND_MAX
                    ? (uint32_t)kind
                    : 0;
}

static void read_changed(struct bytes field, struct fs_record *ret)
{
    struct reader r = {.left = field};
    const int64_t ns = read_svarint(&r);
    ret->changed_ns = reader_done(&r) ? ns : 0;
}

/* Reads the field TAG_CALL, which holds two varints: flags, and ret->version.
 * The lowest flag bit means FS_GIVEN_WRITTEN, and the higher bits are
 * ret->raises. */
static void read_call(struct bytes field, struct fs_record *ret)
{
    struct reader r = {.left = field};
    const uint64_t bits = read_varint(&r);
    const uint64_t version = read_varint(&r);
    if (reader_done(&r) && version <= INT64_MAX) {
        ret->given |= (bits & 1) != 0 ? FS_GIVEN_WRITTEN : 0;
        ret->raises = (uint32_t)(bits >> 1) & FS_RAISES_ALL;
        ret->version = (int64_t)version;
    }
}

/* A field with an invalid value is ignored. Returns false for an unknown
 * tag. */
static bool read_field(uint64_t tag, struct bytes field, struct fs_record *ret)
{
    uint32_t given = 0;
    switch (tag) {
    case TAG_NUMBER:
        if (!read_number(field, UINT64_MAX, &ret->number)) {
            ret->number = 0;
        }
        return true;
    case TAG_MODE:
        given = read_small(field, MODE_ALL, &ret->mode) ? FS_GIVEN_MODE : 0;
        break;
    case TAG_UID:
        given = read_small(field, UINT32_MAX - 1, &ret->uid) ? FS_GIVEN_UID : 0;
        break;
    case TAG_GID:
        given = read_small(field, UINT32_MAX - 1, &ret->gid) ? FS_GIVEN_GID : 0;
        break;
    case TAG_TIMES:
        given = read_times(field, ret) ? FS_GIVEN_TIMES : 0;
        break;
    case TAG_KIND:
        read_kind(field, ret);
        break;
    case TAG_DEVICE:
        (void)read_small(field, UINT32_MAX, &ret->device);
        break;
    case TAG_XATTRS:
        ret->xattrs = field;
        break;
    case TAG_CHANGED:
        read_changed(field, ret);
        break;
    case TAG_CALL:
        read_call(field, ret);
        break;
    default:
        return false;
    }
    ret->given |= given;
    return true;
}

bool fs_record_read(struct bytes from, struct fs_record *ret)
{
    struct reader r = {.left = from};
    *ret = (struct fs_record){.number = 0};
    if (from.size == 0) {
        return true;
    }
    if (read_u8(&r) != FORMAT) {
        return false;
    }
    struct fs_record found = {.number = 0};
    while (reader_ok(&r) && r.left.size > 0) {
        const struct bytes before = r.left;
        const uint64_t tag = read_varint(&r);
        const struct bytes field = read_sized(&r);
        if (tag == TAG_NUMBER && before.size + 1 < from.size &&
            found.others.size == 0) {
            /* The store validates the inode number only if it is the first
             * field, so ignore it elsewhere. */
            continue;
        }
        if (found.others.size > 0) {
            found.others.size += before.size - r.left.size;
        } else if (!read_field(tag, field, &found)) {
            found.others =
                (struct bytes){before.data, before.size - r.left.size};
        }
    }
    if (!reader_ok(&r)) {
        return false;
    }
    if ((found.given & FS_GIVEN_TIMES) == 0) {
        found.given &= ~(uint32_t)FS_GIVEN_WRITTEN;
    } else if ((found.given & FS_GIVEN_WRITTEN) != 0 && found.changed_ns == 0) {
        found.changed_ns = found.mtime_ns;
    }
    *ret = found;
    return true;
}

void fs_record_give(struct fs_record *r, const struct fs_record *more)
{
    if ((more->given & FS_GIVEN_TIMES) != 0) {
        r->given &= ~(uint32_t)FS_GIVEN_WRITTEN;
    }
    r->given |= more->given;
    r->raises |= more->raises;
    if (more->changed_ns > r->changed_ns ||
        (more->changed_ns != 0 &&
         kv_time_is_ahead(r->changed_ns, more->changed_ns, KV_FILE_SKEW_NS))) {
        r->changed_ns = more->changed_ns;
    }
    r->mode = (more->given & FS_GIVEN_MODE) != 0 ? more->mode : r->mode;
    r->uid = (more->given & FS_GIVEN_UID) != 0 ? more->uid : r->uid;
    r->gid = (more->given & FS_GIVEN_GID) != 0 ? more->gid : r->gid;
    if ((more->given & FS_GIVEN_TIMES) != 0) {
        r->mtime_ns = more->mtime_ns;
        r->atime_ns = more->atime_ns;
        r->sum = more->sum;
    }
}

static void write_field(struct buf *to, enum tag tag, struct buf *field)
{
    write_varint(to, tag);
    write_sized(to, buf_bytes(field));
    buf_clear(field);
}

void fs_record_write(const struct fs_record *r, struct buf *to)
{
    static const enum tag tags[] = {TAG_MODE, TAG_UID, TAG_GID};
    const uint32_t values[] = {r->mode, r->uid, r->gid};
    struct buf field = {.size = 0};
    const bool written =
        (r->given & FS_GIVEN_TIMES) != 0 && (r->given & FS_GIVEN_WRITTEN) != 0;
    if (r->number == 0 && r->given == 0 && r->raises == 0 && r->kind == 0 &&
        r->changed_ns == 0 && r->xattrs.size == 0 && r->others.size == 0) {
        return;
    }
    write_u8(to, FORMAT);
    if (r->number != 0) {
        write_varint(&field, r->number);
        write_field(to, TAG_NUMBER, &field);
    }
    for (size_t i = 0; i < sizeof tags / sizeof tags[0]; i++) {
        if ((r->given & (1U << i)) != 0) {
            write_varint(&field, values[i]);
            write_field(to, tags[i], &field);
        }
    }
    if ((r->given & FS_GIVEN_TIMES) != 0) {
        write_svarint(&field, r->mtime_ns);
        write_svarint(&field, r->atime_ns);
        write_u32(&field, r->sum);
        write_field(to, TAG_TIMES, &field);
    }
    if (r->kind != 0) {
        write_varint(&field, r->kind);
        write_u32(&field, r->kind_sum);
        write_field(to, TAG_KIND, &field);
    }
    if (r->kind != 0 && r->device != 0) {
        write_varint(&field, r->device);
        write_field(to, TAG_DEVICE, &field);
    }
    if (r->xattrs.size > 0) {
        write_varint(to, TAG_XATTRS);
        write_sized(to, r->xattrs);
    }
    if (r->changed_ns != 0 && !(written && r->changed_ns == r->mtime_ns)) {
        write_svarint(&field, r->changed_ns);
        write_field(to, TAG_CHANGED, &field);
    }
    if (written || r->raises != 0 || r->version != 0) {
        write_varint(&field, r->raises << 1 | (written ? 1 : 0));
        write_varint(&field, (uint64_t)r->version);
        write_field(to, TAG_CALL, &field);
    }
    buf_fini(&field);
    buf_append(to, r->others);
}

/* --- times --- */

static int64_t later(int64_t a, int64_t b)
{
    return a > b ? a : b;
}

static int64_t or_else(int64_t ns, int64_t else_ns)
{
    return ns != 0 ? ns : else_ns;
}

uint32_t fs_times_sum(const struct kv_item *item)
{
    if (!item->group) {
        return item->value_sum;
    }
    uint8_t bytes[8];
    put_u64(bytes, (uint64_t)or_else(item->written_ns, item->mtime_ns));
    return crc32c(0, (struct bytes){bytes, sizeof bytes});
}

/* Whether the attribute record `r` was written by the key's most recent
 * change. */
static bool is_current(const struct kv_item *item, const struct fs_record *r)
{
    if (item->attrs_older) {
        return false;
    }
    /* Normally `r` is current if it names the key's version, or none. There are
     * two exceptions. A rename changes the version, so for a renamed key
     * (written_ns != 0) compare the times instead. Hard links share one
     * attribute record but have different versions, so skip the version check
     * for them. */
    return item->written_ns != 0
               ? item->changed_ns == item->written_ns
               : r->version == 0 || r->version == item->version ||
                     kv_item_link(item).count > 0;
}

void fs_times_resolve(const struct kv_item *item, struct fs_record *r)
{
    if (r->sum != fs_times_sum(item) || item->attrs_older) {
        r->given &= ~(uint32_t)(FS_GIVEN_TIMES | FS_GIVEN_WRITTEN);
    }
    if (item->group) {
        r->changed_ns =
            later(r->changed_ns, or_else(item->changed_ns, item->mtime_ns));
    } else if ((r->given & FS_GIVEN_TIMES) == 0 || r->changed_ns == 0 ||
               !is_current(item, r)) {
        r->changed_ns = item->changed_ns;
    }
    r->raises = 0;
    r->version = 0;
}

uint32_t fs_raises_of(const struct kv_item *item)
{
    struct fs_record r;
    return fs_record_read(item->attrs, &r) && is_current(item, &r) ? r.raises
                                                                   : 0;
}

void fs_times_follow(struct fs_record *r, const struct fs_record *pending,
                     int64_t mtime_ns, int64_t ctime_ns)
{
    /* An mtime that is later than the ctime was set explicitly by a program, so
     * it does not show the order of writes. */
    if ((pending->given & FS_GIVEN_WRITTEN) != 0 &&
        pending->mtime_ns <= mtime_ns && mtime_ns <= ctime_ns &&
        !kv_time_is_ahead(ctime_ns, pending->mtime_ns, KV_FILE_SKEW_NS)) {
        r->mtime_ns = r->atime_ns = ctime_ns + (ctime_ns < INT64_MAX);
        r->changed_ns = later(r->changed_ns, r->mtime_ns);
    }
}
