#include "cmd/discovery/target.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cmd/deploy/command.h"
#include "lib/base/file.h"
#include "lib/base/safe_path.h"

struct update {
    struct target *target;
    char path[PATH_MAX]; /* of the file, without symbolic links */
    const char *name;
    char lock_name[NAME_MAX + 1], new_name[NAME_MAX + 1],
        old_name[NAME_MAX + 1];
    int directory, lock;
    struct stat old; /* st_mode is 0 if the file does not exist */
};

enum status target_run(struct target *t, struct command *c,
                       struct fault *reterr)
{
    const int64_t until_ns = loop_now_ns() + t->command_ms * MS_NS;
    const enum status st = command_start(c, t->service->loop, reterr);
    if (st != ST_OK) {
        return st;
    }
    while (!command_has_ended(c) && loop_now_ns() < until_ns) {
        service_wait(t->service, until_ns);
    }
    return command_finish(c, reterr);
}

static enum status cannot_write(const struct update *u, struct fault *reterr)
{
    return fault_sys(reterr, errno, "cannot write %s", u->target->path);
}

/* --- beginning and ending an update --- */

/* Finds the file that the path leads to, or else where it is to be created. */
static enum status resolve(struct update *u, struct fault *reterr)
{
    const char *path = u->target->path;
    char real[PATH_MAX];
    int fd;
    if (safe_path_open(path, O_PATH, 0, &fd, NULL) == ST_OK) {
        path = safe_path_of(fd, real) ? real : path;
        (void)close(fd);
    }
    const enum status st = safe_path_open_parent(path, &fd, reterr);
    if (st != ST_OK) {
        return st;
    }
    u->directory = openat(fd, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    (void)close(fd);
    (void)snprintf(u->path, sizeof u->path, "%s", path);
    u->name = safe_path_last(u->path);
    if (u->directory < 0) {
        return cannot_write(u, reterr);
    }
    const size_t size = sizeof u->lock_name;
    if ((size_t)snprintf(u->lock_name, size, ".%s.keelfs-lock", u->name) >=
        size) {
        errno = ENAMETOOLONG;
        return cannot_write(u, reterr);
    }
    (void)snprintf(u->new_name, size, ".%s.keelfs-new", u->name);
    (void)snprintf(u->old_name, size, ".%s.keelfs-old", u->name);
    if (fstatat(u->directory, u->name, &u->old, AT_SYMLINK_NOFOLLOW) != 0) {
        return errno == ENOENT && u->name[0] != '\0' ? ST_OK
                                                     : cannot_write(u, reterr);
    }
    return S_ISREG(u->old.st_mode)
               ? ST_OK
               : fault_set(reterr, ST_INVALID, "%s is not a regular file",
                           u->target->path);
}

static bool was_interrupted(const struct update *u)
{
    return faccessat(u->directory, u->lock_name, F_OK, 0) == 0;
}

static void go_back(const struct update *u)
{
    (void)renameat(u->directory, u->old_name, u->directory, u->name);
    (void)unlinkat(u->directory, u->old_name, 0); /* if both are one inode */
}

static enum status lock(struct update *u, struct fault *reterr)
{
    struct stat s;
    const int fd =
        openat(u->directory, u->lock_name,
               O_RDWR | O_CREAT | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC, 0600);
    if (fd < 0) {
        return cannot_write(u, reterr);
    }
    if (flock(fd, LOCK_EX | LOCK_NB) != 0 || fstat(fd, &s) != 0 ||
        s.st_nlink != 1 || s.st_uid != geteuid()) {
        (void)close(fd);
        return fault_set(reterr, ST_INVALID,
                         "another process or user is updating %s: it holds %s",
                         u->target->path, u->lock_name);
    }
    u->lock = fd;
    if (lseek(fd, 0, SEEK_END) > 0) {
        go_back(u);
    }
    return ST_OK;
}

static bool is_reload_due(const struct update *u)
{
    return lseek(u->lock, 0, SEEK_END) > 0;
}

static void end(const struct update *u)
{
    if (u->lock >= 0) {
        (void)unlinkat(u->directory, u->new_name, 0);
        if (!is_reload_due(u)) {
            (void)unlinkat(u->directory, u->lock_name, 0);
        }
        (void)close(u->lock);
    }
    if (u->directory >= 0) {
        (void)close(u->directory);
    }
}

enum status target_prepare(struct target *t, struct fault *reterr)
{
    struct update u = {.target = t, .directory = -1, .lock = -1};
    enum status st = resolve(&u, reterr);
    if (st == ST_OK && was_interrupted(&u)) {
        st = lock(&u, reterr);
    }
    end(&u);
    return st;
}

/* --- replacing the file --- */

static bool has_contents(const struct update *u, struct bytes contents)
{
    struct buf found = {0};
    const int fd = openat(u->directory, u->name,
                          O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    const bool is_equal = fd >= 0 &&
                          file_read_rest(fd, &found, contents.size) == 0 &&
                          bytes_equal(buf_bytes(&found), contents);
    if (fd >= 0) {
        (void)close(fd);
    }
    buf_fini(&found);
    return is_equal;
}

/* Gives the new file the old one's owner and mode. If the user may not keep the
 * group, the user's own group gets no more than others do. */
static bool copy_access(int fd, const struct stat *old)
{
    const mode_t mode = old->st_mode & 0777;
    if (fchown(fd, old->st_uid, old->st_gid) == 0) {
        return fchmod(fd, mode) == 0;
    }
    return errno == EPERM && old->st_uid == geteuid() &&
           fchmod(fd, mode & (0707 | mode << 3)) == 0;
}

static enum status write_new(const struct update *u, struct bytes contents,
                             struct fault *reterr)
{
    const bool exists = u->old.st_mode != 0;
    (void)unlinkat(u->directory, u->new_name, 0);
    const int fd =
        openat(u->directory, u->new_name,
               O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, exists ? 0600 : 0666);
    if (fd < 0) {
        return cannot_write(u, reterr);
    }
    const int error = file_write_all(fd, contents);
    errno = error;
    const bool is_written =
        error == 0 && (!exists || copy_access(fd, &u->old)) && fsync(fd) == 0;
    const enum status st = is_written ? ST_OK : cannot_write(u, reterr);
    (void)close(fd);
    return st;
}

/* Runs the check in a mount namespace that has the new file in its place. */
static enum status check_unseen(const struct update *u, struct fault *reterr)
{
    char directory[PATH_MAX], old[2 * PATH_MAX], new[2 * PATH_MAX];
    if (!safe_path_of(u->directory, directory)) {
        return cannot_write(u, reterr);
    }
    (void)snprintf(old, sizeof old, "%s/%s", directory, u->name);
    (void)snprintf(new, sizeof new, "%s/%s", directory, u->new_name);
    return target_run(u->target,
                      &(struct command){.name = "--check",
                                        .text = u->target->check,
                                        .candidate = new,
                                        .directory = old},
                      reterr);
}

static enum status check_in_place(const struct update *u, struct fault *reterr)
{
    const enum status st = target_run(
        u->target,
        &(struct command){.name = "--check", .text = u->target->check}, reterr);
    if (st == ST_OK) {
        (void)unlinkat(u->directory, u->old_name, 0);
    } else if (u->old.st_mode != 0) {
        go_back(u);
    } else {
        (void)unlinkat(u->directory, u->name, 0);
    }
    return st;
}

static enum status install(struct update *u, struct bytes contents,
                           struct fault *reterr)
{
    const bool exists = u->old.st_mode != 0, was_due = is_reload_due(u);
    const bool has_check = u->target->check[0] != '\0';
    const bool checks_unseen = has_check && exists && command_may_mount();
    const bool checks_in_place = has_check && !checks_unseen;
    enum status st = write_new(u, contents, reterr);
    if (st == ST_OK && checks_unseen) {
        st = check_unseen(u, reterr);
    }
    if (st != ST_OK) {
        return st;
    }
    (void)unlinkat(u->directory, u->old_name, 0);
    if (ftruncate(u->lock, 1) != 0 ||
        (checks_in_place && exists &&
         linkat(u->directory, u->name, u->directory, u->old_name, 0) != 0) ||
        renameat(u->directory, u->new_name, u->directory, u->name) != 0) {
        st = cannot_write(u, reterr);
        go_back(u);
    } else if (checks_in_place) {
        st = check_in_place(u, reterr);
    }
    if (st != ST_OK && !was_due) {
        (void)!ftruncate(u->lock, 0);
    }
    (void)fsync(u->directory);
    return st;
}

static enum status reload(const struct update *u, struct fault *reterr)
{
    struct command c = {.name = "--reload", .text = u->target->reload};
    const enum status st =
        c.text[0] != '\0' ? target_run(u->target, &c, reterr) : ST_OK;
    if (st == ST_OK) {
        (void)!ftruncate(u->lock, 0);
    }
    return st;
}

enum status target_update(struct target *t, struct bytes contents,
                          bool *ret_changed, struct fault *reterr)
{
    struct update u = {.target = t, .directory = -1, .lock = -1};
    enum status st = resolve(&u, reterr);
    *ret_changed =
        st == ST_OK && (was_interrupted(&u) || !has_contents(&u, contents));
    if (*ret_changed) {
        st = lock(&u, reterr);
        if (st == ST_OK && !has_contents(&u, contents)) {
            st = install(&u, contents, reterr);
        }
        if (st == ST_OK && is_reload_due(&u)) {
            st = reload(&u, reterr);
        }
    }
    end(&u);
    return st;
}
