#include "cmd/share/binding.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <stdio.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cmd/common/child.h"
#include "lib/base/file.h"
#include "lib/base/mount_table.h"
#include "lib/base/safe_path.h"
#include "lib/base/text.h"

#define ENABLED SHARE_UNITS_DIR "/multi-user.target.wants"
#define SEEDED  SHARE_UNITS_DIR "/keelfs-seeded"
#define LEFT    "/etc/keelfs/left" /* see cmd/local/departure.h */
#define PINNED  (O_PATH | O_DIRECTORY)

/* Resolves as much of the path as exists, and appends the rest. */
static enum status resolve(const char *path, char ret[PATH_MAX],
                           struct fault *reterr)
{
    char reached[PATH_MAX];
    struct safe_path at;
    const enum status st =
        safe_path_walk(path, SAFE_PATH_FOR_FILES, &at, reterr);
    if (st != ST_OK) {
        return st;
    }
    const bool is_known = safe_path_of(at.directory, reached);
    (void)close(at.directory);
    if (at.rest[0] == '\0') {
        memcpy(ret, reached, PATH_MAX);
    } else {
        (void)path_join(strcmp(reached, "/") == 0 ? "" : reached, at.rest, ret);
    }
    return is_known && ret[0] != '\0'
               ? ST_OK
               : fault_set(reterr, ST_INVALID, "cannot resolve %s", path);
}

enum status binding_resolve(const char *directory, char ret[PATH_MAX],
                            struct fault *reterr)
{
    char parent[PATH_MAX], real[PATH_MAX], target;
    const char *last = safe_path_last(directory);
    if (directory[0] != '/') {
        return fault_set(reterr, ST_INVALID,
                         "DIRECTORY is %s: set it with 'systemctl edit'",
                         directory[0] == '\0' ? "empty" : "not absolute");
    }
    const bool is_plain =
        last[strspn(last, ".")] != '\0' && readlink(directory, &target, 1) < 0;
    if (!is_plain) {
        return resolve(directory, ret, reterr);
    }
    (void)snprintf(parent, sizeof parent, "%.*s", (int)(last - directory),
                   directory);
    const enum status st = resolve(parent, real, reterr);
    if (st == ST_OK) {
        (void)path_join(strcmp(real, "/") == 0 ? "" : real, last, ret);
    }
    return st;
}

/* --- the source --- */

static bool mount_is_healthy(const char *mount)
{
    scoped_buf health = {0};
    return file_read(mount, ".keelfs/health", &health, NULL) == ST_OK &&
           strncmp(buf_text(&health), "ok\n", 3) == 0;
}

/* What a walk to the source has found. */
struct reach {
    int error;
    bool is_on_mount; /* the last directory that it has reached */
};

static enum status reach_source(const char *source, struct reach *ret,
                                struct fault *reterr)
{
    char point[PATH_MAX];
    struct safe_path at;
    struct stat reached;
    const enum status st =
        safe_path_walk(source, SAFE_PATH_FOR_FILES, &at, reterr);
    if (st == ST_OK) {
        ret->error = fstat(at.directory, &reached) != 0 ? EIO : at.error;
        ret->is_on_mount =
            ret->error != EIO && mount_table_find_keelfs(reached.st_dev, point);
        (void)close(at.directory);
    }
    return st;
}

enum status binding_find_source(const struct share_settings *s,
                                enum source_state *ret, struct fault *reterr)
{
    struct reach found;
    *ret = SOURCE_UNAVAILABLE;
    if (s->mount[0] == '\0') {
        return fault_set(reterr, ST_INVALID,
                         "KEELFS_MOUNT is empty: set it to the mount point "
                         "with 'systemctl edit'");
    }
    enum status st = reach_source(s->source, &found, reterr);
    /* The first walk may have come before the mount. */
    if (st == ST_OK && (found.error != 0 || !found.is_on_mount)) {
        if (!mount_is_healthy(s->mount)) {
            return ST_OK;
        }
        st = reach_source(s->source, &found, reterr);
    }
    if (st != ST_OK) {
        return st;
    }
    if (found.error == ENOTDIR) {
        return fault_set(reterr, ST_INVALID,
                         "%s is not a directory: correct SOURCE or --source",
                         s->source);
    }
    if (found.error != 0 && found.error != ENOENT) {
        return ST_OK;
    }
    if (!found.is_on_mount) {
        return fault_set(
            reterr, ST_INVALID,
            "%s is not on a keelfs mount: correct SOURCE or --source",
            s->source);
    }
    *ret = found.error == 0 ? SOURCE_PRESENT : SOURCE_MISSING;
    return ST_OK;
}

