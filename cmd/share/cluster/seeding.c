#include "cmd/share/cluster/seeding.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "cmd/common/progress.h"
#include "cmd/share/cluster/script.h"
#include "cmd/share/files/stage.h"
#include "cmd/share/rules/obstacles.h"
#include "lib/base/array.h"
#include "lib/base/clock.h"
#include "lib/base/dir.h"
#include "lib/base/file.h"
#include "lib/base/safe_path.h"
#include "lib/base/text.h"
#include "lib/base/time_units.h"

#define SMALL_BATCH 32        /* of paths, after one that was copied alone */
#define QUICK_NS    SECOND_NS /* a batch of twice the size will not time out */

static bool is_mount_point(const struct source *s, size_t root)
{
    return strcmp(side_root(&s->side, root), s->mount) == 0;
}

bool seeding_is_due(const struct source *s, size_t root)
{
    struct ledger *l = s->side.ledger;
    const struct share_path *top = ledger_root(l, root);
    bool is_empty = is_mount_point(s, root);
    for (struct share_path *p = NULL;
         (p = ledger_next_below(l, top->key, p)) != NULL;) {
        is_empty &= p->shared.kind == ENTRY_NONE;
    }
    return top->shared.kind == ENTRY_NONE || is_empty;
}

/* --- the directories above --- */

static bool is_behind_private_directory(const char *path)
{
    scoped_buf above = {0};
    struct stat found;
    bool is_private = false;
    for (const char *slash = path; (slash = strchr(slash + 1, '/')) != NULL;) {
        buf_clear(&above);
        buf_printf(&above, "%.*s", (int)(slash - path), path);
        is_private |= stat(buf_text(&above), &found) == 0 &&
                      (found.st_mode & S_IXOTH) == 0;
    }
    return is_private;
}

/* A key in /etc/ssl/private may be protected by that directory alone. */
static enum status make_parents(const struct source *s, size_t root,
                                struct fault *reterr)
{
    const struct share_root *r = &s->side.ledger->roots[root];
    const struct entry *top = &ledger_root(s->side.ledger, root)->local;
    const bool needs_cover =
        (top->mode & S_IRWXO) != 0 && is_behind_private_directory(r->local);
    scoped_buf parent = {0};
    buf_printf(&parent, "%.*s",
               (int)(safe_path_last(r->source) - r->source - 1), r->source);
    struct safe_path existing; /* the walk refuses a link on the mount */
    enum status st =
        safe_path_walk(r->source, SAFE_PATH_FOR_FILES, &existing, reterr);
    if (st == ST_OK) {
        (void)close(existing.directory);
        st = file_make_parents(buf_text(&parent), 0755, reterr);
    }
    if (st == ST_OK &&
        mkdir(buf_text(&parent), needs_cover ? 0700 : 0755) != 0 &&
        errno != EEXIST) {
        st = fault_sys(reterr, errno, "cannot create %s", buf_text(&parent));
    }
    if (st == ST_OK && needs_cover && !is_behind_private_directory(r->source)) {
        return fault_set(reterr, ST_DENIED,
                         "every user could read it there: first run 'chmod "
                         "o-rwx' on %s or on %s",
                         r->local, buf_text(&parent));
    }
    return st;
}

/* --- copying; the functions that return an int return 0 or an errno --- */

static int copy_path(const struct side *s, const struct share_path *p,
                     struct place at)
{
    const struct file_access access = side_source_access(s, p->key, &p->local);
    const struct step step = {.key = p->key, .to = p->local};
    return side_create(s, at, &p->local, &access, &step, NULL);
}

static struct store_key key_in(const char *top, const struct share_path *p)
{
    return (struct store_key){top, p->key, p->local.kind == ENTRY_DIRECTORY};
}

