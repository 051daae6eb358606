#include "cmd/deploy/tree.h"

#include <fcntl.h>
#include <grp.h>
#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "cmd/common/editor_files.h"
#include "lib/base/dir.h"
#include "lib/base/file.h"
#include "lib/base/safe_path.h"

#define READ_FLAGS (O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC)

/* --- reading a tree --- */

bool tree_skips(const char *name)
{
    return strcmp(name, ".git") == 0 || strcmp(name, ".keelfs") == 0 ||
           editor_files_match(name);
}

static int read_labels(int fd, struct release *r)
{
    struct release_file *f = &r->files[r->count - 1];
    return f->is_local ? file_labels_read(fd, &r->arena, &f->labels) : 0;
}

/* Returns 0, or an errno. EAGAIN means that the file's size has changed. The
 * file is the last one of `r`. */
static int read_contents(int at, const char *name, const struct stat *s,
                         uint8_t *to, struct release *r)
{
    const size_t room = (size_t)s->st_size + 1;
    size_t size = 0;
    int error;
    if (S_ISLNK(s->st_mode)) {
        const ssize_t got = readlinkat(at, name, (char *)to, room);
        error = got < 0 ? errno : 0;
        size = (size_t)got;
    } else {
        const int fd = openat(at, name, READ_FLAGS);
        if (fd < 0) {
            return errno;
        }
        error = file_read_at(fd, 0, to, room, &size);
        error = error == 0 ? read_labels(fd, r) : error;
        (void)close(fd);
    }
    return error == 0 && size != room - 1 ? EAGAIN : error;
}

struct reader {
    struct release *to;
    bool is_live;
    const struct release *const *only;
};

static bool is_wanted(const struct reader *r, int at, const char *path)
{
    const char *name = safe_path_last(path);
    struct stat s;
    if (r->only != NULL) {
        return release_find(r->only[0], path) != NULL ||
               release_find(r->only[1], path) != NULL;
    }
    if (tree_skips(name) || !r->is_live) {
        return !tree_skips(name);
    }
    return fstatat(at, name, &s, AT_SYMLINK_NOFOLLOW) == 0 &&
           (S_ISLNK(s.st_mode) || ((S_ISREG(s.st_mode) || S_ISDIR(s.st_mode)) &&
                                   faccessat(at, name, R_OK, 0) == 0));
}

/* NOLINTNEXTLINE(misc-no-recursion): release_add() limits the depth */
static enum status read_file(int at, const char *name, const char *path,
                             const struct reader *r, struct fault *reterr)
{
    struct stat s;
    uint8_t *contents = NULL;
    if (fstatat(at, name, &s, AT_SYMLINK_NOFOLLOW) != 0) {
        return fault_sys(reterr, errno, "cannot read '%s'", path);
    }
    const struct passwd *user = getpwuid(s.st_uid);
    const struct group *group = getgrgid(s.st_gid);
    const struct release_file file = {
        .path = path,
        .mode = s.st_mode,
        .user = user != NULL ? user->pw_name : NULL,
        .group = group != NULL ? group->gr_name : NULL,
        .contents.size = S_ISDIR(s.st_mode) ? 0 : (size_t)s.st_size,
        .is_local = r->is_live,
        .special_bits = s.st_mode & 07000,
        .uid = s.st_uid,
        .gid = s.st_gid};
    enum status st = release_add(r->to, &file, &contents, reterr);
    if (st != ST_OK) {
        return st;
    }
    scoped_dir dir = {.fd = -1};
    int error;
    if (S_ISDIR(s.st_mode)) {
        dir = dir_open_at(at, name);
        error = dir.error != 0 ? dir.error : read_labels(dir.fd, r->to);
    } else {
        error = read_contents(at, name, &s, contents, r->to);
    }
    st =
        error == 0 ? ST_OK : fault_sys(reterr, error, "cannot read '%s'", path);
    for (const char *entry; st == ST_OK && (entry = dir_next(&dir)) != NULL;) {
        char below[RELEASE_PATH_MAX + NAME_MAX + 2];
        (void)snprintf(below, sizeof below, "%s%s%s", path,
                       path[0] != '\0' ? "/" : "", entry);
        if (is_wanted(r, dir.fd, below)) {
            st = read_file(dir.fd, entry, below, r, reterr);
        }
    }
    if (st == ST_OK && dir.error != 0) {
        st = fault_sys(reterr, dir.error, "cannot list '%s'", path);
    }
    return st;
}

static enum status read_tree(int fd, const char *path, struct reader r,
                             struct fault *reterr)
{
    struct fault why;
    *r.to = (struct release){0};
    enum status st = read_file(fd, ".", "", &r, &why);
    if (st == ST_OK) {
        st = release_finish(r.to, &why);
    }
    return st == ST_OK ? st : fault_set(reterr, st, "%s: %s", path, why.text);
}

enum status tree_read_open(int fd, const char *path, struct release *ret,
                           struct fault *reterr)
{
    return read_tree(fd, path, (struct reader){.to = ret}, reterr);
}

enum status tree_read_live(int fd, const char *path,
                           const struct release *const only[2],
                           struct release *ret, struct fault *reterr)
{
    return read_tree(fd, path, (struct reader){ret, true, only}, reterr);
}

enum status tree_read(const char *path, struct release *ret,
                      struct fault *reterr)
{
    int fd;
    *ret = (struct release){0};
    enum status st = safe_path_open(path, O_PATH | O_DIRECTORY, 0, &fd, reterr);
    if (st == ST_OK) {
        st = tree_read_open(fd, path, ret, reterr);
        (void)close(fd);
    }
    return st;
}

