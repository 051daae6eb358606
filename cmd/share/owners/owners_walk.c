#include "cmd/share/owners/owners_walk.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <inttypes.h>
#include <pwd.h>
#include <stdio.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "cmd/common/installer.h"
#include "lib/base/quote.h"
#include "lib/base/safe_path.h"
#include "lib/base/text.h"
#include "lib/kv/xattr_codec.h"

#define DEPTH_MAX 200 /* each level holds two descriptors */

/* --- the walk --- */

static int visit(struct owners_walk *w, int fd, dev_t device, int depth);

static bool has_vanished(int error)
{
    return error == ENOENT || error == ESTALE;
}

/* NOLINTNEXTLINE(misc-no-recursion): DEPTH_MAX limits it */
static int visit_entry(struct owners_walk *w, struct place at, dev_t device,
                       int depth)
{
    struct owned_file known = {.path = buf_text(&w->path), .fd = -1};
    if (w->recall != NULL && w->recall(w, known.path, &known.attr)) {
        known.shown[ACCOUNT_USER] = known.attr.st_uid;
        known.shown[ACCOUNT_GROUP] = known.attr.st_gid;
        return w->visit(w, &known);
    }
    const int fd =
        openat(at.directory, at.name, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0) {
        return errno;
    }
    const int error = visit(w, fd, device, depth);
    (void)close(fd);
    return error;
}

/* NOLINTNEXTLINE(misc-no-recursion): DEPTH_MAX limits it */
static int visit_entries(struct owners_walk *w, DIR *directory, dev_t device,
                         int depth)
{
    const size_t size = w->path.size;
    for (;;) {
        errno = 0;
        const struct dirent *entry = readdir(directory);
        if (entry == NULL) {
            return errno;
        }
        const char *name = entry->d_name;
        if (strcmp(name, ".") == 0 || strcmp(name, "..") == 0) {
            continue;
        }
        buf_printf(&w->path, "%s%s", size > 0 ? "/" : "", name);
        const int error = visit_entry(w, (struct place){dirfd(directory), name},
                                      device, depth + 1);
        if (error != 0 && !has_vanished(error)) {
            return error;
        }
        w->path.size = size;
    }
}

/* NOLINTNEXTLINE(misc-no-recursion): DEPTH_MAX limits it */
static int visit(struct owners_walk *w, int fd, dev_t device, int depth)
{
    struct owned_file f = {.path = depth > 0 ? buf_text(&w->path) : ".",
                           .fd = fd};
    if (fstat(fd, &f.attr) != 0) {
        return errno;
    }
    if (depth > 0 && f.attr.st_dev != device) {
        return 0;
    }
    (void)snprintf(f.handle, sizeof f.handle, "/proc/self/fd/%d", fd);
    f.shown[ACCOUNT_USER] = f.attr.st_uid;
    f.shown[ACCOUNT_GROUP] = f.attr.st_gid;
    int error = depth < DEPTH_MAX ? w->visit(w, &f) : ENAMETOOLONG;
    if (error != 0 || !S_ISDIR(f.attr.st_mode)) {
        return error;
    }
    DIR *directory = opendir(f.handle);
    if (directory == NULL) {
        return errno;
    }
    error = visit_entries(w, directory, f.attr.st_dev, depth);
    (void)closedir(directory);
    return error;
}

int owners_open(const char *top)
{
    struct safe_path found;
    struct fault why;
    if (safe_path_walk(top, SAFE_PATH_FOR_FILES, &found, &why) != ST_OK) {
        errno = ELOOP;
        return -1;
    }
    if (found.rest[0] != '\0') {
        (void)close(found.directory);
        errno = found.error != 0 ? found.error : ENOTDIR;
        return -1;
    }
    return found.directory;
}

int owners_walk(struct owners_walk *w)
{
    buf_clear(&w->path);
    /* Without /proc, every file would seem to have vanished. */
    if (access("/proc/self/fd", X_OK) != 0) {
        return ENOSYS;
    }
    const int fd = owners_open(w->top);
    if (fd < 0) {
        return errno;
    }
    const int error = visit(w, fd, 0, 0);
    (void)close(fd);
    return error;
}

