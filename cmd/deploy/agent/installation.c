#include "cmd/deploy/agent/installation.h"

#include <fcntl.h>
#include <grp.h>
#include <inttypes.h>
#include <pwd.h>
#include <stdio.h>
#include <sys/file.h>
#include <unistd.h>

#include "cmd/deploy/agent/release_privacy.h"
#include "cmd/deploy/tree.h"
#include "cmd/local/local_machine.h"
#include "lib/base/dir.h"
#include "lib/base/safe_path.h"
#include "lib/base/text.h"
#include "lib/net/loop.h"
#include "lib/pki/token.h"

#define RECORD_FILE "record"

static const char *const failure_fields[][2] = {
    [FOR_TRIAL] = {"failed-trial", "trial-error"},
    [FOR_STABLE] = {"failed-stable", "stable-error"}};

const char *installation_path(const struct installation *i, const char *release,
                              char ret[PATH_MAX])
{
    return strcmp(release, RELEASE_ORIGINAL) == 0
               ? memcpy(ret, i->original, PATH_MAX)
               : path_join(i->releases, release, ret);
}

/* Opens i->parent again, because a package may have replaced that directory.
 * Everything next to the service's directory is changed relative to it. */
static enum status open_parent(struct installation *i, struct fault *reterr)
{
    if (i->parent >= 0) {
        (void)close(i->parent);
        i->parent = -1;
    }
    return safe_path_open_parent(i->settings->directory, &i->parent, reterr);
}

/* Like `mkdir -p`. It ignores the umask: the service may run as another user.
 * `ret` may be NULL. */
static enum status make_directory(const char *path, int *ret,
                                  struct fault *reterr)
{
    int fd;
    const mode_t mask = umask(0);
    const enum status st = safe_path_open(
        path, O_RDONLY | O_DIRECTORY | O_CREAT, 0755, &fd, reterr);
    (void)umask(mask);
    if (st == ST_OK && ret != NULL) {
        *ret = fd;
    } else if (st == ST_OK) {
        (void)close(fd);
    }
    return st;
}

/* Opens i->releases, and makes it as private as the service's directory was
 * before the agent replaced it. */
static enum status open_releases(struct installation *i, int *ret,
                                 struct fault *reterr)
{
    int fd, model;
    enum status st = open_parent(i, reterr);
    st = st == ST_OK ? make_directory(i->releases, &fd, reterr) : st;
    if (st != ST_OK) {
        return st;
    }
    if (safe_path_open(i->original, O_PATH | O_DIRECTORY, 0, &model, NULL) ==
        ST_OK) {
        st = privacy_copy(model, fd, reterr);
        (void)close(model);
    } else {
        st = privacy_copy(i->parent, fd, reterr);
    }
    if (st == ST_OK && ret != NULL) {
        *ret = fd;
    } else {
        (void)close(fd);
    }
    return st;
}

/* --- the state file --- */

enum status installation_save(const struct installation *i,
                              const struct local_record *record,
                              struct fault *reterr)
{
    scoped_buf text = {0};
    buf_printf(&text, "confirmed: %s\nneeds-reload: %s\n", record->confirmed,
               record->needs_reload ? "yes" : "no");
    buf_printf(&text, "unhealthy: %s\nsingle-file: %s\n", record->unhealthy,
               i->is_file ? "yes" : "no");
    buf_puts(&text, record->is_new ? "new: yes\n" : "");
    for (size_t n = 0; n < count_of(failure_fields); n++) {
        buf_printf(&text, "%s: %s\n%s: %s\n", failure_fields[n][0],
                   record->failures[n].attempt, failure_fields[n][1],
                   record->failures[n].error);
    }
    return file_write(i->settings->state, RECORD_FILE, 0600, buf_bytes(&text),
                      reterr);
}

static bool is_unpacked(const struct installation *i, const char *release)
{
    char path[PATH_MAX];
    return release[0] != '\0' &&
           access(installation_path(i, release, path), F_OK) == 0;
}

/* Reads i->record. If the file is missing or names no unpacked release, the
 * release that the service's symbolic link points to counts as the confirmed
 * (last good) one. */