/* --- writing; the static functions return 0 or an errno --- */

int tree_create_file(int top, const struct release_file *f)
{
    if (!S_ISREG(f->mode)) {
        return (S_ISDIR(f->mode) ? mkdirat(top, f->path, 0700)
                                 : symlinkat((const char *)f->contents.data,
                                             top, f->path)) == 0
                   ? 0
                   : errno;
    }
    const int fd =
        openat(top, f->path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (fd < 0) {
        return errno;
    }
    const int error = file_write_all(fd, f->contents);
    /* Start writeback now, so that the fsync() in tree_protect() is fast. */
    (void)sync_file_range(fd, 0, 0, SYNC_FILE_RANGE_WRITE);
    return close(fd) != 0 && error == 0 ? errno : error;
}

/* An owner that is unknown on this machine is skipped. */
static int set_owner(int at, const char *name, const struct release_file *f)
{
    const int flags = AT_SYMLINK_NOFOLLOW | AT_EMPTY_PATH;
    uid_t uid = f->uid;
    gid_t gid = f->gid;
    if (!f->is_local) {
        const struct passwd *user = getpwnam(f->user);
        const struct group *group = getgrnam(f->group);
        uid = user != NULL ? user->pw_uid : (uid_t)-1;
        gid = group != NULL ? group->gr_gid : (gid_t)-1;
    }
    const int error = fchownat(at, name, uid, gid, flags) == 0 ? 0 : errno;
    if (error == EPERM || error == EINVAL) {
        (void)!fchownat(at, name, (uid_t)-1, gid, flags);
        return 0;
    }
    return error;
}

int tree_protect(int top, const struct release_file *f, enum tree_role role)
{
    const char *path = f->path[0] != '\0' ? f->path : ".";
    if (S_ISLNK(f->mode)) {
        return set_owner(top, path, f);
    }
    /* Without root, the agent could not fill or empty a read-only directory. */
    mode_t mode =
        (f->mode & 07777) | (S_ISDIR(f->mode) && geteuid() != 0 ? S_IRWXU : 0);
    const int fd =
        openat(top, path, READ_FLAGS | (S_ISDIR(f->mode) ? O_DIRECTORY : 0));
    if (fd < 0) {
        return errno;
    }
    int error = set_owner(fd, "", f);
    /* With another owner, these bits would grant that user's rights. */
    struct stat s;
    if (f->special_bits != 0 && fstat(fd, &s) == 0 && s.st_uid == f->uid &&
        s.st_gid == f->gid) {
        mode |= f->special_bits;
    }
    if (error == 0 && f->is_local && role != TREE_EXISTING) {
        error = file_labels_give(fd, &f->labels, mode);
        error = role == TREE_COPY && (error == EOPNOTSUPP || error == EINVAL)
                    ? 0
                    : error;
    } else if (error == 0 && fchmod(fd, mode) != 0) {
        error = errno;
    }
    error = error == 0 && fsync(fd) != 0 ? errno : error;
    (void)close(fd);
    return error;
}

/* Creates and opens the top directory. A user who may write to its parent could
 * exchange it between the two calls, so root checks what it has opened. */
static int create_top(int at, const char *name, int *ret)
{
    struct stat s;
    *ret = mkdirat(at, name, 0700) == 0
               ? openat(at, name, READ_FLAGS | O_DIRECTORY)
               : -1;
    if (*ret < 0 || fstat(*ret, &s) != 0) {
        return errno;
    }
    return geteuid() != 0 || s.st_uid == 0 ? 0 : EEXIST;
}

/* The top directory gets its owner and mode last, so no other user can enter
 * the tree while it is written. */
enum status tree_write(const struct release *r, int at, const char *path,
                       struct fault *reterr)
{
    const char *last = "";
    int top;
    int error = create_top(at, safe_path_last(path), &top);
    if (top < 0) {
        return fault_sys(reterr, error, "cannot create '%s'", path);
    }
    for (size_t i = 1; error == 0 && i < r->count; i++) {
        last = r->files[i].path;
        error = tree_create_file(top, &r->files[i]);
    }
    for (size_t i = r->count; error == 0 && i-- > 0;) {
        last = r->files[i].path;
        error = tree_protect(top, &r->files[i], TREE_COPY);
    }
    (void)close(top);
    if (error == 0) {
        error = dir_sync(at);
    }
    if (error != 0) {
        (void)tree_remove(at, safe_path_last(path));
        return fault_sys(reterr, error, "cannot write '%.200s/%.200s'", path,
                         last);
    }
    return ST_OK;
}

int tree_open_parent(int top, const char *path)
{
    const int flags = O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC;
    int fd = openat(top, ".", flags);
    for (const char *end; fd >= 0 && (end = strchr(path, '/')) != NULL;
         path = end + 1) {
        char name[RELEASE_PATH_MAX + 1];
        (void)snprintf(name, sizeof name, "%.*s", (int)(end - path), path);
        const int next = openat(fd, name, flags), error = errno;
        (void)close(fd);
        fd = next;
        errno = error;
    }
    return fd;
}

bool tree_has(int top, const char *path)
{
    struct stat s;
    const int at = tree_open_parent(top, path);
    const bool has = (at >= 0 && fstatat(at, safe_path_last(path), &s,
                                         AT_SYMLINK_NOFOLLOW) == 0) ||
                     errno != ENOENT;
    if (at >= 0) {
        (void)close(at);
    }
    return has;
}
