/* The file of the option usermap=: which user of the store a local one is.
 * Pure.
 *
 *     # LOCALUSER STOREUSER
 *     www   web
 *     1007  deploy
 *     bad   -
 *     *     guest
 *
 * The first line that names somebody counts; `*` is everybody else, `-` nobody.
 */
#ifndef FS_CORE_ACCESS_USERMAP_H
#define FS_CORE_ACCESS_USERMAP_H

#include "lib/base/buf.h"
#include "lib/base/fault.h"

struct fs_usermap_line {
    uint32_t uid;
    size_t at, size; /* of the store's user, in `names`; none: nobody */
};

struct fs_usermap {
    struct fs_usermap_line *lines;
    size_t lines_count;
    struct fs_usermap_line others;
    bool has_others;
    struct buf names;
};

/* `uid_of` knows local users by name.  ST_INVALID: *ret is empty. */
enum status fs_usermap_parse(struct bytes text,
                             bool (*uid_of)(const char *name, uint32_t *ret),
                             struct fs_usermap *ret,
                             struct fault *reterr) MUST_USE;
/* False: no line is about him.  Empty: he is nobody. */
bool fs_usermap_find(const struct fs_usermap *m, uint32_t uid,
                     struct bytes *ret);
void fs_usermap_fini(struct fs_usermap *m);

#endif
