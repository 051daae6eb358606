/* Step N has the files N.new, which exists until the step is performed, and
 * N.old, which exists until the step is undone. The file `steps` appears after
 * all of them are prepared, and is deleted before any of them. */

#include "cmd/deploy/agent/journal.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "cmd/deploy/tree.h"
#include "lib/base/dir.h"
#include "lib/base/file.h"
#include "lib/base/safe_path.h"

#define STEPS      "steps"
#define OPEN_FLAGS (O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC)

struct protection {
    uint32_t mode, uid, gid;
};

/* The file `steps` is an array of these. Only this machine reads it. */
struct step {
    uint32_t action;
    struct protection old, new;
    char path[RELEASE_PATH_MAX + 4];
};

/* A step, with the directories and names that it works on. */
struct place {
    const struct step *step;
    int work, parent;
    const char *name;
    char old[32], new[32];
};

static int result_of(int returned)
{
    return returned == 0 ? 0 : errno;
}

static bool exists(int at, const char *name)
{
    struct stat s;
    return fstatat(at, name, &s, AT_SYMLINK_NOFOLLOW) == 0;
}

/* The parent is -1 if it cannot be opened, and errno is then set. */
static struct place open_place(const struct journal *j, const struct step *s,
                               size_t number)
{
    struct place p = {
        .step = s, .work = j->work, .name = safe_path_last(s->path)};
    (void)snprintf(p.old, sizeof p.old, "%zu.old", number);
    (void)snprintf(p.new, sizeof p.new, "%zu.new", number);
    p.parent = tree_open_parent(j->top, s->path);
    return p;
}

static void close_place(const struct place *p)
{
    if (p->parent >= 0) {
        (void)close(p->parent);
    }
}

/* --- single steps; these functions return 0 or an errno --- */

static int protect_directory(const struct place *p, struct protection to)
{
    const struct release_file f = {.path = p->name,
                                   .mode = S_IFDIR | (to.mode & 07777),
                                   .is_local = true,
                                   .uid = to.uid,
                                   .gid = to.gid};
    return tree_protect(p->parent, &f, TREE_EXISTING);
}

static int prepare_file(int work, const char *name, struct release_file f)
{
    f.path = name;
    const int error = tree_create_file(work, &f);
    return error == 0 ? tree_protect(work, &f, TREE_NEW) : error;
}

static int perform(const struct place *p)
{
    int error = 0;
    switch ((enum journal_action)p->step->action) {
    case JOURNAL_ADD:
        return exists(p->parent, p->name)
                   ? EEXIST
                   : result_of(renameat(p->work, p->new, p->parent, p->name));
    case JOURNAL_REPLACE:
        return result_of(renameat(p->work, p->new, p->parent, p->name));
    case JOURNAL_REMOVE:
        error = result_of(S_ISDIR(p->step->old.mode)
                              ? unlinkat(p->parent, p->name, AT_REMOVEDIR)
                              : renameat(p->parent, p->name, p->work, p->old));
        return error == ENOTEMPTY || error == ENOENT ? 0 : error;
    case JOURNAL_PROTECT:
        return protect_directory(p, p->step->new);
    }
    return EINVAL;
}

static int restore(const struct place *p)
{
    (void)utimensat(p->work, p->old, NULL, AT_SYMLINK_NOFOLLOW);
    const int error = result_of(renameat(p->work, p->old, p->parent, p->name));
    if (error == 0 && S_ISDIR(p->step->old.mode)) {
        return protect_directory(p, p->step->old);
    }
    return error;
}

/* This may be repeated, and may meet a step that was never performed. */
static int undo(const struct place *p)
{
    const struct step *s = p->step;
    int error = 0;
    if (exists(p->work, p->new)) {
        return 0;
    }
    if (s->action == JOURNAL_ADD) {
        error = result_of(unlinkat(p->parent, p->name,
                                   S_ISDIR(s->new.mode) ? AT_REMOVEDIR : 0));
        error = error == EISDIR || error == ENOTEMPTY ? 0 : error;
    } else if (s->action == JOURNAL_PROTECT) {
        error = protect_directory(p, s->old);
    } else if (!S_ISDIR(s->old.mode) || !exists(p->parent, p->name)) {
        error = restore(p);
    }
    return error == ENOENT || error == ENOTDIR ? 0 : error;
}

static int sync_parent(const struct place *p)
{
    return tree_sync(p->parent);
}

/* --- the journal --- */

/* Calls `each` for every step. Only perform() needs the step's directory to
 * exist. */
static enum status each_step(const struct journal *j,
                             int (*each)(const struct place *p),
                             struct fault *reterr)
{
    struct step *all = (void *)j->steps.data;
    enum status st = ST_OK;
    for (size_t n = 0; n < j->count && (st == ST_OK || each == undo); n++) {
        const size_t at = each == undo ? j->count - 1 - n : n;
        all[at].path[RELEASE_PATH_MAX] = '\0';
        const struct place p = open_place(j, &all[at], at);
        int error = p.parent >= 0 ? each(&p) : errno;
        if (p.parent < 0 && each != perform &&
            (error == ENOENT || error == ENOTDIR)) {
            error = 0;
        }
        close_place(&p);
        if (error != 0) {
            st = fault_sys(reterr, error, "cannot %s '%.200s'",
                           each == undo ? "restore" : "install", all[at].path);
        }
    }
    return st;
}

