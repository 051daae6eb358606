#include "cmd/deploy/plan.h"

#include <fnmatch.h>
#include <grp.h>
#include <pwd.h>
#include <stdlib.h>

#include "admin/deploy/records.h"
#include "lib/base/text.h"

/* Space for a list's verb, and for the count of the names that do not fit. */
#define LIST_RESERVE 80

typedef bool file_test(const struct plan *p, const struct release_file *f);

void plan_fini(struct plan *p)
{
    release_fini(&p->base);
    release_fini(&p->found);
    release_fini(&p->next);
}

/* --- the fate of one file --- */

/* A pattern without a slash matches a name at any depth. A pattern that matches
 * a directory also matches everything in it. */
static bool is_kept(const struct plan *p, const struct release_file *f)
{
    for (size_t i = 0; i < p->settings->keep_count; i++) {
        const char *pattern = p->settings->keep[i];
        const bool is_anchored = strchr(pattern, '/') != NULL;
        for (const char *rest = f->path; *rest != '\0';) {
            if (fnmatch(pattern + (pattern[0] == '/'), rest,
                        FNM_PATHNAME | FNM_LEADING_DIR) == 0) {
                return true;
            }
            rest += is_anchored ? strlen(rest) : strcspn(rest, "/");
            rest += *rest == '/';
        }
    }
    return false;
}

/* Ignores owners, and the modes of directories and links. */
static bool is_same(const struct release_file *a, const struct release_file *b)
{
    const mode_t mask = S_ISREG(a->mode) ? S_IFMT | 0777 : S_IFMT;
    return b != NULL && (a->mode & mask) == (b->mode & mask) &&
           bytes_equal(a->contents, b->contents);
}

/* Returns the release's file with the owner that it gets on this machine. */
static struct release_file with_owner(const struct plan *p,
                                      const struct release_file *next)
{
    struct release_file f = *next;
    const struct release_file *model = release_find(&p->found, f.path);
    for (const struct release_file *at = next;
         model == NULL && at->path[0] != '\0';) {
        at = release_parent(&p->next, at->path);
        model = release_find(&p->found, at->path);
    }
    const bool is_chosen = !p->settings->installs_files ||
                           (p->next.has_owners && f.path[0] != '\0');
    const struct passwd *user = is_chosen ? getpwnam(f.user) : NULL;
    const struct group *group = is_chosen ? getgrnam(f.group) : NULL;
    if (model != NULL) {
        f.uid = user != NULL ? user->pw_uid : model->uid;
        f.user = user != NULL ? f.user : model->user;
        f.gid = group != NULL ? group->gr_gid : model->gid;
        f.group = group != NULL ? f.group : model->group;
    }
    return f;
}

/* The tests from here to is_lost() take a file of p->found. */

static bool is_removed(const struct plan *p, const struct release_file *f)
{
    return f->path[0] != '\0' && !is_kept(p, f) &&
           release_find(&p->next, f->path) == NULL &&
           (!p->settings->installs_files ||
            release_find(&p->base, f->path) != NULL);
}

static bool is_removed_file(const struct plan *p, const struct release_file *f)
{
    return !S_ISDIR(f->mode) && is_removed(p, f);
}

static bool is_replaced(const struct plan *p, const struct release_file *f)
{
    const struct release_file *next = release_find(&p->next, f->path);
    return next != NULL && !is_same(f, next) && !is_kept(p, f);
}

/* git stores no modes, so a checkout makes every file readable. */
static bool is_exposed(const struct plan *p, const struct release_file *f)
{
    const struct release_file *next = release_find(&p->next, f->path);
    return S_ISREG(f->mode) && is_replaced(p, f) && S_ISREG(next->mode) &&
           (next->mode & ~f->mode & S_IROTH) != 0;
}

static bool changes_owner(const struct plan *p, const struct release_file *f)
{
    const struct release_file *next = release_find(&p->next, f->path);
    if (next == NULL || is_kept(p, f)) {
        return false;
    }
    const struct release_file new = with_owner(p, next);
    return new.uid != f->uid || new.gid != f->gid;
}

static bool stays(const struct plan *p, const struct release_file *f)
{
    return is_kept(p, f) ||
           (release_find(&p->next, f->path) == NULL && !is_removed(p, f));
}

static bool is_local(const struct plan *p, const struct release_file *f)
{
    return !S_ISDIR(f->mode) && !is_kept(p, f) &&
           !is_same(f, release_find(&p->base, f->path));
}