static bool enter(const void *directory)
{
    return fchdir(*(const int *)directory) == 0;
}

static bool run_in(int directory, const char *const *words)
{
    return child_run(&(struct child){.words = words,
                                     .input = CHILD_NULL,
                                     .prepare = enter,
                                     .arg = &directory}) == 0;
}

static void remove_tree(int parent, const char *name)
{
    (void)run_in(parent, (const char *[]){"rm", "-rf", "--", name, NULL});
}

bool binding_is_root(const struct share_settings *s)
{
    char point[PATH_MAX], root[PATH_MAX];
    return mount_table_find_path(s->source, point, root) &&
           strcmp(point, s->source) == 0;
}

/* Returns 0 or an errno. cp prints its own errors. */
static int fill(const struct share_settings *s, enum share_owners owners,
                int fd)
{
    const int error = owners_mark(fd, owners);
    const char *const words[] = {"cp", "-aT", s->directory, ".", NULL};
    return error != 0 || run_in(fd, words) ? error : EIO;
}

static int make_copy(const struct share_settings *s, enum share_owners owners,
                     int parent, const char *copy)
{
    const int fd = mkdirat(parent, copy, 0700) == 0
                       ? openat(parent, copy, PINNED | O_NOFOLLOW | O_CLOEXEC)
                       : -1;
    if (fd < 0) {
        return errno;
    }
    const int error = fill(s, owners, fd);
    (void)close(fd);
    return error;
}

/* The copy is renamed into place. If two machines do so at once, one fails. */
static enum status seed_beside(const struct share_settings *s,
                               enum share_owners owners, struct fault *reterr)
{
    char above[PATH_MAX], host[HOST_NAME_MAX + 1] = "";
    scoped_buf copy = {0};
    int parent;
    const char *name = safe_path_last(s->source);
    (void)gethostname(host, sizeof host - 1);
    buf_printf(&copy, "%s.new-%s", name, host);
    (void)snprintf(above, sizeof above, "%.*s", (int)(name - s->source),
                   s->source);
    enum status st =
        safe_path_open(above, PINNED | O_CREAT, 0755, &parent, reterr);
    if (st != ST_OK) {
        return st;
    }
    remove_tree(parent, buf_text(&copy));
    int error = make_copy(s, owners, parent, buf_text(&copy));
    if (error == 0 && renameat(parent, buf_text(&copy), parent, name) != 0) {
        error = errno;
    }
    if (error != 0) {
        remove_tree(parent, buf_text(&copy));
        st = fault_set(reterr, access(s->source, F_OK) == 0 ? ST_EXISTS : ST_IO,
                       "%s", strerror(error));
    }
    (void)close(parent);
    return st;
}

static enum status seed_root(const struct share_settings *s,
                             enum share_owners owners, struct fault *reterr)
{
    int root;
    const enum status st = safe_path_open(s->source, PINNED, 0, &root, reterr);
    if (st != ST_OK) {
        return st;
    }
    const int error = fill(s, owners, root);
    (void)close(root);
    if (error != 0) {
        binding_unseed(s);
    }
    return error == 0 ? ST_OK : fault_set(reterr, ST_IO, "%s", strerror(error));
}

enum status binding_seed(const struct share_settings *s,
                         enum share_owners owners, struct fault *reterr)
{
    struct stat local;
    struct fault why;
    if (stat(s->directory, &local) != 0) {
        return fault_set(reterr, ST_NOT_FOUND,
                         "%s does not exist. To share another directory, run "
                         "'keelfs share %s --directory DIR'",
                         s->directory, s->name);
    }
    if (!S_ISDIR(local.st_mode)) {
        return fault_set(reterr, ST_INVALID,
                         "cannot copy %s to %s, because it is not a directory: "
                         "correct DIRECTORY or --directory",
                         s->directory, s->source);
    }
    const enum status st = binding_is_root(s) ? seed_root(s, owners, &why)
                                              : seed_beside(s, owners, &why);
    return st == ST_OK
               ? ST_OK
               : fault_set(
                     reterr, st,
                     "cannot copy %s to %s (%.200s): share it from a machine "
                     "that can write there first",
                     s->directory, s->source, why.text);
}

