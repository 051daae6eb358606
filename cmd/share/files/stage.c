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
};

/* Some daemons read every file of their directory, so a local stage lies beside
 * its root unless that is a mount point. On the mount, a machine may be
 * confined to the root. */
static struct place locate(const struct side *s, size_t root, struct buf *name)
{
    const char key[] = {(char)('A' + root), '\0'};
    struct place at = side_place(s, key);
    const int flags = O_PATH | O_DIRECTORY;
    const int near = side_open(at.directory, at.name, flags, false);
    const bool is_inside = near >= 0 ? s->is_source : errno == EXDEV;
    (void)close(near);
    buf_printf(name, STAGE_PREFIX "%s", s->is_source ? s->machine : "");
    if (is_inside) {
        const int inside = side_open(at.directory, at.name, flags, true);
        place_close(&at);
        at.directory = inside;
    }
    if (!is_inside || !s->is_source) {
        buf_printf(name, "%s%.100s", s->is_source ? "-" : "", at.name);
    }
    at.name = buf_text(name);
    return at;
}

/* Whoever may write the directory above could have put its own there. */
static int open_stage(const struct side *s, size_t root, bool creates)
{
    scoped_buf name = {0};
    scoped_place at = locate(s, root, &name);
    struct stat found;
    if (creates && mkdirat(at.directory, at.name, 0700) != 0 &&
        (errno != EEXIST || tree_remove(at.directory, at.name) != 0 ||
         mkdirat(at.directory, at.name, 0700) != 0)) {
        return -1;
    }
    const int fd =
        side_open(at.directory, at.name, O_RDONLY | O_DIRECTORY, false);
    if (fd >= 0 && (fstat(fd, &found) != 0 || found.st_uid != geteuid() ||
                    (found.st_mode & 077) != 0)) {
        (void)close(fd);
        errno = EPERM;
        return -1;
    }
    return fd;
}

static void stages_close(struct stages *all)
{
    for (size_t i = 0; i < SHARE_ROOTS_MAX; i++) {
        if ((all->roots >> i & 1) != 0) {
            (void)close(all->fds[i]);
        }
    }
}
#define scoped_stages __attribute__((cleanup(stages_close))) struct stages

/* Returns the step's slot, which is not to be closed. */
static struct place slot_of(struct stages *all, const struct steps *steps,
                            size_t i, bool creates, char name[SLOT_NAME_SIZE])
{
    const size_t root = key_root(steps->all[i].key);
    if ((all->roots >> root & 1) == 0) {
        all->fds[root] = open_stage(all->side, root, creates);
        all->roots |= (uint32_t)(all->fds[root] >= 0) << root;
    }
    (void)snprintf(name, SLOT_NAME_SIZE, "%zu", i);
    return (struct place){all->fds[root], name};
}

