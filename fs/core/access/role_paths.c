/* See role_paths.h. */

#include "fs/core/access/role_paths.h"

struct ancestry {
    struct role_path path;
    enum { TOP_MISSING, TOP_WITHOUT_MODE, TOP_WITH_MODE } top;
};

/* Returns false, with *ret empty, if the directory does not exist. */
static bool find_record(const struct fs *fs, struct bytes directory,
                        struct fs_record *ret)
{
    const struct fs_node *n = fs_node_find(fs, true, directory);
    struct kv_item item = {};
    if (n != NULL) {
        *ret = n->record;
        return true;
    }
    const bool exists = kv_peek(fs->kv, directory, &item);
    (void)fs_record_read(exists ? item.attrs : BYTES_NONE, ret); /* or empty */
    return exists;
}

/* The top directory is the mount's root if that has a mode of its own, and
 * otherwise one of its entries. The store's root never counts. */
static struct ancestry ancestry_of(const struct fs *fs, struct bytes key)
{
    const struct bytes prefix = buf_bytes(&fs->prefix);
    const size_t root_size = bytes_starts_with(key, prefix) ? prefix.size : 0;
    struct ancestry a = {};
    bool seeks_top = true;
    for (size_t size = root_size > 1 ? root_size : root_size + 1;
         size <= key.size; size++) {
        struct fs_record r;
        if (key.data[size - 1] != '/') {
            continue;
        }
        const bool exists = find_record(fs, (struct bytes){key.data, size}, &r);
        const bool has_mode = (r.given & FS_GIVEN_MODE) != 0;
        if (seeks_top) {
            a.top = !exists    ? TOP_MISSING
                    : has_mode ? TOP_WITH_MODE
                               : TOP_WITHOUT_MODE;
        }
        seeks_top &= size == root_size && !has_mode;
        role_path_enter(&a.path, size, &r);
    }
    /* Nothing shows what a deleted directory allowed, so its past is closed. */
    if (a.top == TOP_MISSING && !seeks_top) {
        a.path.mark = ROLE_MARK_DEFAULT;
    }
    return a;
}

struct role_path fs_role_path(const struct fs *fs, struct bytes key)
{
    return ancestry_of(fs, key).path;
}

void fs_role_mark_directory(const struct fs *fs, struct bytes key,
                            struct fs_record *r, struct buf *storage)
{
    if (key.size <= 1 || role_mark_of(r) != ROLE_MARK_NONE) {
        return;
    }
    const struct ancestry above =
        ancestry_of(fs, (struct bytes){key.data, key.size - 1});
    if (above.top != TOP_WITH_MODE || above.path.mark != ROLE_MARK_NONE) {
        role_mark_set(r, ROLE_MARK_DEFAULT, storage);
    }
}
