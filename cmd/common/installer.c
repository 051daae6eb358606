/* Some filesystems refuse the flags of renameat2() with EINVAL, such as OpenZFS
 * before 2.2. Hard links do their work there. */

#include "cmd/common/installer.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/dir.h"

#define DIRECTORY_FLAGS (O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)

void place_close(struct place *p)
{
    const int error = errno;
    if (p->directory >= 0) {
        (void)close(p->directory);
    }
    p->directory = -1;
    errno = error;
}

static int result_of(int returned)
{
    return returned == 0 ? 0 : errno;
}

static int look(struct place at, struct stat *ret)
{
    return result_of(fstatat(at.directory, at.name, ret, AT_SYMLINK_NOFOLLOW));
}

static int move(struct place from, struct place to, unsigned flags)
{
    return result_of(
        renameat2(from.directory, from.name, to.directory, to.name, flags));
}

static int add_link(struct place from, struct place to)
{
    return result_of(
        linkat(from.directory, from.name, to.directory, to.name, 0));
}

static int remove_path(struct place at, bool is_directory)
{
    return result_of(
        unlinkat(at.directory, at.name, is_directory ? AT_REMOVEDIR : 0));
}

/* --- the stage --- */

/* For a user other than root, the owner of the directory above counts too: a
 * filesystem may map all owners to one. */
static int open_private(struct place at)
{
    struct stat found, above;
    if (at.directory < 0) {
        errno = ENOENT;
        return -1;
    }
    const uid_t self = geteuid();
    const uid_t mapped =
        self != 0 && fstat(at.directory, &above) == 0 ? above.st_uid : self;
    const int fd = openat(at.directory, at.name, DIRECTORY_FLAGS);
    if (fd >= 0 && (fstat(fd, &found) != 0 ||
                    (found.st_uid != self && found.st_uid != mapped) ||
                    (found.st_mode & 022) != 0)) {
        (void)close(fd);
        errno = EPERM;
        return -1;
    }
    return fd;
}

int installer_create_stage(const struct stage_homes *h)
{
    struct place at = h->inside;
    int error = result_of(mkdirat(at.directory, at.name, 0700));
    if (error == 0 && move(at, h->outside, 0) == 0) {
        at = h->outside;
    }
    /* The subdirectories of an immutable directory can still be changed. */
    if (h->outside.directory >= 0 && (at.directory < 0 || error == EPERM)) {
        at = h->outside;
        error = result_of(mkdirat(at.directory, at.name, 0700));
    }
    errno = error == 0 ? dir_sync(at.directory) : error;
    return errno == 0 ? open_private(at) : -1;
}

/* Outside comes first, because the service's account may be able to rename one
 * of root's directories inside. */
int installer_open_stage(const struct stage_homes *h)
{
    const int fd = open_private(h->outside);
    const bool is_absent =
        fd < 0 && (errno == ENOENT || errno == EPERM || errno == ENOTDIR);
    return is_absent && h->inside.directory >= 0 ? open_private(h->inside) : fd;
}

void installer_remove_stage(const struct stage_homes *h)
{
    (void)tree_remove(h->inside.directory, h->inside.name);
    (void)tree_remove(h->outside.directory, h->outside.name);
}

/* --- applying --- */

static int expect(const struct installer_step *s, struct place at,
                  enum installer_version version)
{
    return s->expect != NULL ? s->expect(s, at, version) : 0;
}

/* Fails if the path exists. A directory that appears at the last moment is only
 * replaced while it is empty. */
static int move_to_vacant_path(const struct installer_step *s,
                               struct place from)
{
    struct stat found;
    int error = move(from, s->path, RENAME_NOREPLACE);
    if (error != EINVAL) {
        return error;
    }
    if (look(from, &found) == 0 && S_ISDIR(found.st_mode)) {
        return look(s->path, &found) == 0 ? EEXIST : move(from, s->path, 0);
    }
    error = add_link(from, s->path);
    return error == 0 ? remove_path(from, false) : error;
}

int installer_keep_old(const struct installer_step *s)
{
    return add_link(s->path, (struct place){s->stage, s->old});
}