void stage_remove(const struct side *s, const struct steps *steps)
{
    uint32_t removed = 0;
    for (size_t i = 0; i < steps->count; i++) {
        const size_t root = key_root(steps->all[i].key);
        if ((removed >> root & 1) == 0) {
            scoped_buf name = {0};
            scoped_place at = locate(s, root, &name);
            (void)tree_remove(at.directory, at.name);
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

static int choose_local_access(const struct side *s, const struct step *step,
                               const struct entry *e, struct arena *arena,
                               struct file_access *ret)
{
    scoped_place at = side_place(s, step->key);
    const int replaced =
        step->from.kind == e->kind && e->kind != ENTRY_LINK
            ? side_open(at.directory, at.name, O_RDONLY | O_NONBLOCK | O_NOCTTY,
                        is_root(step))
            : -1;
    const int error = side_choose_access(e, replaced, at.directory, arena, ret);
    (void)close(replaced);
    return error;
}

/* A directory cannot always be renamed, as on overlayfs. So the slot of one
 * that is removed gets a copy of it. */
static int fill_slot(const struct side *s, const struct step *step,
                     struct place slot, const struct timespec *time)
{
    scoped_arena arena = {0};
    const struct entry *e = removes_directory(step) ? &step->from : &step->to;
    struct file_access access;
    if (e->kind == ENTRY_NONE || changes_access(step)) {
        return 0;
    }
    if (s->is_source) {
        const struct versions *earlier = step->earlier;
        const bool is_latest =
            earlier != NULL && earlier->count > 0 &&
            earlier->all[earlier->count - 1] == entry_fingerprint(step->key, e);
        access = side_source_access(s, step->key, e);
        return removes_directory(step)
                   ? 0
                   : side_create(s, slot, e, &access,
                                 is_latest ? earlier : NULL, NULL);
    }
    const int error = choose_local_access(s, step, e, &arena, &access);
    return error == 0 ? side_create(s, slot, e, &access, NULL, time) : error;
}

/* BIND ignores a file with an old time. All get the same one, so that no table
 * is older than the text from which it was made. */
enum status stage_prepare(const struct side *s, const struct steps *steps,
                          struct fault *reterr)
{
    scoped_stages all = {.side = s};
    const struct timespec now = clock_after(CLOCK_REALTIME, 0);
    for (size_t i = 0; i < steps->count; i++) {
        char name[SLOT_NAME_SIZE];
        const struct step *step = &steps->all[i];
        if (is_root(step) && !s->is_source) {
            (void)!file_make_parents(side_root(s, key_root(step->key)), 0755,
                                     NULL);
        }
        const struct place slot = slot_of(&all, steps, i, true, name);
        const int error =
            slot.directory >= 0 ? fill_slot(s, step, slot, &now) : errno;
        if (error != 0) {
            return fail(s, step, "write", error, reterr);
        }
    }
    for (size_t i = 0; i < SHARE_ROOTS_MAX && !s->is_source; i++) {
        if ((all.roots >> i & 1) != 0 && fsync(all.fds[i]) != 0) {
            return fault_sys(reterr, errno, "cannot sync the files for %s",
                             side_root(s, i));
        }
    }
    return ST_OK;
}

/* --- applying --- */

static int move(struct place from, struct place to, unsigned flags)
{
    return renameat2(from.directory, from.name, to.directory, to.name, flags) ==
                   0
               ? 0
               : errno;
}

static bool is_version(const struct side *s, const struct reading *r,
                       const struct entry *e)
{
    struct entry found = r->entry;
    if (s->is_plain && found.kind == e->kind) {
        found.mode = e->mode;
        found.uid = e->uid;
        found.gid = e->gid;
    }
    return entry_equal(&found, e) && !r->is_foreign && !r->is_open;
}

/* Returns 0 if the path has that version and no writer, and otherwise EAGAIN or
 * another errno. */
static int expect(const struct side *s, struct place at, bool at_root,
                  const struct entry *e)
{
    scoped_reading r;
    const int error = examine(s, at, at_root, &r);
    return error == 0 && !is_version(s, &r, e) ? EAGAIN : error;
}

static int change_access(const struct side *s, struct place at, bool at_root,
                         const struct entry *from, const struct entry *to)
{
    scoped_arena arena = {0};
    scoped_reading r;
    struct file_access access;
    int error = examine(s, at, at_root, &r);
    /* A crash may have come between the change of the owner and of the mode. */
    r.entry.mode = r.entry.mode == to->mode ? from->mode : r.entry.mode;
    if (error == 0 && !is_version(s, &r, from)) {
        return EAGAIN;
    }
    if (error == 0) {
        error = side_choose_access(to, s->is_source ? -1 : r.fd, -1, &arena,
                                   &access);
    }
    return error == 0 ? side_give_access(r.fd, &access) : error;
}

/* Only what was displaced shows for sure that nobody came in between. */
static int displace(const struct side *s, const struct step *step,
                    struct place at, struct place slot)
{
    const unsigned how =
        step->to.kind == ENTRY_NONE ? RENAME_NOREPLACE : RENAME_EXCHANGE;
    int error = expect(s, at, is_root(step), &step->from);
    error = error == 0 ? move(at, slot, how) : error;
    if (error != 0) {
        return error;
    }
    error = expect(s, slot, false, &step->from);
    if (error != 0) {
        (void)move(slot, at, how);
    }
    return error;
}

static int apply(const struct side *s, struct step *step, struct place slot)
{
    scoped_place at = side_place(s, step->key);
    int error;
    if (at.directory < 0) {
        error = errno;
    } else if (changes_access(step)) {
        error = change_access(s, at, is_root(step), &step->from, &step->to);
    } else if (removes_directory(step)) {
        error = unlinkat(at.directory, at.name, AT_REMOVEDIR) == 0 ? 0 : errno;
    } else if (step->from.kind == ENTRY_NONE) {
        error = move(slot, at, RENAME_NOREPLACE);
    } else {
        error = displace(s, step, at, slot);
    }
    const bool is_occupied = removes_directory(step) && error == ENOTEMPTY;
    const bool has_changed = error == EAGAIN || error == EEXIST ||
                             error == ENOENT || error == ENOTDIR ||
                             error == ELOOP;
    step->result = error == 0 ? STEP_DONE : STEP_SKIPPED;
    step->result = is_occupied ? STEP_OCCUPIED : step->result;
    return is_occupied || has_changed ? 0 : error;
}

enum status stage_apply(const struct side *s, struct steps *steps,
                        struct fault *reterr)
{
    scoped_stages all = {.side = s};
    for (size_t i = 0; i < steps->count; i++) {
        char name[SLOT_NAME_SIZE];
        const struct place slot = slot_of(&all, steps, i, false, name);
        const int error =
            slot.directory >= 0 ? apply(s, &steps->all[i], slot) : errno;
        if (error != 0) {
            return fail(s, &steps->all[i], "replace", error, reterr);
        }
    }
    return ST_OK;
}

/* --- taking back --- */

/* The slot may have an edit in place of step->from, if a crash came just after
 * the exchange. Its other names must not get a new time. */
static int put_back(const struct side *s, const struct step *step,
                    struct place at, struct place slot,
                    const struct timespec *time)
{
    scoped_reading kept;
    int error = examine(s, slot, false, &kept);
    if (error != 0 || kept.stat.st_mode == 0 ||
        entry_equal(&kept.entry, &step->to)) {
        return error;
    }
    error = expect(s, at, is_root(step), &step->to);
    if (error == 0 && kept.fd >= 0 && kept.stat.st_nlink == 1) {
        (void)futimens(kept.fd, (const struct timespec[]){*time, *time});
    }
    return error == 0 ? move(slot, at,
                             step->to.kind == ENTRY_NONE ? RENAME_NOREPLACE
                                                         : RENAME_EXCHANGE)
                      : error;
}

static int take_away(const struct side *s, const struct step *step,
                     struct place at, struct place slot)
{
    if (faccessat(slot.directory, slot.name, F_OK, AT_SYMLINK_NOFOLLOW) == 0) {
        return 0; /* the step was not carried out */
    }
    const int error = expect(s, at, is_root(step), &step->to);
    if (error != 0) {
        return error;
    }
    const int flags = step->to.kind == ENTRY_DIRECTORY ? AT_REMOVEDIR : 0;
    return unlinkat(at.directory, at.name, flags) == 0 ? 0 : errno;
}

static int reverse(const struct side *s, const struct step *step,
                   struct place slot, const struct timespec *time)
{
    scoped_place at = side_place(s, step->key);
    int error;
    if (at.directory < 0) {
        error = errno;
    } else if (changes_access(step)) {
        error = change_access(s, at, is_root(step), &step->to, &step->from);
    } else if (step->from.kind == ENTRY_NONE) {
        error = take_away(s, step, at, slot);
    } else {
        error = put_back(s, step, at, slot, time);
    }
    const bool has_changed = error == EAGAIN || error == EEXIST ||
                             error == ENOTEMPTY || side_is_missing(error);
    return has_changed ? 0 : error;
}

enum status stage_reverse(const struct side *s, const struct steps *steps,
                          struct fault *reterr)
{
    scoped_stages all = {.side = s};
    const struct timespec now = clock_after(CLOCK_REALTIME, 0);
    for (size_t i = steps->count; i-- > 0;) {
        char name[SLOT_NAME_SIZE];
        const struct place slot = slot_of(&all, steps, i, false, name);
        const int error = slot.directory >= 0
                              ? reverse(s, &steps->all[i], slot, &now)
                              : errno;
        if (error != 0 && !side_is_missing(error)) {
            return fail(s, &steps->all[i], "put back", error, reterr);
        }
    }
    return ST_OK;
}

static bool have_same_directory(const char *one, const char *other)
{
    const size_t size = (size_t)(safe_path_last(one) - one);
    return size > 0 && size == (size_t)(safe_path_last(other) - other) &&
           memcmp(one, other, size) == 0;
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
        const int fd = side_open(at.directory, ".", O_RDONLY, false);
        const int error = fd >= 0 && fsync(fd) != 0 ? errno : 0;
        (void)close(fd);
        if (error != 0) {
            return fail(s, step, "sync the directory of", error, reterr);
        }
    }
    return ST_OK;
}
