/* Parses the file of the option usermap=, which maps local users to users of
 * the store. This module does no I/O.
 *
 *     # LOCALUSER STOREUSER
 *     www   web
 *     1007  deploy
 *     bad   -
 *     *     guest
 *
 * The first line for a local user applies. `*` matches all other local users,
 * and `-` means no store user. */
#ifndef FS_CORE_ACCESS_USERMAP_H
#define FS_CORE_ACCESS_USERMAP_H

#include "lib/base/buf.h"
#include "lib/base/fault.h"

struct fs_usermap_line {
    uint32_t uid;
    /* The offset and size of the store user's name in `names`. The size is 0
     * for `-`. */
    size_t at, size;
};

struct fs_usermap {
    struct fs_usermap_line *lines;
    size_t lines_count;
    struct fs_usermap_line others;
    bool has_others;
    struct buf names;
};

/* `uid_of` resolves a local user's name. After ST_INVALID, *ret is empty. */
enum status fs_usermap_parse(struct bytes text,
                             bool (*uid_of)(const char *name, uint32_t *ret),
                             struct fs_usermap *ret,
                             struct fault *reterr) MUST_USE;
/* Returns false if no line matches the uid. *ret is empty if it maps to `-`. */
bool fs_usermap_find(const struct fs_usermap *m, uint32_t uid,
                     struct bytes *ret);
void fs_usermap_fini(struct fs_usermap *m);

#endif