static void read_record(struct installation *i)
{
    struct local_record *r = &i->record;
    scoped_buf file = {0};
    const struct bytes text =
        file_read(i->settings->state, RECORD_FILE, &file, NULL) == ST_OK
            ? buf_bytes(&file)
            : BYTES_NONE;
    (void)record_release(record_field(text, "confirmed"), r->confirmed);
    record_printable(record_field(text, "unhealthy"), r->unhealthy,
                     sizeof r->unhealthy);
    i->is_file =
        bytes_equal(record_field(text, "single-file"), bytes_of("yes"));
    if (i->has_link ? !is_unpacked(i, r->confirmed) : r->confirmed[0] == '\0') {
        (void)snprintf(r->confirmed, sizeof r->confirmed, "%s",
                       is_unpacked(i, i->linked) ? i->linked
                                                 : RELEASE_ORIGINAL);
    }
    r->is_new = bytes_equal(record_field(text, "new"), bytes_of("yes"));
    r->needs_reload =
        bytes_equal(record_field(text, "needs-reload"), bytes_of("yes"));
    for (size_t n = 0; n < count_of(failure_fields); n++) {
        struct failure *f = &r->failures[n];
        (void)record_id(record_field(text, failure_fields[n][0]), f->attempt,
                        sizeof f->attempt);
        record_printable(record_field(text, failure_fields[n][1]), f->error,
                         sizeof f->error);
    }
}

/* --- switching the service's symbolic link --- */

static bool points_to(const char *link, const char *target)
{
    char found[PATH_MAX];
    return readlink(link, found, sizeof found) == (ssize_t)strlen(target) &&
           memcmp(found, target, strlen(target)) == 0;
}

static void read_link(struct installation *i)
{
    char target[PATH_MAX] = "", path[PATH_MAX];
    const char *directory = i->settings->directory;
    (void)!readlink(directory, target, sizeof target - 1);
    const char *slash = strrchr(target, '/');
    if (strcmp(target, i->original) == 0) {
        (void)snprintf(i->linked, sizeof i->linked, RELEASE_ORIGINAL);
    } else if (slash == NULL ||
               !record_id(bytes_of(slash + 1), i->linked, sizeof i->linked) ||
               strcmp(target, installation_path(i, i->linked, path)) != 0) {
        i->linked[0] = '\0';
    }
}

/* Atomically swaps `from` and the service's directory. Returns 0 or an errno,
 * which is EINVAL if the filesystem lacks RENAME_EXCHANGE. */
static int exchange(const struct installation *i, const char *from)
{
    return renameat2(i->parent, safe_path_last(from), i->parent,
                     safe_path_last(i->settings->directory),
                     RENAME_EXCHANGE) == 0
               ? 0
               : errno;
}

/* Renames a path next to the service's directory. Returns 0 or an errno. */
static int move(const struct installation *i, const char *from, const char *to)
{
    return renameat(i->parent, safe_path_last(from), i->parent,
                    safe_path_last(to)) == 0
               ? 0
               : errno;
}

static enum status link_lost(const struct installation *i, struct fault *reterr)
{
    return fault_set(reterr, ST_INVALID,
                     "'%s' is no longer the agent's link to a release: restart "
                     "the agent",
                     i->settings->directory);
}

enum status installation_switch(struct installation *i, const char *release,
                                struct fault *reterr)
{
    const char *directory = i->settings->directory;
    char target[PATH_MAX];
    struct stat s;
    int error = 0;
    const enum status st = open_parent(i, reterr);
    if (st != ST_OK) {
        return st;
    }
    if (lstat(directory, &s) == 0 && !S_ISLNK(s.st_mode)) {
        return link_lost(i, reterr);
    }
    if (!points_to(i->spare, installation_path(i, release, target))) {
        (void)tree_remove(i->parent, safe_path_last(i->spare));
        error = symlinkat(target, i->parent, safe_path_last(i->spare)) == 0
                    ? 0
                    : errno;
    }
    if (error == 0 && exchange(i, i->spare) != 0) {
        error = move(i, i->spare, directory);
    }
    if (error == 0) {
        read_link(i);
        error = dir_sync(i->parent);
    }
    return error == 0 ? ST_OK
                      : fault_sys(reterr, error, "cannot switch the link '%s'",
                                  directory);
}

enum status installation_verify(struct installation *i, struct fault *reterr)
{
    const char *directory = i->settings->directory;
    char target[PATH_MAX];
    struct stat s;
    if (!i->has_link) {
        return i->is_file ? ST_OK : make_directory(directory, NULL, reterr);
    }
    if (!is_unpacked(i, i->linked)) {
        return link_lost(i, reterr);
    }
    if (lstat(directory, &s) != 0) {
        return installation_switch(i, i->linked, reterr);
    }
    return points_to(directory, installation_path(i, i->linked, target))
               ? ST_OK
               : link_lost(i, reterr);
}

