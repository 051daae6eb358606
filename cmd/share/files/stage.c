#include "cmd/share/files/stage.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "lib/base/dir.h"
#include "lib/base/file.h"
#include "lib/base/safe_path.h"
#include "lib/base/text.h"

#define SLOT_NAME_SIZE 24

/* --- the stages --- */

struct stages {
    const struct side *side;
    uint32_t roots; /* a bit for each that has a step */
    int fds[SHARE_ROOTS_MAX];
    struct side_cursor cursor;
    /* What the new paths in the directory of the step `heir` inherit. */
    const struct step *heir;
    struct file_labels inherited;
    struct arena arena;
};

struct homes {
    struct stage_homes at;
    char name[NAME_MAX + 1];
};

static void homes_close(struct homes *h)
{
    place_close(&h->at.inside);
    place_close(&h->at.outside);
}
#define scoped_homes __attribute__((cleanup(homes_close))) struct homes

/* A stage lies beside its root if it can. On the mount it stays inside a
 * directory, because a machine may be confined to that. Returns false with
 * errno set. */
static bool homes_open(const struct side *s, size_t root, struct homes *ret)
{
    const char key[] = {(char)('A' + root), '\0'};
    const struct place at = side_place(s, key);
    ret->at = (struct stage_homes){{-1, ret->name}, {at.directory, ret->name}};
    if (at.directory < 0) {
        return false;
    }
    const int inside =
        side_open(at.directory, at.name, O_PATH | O_DIRECTORY, true);
    const bool is_open = inside >= 0 || side_is_missing(errno);
    ret->at.inside.directory = inside;
    if (s->is_source && inside >= 0) {
        place_close(&ret->at.outside);
        (void)snprintf(ret->name, sizeof ret->name, STAGE_PREFIX "%s",
                       s->machine);
    } else {
        (void)snprintf(ret->name, sizeof ret->name, STAGE_PREFIX "%s%s%.100s",
                       s->is_source ? s->machine : "", s->is_source ? "-" : "",
                       at.name);
    }
    return is_open;
}

static int open_stage(const struct side *s, size_t root, bool creates)
{
    scoped_homes h;
    if (!homes_open(s, root, &h)) {
        return -1;
    }
    if (!creates) {
        return installer_open_stage(&h.at);
    }
    installer_remove_stage(&h.at);
    return installer_create_stage(&h.at);
}

static void stages_close(struct stages *all)
{
    for (size_t i = 0; i < SHARE_ROOTS_MAX; i++) {
        if ((all->roots >> i & 1) != 0) {
            (void)close(all->fds[i]);
        }
    }
    side_cursor_close(&all->cursor);
    arena_fini(&all->arena);
}
#define scoped_stages __attribute__((cleanup(stages_close))) struct stages

/* Returns the stage of the step's root, which is not to be closed, or -1. */
static int stage_of(struct stages *all, const struct step *step, bool creates)
{
    const size_t root = key_root(step->key);
    if ((all->roots >> root & 1) == 0) {
        all->fds[root] = open_stage(all->side, root, creates);
        all->roots |= (uint32_t)(all->fds[root] >= 0) << root;
    }
    return all->fds[root];
}

void stage_remove(const struct side *s, const struct steps *steps)
{
    uint32_t removed = 0;
    for (size_t i = 0; i < steps->count; i++) {
        const size_t root = key_root(steps->all[i].key);
        if ((removed >> root & 1) == 0) {
            scoped_homes h;
            if (homes_open(s, root, &h)) {
                installer_remove_stage(&h.at);
            }
            removed |= UINT32_C(1) << root;
        }
    }
}

static enum status fail(const struct side *s, const struct step *step,
                        const char *verb, int error, struct fault *reterr)
{
    scoped_buf path = {0};
    ledger_put_path(s->ledger, step->key, s->is_source, &path);
    return fault_sys(reterr, error, "cannot %s %s", verb, buf_text(&path));
}

/* --- copies --- */

static enum status keep_copy(const struct side *s, const struct step *step,
                             const char *directory, struct fault *reterr)
{
    scoped_buf path = {0}, contents = {0};
    buf_puts(&path, directory);
    ledger_put_path(s->ledger, step->key, s->is_source, &path);
    const char *copy = buf_text(&path);
    const int error = blobs_get(s->blobs, &step->from, &contents);
    enum status st = error == 0 ? file_make_parents(copy, 0700, reterr)
                                : fail(s, step, "copy", error, reterr);
    if (st == ST_OK && step->from.kind == ENTRY_LINK) {
        (void)unlink(copy);
        return symlink(buf_text(&contents), copy) == 0
                   ? ST_OK
                   : fault_sys(reterr, errno, "cannot create %s", copy);
    }
    if (st == ST_OK) {
        st = file_replace(copy, buf_bytes(&contents), step->from.mode,
                          FILE_SHARED, reterr);
        (void)!lchown(copy, step->from.uid, step->from.gid);
    }
    return st;
}

