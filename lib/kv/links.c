/* Reads and writes the link field of an attribute record (store/FORMAT.md). */

#include "lib/kv/links.h"

#include "lib/base/codec.h"
#include "lib/kv/locks.h"

#define RECORD_FORMAT 1
#define TAG_NUMBER    1
#define TAG_LINK      11

/* Finds the link field in an attribute record. Returns false if the record is
 * empty or damaged. */
static bool find_field(struct bytes attrs, struct bytes *ret)
{
    struct reader r = reader_of(attrs);
    *ret = BYTES_NONE;
    if (read_u8(&r) != RECORD_FORMAT) {
        return false;
    }
    while (reader_ok(&r) && r.left.size > 0) {
        const uint64_t tag = read_varint(&r);
        const struct bytes field = read_sized(&r);
        *ret = tag == TAG_LINK ? field : *ret;
    }
    return reader_ok(&r);
}

struct kv_link kv_link_of(struct bytes attrs, int64_t mod_revision)
{
    struct bytes field;
    if (!find_field(attrs, &field) || field.size == 0) {
        return (struct kv_link){.count = 0};
    }
    struct reader r = reader_of(field);
    const int64_t since = read_svarint(&r);
    const uint64_t count = read_varint(&r);
    const uint8_t cause = read_u8(&r);
    /* Before data format 4, a client could forge the link field, with a future
     * revision as `since`. The key could then pass for a name of a file that is
     * first hard-linked at that revision. Requiring since <= mod_revision
     * prevents this. */
    if (!reader_done(&r) || since < 1 || since > mod_revision || count < 1 ||
        count > KV_LINKS_MAX || cause > KV_LINK_RENAMED) {
        return (struct kv_link){.count = 0};
    }
    return (struct kv_link){.since = since,
                            .number = kv_recorded_number(attrs, NULL),
                            .count = (uint32_t)count,
                            .cause = (enum kv_link_cause)cause};
}

/* Copies the fields whose tags are from `first` to `last`. */
static void copy_fields(struct bytes fields, uint64_t first, uint64_t last,
                        struct buf *to)
{
    for (struct reader r = reader_of(fields); r.left.size > 0;) {
        const uint64_t tag = read_varint(&r);
        const struct bytes field = read_sized(&r);
        if (tag >= first && tag <= last) {
            write_varint(to, tag);
            write_sized(to, field);
        }
    }
}

void kv_link_write(struct bytes attrs, const struct kv_link *link,
                   struct buf *to)
{
    struct buf field = {.size = 0};
    struct bytes old;
    const struct bytes fields =
        find_field(attrs, &old) ? bytes_after(attrs, 1) : BYTES_NONE;
    write_u8(to, RECORD_FORMAT);
    if (link->number != 0) {
        write_varint(&field, link->number);
        write_varint(to, TAG_NUMBER);
        write_sized(to, buf_bytes(&field));
    }
    copy_fields(fields, TAG_NUMBER + 1, TAG_LINK - 1, to);
    if (link->count > 0) {
        buf_clear(&field);
        write_svarint(&field, link->since);
        write_varint(&field, link->count);
        write_u8(&field, (uint8_t)link->cause);
        write_varint(to, TAG_LINK);
        write_sized(to, buf_bytes(&field));
    }
    copy_fields(fields, TAG_LINK + 1, UINT64_MAX, to);
    buf_fini(&field);
}