/* --- opening the state, and replacing the directory with a link --- */

static void name_sibling(const char *path, const char *suffix,
                         char ret[PATH_MAX])
{
    const char *name = strrchr(path, '/') + 1;
    (void)snprintf(ret, PATH_MAX, "%.*s.%s.keelfs-%s", (int)(name - path), path,
                   name, suffix);
}

static void set_shape(struct installation *i, bool is_file)
{
    i->is_file = is_file;
    (void)snprintf(i->journal, sizeof i->journal, "%s%s.keelfs",
                   is_file ? "." : "",
                   is_file ? safe_path_last(i->settings->directory) : "");
}

/* A directory that is not empty stays, and so does a file. */
enum status installation_reshape(struct installation *i, bool is_file,
                                 struct fault *reterr)
{
    const char *name = safe_path_last(i->settings->directory);
    const enum status st = open_parent(i, reterr);
    if (st != ST_OK || is_file == i->is_file) {
        return st;
    }
    (void)unlinkat(i->parent, name, AT_REMOVEDIR);
    set_shape(i, tree_has(i->parent, name) ? i->is_file : is_file);
    return installation_verify(i, reterr);
}

enum status installation_open(struct installation *i,
                              const struct agent_settings *settings,
                              struct fault *reterr)
{
    char lock[PATH_MAX];
    struct stat s;
    *i = (struct installation){.settings = settings, .lock = -1, .parent = -1};
    name_sibling(settings->directory, "original", i->original);
    name_sibling(settings->directory, "spare", i->spare);
    (void)path_join(settings->state, "releases", i->releases);
    (void)path_join(settings->state, "archives", i->archives);
    (void)path_join(settings->state, "saved", i->saved);
    (void)path_join(settings->state, "preview", i->preview);
    (void)path_join(settings->state, "originals", i->originals);
    (void)path_join(settings->state, "history", i->history);
    const enum status st = make_directory(
        settings->installs_files ? settings->state : i->releases, NULL, reterr);
    if (st != ST_OK) {
        return st;
    }
    /* Lock a private file, because any user could lock the state directory
     * itself. */
    i->lock = open(path_join(settings->state, "lock", lock),
                   O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
    if (i->lock < 0 || flock(i->lock, LOCK_EX | LOCK_NB) != 0) {
        return errno == EWOULDBLOCK
                   ? fault_set(reterr, ST_BUSY,
                               "an agent is already running with the state "
                               "directory '%s': stop it first",
                               settings->state)
                   : fault_sys(reterr, errno, "cannot lock '%s'", lock);
    }
    read_link(i);
    i->has_link = !settings->installs_files || i->linked[0] != '\0';
    read_record(i);
    if (stat(settings->directory, &s) == 0) {
        i->is_file = S_ISREG(s.st_mode);
    }
    set_shape(i, i->is_file && !i->has_link);
    if (!i->has_link) {
        memcpy(i->linked, i->record.confirmed, sizeof i->linked);
    }
    return ST_OK;
}

void installation_close(struct installation *i)
{
    if (i->lock >= 0) {
        (void)close(i->lock);
    }
    if (i->parent >= 0) {
        (void)close(i->parent);
    }
}

/* Moves the service's directory to i->original, and leaves a link to it in its
 * place. To do both atomically, the link is first created at i->original,
 * pointing to itself, and is then swapped with the directory. */
static int move_aside(const struct installation *i)
{
    const char *name = safe_path_last(i->original);
    char earlier[PATH_MAX + 32];
    (void)snprintf(earlier, sizeof earlier, "%s-%" PRId64, i->original,
                   loop_now_ns());
    /* A link that points to itself was left by a crash in move_aside(). */
    if (points_to(i->original, i->original)) {
        (void)unlinkat(i->parent, name, 0);
    }
    int error = move(i, i->original, earlier);
    if (error != 0 && error != ENOENT) {
        return error;
    }
    if (symlinkat(i->original, i->parent, name) != 0) {
        return errno;
    }
    error = exchange(i, i->original);
    if (error != 0) {
        (void)unlinkat(i->parent, name, 0);
    }
    return error == EINVAL ? move(i, i->settings->directory, i->original)
                           : error;
}

static enum status replace_directory(struct installation *i,
                                     struct fault *reterr)
{
    const char *directory = i->settings->directory;
    struct stat s;
    if (i->linked[0] != '\0') {
        /* If the confirmed release and the original directory were both
         * deleted, start from an empty directory. */
        return is_unpacked(i, i->record.confirmed)
                   ? ST_OK
                   : make_directory(i->original, NULL, reterr);
    }
    if (stat(directory, &s) == 0 && !S_ISDIR(s.st_mode)) {
        return fault_set(
            reterr, ST_INVALID,
            "'%s' is not a directory: for a single file, use --install files",
            directory);
    }
    if (lstat(directory, &s) != 0) {
        /* The service's directory never existed, or its link was deleted, so
         * start from an empty directory. */
        const enum status st = make_directory(i->original, NULL, reterr);
        return st == ST_OK ? installation_switch(i, i->record.confirmed, reterr)
                           : st;
    }
    i->record = (struct local_record){.confirmed = RELEASE_ORIGINAL};
    enum status st = open_parent(i, reterr);
    st = st == ST_OK ? installation_save(i, &i->record, reterr) : st;
    if (st != ST_OK) {
        return st;
    }
    const int error = move_aside(i);
    return error == 0
               ? installation_switch(i, RELEASE_ORIGINAL, reterr)
               : fault_set(reterr, ST_IO, "cannot turn '%s' into a link: %s%s",
                           directory, strerror(error),
                           error == EBUSY ? "; it is a mount point, so choose "
                                            "a directory inside it"
                           : error == EXDEV
                               ? "; it is part of a container's image, so "
                                 "replace it with a copy first"
                               : "");
}

/* Writes the confirmed release to i->spare. If the original directory was
 * closed to other users, the copy gets its owner and mode. */
static enum status copy_confirmed(const struct installation *i,
                                  struct fault *reterr)
{
    char path[PATH_MAX];
    struct release files;
    struct stat s;
    enum status st = tree_read(installation_path(i, i->record.confirmed, path),
                               &files, reterr);
    if (st == ST_OK && lstat(i->original, &s) == 0 &&
        (s.st_mode & S_IXOTH) == 0) {
        const struct passwd *user = getpwuid(s.st_uid);
        const struct group *group = getgrgid(s.st_gid);
        struct release_file *top = &files.files[0];
        top->mode = S_IFDIR | (s.st_mode & 0777);
        top->user = arena_text(&files.arena,
                               bytes_of(user != NULL ? user->pw_name : ""));
        top->group = arena_text(&files.arena,
                                bytes_of(group != NULL ? group->gr_name : ""));
    }
    st = st == ST_OK ? tree_write(&files, i->parent, i->spare, reterr) : st;
    release_fini(&files);
    return st;
}

/* Deletes the unpacked releases and, with `removes_all`, the rest of the state
 * directory except the copies of local changes. */
static void remove_state(const struct installation *i, bool removes_all)
{
    char path[PATH_MAX];
    int state;
    if (safe_path_open_parent(path_join(i->settings->state, "lock", path),
                              &state, NULL) == ST_OK) {
        (void)tree_remove(state, safe_path_last(i->releases));
        if (removes_all) {
            (void)tree_remove(state, safe_path_last(i->archives));
            (void)tree_remove(state, safe_path_last(i->preview));
            (void)tree_remove(state, safe_path_last(i->originals));
            (void)tree_remove(state, safe_path_last(i->history));
            (void)unlinkat(state, RECORD_FILE, 0);
            (void)unlinkat(state, "lock", 0);
        }
        (void)close(state);
        (void)rmdir(i->settings->state);
    }
}

static enum status replace_link(struct installation *i, struct fault *reterr)
{
    const char *directory = i->settings->directory, *from = i->original;
    enum status st = open_parent(i, reterr);
    if (st == ST_NOT_FOUND) { /* the directory was deleted with its parent */
        return ST_OK;
    }
    if (st != ST_OK) {
        return st;
    }
    (void)tree_remove(i->parent, safe_path_last(i->spare));
    if (i->linked[0] != '\0' &&
        strcmp(i->record.confirmed, RELEASE_ORIGINAL) != 0) {
        from = i->spare;
        st = copy_confirmed(i, reterr);
    }
    if (st == ST_OK && i->linked[0] != '\0') {
        int error = exchange(i, from);
        if (error == EINVAL) {
            error = unlinkat(i->parent, safe_path_last(directory), 0) == 0
                        ? move(i, from, directory)
                        : errno;
        }
        if (error != 0 || (error = dir_sync(i->parent)) != 0) {
            return fault_sys(reterr, error, "cannot replace '%s'", directory);
        }
        (void)unlinkat(i->parent, safe_path_last(from), 0);
    }
    if (st == ST_OK) {
        /* This succeeds only if the directory is empty. */
        (void)unlinkat(i->parent, safe_path_last(i->original), AT_REMOVEDIR);
    }
    return st;
}

enum status installation_dissolve(struct installation *i, struct fault *reterr)
{
    const enum status st = i->has_link ? replace_link(i, reterr) : ST_OK;
    if (st == ST_OK) {
        remove_state(i, true);
    }
    return st;
}

enum status installation_take_over(struct installation *i, struct fault *reterr)
{
    enum status st = ST_OK;
    if (i->has_link) {
        st = replace_directory(i, reterr);
    }
    if (!i->settings->installs_files) {
        return st == ST_OK ? open_releases(i, NULL, reterr) : st;
    }
    i->record.needs_reload |= strcmp(i->linked, i->record.confirmed) != 0;
    if (st == ST_OK && i->has_link) {
        st = installation_save(i, &i->record, reterr);
        st = st == ST_OK ? replace_link(i, reterr) : st;
    }
    if (st != ST_OK) {
        return st;
    }
    remove_state(i, false);
    i->has_link = false;
    memcpy(i->linked, i->record.confirmed, sizeof i->linked);
    if (strcmp(i->linked, RELEASE_ORIGINAL) == 0 &&
        access(i->settings->directory, F_OK) != 0) {
        i->record.is_new = true;
        st = installation_save(i, &i->record, reterr);
    }
    return st == ST_OK ? installation_verify(i, reterr) : st;
}

/* --- unpacking releases and keeping local edits --- */

/* A crash in this function may leave the release half written. That is
 * harmless: the state file names only complete releases, so the partial one is
 * never used, and a later call deletes it. */
enum status installation_unpack(struct installation *i, const char *release,
                                const struct release *files, const char *keep,
                                struct fault *reterr)
{
    char path[PATH_MAX], id[RELEASE_ID_SIZE];
    int fd;
    const enum status st = open_releases(i, &fd, reterr);
    if (st != ST_OK) {
        return st;
    }
    scoped_dir dir = dir_of(fd);
    if (dir.error != 0) {
        return fault_sys(reterr, dir.error, "cannot list '%s'", i->releases);
    }
    dir_each (entry, &dir) {
        if (record_id(bytes_of(entry), id, sizeof id) &&
            strcmp(id, i->record.confirmed) != 0 &&
            strcmp(id, i->linked) != 0 && strcmp(id, keep) != 0) {
            (void)tree_remove(fd, id);
        }
    }
    return tree_write(files, fd, installation_path(i, release, path), reterr);
}

/* Compares two releases. It ignores owners and the modes of directories,
 * because on disk those depend on the agent's privileges. */
static bool has_same_files(const struct release *a, const struct release *b)
{
    bool is_same = a->count == b->count;
    for (size_t n = 0; is_same && n < a->count; n++) {
        const struct release_file *x = &a->files[n], *y = &b->files[n];
        is_same =
            strcmp(x->path, y->path) == 0 &&
            (x->mode == y->mode || (S_ISDIR(x->mode) && S_ISDIR(y->mode))) &&
            bytes_equal(x->contents, y->contents);
    }
    return is_same;
}

static enum status confirm_copy(struct installation *i,
                                const struct release *files,
                                struct fault *reterr)
{
    struct local_record record = i->record;
    struct buf archive = {0};
    enum status st = release_pack(files, &archive, reterr);
    pki_hash(buf_bytes(&archive), record.confirmed);
    buf_fini(&archive);
    if (st == ST_OK) {
        st = installation_unpack(i, record.confirmed, files, "", reterr);
    }
    if (st == ST_OK) {
        st = installation_save(i, &record, reterr);
    }
    if (st != ST_OK) {
        return st;
    }
    i->record = record;
    return installation_switch(i, record.confirmed, reterr);
}

enum status installation_keep_changes(struct installation *i,
                                      const struct release *files,
                                      struct fault *reterr)
{
    struct release found;
    char path[PATH_MAX];
    enum status st =
        tree_read(installation_path(i, i->linked, path), &found, reterr);
    if (st == ST_OK && !has_same_files(files, &found)) {
        st = confirm_copy(i, &found, reterr);
    }
    release_fini(&found);
    return st;
}
