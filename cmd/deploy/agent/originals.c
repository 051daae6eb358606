#include "cmd/deploy/agent/originals.h"

#include <fcntl.h>
#include <glob.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "cmd/deploy/tree.h"
#include "lib/base/dir.h"
#include "lib/base/file.h"
#include "lib/base/safe_path.h"
#include "lib/base/text.h"
#include "lib/pki/token.h"

#define LINE_SIZE 18 /* its kind, 16 digits of a hash, and a line break */
#define UNLISTED  SIZE_MAX

enum line_kind { RELEASE = 'R', PATH = 'P' };

/* --- the history --- */

static enum status read_history(const struct installation *i, struct buf *to,
                                struct fault *reterr)
{
    int fd;
    const enum status st = safe_path_open(i->history, O_RDONLY, 0, &fd, reterr);
    if (st != ST_OK) {
        return st == ST_NOT_FOUND ? ST_OK : st;
    }
    const int error = file_read_rest(fd, to, RELEASE_BYTES_MAX);
    (void)close(fd);
    return error == 0
               ? ST_OK
               : fault_sys(reterr, error, "cannot read '%s'", i->history);
}

static const char *line_of(enum line_kind kind, const char *name,
                           char ret[LINE_SIZE + 1])
{
    char hash[PKI_HASH_SIZE];
    pki_hash(bytes_of(name), hash);
    (void)snprintf(ret, LINE_SIZE + 1, "%c%.16s\n", kind, hash);
    return ret;
}

/* Returns the offset of the newest line for the name, or UNLISTED. */
static size_t age_of(const struct buf *history, enum line_kind kind,
                     const char *name)
{
    char line[LINE_SIZE + 1];
    const uint8_t *at = history->size > 0
                            ? memmem(history->data, history->size,
                                     line_of(kind, name, line), LINE_SIZE)
                            : NULL;
    return at != NULL ? (size_t)(at - history->data) : UNLISTED;
}

/* A path that was dropped and returns keeps the age of its original. */
static enum status extend_history(const struct installation *i,
                                  const struct plan *p, struct fault *reterr)
{
    scoped_buf old = {0}, new = {0};
    char line[LINE_SIZE + 1];
    for (size_t n = 1; n < p->next.count; n++) {
        const char *path = p->next.files[n].path;
        if (release_find(&p->base, path) == NULL &&
            (release_find(&p->found, path) != NULL ||
             release_find(&p->originals, path) == NULL)) {
            buf_puts(&new, line_of(PATH, path, line));
        }
    }
    buf_puts(&new, line_of(RELEASE, i->linked, line));
    enum status st = read_history(i, &old, reterr);
    if (st == ST_OK && !bytes_starts_with(buf_bytes(&old), buf_bytes(&new))) {
        buf_append(&new, buf_bytes(&old));
        st = file_replace(i->history, buf_bytes(&new), 0600, FILE_ONE_WRITER,
                          reterr);
    }
    return st;
}

/* --- restoring --- */

/* A tree that does not exist is empty. `only` may be NULL. */
static enum status read_copies(const char *path, const struct release *only,
                               struct release *ret, struct fault *reterr)
{
    const struct release *const both[] = {only, only};
    int fd;
    *ret = (struct release){0};
    enum status st = safe_path_open(path, O_PATH | O_DIRECTORY, 0, &fd, reterr);
    if (st != ST_OK) {
        return st == ST_NOT_FOUND ? ST_OK : st;
    }
    st = tree_read_live(fd, path, only != NULL ? both : NULL, ret, reterr);
    (void)close(fd);
    return st;
}

struct restoration {
    struct plan *plan;
    int top;
    struct buf history;
    size_t age; /* of the release */
};

/* Whether the release has a file or link in place of a directory above. */
static bool is_blocked(const struct release *r, const struct release *from,
                       const struct release_file *f)
{
    const struct release_file *next;
    while ((next = release_find(r, f->path)) == NULL && f->path[0] != '\0') {
        f = release_parent(from, f->path);
    }
    return next != NULL && !S_ISDIR(next->mode);
}

static bool is_due(const struct restoration *r, const struct release *from,
                   const char *path)
{
    const size_t age = age_of(&r->history, PATH, path);
    if (from != &r->plan->originals) {
        return age == UNLISTED; /* 0.5.0 has installed it */
    }
    /* A file that a release has dropped returns if the machine had it then. */
    return age < r->age && (release_find(&r->plan->base, path) != NULL ||
                            (r->age != UNLISTED && !tree_has(r->top, path)));
}

/* Adds the files that are due, and the directories that they need. */
static enum status restore_from(const struct restoration *r,
                                const struct release *from,
                                struct fault *reterr)
{
    struct plan *p = r->plan;
    bool *is_added = xcalloc(from->count + 1, sizeof is_added[0]);
    for (size_t n = from->count; n-- > 1;) {
        const struct release_file *f = &from->files[n];
        is_added[n] = release_find(&p->next, f->path) == NULL &&
                      (is_added[n] || (!is_blocked(&p->next, from, f) &&
                                       is_due(r, from, f->path)));
        is_added[release_parent(from, f->path) - from->files] |= is_added[n];
    }
    enum status st = ST_OK;
    for (size_t n = 1; st == ST_OK && n < from->count; n++) {
        struct release_file f = from->files[n];
        /* The copies of 0.5.0 lack ACLs, and owners that have no name. */
        f.is_local = from == &p->originals;
        if (is_added[n]) {
            st = release_copy(&p->next, &f, reterr);
            st = st == ST_OK ? release_copy(&p->restored, &f, reterr) : st;
        }
    }
    free(is_added);
    release_sort(&p->restored);
    return st == ST_OK ? release_finish(&p->next, reterr) : st;
}

