#include "cmd/ctl/commands/mount_path.h"

#include <linux/limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "fs/core/path.h"
#include "lib/base/mount_table.h"
#include "lib/base/safe_path.h"

/* Like realpath(), but keeps the directories that no longer exist, whose keys
 * may have history, and a final link on a keelfs mount. */
static bool make_absolute(const char *path, char ret[PATH_MAX],
                          struct fault *reterr)
{
    char real[PATH_MAX];
    struct safe_path at;
    struct fault why;
    const enum status st = safe_path_walk(path, SAFE_PATH_FOR_KEYS, &at, &why);
    if (st != ST_OK) {
        *reterr = st == ST_DENIED ? why : *reterr;
        return false;
    }
    const bool is_known = safe_path_of(at.directory, real);
    (void)close(at.directory);
    return is_known &&
           snprintf(ret, PATH_MAX, "%s/%s", real[1] == '\0' ? "" : real,
                    at.rest) < PATH_MAX;
}

static bool read_attribute(const char *path, const char *name, struct buf *to)
{
    const ssize_t size =
        getxattr(path, name, buf_extend(to, XATTR_SIZE_MAX), XATTR_SIZE_MAX);
    to->size = size > 0 ? (size_t)size : 0;
    return size >= 0;
}

/* Computes p->key and p->prefix for `names`, a path relative to the mount
 * point. `top` is the mount point's own key. */
static bool resolve_names(struct bytes top, char *names, struct mount_path *p)
{
    const char *name;
    buf_append(&p->key, top);
    buf_append(&p->prefix, top);
    /* The mount point need not be a directory: a bind mount can show a single
     * file. */
    p->may_be_directory = top.size == 0 || top.data[top.size - 1] == '/';
    p->may_be_file = !p->may_be_directory;
    while ((name = strsep(&names, "/")) != NULL) {
        enum fs_name_kind kind;
        if (name[0] == '\0' || strcmp(name, ".") == 0) {
            continue;
        }
        if (!p->may_be_directory ||
            fs_path_resolve(top, buf_bytes(&p->prefix), bytes_of(name), &kind,
                            &p->key) != ST_OK) {
            return false;
        }
        p->may_be_file = kind == FS_NAME_ORDINARY || kind == FS_NAME_VALUE;
        p->may_be_directory = kind != FS_NAME_VALUE;
        buf_clear(&p->prefix);
        buf_append(&p->prefix, buf_bytes(&p->key));
        if (kind == FS_NAME_ORDINARY) {
            buf_append_byte(&p->prefix, '/');
        }
    }
    /* Reject two kinds of directory that correspond to no exact key prefix: the
     * special directory %root, and the artificial directories into which a
     * mount splits a name that is too long for one file name. */
    return p->may_be_file ||
           (p->prefix.size > 0 && !fs_path_is_continued(buf_bytes(&p->prefix)));
}

bool mount_path_find(const char *path, struct mount_path *ret)
{
    char absolute[PATH_MAX];
    struct buf top = {0}, id = {0};
    struct stat there;
    *ret = (struct mount_path){0};
    /* Only the mount table proves that this is a mount: `cp -a` copies the
     * extended attributes to other filesystems. */
    if (!make_absolute(path, absolute, &ret->refusal) ||
        !mount_table_find_path(absolute, ret->mount_point)) {
        return false;
    }
    ret->is_directory =
        path[strlen(path) - 1] == '/' ||
        (lstat(absolute, &there) == 0 && S_ISDIR(there.st_mode));
    if (read_attribute(ret->mount_point, "user.keelfs.cluster_id", &id)) {
        buf_append_byte(&id, 0);
        ret->cluster_id = strtoull((const char *)id.data, NULL, 16);
    }
    const bool found =
        read_attribute(ret->mount_point, "user.keelfs.key", &top) &&
        resolve_names(buf_bytes(&top), absolute + strlen(ret->mount_point),
                      ret);
    buf_fini(&top);
    buf_fini(&id);
    return found;
}