/* What a copy has learnt from its earlier batches. */
struct batching {
    /* The approximate limit of a batch's text. A large batch would time out on
     * a slow link, so this grows after a quick one, and shrinks after a
     * timeout. */
    size_t size_max;
    /* The paths in the previous batch if it has timed out, or else 0. It may be
     * stored at any time. But the next batch begins with the same path, and
     * both require that path to be missing, so exactly one of them succeeds. */
    size_t late_count;
};

/* Copies as many of the paths as the text holds, and sets *count to that. */
static int copy_batch(const struct source *s, const char *top,
                      struct share_path *const *paths, size_t *count,
                      struct batching *b)
{
    scoped_script t = {0};
    size_t added = 0;
    int error = 0;
    for (; added < *count && error == 0; added++) {
        const struct share_path *p = paths[added];
        const struct store_key key = key_in(top, p);
        /* A byte can take four characters, and a key is there twice. */
        const bool fits =
            script_size(&t) + 4 * (p->local.size + 2 * PATH_MAX) <=
            SCRIPT_SIZE_MAX;
        const bool may_time_out =
            added > 0 && script_size(&t) + p->local.size > b->size_max;
        if (!fits || may_time_out) {
            break;
        }
        script_compare(&t, key, '=', 0);
        const struct step step = {.key = p->key, .to = p->local};
        error = script_put(&t, &s->side, key, &step);
    }
    *count = added;
    error = error == 0 && added == 0 ? E2BIG : error;
    const int64_t began_ns = clock_ns(CLOCK_MONOTONIC);
    error = error == 0 ? script_run(&t, s->mount, NULL) : error;
    const bool was_quick =
        error == 0 && clock_ns(CLOCK_MONOTONIC) - began_ns < QUICK_NS;
    if (was_quick && 2 * script_size(&t) > b->size_max) {
        b->size_max = 2 * script_size(&t);
    }
    if (error == ETIMEDOUT && b->size_max > SCRIPT_SIZE_SMALL) {
        *b = (struct batching){SCRIPT_SIZE_SMALL, .late_count = added};
        *count = 0;
        return script_await_late_response(s);
    }
    if (error == EAGAIN && b->late_count > 0) {
        *count = b->late_count;
        error = 0;
    }
    b->late_count = error == 0 ? 0 : b->late_count;
    return error == EAGAIN ? EEXIST : error;
}

/* A batch is halved until the cluster accepts it, as in parts_publish(). */
static int copy_paths(const struct source *s, int top,
                      struct share_path *const *paths, size_t all)
{
    char key[PATH_MAX] = "";
    const ssize_t size = fgetxattr(top, "user.keelfs.key", key, sizeof key - 1);
    int error = size >= 0 ? 0 : errno;
    if (size > 0 && key[size - 1] == '/') {
        key[size - 1] = '\0';
    }
    struct batching batching = {.size_max = SCRIPT_SIZE_SMALL};
    size_t count_max = all;
    for (size_t done = 0; done < all && error == 0;) {
        size_t count = count_max < all - done ? count_max : all - done;
        error = copy_batch(s, key, paths + done, &count, &batching);
        if (error == E2BIG && count > 1) {
            count_max = count / 2;
            error = 0;
            continue;
        }
        if (error == E2BIG) {
            count = 1;
            error = copy_path(&s->side, paths[done],
                              (struct place){top, key_rest(paths[done]->key)});
        }
        done += count;
        const size_t next = count > 1 ? 2 * count : SMALL_BATCH;
        count_max = next > count_max ? next : count_max;
        progress_moved(NULL, done, all);
    }
    return error;
}

/* Only root can enter `top` until its owners and mode are set, at the end. */
static int fill(const struct source *s, const struct share_path *root,
                enum share_owners owners, int top)
{
    const struct ledger *l = s->side.ledger;
    struct share_path *p = NULL, **paths = NULL;
    size_t count = 0, capacity = 0;
    int error = top >= 0 && fchmod(top, 0700) == 0 ? 0 : errno;
    if (error == 0) {
        error = owners_mark(top, owners);
        error = error == EOPNOTSUPP ? 0 : error; /* on stock etcd */
    }
    while ((p = ledger_next_below(l, root->key, p)) != NULL) {
        if (p->local.kind != ENTRY_NONE &&
            !obstacle_is_too_large(l, &p->local)) {
            array_grow(paths, count, capacity);
            paths[count++] = p;
        }
    }
    error = error == 0 ? copy_paths(s, top, paths, count) : error;
    free((void *)paths);
    if (error == 0 && (fchown(top, root->local.uid, root->local.gid) != 0 ||
                       fchmod(top, root->local.mode) != 0)) {
        error = errno;
    }
    (void)close(top);
    return error;
}