static bool is_lost(const struct plan *p, const struct release_file *f)
{
    return is_local(p, f) && (is_replaced(p, f) || is_removed(p, f));
}

/* Takes a file of p->base. */
static bool is_missing(const struct plan *p, const struct release_file *f)
{
    const struct release_file *found = release_find(&p->found, f->path);
    return !is_kept(p, f) &&
           (found == NULL || (S_ISDIR(found->mode) && !S_ISDIR(f->mode)));
}

/* Takes a file of p->next. */
static bool becomes_writable(const struct plan *p, const struct release_file *f)
{
    const struct release_file *found = release_find(&p->found, f->path);
    return S_ISREG(f->mode) && !is_kept(p, f) &&
           (f->mode & ~(found != NULL ? found->mode : 0) & 022) != 0;
}

/* --- descriptions --- */

struct list_of_files {
    const char *verb;
    const struct release *from;
    file_test *test;
};

static void put_list(const struct plan *p, struct list_of_files list,
                     size_t size_max, struct buf *to)
{
    size_t shown = 0, hidden = 0;
    for (size_t i = 0; i < list.from->count; i++) {
        const struct release_file *f = &list.from->files[i];
        if (!list.test(p, f)) {
            continue;
        }
        if (shown + hidden == 0) {
            buf_printf(to, "%s%s", to->size > 0 ? "; " : "", list.verb);
        }
        if (to->size + strlen(f->path) + LIST_RESERVE > size_max) {
            hidden++;
            continue;
        }
        buf_printf(to, "%s %s", shown++ > 0 ? "," : "",
                   f->path[0] != '\0' ? f->path : ".");
        if (list.test == changes_owner) {
            const struct release_file new =
                with_owner(p, release_find(&p->next, f->path));
            buf_printf(to, " to %s:%s", new.user, new.group);
        }
    }
    if (hidden > 0) {
        buf_printf(to, "%s %zu %s", shown > 0 ? " and" : "", hidden,
                   shown > 0 ? "more" : "files");
    }
}

/* Each list may use half of the space that is left, and the last one all. */
static void describe(const struct plan *p, const struct list_of_files *lists,
                     size_t count, char *ret, size_t size)
{
    struct buf text = {0};
    for (size_t i = 0; i < count && p->found.count > 0; i++) {
        put_list(p, lists[i], i + 1 < count ? (text.size + size) / 2 : size,
                 &text);
    }
    record_printable(buf_bytes(&text), ret, size);
    buf_fini(&text);
}

void plan_describe(const struct plan *p, char *ret, size_t size)
{
    const struct release none = {0};
    const struct list_of_files lists[] = {
        /* Before the first release, every file is local. */
        {"saves a copy of the local changes in",
         p->base.count > 0 ? &p->found : &none, is_lost},
        {"removes", &p->found, is_removed_file},
        {"lets all users read", &p->found, is_exposed},
        {"lets more users write to", &p->next, becomes_writable},
        {"replaces", &p->found, is_replaced},
        {"changes the owner of", &p->found, changes_owner},
        {"does not install", &p->next, is_kept}};
    describe(p, lists, count_of(lists), ret, size);
    if (p->found.count == 0) {
        record_printable(bytes_of("cannot list the files that are replaced"),
                         ret, size);
    }
}

void plan_describe_drift(const struct plan *p, char *ret, size_t size)
{
    const struct list_of_files lists[] = {{"deleted", &p->base, is_missing},
                                          {"changed", &p->found, is_local}};
    describe(p, lists, p->base.count > 0 ? count_of(lists) : 0, ret, size);
}

enum status plan_check(const struct plan *p, bool replaces_keys,
                       struct fault *reterr)
{
    for (size_t i = 0; i < p->found.count && !replaces_keys; i++) {
        const struct release_file *f = &p->found.files[i];
        const struct release_file *base = release_find(&p->base, f->path);
        const struct release_file *next = release_find(&p->next, f->path);
        if (is_lost(p, f) && release_is_key(f) &&
            (base == NULL || !bytes_equal(f->contents, base->contents)) &&
            (next == NULL || !bytes_equal(f->contents, next->contents))) {
            return fault_set(reterr, ST_DENIED,
                             "'%.200s' is a private key that no release has "
                             "installed: leave it out of the source, protect "
                             "it with 'agent add --keep', or deploy with "
                             "--replace-keys",
                             f->path);
        }
    }
    for (size_t i = 1; i < p->next.count; i++) {
        const struct release_file *f = &p->next.files[i];
        if (strcmp(f->path, ".keelfs") == 0) {
            return fault_set(reterr, ST_INVALID,
                             "the name '.keelfs' is reserved for the agent");
        }
        if (p->next.has_owners &&
            ((f->user[0] != '\0' && getpwnam(f->user) == NULL) ||
             (f->group[0] != '\0' && getgrnam(f->group) == NULL))) {
            return fault_set(reterr, ST_INVALID,
                             "the owner %s:%s does not exist on this machine: "
                             "create it, or change --owner",
                             f->user, f->group);
        }
    }
    return ST_OK;
}

