/* Step N has the files N.new and N.old. The file `steps` appears after all of
 * them are prepared, and is deleted before any of them. */

#include "cmd/deploy/agent/journal.h"

#include <fcntl.h>
#include <stdio.h>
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
    enum installer_action action;
    struct protection old, new;
    char path[RELEASE_PATH_MAX + 4];
};

/* --- single steps; the functions that return an int return 0 or an errno ---
 */

static int protect(const struct installer_step *p,
                   enum installer_version version)
{
    const struct step *s = p->arg;
    const struct protection to = version == INSTALLER_OLD ? s->old : s->new;
    const struct release_file f = {.path = p->path.name,
                                   .mode = S_IFDIR | (to.mode & 07777),
                                   .is_local = true,
                                   .uid = to.uid,
                                   .gid = to.gid};
    return tree_protect(p->path.directory, &f, TREE_EXISTING);
}

/* The caller closes the path. */
static struct installer_step open_step(const struct journal *j,
                                       const struct step *s, size_t number)
{
    struct installer_step p = {
        .action = s->action,
        .is_directory =
            S_ISDIR(s->action == INSTALLER_ADD ? s->new.mode : s->old.mode),
        .stage = j->stage,
        .protect = protect,
        .arg = s};
    (void)snprintf(p.old, sizeof p.old, "%zu.old", number);
    (void)snprintf(p.new, sizeof p.new, "%zu.new", number);
    p.path =
        (struct place){tree_open_parent(j->homes.inside.directory, s->path),
                       safe_path_last(s->path)};
    return p;
}

static int prepare_file(int stage, const char *name, struct release_file f)
{
    f.path = name;
    const int error = tree_create_file(stage, &f);
    return error == 0 ? tree_protect(stage, &f, TREE_NEW) : error;
}

static int perform(const struct installer_step *p)
{
    const int error = installer_apply(p);
    const bool is_settled = p->action == INSTALLER_REMOVE &&
                            (error == ENOTEMPTY || error == ENOENT);
    return is_settled ? 0 : error;
}

static int undo(const struct installer_step *p)
{
    return installer_take_back(p, NULL);
}

static int sync_parent(const struct installer_step *p)
{
    return dir_sync(p->path.directory);
}

/* --- the journal --- */

/* Calls `each` for every step. Only perform() needs the step's directory to
 * exist. */
static enum status each_step(const struct journal *j,
                             int (*each)(const struct installer_step *p),
                             struct fault *reterr)
{
    struct step *all = (void *)j->steps.data;
    enum status st = ST_OK;
    for (size_t n = 0; n < j->count && (st == ST_OK || each == undo); n++) {
        const size_t at = each == undo ? j->count - 1 - n : n;
        all[at].path[RELEASE_PATH_MAX] = '\0';
        struct installer_step p = open_step(j, &all[at], at);
        int error = p.path.directory >= 0 ? each(&p) : errno;
        if (p.path.directory < 0 && each != perform &&
            (error == ENOENT || error == ENOTDIR)) {
            error = 0;
        }
        place_close(&p.path);
        if (error != 0) {
            st = fault_sys(reterr, error, "cannot %s '%.200s'",
                           each == undo ? "restore" : "install", all[at].path);
        }
    }
    return st;
}

enum status journal_verify(struct journal *j, enum installer_action action,
                           const struct release_file *f, struct fault *reterr)
{
    /* A directory that is still missing is verified as a step of its own. */
    const int parent =
        action != INSTALLER_PROTECT
            ? tree_open_parent(j->homes.inside.directory, f->path)
            : -1;
    if (parent < 0) {
        return ST_OK;
    }
    const char *why = file_rename_obstacle(j->homes.inside.directory, parent,
                                           safe_path_last(f->path));
    (void)close(parent);
    return why == NULL ? ST_OK
                       : fault_set(reterr, ST_INVALID,
                                   "cannot change '%.200s': %s", f->path, why);
}