/* Only what was displaced shows for sure that nobody came in between. */
static int displace(const struct installer_step *s, struct place slot,
                    unsigned flags)
{
    int error = expect(s, s->path, INSTALLER_OLD);
    error = error == 0 ? move(s->path, slot, flags) : error;
    if (error != 0) {
        return error;
    }
    error = expect(s, slot, INSTALLER_OLD);
    if (error != 0) {
        (void)(flags == RENAME_EXCHANGE ? move(slot, s->path, flags)
                                        : move_to_vacant_path(s, slot));
    }
    return error;
}

/* After an exchange, only its contents tell the old file from the new one. */
static int replace(const struct installer_step *s, struct place new)
{
    if (s->expect != NULL) {
        const int error = displace(s, new, RENAME_EXCHANGE);
        if (error != EINVAL) {
            return error;
        }
    }
    int error = installer_keep_old(s);
    error = error == 0 ? result_of(fsync(s->stage)) : error;
    if (error == 0 || error == EEXIST) {
        error = expect(s, s->path, INSTALLER_OLD);
    }
    return error == 0 ? move(new, s->path, 0) : error;
}

int installer_apply(const struct installer_step *s)
{
    const struct place old = {s->stage, s->old}, new = {s->stage, s->new};
    switch (s->action) {
    case INSTALLER_ADD:
        return move_to_vacant_path(s, new);
    case INSTALLER_REPLACE:
        return replace(s, new);
    case INSTALLER_REMOVE:
        return s->is_directory ? remove_path(s->path, true)
                               : displace(s, old, 0);
    case INSTALLER_PROTECT:
        return s->protect(s, INSTALLER_NEW);
    }
    return EINVAL;
}

/* --- taking back --- */

/* A crash may have come between the new file's link and its unlink. */
static int take_away(const struct installer_step *s, struct place new)
{
    struct stat staged, found;
    int error = look(new, &staged);
    if (error == 0 &&
        (look(s->path, &found) != 0 || found.st_ino != staged.st_ino)) {
        return 0;
    }
    if (error == 0 || error == ENOENT) {
        error = expect(s, s->path, INSTALLER_NEW);
    }
    error = error == 0 ? remove_path(s->path, s->is_directory) : error;
    return error == EISDIR ? EAGAIN : error;
}

/* The file's other names must not get a new time. */
static int put_back(const struct installer_step *s, struct place slot,
                    const struct timespec times[2])
{
    struct stat kept;
    int error = look(slot, &kept);
    error = error == 0 ? expect(s, s->path, INSTALLER_NEW) : error;
    if (error != 0) {
        return error;
    }
    if (kept.st_nlink == 1) {
        (void)utimensat(slot.directory, slot.name, times, AT_SYMLINK_NOFOLLOW);
    }
    const bool overwrites = s->action == INSTALLER_REPLACE ||
                            (s->expect == NULL && !s->is_directory);
    return overwrites ? move(slot, s->path, 0) : move_to_vacant_path(s, slot);
}

/* If a crash came just after an exchange, `new` may even have an edit. */
static int take_back_replacement(const struct installer_step *s,
                                 struct place old, struct place new,
                                 const struct timespec times[2])
{
    struct stat staged;
    int error = look(new, &staged);
    if (error == ENOENT) {
        return put_back(s, old, times);
    }
    error = error == 0 ? expect(s, new, INSTALLER_NEW) : error;
    return error == EAGAIN ? put_back(s, new, times) : error;
}

int installer_take_back(const struct installer_step *s,
                        const struct timespec times[2])
{
    const struct place old = {s->stage, s->old}, new = {s->stage, s->new};
    int error = EINVAL;
    switch (s->action) {
    case INSTALLER_ADD:
        error = take_away(s, new);
        break;
    case INSTALLER_REPLACE:
        error = take_back_replacement(s, old, new, times);
        break;
    case INSTALLER_REMOVE:
        error = put_back(s, old, times);
        break;
    case INSTALLER_PROTECT:
        error = s->protect(s, INSTALLER_OLD);
        break;
    }
    const bool has_changed = error == EAGAIN || error == EEXIST ||
                             error == ENOTEMPTY || error == ENOENT ||
                             error == ENOTDIR;
    return has_changed ? 0 : error;
}