static bool may_be_stored_later(int error)
{
    return error == ETIMEDOUT || error == EIO;
}

/* Removes a directory that is the source, or that a late rename may still make
 * the source. Its files must not vanish one by one there, so it is first
 * renamed out of the way. A full store allows only the removal. */
static int discard(const struct source *s, struct place root, const char *name)
{
    scoped_buf trash = {0};
    buf_printf(&trash, STAGE_PREFIX "%s-%.100s~", s->side.machine, root.name);
    (void)tree_remove(root.directory, buf_text(&trash));
    if (renameat(root.directory, name, root.directory, buf_text(&trash)) == 0) {
        return tree_remove(root.directory, buf_text(&trash));
    }
    if (errno == ENOSPC || errno == EDQUOT) {
        return tree_remove(root.directory, name);
    }
    return errno == ENOENT ? 0 : errno;
}

/* The copy is renamed into place. If two machines do so at once, one fails. */
static int copy_beside(const struct source *s, const struct share_path *root,
                       enum share_owners owners)
{
    scoped_place at = side_place(&s->side, root->key);
    scoped_buf name = {0};
    buf_printf(&name, STAGE_PREFIX "%s-%.100s", s->side.machine, at.name);
    const struct place copy = {at.directory, buf_text(&name)};
    int error = discard(s, at, copy.name);
    if (error != 0) {
        return error;
    }
    if (root->local.kind == ENTRY_FILE) {
        struct entry closed = root->local;
        const struct file_access access =
            side_source_access(&s->side, root->key, &closed);
        closed.mode = 0600;
        error = side_create(&s->side, copy, &closed, &access, NULL, NULL);
    } else if (mkdirat(copy.directory, copy.name, 0700) == 0) {
        error = fill(s, root, owners,
                     side_open(copy.directory, copy.name, O_RDONLY, false));
    } else {
        error = errno;
    }
    if (error == 0 && renameat2(copy.directory, copy.name, at.directory,
                                at.name, RENAME_NOREPLACE) != 0) {
        error = errno;
        if (may_be_stored_later(error)) {
            return error;
        }
    }
    if (error != 0) {
        (void)tree_remove(copy.directory, copy.name);
    }
    return error;
}

static int change_mark(const struct source *s, const char *from, const char *to)
{
    scoped_script t = {0};
    script_change_mark(&t, s, from, to);
    const int error = script_run(&t, s->mount, NULL);
    return error == EAGAIN ? EEXIST : error;
}

/* Removes a root that the mark covers. The mark may be in it, so the directory
 * itself goes last, and only if all else has gone. */
static int remove_in_place(const struct source *s, size_t root)
{
    int error = 0;
    scoped_dir dir = dir_open(side_root(&s->side, root));
    dir_each (name, &dir) {
        const bool stays =
            strcmp(name, MARK_NAME) == 0 ||
            (is_mount_point(s, root) && strcmp(name, ".keelfs") == 0);
        const int failure = stays ? 0 : tree_remove(dir.fd, name);
        error = error != 0 ? error : failure;
    }
    error = error != 0 || dir.error == ENOENT ? error : dir.error;
    if (error == 0 && !is_mount_point(s, root)) {
        (void)tree_remove(AT_FDCWD, side_root(&s->side, root));
    }
    return error;
}

/* A mount point cannot be replaced, and stock etcd renames only 60 keys at
 * once. */