enum status stage_keep_copies(const struct side *s, const struct steps *steps,
                              const char *directory, struct fault *reterr)
{
    enum status st = ST_OK;
    for (size_t i = 0; i < steps->count && st == ST_OK; i++) {
        if (steps->all[i].keeps_copy) {
            st = keep_copy(s, &steps->all[i], directory, reterr);
        }
    }
    return st;
}

/* --- preparing --- */

static bool changes_access(const struct step *step)
{
    return step->from.kind == ENTRY_DIRECTORY &&
           step->to.kind == ENTRY_DIRECTORY;
}

static bool removes_directory(const struct step *step)
{
    return step->from.kind == ENTRY_DIRECTORY && step->to.kind == ENTRY_NONE;
}

static bool is_root(const struct step *step)
{
    return step->key[1] == '\0';
}

/* Reads a path without storing its contents. Returns 0 or an errno. */
static int examine(const struct side *s, struct place at, bool at_root,
                   struct reading *ret)
{
    struct side reader = *s;
    reader.blobs = NULL;
    const int error = side_look(at, at_root, ret);
    return error == 0 ? side_read(&reader, at, at_root, ret) : error;
}

/* A new directory passes on what it has inherited, so the nearest one that
 * exists decides about the ACLs and labels of all below it. */
static int open_nearest_directory(const struct side *s, const char *key)
{
    scoped_buf above = {0};
    buf_puts(&above, key);
    for (;;) {
        const char *text = buf_text(&above), *slash = strrchr(text, '/');
        const int fd = side_place(s, text).directory;
        if (fd >= 0 || slash == NULL || !side_is_missing(errno)) {
            return fd;
        }
        above.size = (size_t)(slash - text);
    }
}

static bool have_same_directory(const char *one, const char *other)
{
    const size_t size = (size_t)(safe_path_last(one) - one);
    return size > 0 && size == (size_t)(safe_path_last(other) - other) &&
           memcmp(one, other, size) == 0;
}

static int read_inherited(struct stages *all, const struct step *step)
{
    if (all->heir != NULL && have_same_directory(all->heir->key, step->key)) {
        return 0;
    }
    scoped_place above = {open_nearest_directory(all->side, step->key), "."};
    arena_clear(&all->arena);
    all->inherited = (struct file_labels){0};
    all->heir = step;
    if (above.directory < 0) {
        return 0;
    }
    const int fd = side_open(above.directory, ".", O_RDONLY, false);
    const int error =
        fd >= 0 ? file_labels_read(fd, &all->arena, &all->inherited) : errno;
    (void)close(fd);
    return error;
}

static int choose_local_access(struct stages *all, const struct step *step,
                               const struct entry *e, struct arena *arena,
                               struct file_access *ret)
{
    int replaced = -1;
    if (step->from.kind == e->kind && e->kind != ENTRY_LINK) {
        const struct place at =
            side_cursor_place(&all->cursor, all->side, step->key);
        replaced = side_open(at.directory, at.name,
                             O_RDONLY | O_NONBLOCK | O_NOCTTY, is_root(step));
    }
    if (replaced < 0) {
        const int error = read_inherited(all, step);
        *ret = side_access_inherited(all->side, step->key, e, all->inherited,
                                     arena);
        return error;
    }
    const int error =
        side_access_replacing(replaced, &step->from, e, arena, ret);
    (void)close(replaced);
    return error;
}

/* A new local path inherits its mask, which only now becomes known. */
static int fill_slot(struct stages *all, struct step *step, struct place slot,
                     const struct timespec *time)
{
    const struct side *s = all->side;
    scoped_arena arena = {0};
    const struct entry *e = removes_directory(step) ? &step->from : &step->to;
    struct file_access access;
    if (e->kind == ENTRY_NONE || changes_access(step)) {
        return 0;
    }
    if (s->is_source) {
        access = side_source_access(s, step->key, e);
        return removes_directory(step)
                   ? 0
                   : side_create(s, slot, e, &access, step, NULL);
    }
    const int error = choose_local_access(all, step, e, &arena, &access);
    if (error != 0) {
        return error;
    }
    if (step->from.kind != step->to.kind && e == &step->to &&
        e->kind != ENTRY_LINK) {
        step->to.acl_mask = side_acl_mask(&access);
    }
    return side_create(s, slot, e, &access, NULL, time);
}

static struct place slot_of(int stage, size_t i, char name[SLOT_NAME_SIZE])
{
    (void)snprintf(name, SLOT_NAME_SIZE, "%zu", i);
    return (struct place){stage, name};
}

