#include "cmd/deploy/tree.h"

#include <dirent.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <grp.h>
#include <libgen.h>
#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "lib/base/file.h"
#include "lib/base/text.h"

#define READ_FLAGS (O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC)

static bool is_dot(const char *name)
{
    return strcmp(name, ".") == 0 || strcmp(name, "..") == 0;
}

static DIR *open_directory(int at, const char *name)
{
    const int fd = openat(at, name, READ_FLAGS | O_DIRECTORY);
    return fd >= 0 ? fdopendir(fd) : NULL;
}

/* --- reading a tree --- */

bool tree_skips(const char *name)
{
    static const char *const patterns[] = {".git", ".keelfs", ".*.sw[a-px]",
                                           ".#*",  "#*#",     "*~"};
    for (size_t i = 0; i < count_of(patterns); i++) {
        if (fnmatch(patterns[i], name, 0) == 0) {
            return true;
        }
    }
    return false;
}

/* Returns 0, or an errno. EAGAIN means that the file's size has changed. */
static int read_contents(int at, const char *name, const struct stat *s,
                         uint8_t *to)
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
        (void)close(fd);
    }
    return error == 0 && size != room - 1 ? EAGAIN : error;
}

/* NOLINTNEXTLINE(misc-no-recursion): release_add() limits the depth */
static enum status read_file(int at, const char *name, const char *path,
                             struct release *r, struct fault *reterr)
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
        .contents.size = S_ISDIR(s.st_mode) ? 0 : (size_t)s.st_size};
    enum status st = release_add(r, &file, &contents, reterr);
    if (st != ST_OK) {
        return st;
    }
    DIR *dir = S_ISDIR(s.st_mode) ? open_directory(at, name) : NULL;
    if (dir == NULL) {
        const int error =
            S_ISDIR(s.st_mode) ? errno : read_contents(at, name, &s, contents);
        return error == 0 ? ST_OK
                          : fault_sys(reterr, error, "cannot read '%s'", path);
    }
    const struct dirent *entry;
    while (st == ST_OK && (errno = 0, entry = readdir(dir)) != NULL) {
        char below[RELEASE_PATH_MAX + NAME_MAX + 2];
        if (!is_dot(entry->d_name) && !tree_skips(entry->d_name)) {
            (void)snprintf(below, sizeof below, "%s%s%s", path,
                           path[0] != '\0' ? "/" : "", entry->d_name);
            st = read_file(dirfd(dir), entry->d_name, below, r, reterr);
        }
    }
    if (st == ST_OK && errno != 0) {
        st = fault_sys(reterr, errno, "cannot list '%s'", path);
    }
    (void)closedir(dir);
    return st;
}

enum status tree_read(const char *path, struct release *ret,
                      struct fault *reterr)
{
    struct fault why;
    *ret = (struct release){0};
    const int fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0) {
        return fault_sys(reterr, errno, "cannot read the directory '%s'", path);
    }
    enum status st = read_file(fd, ".", "", ret, &why);
    (void)close(fd);
    if (st == ST_OK) {
        st = release_finish(ret, &why);
    }
    return st == ST_OK ? st : fault_set(reterr, st, "%s: %s", path, why.text);
}

/* --- writing; the static functions return 0 or an errno --- */

static int create_file(int top, const struct release_file *f)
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
    int error = 0;
    for (struct bytes rest = f->contents; error == 0 && rest.size > 0;) {
        const ssize_t size = write(fd, rest.data, rest.size);
        error = size < 0 ? errno : 0;
        rest = bytes_after(rest, size < 0 ? 0 : (size_t)size);
    }
    /* Start writeback now, so that the fsync() in finish_file() is fast. */
    (void)sync_file_range(fd, 0, 0, SYNC_FILE_RANGE_WRITE);
    return close(fd) != 0 && error == 0 ? errno : error;
}

/* Sets the file's owner, group and mode, and syncs it. A user or group that is
 * unknown on this machine, or that the agent may not set, is skipped. */