/* --- what the mount says about owners --- */

int owned_file_stored(const struct owned_file *f, uint32_t ret[ACCOUNT_KINDS])
{
    char text[32];
    uint64_t user, group;
    if (!S_ISREG(f->attr.st_mode) && !S_ISDIR(f->attr.st_mode)) {
        return ENODATA;
    }
    const ssize_t size =
        getxattr(f->handle, FS_STORED_OWNER_NAME, text, sizeof text - 1);
    if (size < 0) {
        return errno;
    }
    text[size] = '\0';
    char *rest = text;
    const char *first = strsep(&rest, ":");
    if (rest == NULL || !text_number(bytes_of(first), 10, UINT32_MAX, &user) ||
        !text_number(bytes_of(rest), 10, UINT32_MAX, &group)) {
        return EPROTO;
    }
    ret[ACCOUNT_USER] = (uint32_t)user;
    ret[ACCOUNT_GROUP] = (uint32_t)group;
    return 0;
}

/* Returns ENODATA if the directory lacks the attribute. */
static int read_form(int fd, const char *name, enum share_owners *ret)
{
    char handle[32], value[16] = "";
    (void)snprintf(handle, sizeof handle, "/proc/self/fd/%d", fd);
    if (getxattr(handle, name, value, sizeof value - 1) < 0) {
        return errno == EOPNOTSUPP ? ENODATA : errno;
    }
    *ret =
        strcmp(value, FS_OWNERS_NUMBERS) == 0 ? OWNERS_NUMBERS : OWNERS_NAMES;
    return 0;
}

int owners_read_mark(int fd, enum share_owners *ret)
{
    return read_form(fd, FS_OWNERS_NAME, ret);
}

int owners_read_default(int fd, enum share_owners *ret)
{
    *ret = OWNERS_NUMBERS; /* before 0.12.0 */
    const int error = read_form(fd, FS_DEFAULT_OWNERS_NAME, ret);
    return error == ENODATA ? 0 : error;
}

int owners_read_inherited(int fd, enum share_owners *ret)
{
    struct stat below, above;
    int error = fstat(fd, &below) != 0 ? errno : ENODATA;
    int at = fd;
    while (error == ENODATA) {
        const int parent = openat(at, "..", O_PATH | O_DIRECTORY | O_CLOEXEC);
        error = parent < 0 || fstat(parent, &above) != 0 ? errno : ENODATA;
        if (at != fd) {
            (void)close(at);
        }
        at = parent;
        if (parent < 0 || error != ENODATA || above.st_dev != below.st_dev ||
            above.st_ino == below.st_ino) {
            break;
        }
        error = owners_read_mark(at, ret);
        below = above;
    }
    if (at >= 0 && at != fd) {
        (void)close(at);
    }
    return error;
}

bool owners_read(const char *source, enum share_owners *ret)
{
    const int fd = owners_open(source);
    if (fd < 0) {
        return false;
    }
    int error = owners_read_mark(fd, ret);
    error = error == ENODATA ? owners_read_inherited(fd, ret) : error;
    error = error == ENODATA ? owners_read_default(fd, ret) : error;
    (void)close(fd);
    return error == 0;
}

/* --- texts --- */

void owners_put_account(struct buf *to, enum account_kind kind, uint32_t id)
{
    const struct passwd *user = kind == ACCOUNT_USER ? getpwuid(id) : NULL;
    const struct group *group = kind == ACCOUNT_GROUP ? getgrgid(id) : NULL;
    if (user != NULL || group != NULL) {
        quote_put(to, bytes_of(user != NULL ? user->pw_name : group->gr_name),
                  QUOTE_LINE);
    } else {
        buf_printf(to, "%" PRIu32, id);
    }
}

void owners_put_path(struct buf *to, const char *top, const char *path)
{
    scoped_buf full = {0}, word = {0};
    const bool is_top = path[0] == '\0' || strcmp(path, ".") == 0;
    buf_printf(&full, "%s%s%s", top, is_top ? "" : "/", is_top ? "" : path);
    quote_shell_word(&word, buf_text(&full));
    quote_put(to, buf_bytes(&word), QUOTE_LINE);
}