static int start_writeback(int fd)
{
    (void)sync_file_range(fd, 0, 0, SYNC_FILE_RANGE_WRITE);
    return 0;
}

/* Links are synced with the stage, and some steps have no file. */
static enum status sync_slots(struct stages *all, const struct steps *steps,
                              int (*how)(int), struct fault *reterr)
{
    char name[SLOT_NAME_SIZE];
    for (size_t i = 0; i < steps->count; i++) {
        const struct step *step = &steps->all[i];
        const struct place slot = slot_of(stage_of(all, step, false), i, name);
        const int fd = side_open(slot.directory, slot.name, O_RDONLY, false);
        const int error = fd >= 0 && how(fd) == 0 ? 0 : errno;
        (void)close(fd);
        if (error != 0 && (fd >= 0 || !side_is_missing(error))) {
            return fail(all->side, step, "write", error, reterr);
        }
    }
    return ST_OK;
}

/* All files are written back before any is synced, so that the filesystem
 * commits its journal only once. */
static enum status sync_stages(struct stages *all, const struct steps *steps,
                               struct fault *reterr)
{
    const bool are_many = steps->count > FSYNCS_MAX;
    enum status st = ST_OK;
    if (!are_many) {
        st = sync_slots(all, steps, start_writeback, reterr);
        st = st == ST_OK ? sync_slots(all, steps, fsync, reterr) : st;
    }
    for (size_t i = 0; i < SHARE_ROOTS_MAX && st == ST_OK; i++) {
        if ((all->roots >> i & 1) != 0 &&
            (are_many ? syncfs : fsync)(all->fds[i]) != 0) {
            st = fault_sys(reterr, errno, "cannot sync the files for %s",
                           side_root(all->side, i));
        }
    }
    return st;
}

/* A missing directory above a root gets the owners of the one in which it is
 * made. For example, a user must be able to write in their new ~/.ssh. That
 * user could put a link on the way, so this cannot use file_make_parents(),
 * which follows links. A failure shows when the stage is created. */
static void make_parents(const char *root)
{
    const char *at = root + 1;
    int above = side_open(AT_FDCWD, "/", O_RDONLY | O_DIRECTORY, true);
    for (const char *slash; above >= 0 && (slash = strchr(at, '/')) != NULL;
         at = slash + 1) {
        char name[NAME_MAX + 1];
        struct stat owners;
        (void)snprintf(name, sizeof name, "%.*s", (int)(slash - at), at);
        const bool is_new = mkdirat(above, name, 0755) == 0;
        const int fd = side_open(above, name, O_RDONLY | O_DIRECTORY, true);
        if (is_new && fd >= 0 && fstat(above, &owners) == 0) {
            (void)!fchown(fd, owners.st_uid, owners.st_gid);
            (void)fsync(above);
        }
        (void)close(above);
        above = fd;
    }
    (void)close(above);
}

/* BIND ignores a file with an old time. All get the same one, so that no table
 * is older than the text from which it was made. */
enum status stage_prepare(const struct side *s, struct steps *steps,
                          struct fault *reterr)
{
    scoped_stages all = {.side = s};
    const struct timespec now = clock_after(CLOCK_REALTIME, 0);
    char name[SLOT_NAME_SIZE];
    for (size_t i = 0; i < steps->count; i++) {
        struct step *step = &steps->all[i];
        if (is_root(step) && !s->is_source) {
            make_parents(side_root(s, key_root(step->key)));
        }
        const int stage = stage_of(&all, step, true);
        const int error =
            stage >= 0 ? fill_slot(&all, step, slot_of(stage, i, name), &now)
                       : errno;
        if (error != 0) {
            return fail(s, step, "write", error, reterr);
        }
    }
    return s->is_source ? ST_OK : sync_stages(&all, steps, reterr);
}

/* --- applying, and taking back --- */

/* A mask counts only beside another one, because the source has none. */
static bool is_version(const struct side *s, const struct reading *r,
                       const struct entry *e)
{
    struct entry found = r->entry;
    if (found.acl_mask == 0 || e->acl_mask == 0) {
        found.acl_mask = e->acl_mask;
    }
    if (s->is_plain && found.kind == e->kind) {
        found.mode = e->mode;
        found.uid = e->uid;
        found.gid = e->gid;
    }
    return entry_equal(&found, e) && !r->is_foreign && !r->is_open;
}

/* The argument of the installer's calls. */
struct change {
    const struct side *side;
    const struct step *step;
};

/* A file that has a writer is no version. */
static int expect(const struct installer_step *s, struct place at,
                  enum installer_version version)
{
    const struct change *c = s->arg;
    const struct entry *e =
        version == INSTALLER_OLD ? &c->step->from : &c->step->to;
    scoped_reading r;
    const int error =
        examine(c->side, at, is_root(c->step) && at.directory != s->stage, &r);
    return error == 0 && !is_version(c->side, &r, e) ? EAGAIN : error;
}

