#include "cmd/discovery/render_target.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cmd/service/shell_command.h"
#include "lib/base/file.h"
#include "lib/base/json.h"
#include "lib/base/safe_path.h"
#include "lib/base/text.h"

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

/* Reads the file if it exists, and notes its access. Returns 0 or an errno. */
static int read_file(const struct update *u, struct buf *to, size_t size_max)
{
    struct target *t = u->target;
    const int fd = openat(u->directory, u->name,
                          O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    if (fd < 0) {
        return errno;
    }
    arena_fini(&t->arena);
    t->access = (struct file_access){0};
    int error = file_access_read(fd, &t->arena, &t->access);
    error = error == 0 ? file_read_rest(fd, to, size_max) : error;
    (void)close(fd);
    return error;
}

/* Whether all users may enter the directory, and those above it. */
static bool all_may_enter(int directory)
{
    char path[PATH_MAX];
    struct stat s;
    if (!safe_path_of(directory, path)) {
        return true;
    }
    for (; path[0] == '/'; *strrchr(path, '/') = '\0') {
        if (stat(path, &s) == 0 && (s.st_mode & S_IXOTH) == 0) {
            return false;
        }
    }
    return true;
}

/* A deleted file comes back with its last mode. `mode` is 0 if it had none. */
static enum target_readers readers_of(const struct update *u, mode_t mode)
{
    const bool is_restricted = mode != 0 && (mode & S_IROTH) == 0;
    return is_restricted || !all_may_enter(u->directory) ? TARGET_PRIVATE
           : mode != 0                                   ? TARGET_PUBLIC
                                                         : TARGET_NEW;
}

static enum status write_new(const struct update *u, struct bytes contents,
                             struct fault *reterr)
{
    const struct file_access *access = &u->target->access;
    scoped_buf start = {0};
    const int error = read_file(u, &start, 0);
    const struct file_access own = {
        .mode = 0600, .uid = geteuid(), .gid = getegid()};
    if (u->target->is_private &&
        readers_of(u, access->mode) != TARGET_PRIVATE) {
        access = &own;
    }
    errno = error != 0 && error != ENOENT
                ? error
                : file_create(u->directory, u->new_name, contents,
                              access->mode != 0 ? access : NULL);
    return errno == 0 ? ST_OK : cannot_write(u, reterr);
}

static enum status replace(const struct update *u, struct bytes contents,
                           struct fault *reterr)
{
    const enum status st = write_new(u, contents, reterr);
    if (st == ST_OK &&
        renameat(u->directory, u->new_name, u->directory, u->name) != 0) {
        return cannot_write(u, reterr);
    }
    (void)fsync(u->directory);
    return st;
}

static enum status save_old(const struct update *u, struct fault *reterr)
{
    scoped_buf old = {0}, line = {0};
    int error = read_file(u, &old, SIZE_MAX);
    buf_puts(&line, "#");
    base64_put(&line, buf_bytes(&old));
    buf_puts(&line, "\n");
    (void)lseek(u->lock, 0, SEEK_SET);
    error = error == 0 ? file_write_all(u->lock, buf_bytes(&line)) : error;
    errno = error;
    return error == 0 && fsync(u->lock) == 0 ? ST_OK : cannot_write(u, reterr);
}

/* Restores the file if save_old() has saved all of it. A reload stays due. */
static enum status go_back(const struct update *u, struct fault *reterr)
{
    scoped_buf old = {0}, line = {0};
    /* 0.5.0 kept a hard link. */
    (void)renameat(u->directory, u->old_name, u->directory, u->name);
    (void)unlinkat(u->directory, u->old_name, 0);
    (void)lseek(u->lock, 0, SEEK_SET);
    errno = file_read_rest(u->lock, &line, SIZE_MAX);
    enum status st = errno == 0 ? ST_OK : cannot_write(u, reterr);
    if (line.size > 1 && line.data[line.size - 1] == '\n') {
        st = base64_read(&old, (struct bytes){line.data + 1, line.size - 2},
                         reterr);
        st = st == ST_OK ? replace(u, buf_bytes(&old), reterr) : st;
    }
    return st == ST_OK && ftruncate(u->lock, 1) != 0 ? cannot_write(u, reterr)
                                                     : st;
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
    return lseek(fd, 0, SEEK_END) > 0 ? go_back(u, reterr) : ST_OK;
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

enum target_readers target_readers(const struct target *t)
{
    struct target copy = *t;
    struct update u = {.target = &copy, .directory = -1, .lock = -1};
    /* If the path does not resolve, the update will fail too. */
    const enum target_readers readers =
        resolve(&u, NULL) != ST_OK
            ? TARGET_NEW
            : readers_of(&u,
                         u.old.st_mode != 0 ? u.old.st_mode : t->access.mode);
    end(&u);
    return readers;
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
    scoped_buf found = {0};
    return read_file(u, &found, contents.size) == 0 &&
           bytes_equal(buf_bytes(&found), contents);
}

bool target_is_lost(struct target *t)
{
    struct update u = {.target = t, .directory = -1, .lock = -1};
    const struct stat *s = &t->verified;
    bool is_lost =
        t->has_good && (resolve(&u, NULL) != ST_OK || u.old.st_mode == 0);
    if (t->has_good && !is_lost &&
        (u.old.st_ino != s->st_ino || u.old.st_size != s->st_size ||
         u.old.st_ctime != s->st_ctime ||
         u.old.st_ctim.tv_nsec != s->st_ctim.tv_nsec)) {
        is_lost = !has_contents(&u, buf_bytes(&t->good));
        t->verified = is_lost ? (struct stat){0} : u.old;
    }
    end(&u);
    return is_lost;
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
                                        .unlinks_candidate = true,
                                        .directory = old},
                      reterr);
}