/* --- trees and steps --- */

/* Returns a flag for each file of p->found: whether it passes the test, or is a
 * directory above one that does. The caller frees the array. */
static bool *select_found(const struct plan *p, file_test *test)
{
    const struct release *r = &p->found;
    bool *is_selected = xcalloc(r->count + 1, sizeof is_selected[0]);
    for (size_t i = r->count; i-- > 1;) {
        is_selected[i] |= test(p, &r->files[i]);
        is_selected[release_parent(r, r->files[i].path) - r->files] |=
            is_selected[i];
    }
    return is_selected;
}

enum status plan_losses(const struct plan *p, struct release *ret,
                        struct fault *reterr)
{
    bool *is_selected = select_found(p, is_lost);
    enum status st = ST_OK;
    *ret = (struct release){0};
    for (size_t i = 0; st == ST_OK && i < p->found.count; i++) {
        st = is_selected[i] ? release_copy(ret, &p->found.files[i], reterr)
                            : ST_OK;
    }
    free(is_selected);
    return st;
}

enum status plan_result(const struct plan *p, struct release *ret,
                        struct fault *reterr)
{
    bool *is_selected = select_found(p, stays);
    enum status st = ST_OK;
    *ret = (struct release){0};
    for (size_t i = 0; st == ST_OK && i < p->next.count; i++) {
        const struct release_file *next = &p->next.files[i];
        const struct release_file *found = release_find(&p->found, next->path);
        struct release_file f = *next;
        if (p->settings->installs_files) {
            f = with_owner(p, next);
            f.mode =
                S_ISDIR(f.mode) && is_same(&f, found) ? found->mode : f.mode;
        }
        st = is_kept(p, &f) ? ST_OK : release_copy(ret, &f, reterr);
    }
    for (size_t i = 1; st == ST_OK && i < p->found.count; i++) {
        const struct release_file *f = &p->found.files[i];
        if (is_selected[i] &&
            (is_kept(p, f) || release_find(&p->next, f->path) == NULL)) {
            st = release_copy(ret, f, reterr);
        }
    }
    free(is_selected);
    return st == ST_OK ? release_finish(ret, reterr) : st;
}

/* An existing directory keeps its mode, as with dpkg, unless the release has
 * changed it since the previous release. */
static enum status install_file(const struct plan *p,
                                const struct release_file *next,
                                plan_step *step, struct journal *j,
                                struct fault *reterr)
{
    const struct release_file *found = release_find(&p->found, next->path);
    const struct release_file *base = release_find(&p->base, next->path);
    struct release_file f = with_owner(p, next);
    if (found == NULL || S_ISDIR(found->mode) != S_ISDIR(f.mode)) {
        return step(j, JOURNAL_ADD, &f, reterr);
    }
    if (S_ISDIR(f.mode) && (base == NULL || base->mode == f.mode)) {
        f.mode = found->mode;
    }
    if (is_same(&f, found) && (f.mode == found->mode || S_ISLNK(f.mode)) &&
        !changes_owner(p, found)) {
        return ST_OK;
    }
    return step(j, S_ISDIR(f.mode) ? JOURNAL_PROTECT : JOURNAL_REPLACE, &f,
                reterr);
}

enum status plan_each_step(const struct plan *p, plan_step *step,
                           struct journal *j, struct fault *reterr)
{
    enum status st = ST_OK;
    for (size_t i = p->found.count; st == ST_OK && i-- > 1;) {
        const struct release_file *f = &p->found.files[i];
        const struct release_file *next = release_find(&p->next, f->path);
        if (is_removed(p, f) ||
            (is_replaced(p, f) && S_ISDIR(f->mode) != S_ISDIR(next->mode))) {
            st = step(j, JOURNAL_REMOVE, f, reterr);
        }
    }
    for (size_t i = 1; st == ST_OK && i < p->next.count; i++) {
        const struct release_file *f = &p->next.files[i];
        st = is_kept(p, f) ? ST_OK : install_file(p, f, step, j, reterr);
    }
    return st;
}