static void empty_root(const char *root)
{
    DIR *dir = opendir(root);
    for (const struct dirent *e; dir != NULL && (e = readdir(dir)) != NULL;) {
        if (fnmatch(".?(.|keelfs)", e->d_name, FNM_EXTMATCH) != 0) {
            remove_tree(dirfd(dir), e->d_name);
        }
    }
    if (dir != NULL) {
        (void)closedir(dir);
    }
}

void binding_unseed(const struct share_settings *s)
{
    int parent;
    if (binding_is_root(s)) {
        empty_root(s->source);
    } else if (safe_path_open_parent(s->source, &parent, NULL) == ST_OK) {
        remove_tree(parent, safe_path_last(s->source));
        (void)close(parent);
    }
}

/* --- the bind mount --- */

static bool is_same_file(const char *one, const char *other)
{
    struct stat a, b;
    return stat(one, &a) == 0 && stat(other, &b) == 0 && a.st_dev == b.st_dev &&
           a.st_ino == b.st_ino;
}

/* The test is repeated, because a crash of keelfs fails the calls in flight. */
bool binding_is_bound(const struct share_settings *s)
{
    return is_same_file(s->directory, s->source) ||
           is_same_file(s->source, s->directory);
}

/* mount() gets both directories as open files, and resolves no path again. */
enum status binding_bind(const struct share_settings *s, struct fault *reterr)
{
    char from[32], to[32];
    int source = -1, target = -1;
    enum status st = safe_path_open(s->source, PINNED, 0, &source, reterr);
    if (st == ST_OK) {
        st = safe_path_open(s->directory, PINNED | O_CREAT, 0755, &target,
                            reterr);
    }
    (void)snprintf(from, sizeof from, "/proc/self/fd/%d", source);
    (void)snprintf(to, sizeof to, "/proc/self/fd/%d", target);
    if (st == ST_OK && mount(from, to, NULL, MS_BIND, NULL) != 0) {
        st = fault_sys(reterr, errno, "cannot bind %s to %s", s->source,
                       s->directory);
    }
    (void)close(source);
    (void)close(target);
    return st;
}

enum status binding_unbind(const char *directory, struct fault *reterr)
{
    char point[PATH_MAX], root[PATH_MAX];
    while (mount_table_find_path(directory, point, root) &&
           strcmp(point, directory) == 0) {
        if (umount2(directory, MNT_DETACH | UMOUNT_NOFOLLOW) != 0) {
            return fault_sys(reterr, errno, "cannot unmount %s", directory);
        }
    }
    return ST_OK;
}

/* --- the record --- */

static bool read_link(const char *dir, const char *name, char ret[PATH_MAX])
{
    char path[PATH_MAX];
    const ssize_t size =
        readlink(path_join(dir, name, path), ret, PATH_MAX - 1);
    ret[size > 0 ? size : 0] = '\0';
    return size > 0;
}

bool binding_is_enabled(const struct share_settings *s)
{
    char target[PATH_MAX];
    return read_link(ENABLED, s->share, target);
}

bool binding_is_recorded(const struct share_settings *s)
{
    char target[PATH_MAX];
    return read_link(SEEDED, s->share, target);
}

enum status binding_record(const struct share_settings *s, struct fault *reterr)
{
    char target[PATH_MAX], path[PATH_MAX];
    scoped_buf left = {0};
    if (!read_link(ENABLED, s->share, target)) {
        return ST_OK;
    }
    buf_printf(&left, LEFT "/keelfs-share@%s", s->name);
    (void)unlink(buf_text(&left));
    enum status st =
        file_make_parents(path_join(SEEDED, s->share, path), 0755, reterr);
    const int fd = open(SEEDED, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (st == ST_OK && (symlink(target, path) != 0 || fsync(fd) != 0)) {
        st = fault_sys(reterr, errno, "cannot create %s", path);
    }
    (void)close(fd);
    return st;
}