enum status journal_begin(struct journal *j, struct fault *reterr)
{
    j->stage = installer_create_stage(&j->homes);
    return j->stage >= 0 ? ST_OK
                         : fault_sys(reterr, errno, "cannot create '%s'",
                                     j->homes.inside.name);
}

enum status journal_prepare(struct journal *j, enum installer_action action,
                            const struct release_file *f, struct fault *reterr)
{
    struct step step = {.action = action, .new = {f->mode, f->uid, f->gid}};
    struct stat s = {0};
    (void)snprintf(step.path, sizeof step.path, "%s", f->path);
    struct installer_step p = open_step(j, &step, j->count++);
    int error = 0;
    if (action != INSTALLER_ADD &&
        (p.path.directory < 0 || fstatat(p.path.directory, p.path.name, &s,
                                         AT_SYMLINK_NOFOLLOW) != 0)) {
        error = errno;
    }
    step.old = (struct protection){s.st_mode, s.st_uid, s.st_gid};
    if (error == 0 && action == INSTALLER_REPLACE) {
        error = installer_keep_old(&p);
    }
    if (error == 0 &&
        (action == INSTALLER_ADD || action == INSTALLER_REPLACE)) {
        error = prepare_file(p.stage, p.new, *f);
    } else if (error == 0 && action == INSTALLER_PROTECT) {
        step.new.mode |= s.st_mode & 07000;
    } else if (error == 0 && S_ISDIR(s.st_mode)) {
        error = prepare_file(p.stage, p.old, *f);
    }
    place_close(&p.path);
    buf_append(&j->steps, (struct bytes){(const void *)&step, sizeof step});
    return error == 0
               ? ST_OK
               : fault_sys(reterr, error, "cannot install '%.200s'", f->path);
}

enum status journal_apply(struct journal *j, struct fault *reterr)
{
    int error = file_create(j->stage, "draft", buf_bytes(&j->steps), NULL);
    if (error == 0 && (fsync(j->stage) != 0 ||
                       renameat(j->stage, "draft", j->stage, STEPS) != 0 ||
                       fsync(j->stage) != 0)) {
        error = errno;
    }
    if (error != 0) {
        return fault_sys(reterr, error, "cannot write to '%s'",
                         j->homes.inside.name);
    }
    const enum status st = each_step(j, perform, reterr);
    return st == ST_OK ? each_step(j, sync_parent, reterr) : st;
}

void journal_close(struct journal *j)
{
    if (j->stage >= 0) {
        (void)close(j->stage);
    }
    place_close(&j->homes.inside);
    place_close(&j->homes.outside);
    buf_fini(&j->steps);
}

/* Another user's directory is no journal. */
enum status journal_end(struct journal *j, bool undoes, struct fault *reterr)
{
    j->stage = installer_open_stage(&j->homes);
    const int fd = j->stage >= 0 ? openat(j->stage, STEPS, OPEN_FLAGS) : -1;
    int error = fd >= 0 ? 0 : errno;
    if (fd >= 0) {
        error = undoes ? file_read_rest(fd, &j->steps, RELEASE_BYTES_MAX) : 0;
        (void)close(fd);
    }
    if (j->stage < 0 && (error == ENOENT || error == EPERM || !undoes)) {
        return ST_OK;
    }
    if (error != 0 && error != ENOENT) {
        return fault_sys(reterr, error, "cannot read '%s'",
                         j->homes.inside.name);
    }
    j->count = j->steps.size / sizeof(struct step);
    enum status st = each_step(j, undo, reterr);
    st = st == ST_OK ? each_step(j, sync_parent, reterr) : st;
    if (st == ST_OK && error == 0 &&
        (unlinkat(j->stage, STEPS, 0) != 0 || fsync(j->stage) != 0)) {
        st = fault_sys(reterr, errno, "cannot delete '%s'",
                       j->homes.inside.name);
    }
    if (st == ST_OK) {
        installer_remove_stage(&j->homes);
    }
    return st;
}
