/* See role_keys.h, and the field's format in store/FORMAT.md. */

#include "lib/kv/role_keys.h"

#include "lib/base/codec.h"

#define TAG_ROLE_MARK 12

enum role_mark role_mark_of(const struct fs_record *r)
{
    for (struct reader in = reader_of(r->others);
         reader_ok(&in) && in.left.size > 0;) {
        const uint64_t tag = read_varint(&in);
        const struct bytes field = read_sized(&in);
        if (tag == TAG_ROLE_MARK && field.size == 1 &&
            field.data[0] <= ROLE_MARK_CLOSED) {
            return (enum role_mark)field.data[0];
        }
    }
    return ROLE_MARK_NONE;
}

/* Copies the fields whose tags are from `first` to `last`. */
static void copy_fields(struct bytes fields, uint64_t first, uint64_t last,
                        struct buf *to)
{
    for (struct reader in = reader_of(fields);
         reader_ok(&in) && in.left.size > 0;) {
        const uint64_t tag = read_varint(&in);
        const struct bytes field = read_sized(&in);
        if (tag >= first && tag <= last) {
            write_varint(to, tag);
            write_sized(to, field);
        }
    }
}

void role_mark_set(struct fs_record *r, enum role_mark mark,
                   struct buf *storage)
{
    const uint8_t field = mark;
    copy_fields(r->others, 0, TAG_ROLE_MARK - 1, storage);
    write_varint(storage, TAG_ROLE_MARK);
    write_sized(storage, (struct bytes){&field, 1});
    copy_fields(r->others, TAG_ROLE_MARK + 1, UINT64_MAX, storage);
    r->others = buf_bytes(storage);
}

/* An owner's choice holds for all directories below, up to the next choice. */
void role_path_enter(struct role_path *p, size_t key_size,
                     const struct fs_record *directory)
{
    const enum role_mark mark = role_mark_of(directory);
    if (mark == ROLE_MARK_OPEN || mark == ROLE_MARK_CLOSED ||
        (mark == ROLE_MARK_DEFAULT && p->mark == ROLE_MARK_NONE)) {
        p->mark = mark;
        p->marked_size = key_size;
    }
    p->is_restricted |= (directory->given & FS_GIVEN_MODE) != 0 &&
                        (directory->mode & S_IXOTH) == 0;
}

bool role_path_closes(const struct role_path *p)
{
    return p->mark == ROLE_MARK_CLOSED ||
           (p->mark == ROLE_MARK_DEFAULT && !p->is_restricted);
}

/* The keys that release 0.12.0 has stored have no mark. So a directory that its
 * owner has closed also closes every key without a mode. */
bool role_path_closes_file(const struct role_path *p,
                           const struct fs_record *file)
{
    if (role_mark_of(file) == ROLE_MARK_KEY) {
        return role_path_closes(p);
    }
    return p->mark == ROLE_MARK_CLOSED && (file->given & FS_GIVEN_MODE) == 0;
}