static bool is_copied_in_place(const struct source *s, size_t root)
{
    const struct entry *top = &ledger_root(s->side.ledger, root)->local;
    return is_mount_point(s, root) ||
           (s->attrs.is_unsupported && top->kind == ENTRY_DIRECTORY);
}

/* The mark keeps all machines, including this one, from taking a part of the
 * files for the whole. So after a failure it stays, as after a power cut,
 * unless nothing is left of the copy. */
static int copy_in_place(const struct source *s, size_t i,
                         enum share_owners owners, bool *ret_has_left_part)
{
    const char *machine = s->side.machine, *path = side_root(&s->side, i);
    const bool had_mark = strcmp(s->mark, machine) == 0;
    int error = change_mark(s, had_mark ? machine : "", machine);
    if (error != 0) {
        return error;
    }
    (void)mkdir(path, 0700); /* the mark may have created it */
    error = fill(s, ledger_root(s->side.ledger, i), owners,
                 side_open(AT_FDCWD, path, O_RDONLY | O_DIRECTORY, true));
    if (error == EEXIST) {
        *ret_has_left_part = had_mark; /* or else another machine was faster */
    } else if (error != 0) {
        *ret_has_left_part =
            may_be_stored_later(error) || remove_in_place(s, i) != 0;
    }
    const bool may_cover_another_root =
        had_mark && s->side.ledger->roots_count > 1;
    if (*ret_has_left_part || may_cover_another_root) {
        return error;
    }
    const int ended = change_mark(s, machine, "");
    return error != 0 ? error : ended;
}

static enum status copy(const struct source *s, size_t i,
                        enum share_owners owners, struct fault *reterr)
{
    const enum status st =
        is_mount_point(s, i) ? ST_OK : make_parents(s, i, reterr);
    if (st != ST_OK) {
        return st;
    }
    bool has_left_part = false;
    const int error =
        is_copied_in_place(s, i)
            ? copy_in_place(s, i, owners, &has_left_part)
            : copy_beside(s, ledger_root(s->side.ledger, i), owners);
    if (error == 0) {
        return ST_OK;
    }
    const bool is_denied = error == EACCES || error == EROFS || error == EPERM;
    const enum status failure = has_left_part ? ST_TIMEOUT : ST_IO;
    return fault_set(
        reterr, error == EEXIST ? ST_EXISTS : failure, "%s%s", strerror(error),
        is_denied ? "; share it from a machine that can write there first"
                  : "");
}

enum status seeding_run(struct source *s, size_t root, enum share_owners owners,
                        struct fault *reterr)
{
    const struct share_root *r = &s->side.ledger->roots[root];
    const struct entry *top = &ledger_root(s->side.ledger, root)->local;
    struct fault why;
    if (top->kind != ENTRY_DIRECTORY && top->kind != ENTRY_FILE) {
        return fault_set(
            reterr, ST_NOT_FOUND,
            "%s is no directory or file, and the cluster lacks %s: "
            "correct DIRECTORY or --directory",
            r->local, r->source);
    }
    progress_begin("copying", "files");
    const enum status st = copy(s, root, owners, &why);
    progress_end();
    if (st != ST_OK) {
        return fault_set(reterr, st, "cannot copy %s to %s: %.200s", r->local,
                         r->source, why.text);
    }
    if (root == 0) {
        trial_attrs_begin(&s->attrs);
    }
    return ST_OK;
}

void seeding_undo(const struct source *s, size_t root)
{
    const char *machine = s->side.machine;
    const struct share_path *top = ledger_root(s->side.ledger, root);
    if (is_copied_in_place(s, root)) {
        if (change_mark(s, "", machine) == 0 && remove_in_place(s, root) == 0) {
            (void)change_mark(s, machine, "");
        }
        return;
    }
    scoped_place at = side_place(&s->side, top->key);
    if (top->local.kind == ENTRY_DIRECTORY) {
        (void)discard(s, at, at.name);
    } else {
        (void)tree_remove(at.directory, at.name);
    }
}