/* Returns -1 unless the journal exists and belongs to this user. For a user
 * other than root, the owner of `top` counts too: a filesystem may map all
 * owners to one. */
static int open_work(const struct journal *j)
{
    struct stat s, top;
    const uid_t mapped =
        geteuid() != 0 && fstat(j->top, &top) == 0 ? top.st_uid : geteuid();
    const int fd = openat(j->home, j->name, OPEN_FLAGS | O_DIRECTORY);
    if (fd >= 0 &&
        (fstat(fd, &s) != 0 || (s.st_uid != geteuid() && s.st_uid != mapped) ||
         (s.st_mode & 022) != 0)) {
        (void)close(fd);
        errno = EEXIST;
        return -1;
    }
    return fd;
}

enum status journal_verify(struct journal *j, enum journal_action action,
                           const struct release_file *f, struct fault *reterr)
{
    /* A directory that is still missing is verified as a step of its own. */
    const int parent =
        action != JOURNAL_PROTECT ? tree_open_parent(j->top, f->path) : -1;
    if (parent < 0) {
        return ST_OK;
    }
    const char *why =
        file_rename_obstacle(j->top, parent, safe_path_last(f->path));
    (void)close(parent);
    return why == NULL ? ST_OK
                       : fault_set(reterr, ST_INVALID,
                                   "cannot change '%.200s': %s", f->path, why);
}

enum status journal_begin(struct journal *j, struct fault *reterr)
{
    *j = (struct journal){.top = j->top, .home = j->home, .name = j->name};
    j->work = mkdirat(j->home, j->name, 0700) == 0 ? open_work(j) : -1;
    return j->work >= 0
               ? ST_OK
               : fault_sys(reterr, errno, "cannot create '%s'", j->name);
}

enum status journal_prepare(struct journal *j, enum journal_action action,
                            const struct release_file *f, struct fault *reterr)
{
    struct step step = {.action = action, .new = {f->mode, f->uid, f->gid}};
    struct stat s = {0};
    (void)snprintf(step.path, sizeof step.path, "%s", f->path);
    const struct place p = open_place(j, &step, j->count++);
    int error =
        action == JOURNAL_ADD ? 0
        : p.parent < 0
            ? errno
            : result_of(fstatat(p.parent, p.name, &s, AT_SYMLINK_NOFOLLOW));
    step.old = (struct protection){s.st_mode, s.st_uid, s.st_gid};
    if (error == 0 && action == JOURNAL_REPLACE) {
        error = result_of(linkat(p.parent, p.name, p.work, p.old, 0));
    }
    if (error == 0 && (action == JOURNAL_ADD || action == JOURNAL_REPLACE)) {
        error = prepare_file(p.work, p.new, *f);
    } else if (error == 0 && action == JOURNAL_PROTECT) {
        step.new.mode |= s.st_mode & 07000;
    } else if (error == 0 && S_ISDIR(s.st_mode)) {
        /* Only rmdir() tests atomically that a directory is empty. So reserve
         * another directory for the way back. */
        error = prepare_file(p.work, p.old, *f);
    }
    close_place(&p);
    buf_append(&j->steps, (struct bytes){(const void *)&step, sizeof step});
    return error == 0
               ? ST_OK
               : fault_sys(reterr, error, "cannot install '%.200s'", f->path);
}

enum status journal_apply(struct journal *j, struct fault *reterr)
{
    int error = file_create(j->work, "draft", buf_bytes(&j->steps), NULL);
    if (error == 0 && (fsync(j->work) != 0 ||
                       renameat(j->work, "draft", j->work, STEPS) != 0 ||
                       fsync(j->work) != 0)) {
        error = errno;
    }
    if (error != 0 || (error = tree_sync(j->home)) != 0) {
        return fault_sys(reterr, error, "cannot write to '%s'", j->name);
    }
    const enum status st = each_step(j, perform, reterr);
    return st == ST_OK ? each_step(j, sync_parent, reterr) : st;
}

void journal_end(struct journal *j)
{
    if (j->work >= 0) {
        (void)close(j->work);
    }
    buf_fini(&j->steps);
}

enum status journal_undo(const struct journal *j, struct fault *reterr)
{
    struct journal found = {.top = j->top, .work = open_work(j)};
    const int fd = found.work >= 0 ? openat(found.work, STEPS, OPEN_FLAGS) : -1;
    const int error =
        fd >= 0 ? file_read_rest(fd, &found.steps, RELEASE_BYTES_MAX) : errno;
    enum status st =
        error == 0 || error == ENOENT || error == EEXIST
            ? ST_OK
            : fault_sys(reterr, error, "cannot read '%s'", j->name);
    found.count = found.steps.size / sizeof(struct step);
    st = st == ST_OK ? each_step(&found, undo, reterr) : st;
    st = st == ST_OK ? each_step(&found, sync_parent, reterr) : st;
    if (fd >= 0) {
        (void)close(fd);
    }
    journal_end(&found);
    return st == ST_OK ? journal_discard(j, reterr) : st;
}

enum status journal_discard(const struct journal *j, struct fault *reterr)
{
    const int work = open_work(j);
    if (work < 0) {
        return ST_OK;
    }
    const int error =
        unlinkat(work, STEPS, 0) == 0 ? result_of(fsync(work)) : errno;
    (void)close(work);
    if (error != 0 && error != ENOENT) {
        return fault_sys(reterr, error, "cannot delete '%s'", j->name);
    }
    (void)tree_remove(j->home, j->name);
    return ST_OK;
}
