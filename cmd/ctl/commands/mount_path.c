#include "cmd/ctl/commands/mount_path.h"

#include <linux/limits.h>
#include <mntent.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "fs/core/path.h"

#define LINKS_MAX 40 /* symbolic links in a row, as in the kernel */

/* Replaces the symbolic link that the first `size` bytes of `path` name with
 * its target. Returns false if they name no link, or if the result is too long.
 */
static bool expand_link(char path[PATH_MAX], size_t size)
{
    char link[PATH_MAX], target[PATH_MAX], joined[PATH_MAX];
    (void)snprintf(link, sizeof link, "%.*s", (int)size, path);
    const ssize_t target_size = readlink(link, target, sizeof target - 1);
    if (target_size <= 0) {
        return false;
    }
    target[target_size] = '\0';
    const int kept =
        target[0] == '/' ? 0 : (int)(strrchr(link, '/') + 1 - link);
    if (snprintf(joined, sizeof joined, "%.*s%s%s", kept, link, target,
                 path + size) >= PATH_MAX) {
        return false;
    }
    memcpy(path, joined, strlen(joined) + 1);
    return true;
}

/* Like realpath(), but does not resolve the last component, or directories that
 * no longer exist. `ret` may be `path`. */
static bool make_absolute(const char *path, char ret[PATH_MAX])
{
    char head[PATH_MAX], real[PATH_MAX];
    const char *start = path[0] == '/' ? "" : "./";
    if (snprintf(head, sizeof head, "%s%s", start, path) >= PATH_MAX) {
        return false;
    }
    const char *last = strrchr(head, '/') + 1;
    if (strcmp(last, ".") == 0 || strcmp(last, "..") == 0) {
        return realpath(head, ret) != NULL;
    }
    int links = 0;
    for (size_t size = (size_t)(last - head); size > 0; size--) {
        if (head[size - 1] != '/') {
            continue;
        }
        const char first = head[size];
        head[size] = '\0';
        const bool exists = realpath(head, real) != NULL;
        head[size] = first;
        if (exists) {
            return snprintf(ret, PATH_MAX, "%s/%s", real[1] == '\0' ? "" : real,
                            head + size) < PATH_MAX;
        }
        /* If this unresolved part of the path is a symbolic link, its target
         * was deleted. Continue with the target's path, whose keys may have
         * history. */
        if (links < LINKS_MAX && expand_link(head, size - 1)) {
            links++;
            size = strlen(head) + 1; /* start over from the end */
        }
    }
    return false;
}

/* Returns true if the innermost mount that contains the path is a keelfs mount.
 * This reads the mount table, because keelfs's extended attributes prove
 * nothing: `cp -a` copies them to other filesystems. */
static bool find_mount_point(const char *path, char ret[PATH_MAX])
{
    FILE *table = setmntent("/proc/self/mounts", "re");
    const struct mntent *m;
    size_t longest = 0;
    bool is_keelfs = false;
    if (table == NULL) {
        return false;
    }
    while ((m = getmntent(table)) != NULL) {
        const size_t size = strlen(m->mnt_dir);
        if (size >= longest && strncmp(path, m->mnt_dir, size) == 0 &&
            (path[size] == '/' || path[size] == '\0')) {
            longest = size;
            is_keelfs = strcmp(m->mnt_type, "fuse.keelfs") == 0;
            (void)snprintf(ret, PATH_MAX, "%s", m->mnt_dir);
        }
    }
    (void)endmntent(table);
    return is_keelfs;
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
    if (path[0] == '\0' || !make_absolute(path, absolute)) {
        return false;
    }
    for (int i = 0; !find_mount_point(absolute, ret->mount_point); i++) {
        if (i == LINKS_MAX || !expand_link(absolute, strlen(absolute)) ||
            !make_absolute(absolute, absolute)) {
            return false;
        }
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