static int oldest_first(const void *a, const void *b)
{
    struct stat x = {0}, y = {0};
    (void)lstat(*(char *const *)a, &x);
    (void)lstat(*(char *const *)b, &y);
    const int64_t later = x.st_mtime != y.st_mtime
                              ? x.st_mtime - y.st_mtime
                              : x.st_mtim.tv_nsec - y.st_mtim.tv_nsec;
    return (later > 0) - (later < 0);
}

/* The first copy that 0.5.0 saved of a file is its original. Only the
 * directories of 0.5.0 have names of 12 digits. */
static enum status restore_saved(const struct restoration *r, const char *saved,
                                 struct fault *reterr)
{
    char pattern[PATH_MAX];
    glob_t all = {0};
    enum status st = ST_OK;
    if (glob(path_join(saved, "????????????", pattern), GLOB_ONLYDIR, NULL,
             &all) == 0) {
        qsort((void *)all.gl_pathv, all.gl_pathc, sizeof all.gl_pathv[0],
              oldest_first);
    }
    for (size_t n = 0; st == ST_OK && n < all.gl_pathc; n++) {
        struct release copies;
        st = read_copies(all.gl_pathv[n], &r->plan->base, &copies, reterr);
        st = st == ST_OK ? restore_from(r, &copies, reterr) : st;
        release_fini(&copies);
    }
    globfree(&all);
    return st;
}

enum status originals_restore(const struct installation *i, int top,
                              const char *release, struct plan *p,
                              struct fault *reterr)
{
    struct restoration r = {.plan = p, .top = top};
    enum status st = read_history(i, &r.history, reterr);
    st = st == ST_OK ? read_copies(i->originals, NULL, &p->originals, reterr)
                     : st;
    r.age = age_of(&r.history, RELEASE, release);
    if (st == ST_OK && (r.age != UNLISTED || i->next_is_older)) {
        st = restore_from(&r, &p->originals, reterr);
        st = st == ST_OK ? restore_saved(&r, i->saved, reterr) : st;
    }
    buf_fini(&r.history);
    return st;
}

/* --- keeping and pruning --- */

/* Each file comes after its directories, so no path leads through a link. A
 * crash may leave a partial copy, which originals_prune() deletes. */
static int write_copies(int top, const struct plan *p,
                        const struct release *files)
{
    int error = 0;
    for (size_t n = 1; error == 0 && n < files->count; n++) {
        const struct release_file *f = &files->files[n];
        const struct release_file *old = release_find(&p->originals, f->path);
        if (old == NULL || !S_ISDIR(old->mode) || !S_ISDIR(f->mode)) {
            (void)tree_remove(top, f->path);
            error = tree_create_file(top, f);
        }
    }
    for (size_t n = files->count; error == 0 && n-- > 1;) {
        error = tree_protect(top, &files->files[n], TREE_COPY);
    }
    return error == 0 ? dir_sync(top) : error;
}

enum status originals_keep(const struct installation *i, const struct plan *p,
                           struct fault *reterr)
{
    struct release files;
    int fd = -1;
    if (p->base.count == 0 && strcmp(i->linked, RELEASE_ORIGINAL) != 0) {
        return ST_OK; /* it is unknown which files are the machine's own */
    }
    enum status st = plan_takeovers(p, &files, reterr);
    st = st == ST_OK
             ? safe_path_open(i->originals, O_PATH | O_DIRECTORY | O_CREAT,
                              0700, &fd, reterr)
             : st;
    if (st == ST_OK) {
        const int error = write_copies(fd, p, &files);
        st = error == 0 ? extend_history(i, p, reterr)
                        : fault_sys(reterr, error, "cannot write to '%s'",
                                    i->originals);
        (void)close(fd);
    }
    release_fini(&files);
    return st;
}

void originals_prune(const struct installation *i, int top,
                     const struct release *installed)
{
    struct release all;
    int fd;
    if (safe_path_open(i->originals, O_PATH | O_DIRECTORY, 0, &fd, NULL) !=
        ST_OK) {
        return;
    }
    const bool is_read = tree_read_open(fd, i->originals, &all, NULL) == ST_OK;
    for (size_t n = all.count; is_read && n-- > 1;) {
        const struct release_file *f = &all.files[n];
        if (release_find(installed, f->path) == NULL &&
            tree_has(top, f->path) && !is_blocked(installed, &all, f)) {
            (void)unlinkat(fd, f->path, S_ISDIR(f->mode) ? AT_REMOVEDIR : 0);
        }
    }
    release_fini(&all);
    (void)close(fd);
}