static int protect(const struct installer_step *s,
                   enum installer_version version)
{
    const struct change *c = s->arg;
    const bool is_forward = version == INSTALLER_NEW;
    const struct entry *from = is_forward ? &c->step->from : &c->step->to;
    const struct entry *to = is_forward ? &c->step->to : &c->step->from;
    scoped_arena arena = {0};
    scoped_reading r;
    struct file_access access;
    int error = examine(c->side, s->path, is_root(c->step), &r);
    /* A crash may have come between the change of the owner and of the mode. */
    r.entry.mode = r.entry.mode == to->mode ? from->mode : r.entry.mode;
    if (r.entry.acl_mask == to->acl_mask) {
        r.entry.acl_mask = from->acl_mask;
    }
    if (error == 0 && !is_version(c->side, &r, from)) {
        return EAGAIN;
    }
    if (error == 0) {
        error = side_access_replacing(c->side->is_source ? -1 : r.fd, from, to,
                                      &arena, &access);
    }
    return error == 0 ? side_give_access(r.fd, &access) : error;
}

static enum installer_action action_of(const struct step *step)
{
    if (step->from.kind == ENTRY_NONE) {
        return INSTALLER_ADD;
    }
    if (step->to.kind == ENTRY_NONE) {
        return INSTALLER_REMOVE;
    }
    return changes_access(step) ? INSTALLER_PROTECT : INSTALLER_REPLACE;
}

/* Applies step i, or takes it back if `times` is not NULL. */
static int run_step(struct stages *all, const struct steps *steps, size_t i,
                    const struct timespec times[2])
{
    const struct step *step = &steps->all[i];
    const struct place at =
        side_cursor_place(&all->cursor, all->side, step->key);
    struct installer_step s = {.action = action_of(step),
                               .is_directory =
                                   step->from.kind == ENTRY_DIRECTORY ||
                                   step->to.kind == ENTRY_DIRECTORY,
                               .path = at,
                               .stage = all->fds[key_root(step->key)],
                               .expect = expect,
                               .protect = protect,
                               .arg = &(struct change){all->side, step}};
    if (at.directory < 0) {
        return errno;
    }
    (void)slot_of(s.stage, i, s.new);
    (void)snprintf(s.old, sizeof s.old, "%zu%s", i,
                   s.action == INSTALLER_REPLACE ? ".old" : "");
    return times != NULL ? installer_take_back(&s, times) : installer_apply(&s);
}

enum status stage_apply(const struct side *s, struct steps *steps,
                        struct fault *reterr)
{
    scoped_stages all = {.side = s};
    for (size_t i = 0; i < steps->count; i++) {
        struct step *step = &steps->all[i];
        if (stage_of(&all, step, false) < 0) {
            return fail(s, step, "replace", errno, reterr);
        }
        const int error = run_step(&all, steps, i, NULL);
        const bool is_occupied = removes_directory(step) && error == ENOTEMPTY;
        const bool has_changed = error == EAGAIN || error == EEXIST ||
                                 error == ENOTEMPTY || error == ENOENT ||
                                 error == ENOTDIR || error == ELOOP;
        step->result = error == 0 ? STEP_DONE : STEP_SKIPPED;
        step->result = is_occupied ? STEP_OCCUPIED : step->result;
        if (error != 0 && !has_changed) {
            return fail(s, step, "replace", error, reterr);
        }
    }
    return ST_OK;
}

enum status stage_reverse(const struct side *s, const struct steps *steps,
                          struct fault *reterr)
{
    scoped_stages all = {.side = s};
    const struct timespec now = clock_after(CLOCK_REALTIME, 0);
    const struct timespec times[] = {now, now};
    for (size_t i = steps->count; i-- > 0;) {
        const int error = stage_of(&all, &steps->all[i], false) >= 0
                              ? run_step(&all, steps, i, times)
                              : errno;
        if (error != 0 && !side_is_missing(error)) {
            return fail(s, &steps->all[i], "put back", error, reterr);
        }
    }
    return ST_OK;
}

enum status stage_sync(const struct side *s, const struct steps *steps,
                       struct fault *reterr)
{
    for (size_t i = 0; i < steps->count; i++) {
        const struct step *step = &steps->all[i];
        if (i > 0 && have_same_directory(step->key, step[-1].key)) {
            continue;
        }
        scoped_place at = side_place(s, step->key);
        const int error = at.directory >= 0 ? dir_sync(at.directory) : 0;
        if (error != 0) {
            return fail(s, step, "sync the directory of", error, reterr);
        }
    }
    return ST_OK;
}
