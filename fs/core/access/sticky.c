/* See sticky.h. */

#include "fs/core/access/sticky.h"

#include <errno.h>

#include "fs/core/attr.h"
#include "fs/core/target.h"

bool fs_names_stick(struct fs_call *c, const struct fs_target *t)
{
    struct fs *fs = c->fs;
    struct stat parent;
    fs_attr_of(fs, t->parent, &parent);
    if ((parent.st_mode & S_ISVTX) == 0 || c->who.uid == parent.st_uid) {
        return false;
    }
    const struct fs_node *n =
        t->kind == FS_TARGET_VALUE
            ? NULL
            : fs_node_find(fs, true, buf_bytes(&t->below));
    if (n == NULL && t->kind != FS_TARGET_DIRECTORY) {
        n = fs_target_file(fs, t);
    }
    if (n == NULL) {
        return false;
    }
    struct stat attr;
    fs_attr_for(fs, n, &c->who, &attr);
    const bool allowed =
        c->who.uid == attr.st_uid || fs_is_capable(&c->who, CAP_FOWNER, &attr);
    return fs_call_fails(c, allowed ? 0 : EPERM);
}