static int finish_file(int top, const struct release_file *f)
{
    const char *path = f->path[0] != '\0' ? f->path : ".";
    const struct passwd *user = getpwnam(f->user);
    const struct group *group = getgrnam(f->group);
    const uid_t uid = user != NULL && geteuid() == 0 ? user->pw_uid : (uid_t)-1;
    const gid_t gid = group != NULL ? group->gr_gid : (gid_t)-1;
    if (fchownat(top, path, uid, gid, AT_SYMLINK_NOFOLLOW) != 0 &&
        errno != EPERM && errno != EINVAL) {
        return errno;
    }
    if (S_ISLNK(f->mode)) {
        return 0;
    }
    /* An agent that is not root keeps full access to directories, or it could
     * not delete them later. */
    const mode_t own = S_ISDIR(f->mode) && geteuid() != 0 ? 0700 : 0;
    const int fd = openat(top, path, READ_FLAGS);
    if (fd < 0) {
        return errno;
    }
    const int error =
        fchmod(fd, (f->mode & 0777) | own) == 0 && fsync(fd) == 0 ? 0 : errno;
    (void)close(fd);
    return error;
}

/* The top directory gets its owner and mode last, so no other user can enter
 * the tree while it is written. */
enum status tree_write(const struct release *r, const char *path,
                       struct fault *reterr)
{
    const char *last = "";
    if (mkdir(path, 0700) != 0) {
        return fault_sys(reterr, errno, "cannot create '%s'", path);
    }
    const int top = open(path, READ_FLAGS | O_DIRECTORY);
    int error = top < 0 ? errno : 0;
    for (size_t i = 1; error == 0 && i < r->count; i++) {
        last = r->files[i].path;
        error = create_file(top, &r->files[i]);
    }
    for (size_t i = r->count; error == 0 && i-- > 0;) {
        last = r->files[i].path;
        error = finish_file(top, &r->files[i]);
    }
    if (top >= 0) {
        (void)close(top);
    }
    if (error == 0) {
        error = tree_sync_parent(path);
    }
    if (error != 0) {
        tree_remove(AT_FDCWD, path);
        return fault_sys(reterr, error, "cannot write '%.200s/%.200s'", path,
                         last);
    }
    return ST_OK;
}

/* NOLINTNEXTLINE(misc-no-recursion): the limit on descriptors ends it */
void tree_remove(int at, const char *path)
{
    DIR *dir = open_directory(at, path);
    const struct dirent *entry;
    while (dir != NULL && (entry = readdir(dir)) != NULL) {
        if (!is_dot(entry->d_name)) {
            tree_remove(dirfd(dir), entry->d_name);
        }
    }
    (void)unlinkat(at, path, dir != NULL ? AT_REMOVEDIR : 0);
    if (dir != NULL) {
        (void)closedir(dir);
    }
}

int tree_sync_parent(const char *path)
{
    char copy[PATH_MAX];
    (void)snprintf(copy, sizeof copy, "%s", path);
    const int fd = open(dirname(copy), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0) {
        return errno;
    }
    const int error = fsync(fd) == 0 ? 0 : errno;
    (void)close(fd);
    return error;
}

/* --- detecting keelfs mounts --- */

/* Decodes mountinfo's octal escapes, such as \040 for a space. */
static void unescape(const char *from, char to[PATH_MAX])
{
    size_t size = 0;
    for (uint64_t c; *from != '\0' && size < PATH_MAX - 1; size++) {
        const bool is_escape =
            from[0] == '\\' && strnlen(from, 4) == 4 &&
            text_number((struct bytes){(const uint8_t *)from + 1, 3}, 8,
                        UINT8_MAX, &c);
        to[size] = (char)(is_escape ? c : (uint8_t)*from);
        from += is_escape ? 4 : 1;
    }
    to[size] = '\0';
}

/* A line of mountinfo begins "ID PARENT MAJOR:MINOR ROOT MOUNT-POINT". */
bool tree_is_on_keelfs(const char *path, char ret_mount[PATH_MAX])
{
    struct stat s;
    char device[32], *line = NULL;
    size_t capacity = 0;
    bool found = false;
    FILE *f = stat(path, &s) == 0 ? fopen("/proc/self/mountinfo", "re") : NULL;
    ret_mount[0] = '\0';
    if (f == NULL) {
        return false;
    }
    (void)snprintf(device, sizeof device, "%u:%u", major(s.st_dev),
                   minor(s.st_dev));
    while (ret_mount[0] == '\0' && getline(&line, &capacity, f) > 0) {
        const bool is_keelfs = strstr(line, " - fuse.keelfs ") != NULL;
        char *rest = line, *fields[5];
        for (size_t i = 0; i < count_of(fields); i++) {
            fields[i] = strsep(&rest, " ");
        }
        if (is_keelfs && rest != NULL && strcmp(fields[2], device) == 0) {
            found = true;
            if (strcmp(fields[3], "/") == 0) {
                unescape(fields[4], ret_mount);
            }
        }
    }
    free(line);
    (void)fclose(f);
    return found;
}
