/* Both ends of a frame. */

#include "store/snapshot/backup.h"

#include "lib/base/codec.h"
#include "lib/base/hash/crc32c.h"
#include "lib/base/must.h"

#define FORMAT 1u
#define ALIGN  512u

static const uint8_t magic[16] = "keelfs snapshot\n";

bool store_backup_is_magic(struct bytes head)
{
    return bytes_starts_with(head, (struct bytes){magic, sizeof magic});
}

enum status store_backup_read_head(struct bytes head,
                                   struct store_backup_head *ret,
                                   struct fault *reterr)
{
    must(head.size == BACKUP_HEAD_SIZE);
    struct reader r = reader_of(head);
    if (!bytes_equal(read_bytes(&r, sizeof magic),
                     (struct bytes){magic, sizeof magic})) {
        return fault_set(reterr, ST_INVALID, "it is no snapshot of keelfs");
    }
    const uint32_t format = read_u32(&r);
    const uint32_t crc = read_u32(&r);
    if (format != FORMAT) {
        return fault_set(reterr, ST_INVALID,
                         "it has format %u, this program reads format %u",
                         format, FORMAT);
    }
    if (crc32c(0, r.left) != crc) {
        return fault_set(reterr, ST_CORRUPT,
                         "it is damaged: the checksum of its head is wrong");
    }
    ret->identity.cluster_id = read_u64(&r);
    ret->identity.member_id = read_u64(&r);
    ret->index = read_u64(&r);
    ret->term = read_u64(&r);
    ret->revision = (int64_t)read_u64(&r);
    ret->compact_revision = (int64_t)read_u64(&r);
    ret->made_ns = (int64_t)read_u64(&r);
    ret->keys_count = read_u64(&r);
    must(reader_ok(&r));
    return ST_OK;
}

enum status store_backup_read_end(struct bytes end, uint64_t file_size,
                                  uint64_t *ret_stream_size,
                                  struct fault *reterr)
{
    must(end.size == BACKUP_END_SIZE);
    const uint64_t stream = get_u64(end.data);
    const uint64_t body = file_size - SHA256_SIZE;
    const uint64_t around = BACKUP_HEAD_SIZE + 8;
    if (file_size < around + SHA256_SIZE || body % ALIGN != 0 ||
        stream > body - around || body - around - stream >= ALIGN) {
        return fault_set(reterr, ST_CORRUPT,
                         "it is cut or damaged: its size, %llu bytes, is not "
                         "that of a snapshot",
                         (unsigned long long)file_size);
    }
    *ret_stream_size = stream;
    return ST_OK;
}