static enum status install(struct update *u, struct bytes contents,
                           struct fault *reterr)
{
    struct command check = {.name = "--check", .text = u->target->check};
    const bool exists = u->old.st_mode != 0, was_due = is_reload_due(u);
    const bool has_check = check.text[0] != '\0';
    const bool checks_unseen = has_check && exists && command_may_mount();
    const char *why = file_rename_obstacle(u->directory, u->directory, u->name);
    enum status st = ST_OK;
    if (why != NULL) {
        st = fault_set(reterr, ST_INVALID, "cannot write %s: %s",
                       u->target->path, why);
    } else if (checks_unseen) {
        st = write_new(u, contents, reterr);
        st = st == ST_OK ? check_unseen(u, reterr) : st;
    } else if (has_check && exists) {
        st = save_old(u, reterr);
    }
    if (st == ST_OK && !is_reload_due(u) && ftruncate(u->lock, 1) != 0) {
        st = cannot_write(u, reterr);
    }
    st = st == ST_OK ? replace(u, contents, reterr) : st;
    if (st == ST_OK && has_check && !checks_unseen &&
        (st = target_run(u->target, &check, reterr)) != ST_OK) {
        if (!exists) {
            (void)unlinkat(u->directory, u->name, 0);
        } else if (go_back(u, reterr) != ST_OK) {
            return st; /* the next update retries that */
        }
    }
    (void)!ftruncate(u->lock, st == ST_OK || was_due);
    return st;
}

static enum status reload(const struct update *u, struct fault *reterr)
{
    struct command c = {.name = "--reload", .text = u->target->reload};
    const enum status st =
        c.text[0] != '\0' ? target_run(u->target, &c, reterr) : ST_OK;
    u->target->allowed_ns = loop_now_ns() + u->target->interval_ns;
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
    }
    if (st == ST_OK && (!t->has_good || contents.data != t->good.data)) {
        buf_clear(&t->good);
        buf_append(&t->good, contents);
        t->has_good = true;
    }
    if (st == ST_OK) {
        const bool is_due = *ret_changed && is_reload_due(&u);
        t->owes_reload = is_due && loop_now_ns() < t->allowed_ns;
        st = is_due && !t->owes_reload ? reload(&u, reterr) : ST_OK;
    }
    end(&u);
    return st;
}
