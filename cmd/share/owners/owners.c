/* Marks a share, and converts it.
 *
 * A conversion sets or removes the mark of each directory, and then gives each
 * file to the owner that it shows. The mount stores that owner anew, so nothing
 * changes for the programs of this machine. */

#include "cmd/share/owners/owners.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "cmd/share/owners/owners_walk.h"
#include "lib/base/plural.h"
#include "lib/base/text.h"
#include "lib/kv/xattr_codec.h"

#define LISTED_MAX 20 /* the accounts that a preview names */

enum share_owners owners_of(const char *source)
{
    enum share_owners found = OWNERS_NUMBERS;
    (void)owners_read(source, &found);
    return found;
}

int owners_mark(int directory_fd, enum share_owners form)
{
    char handle[32];
    const char *value =
        form == OWNERS_NAMES ? FS_OWNERS_VALUE : FS_OWNERS_NUMBERS;
    (void)snprintf(handle, sizeof handle, "/proc/self/fd/%d", directory_fd);
    return setxattr(handle, FS_OWNERS_NAME, value, strlen(value), 0) == 0
               ? 0
               : errno;
}

/* --- what is to change --- */

struct affected_account {
    enum account_kind kind;
    uint32_t id;
    size_t files;
    struct buf example;
};

struct conversion {
    struct owners_walk walk;
    enum share_owners from, to;
    struct accounts accounts;
    struct buf problem; /* why the share cannot be converted, or empty */

    /* The results of the survey. */
    size_t files, marks;
    struct affected_account listed[LISTED_MAX];
    size_t listed_count;
    bool has_unlisted;
};

struct change {
    bool of_mark;
    bool of_owner[ACCOUNT_KINDS];
    bool is_guess; /* the file does not reveal how its owner is stored */
};

static int find_change(const struct conversion *c, const struct owned_file *f,
                       struct change *ret)
{
    enum share_owners mark = c->to;
    uint32_t stored[ACCOUNT_KINDS] = {0};
    int error = S_ISDIR(f->attr.st_mode) ? owners_read_mark(f->fd, &mark) : 0;
    if (error == ENODATA) { /* a share with names always gets a mark */
        mark = OWNERS_NUMBERS;
        error = c->to == OWNERS_NUMBERS ? owners_read_default(f->fd, &mark) : 0;
    }
    error = error == 0 ? owned_file_stored(f, stored) : error;
    *ret =
        (struct change){.of_mark = mark != c->to, .is_guess = error == ENODATA};
    for (enum account_kind kind = 0; kind < ACCOUNT_KINDS; kind++) {
        const struct account *a =
            accounts_find_local(&c->accounts, kind, f->shown[kind]);
        /* Without a stored owner, a file shows the mount's default. */
        const bool is_other_form = c->to == OWNERS_NAMES
                                       ? stored[kind] == f->shown[kind]
                                       : is_name_id(stored[kind]);
        ret->of_owner[kind] = a != NULL && (ret->is_guess || is_other_form);
    }
    return ret->is_guess ? 0 : error;
}

/* --- the survey, which changes nothing --- */

static void count_account(struct conversion *c, const struct owned_file *f,
                          enum account_kind kind)
{
    struct affected_account *a = c->listed;
    while (a < c->listed + c->listed_count &&
           (a->kind != kind || a->id != f->shown[kind])) {
        a++;
    }
    if (a == c->listed + LISTED_MAX) {
        c->has_unlisted = true;
        return;
    }
    if (a == c->listed + c->listed_count) {
        c->listed_count++;
        *a = (struct affected_account){.kind = kind, .id = f->shown[kind]};
        owners_put_path(&a->example, c->walk.top, f->path);
    }
    a->files++;
}

/* Returns what keeps this ID from being stored in the new form, or NULL. */
static const char *obstacle(const struct conversion *c, enum account_kind kind,
                            uint32_t id)
{
    const struct account *a = accounts_find_local(&c->accounts, kind, id);
    if (c->to == OWNERS_NUMBERS && is_name_id(id)) {
        return "that this machine lacks: create the account, or convert the "
               "share on a machine that has it";
    }
    if (c->to == OWNERS_NAMES && a != NULL &&
        accounts_find(&c->accounts, kind, a->name_id) == NULL) {
        return "whose name has the same name ID as another account's: rename "
               "one of them, or keep numbers";
    }
    return NULL;
}

static int survey_file(struct owners_walk *w, const struct owned_file *f)
{
    struct conversion *c = container_of(w, struct conversion, walk);
    struct change change;
    const int error = find_change(c, f, &change);
    if (error != 0) {
        return error;
    }
    bool is_affected = change.of_mark;
    c->marks += change.of_mark;
    for (enum account_kind kind = 0; kind < ACCOUNT_KINDS; kind++) {
        const char *why = obstacle(c, kind, f->shown[kind]);
        if (why != NULL) {
            owners_put_path(&c->problem, w->top, f->path);
            buf_printf(&c->problem, " belongs to a %s %s",
                       kind == ACCOUNT_USER ? "user" : "group", why);
            return ECANCELED;
        }
        if (change.of_owner[kind] && (!change.is_guess || c->from != c->to)) {
            count_account(c, f, kind);
            is_affected = true;
        }
    }
    c->files += is_affected;
    return 0;
}

static void note_failure(struct conversion *c, const char *verb, int error)
{
    if (error != 0 && c->problem.size == 0) {
        buf_printf(&c->problem, "cannot %s ", verb);
        owners_put_path(&c->problem, c->walk.top, buf_text(&c->walk.path));
        buf_printf(&c->problem, ": %s; correct that, and repeat the command",
                   strerror(error));
    }
}

static void check_top(struct conversion *c)
{
    enum share_owners above = OWNERS_NUMBERS;
    char handle[32];
    const int fd = owners_open(c->walk.top);
    if (fd < 0) {
        note_failure(c, "read", errno);
        return;
    }
    (void)snprintf(handle, sizeof handle, "/proc/self/fd/%d", fd);
    const bool is_unsupported =
        getxattr(handle, FS_STORED_OWNER_NAME, NULL, 0) < 0 &&
        (errno == ENODATA || errno == EOPNOTSUPP);
    const int error = owners_read_inherited(fd, &above);
    (void)close(fd);
    if (is_unsupported) {
        owners_put_path(&c->problem, c->walk.top, "");
        buf_puts(&c->problem, " is not on a mount of keelfs");
    } else if (c->to == OWNERS_NUMBERS && above == OWNERS_NAMES) {
        buf_puts(&c->problem, "a directory above ");
        owners_put_path(&c->problem, c->walk.top, "");
        buf_puts(&c->problem,
                 " stores owners by name: remove its attribute " FS_OWNERS_NAME
                 " first");
    }
    note_failure(c, "read the directories above", error == ENODATA ? 0 : error);
}

static void survey(const char *source, enum share_owners to,
                   struct conversion *c)
{
    *c = (struct conversion){.walk = {.top = source, .visit = survey_file},
                             .from = owners_of(source),
                             .to = to};
    const int error = accounts_read(&c->accounts);
    if (error != 0) {
        buf_printf(&c->problem,
                   "cannot read /etc/passwd and /etc/group, which must be "
                   "regular files: %s",
                   strerror(error));
        return;
    }
    check_top(c);
    if (c->problem.size == 0) {
        note_failure(c, "read", owners_walk(&c->walk));
    }
}

static void conversion_fini(struct conversion *c)
{
    for (size_t i = 0; i < c->listed_count; i++) {
        buf_fini(&c->listed[i].example);
    }
    accounts_fini(&c->accounts);
    buf_fini(&c->problem);
    buf_fini(&c->walk.path);
}

static void put_account(const struct conversion *c, struct affected_account *a,
                        struct buf *text)
{
    buf_puts(text, a->kind == ACCOUNT_USER ? "  user " : "  group ");
    if (c->to == OWNERS_NAMES) {
        buf_printf(text, "%" PRIu32 " becomes ", a->id);
        owners_put_account(text, a->kind, a->id);
    } else {
        owners_put_account(text, a->kind, a->id);
        buf_printf(text, " becomes %" PRIu32, a->id);
    }
    buf_printf(text, ": %zu %s %s\n", a->files,
               plural(a->files, "file,", "files, such as"),
               buf_text(&a->example));
}

size_t owners_preview(const char *source, enum share_owners to,
                      struct buf *text)
{
    struct conversion c;
    survey(source, to, &c);
    const size_t files = c.problem.size > 0 ? 1 : c.files;
    if (c.problem.size > 0) {
        buf_printf(text, "The share cannot be converted: %s.\n",
                   buf_text(&c.problem));
    } else if (c.listed_count > 0) {
        buf_puts(text, to == OWNERS_NAMES
                           ? "Every machine will show the owners that this "
                             "machine shows now:\n"
                           : "Every machine will show this machine's IDs, "
                             "even if they are other accounts' there:\n");
        for (size_t i = 0; i < c.listed_count; i++) {
            put_account(&c, &c.listed[i], text);
        }
        buf_puts(text, c.has_unlisted ? "  and further accounts\n" : "");
    }
    if (c.problem.size == 0 && c.marks > 0) {
        buf_printf(text, "%zu %s will store the owners of new files %s.\n",
                   c.marks, plural(c.marks, "directory", "directories"),
                   to == OWNERS_NAMES ? "by name" : "as numbers");
    }
    conversion_fini(&c);
    return files;
}

/* --- the conversion --- */

/* chown clears the set-ID bits, and a repeated conversion could not know that
 * they were set. So no signal may come before they are restored. */
static int store_owner(struct conversion *c, const struct owned_file *f,
                       const struct change *change)
{
    const mode_t mode = f->attr.st_mode & 07777;
    const bool has_set_id =
        !S_ISDIR(f->attr.st_mode) && (mode & (S_ISUID | S_ISGID)) != 0;
    sigset_t all, before;
    (void)sigfillset(&all);
    (void)pthread_sigmask(SIG_BLOCK, has_set_id ? &all : NULL, &before);
    int error = 0;
    if (fchownat(f->fd, "",
                 change->of_owner[ACCOUNT_USER] ? f->attr.st_uid : (uid_t)-1,
                 change->of_owner[ACCOUNT_GROUP] ? f->attr.st_gid : (gid_t)-1,
                 AT_EMPTY_PATH) != 0) {
        error = errno;
    } else if (has_set_id && chmod(f->handle, mode) != 0) {
        error = ECANCELED;
        buf_printf(&c->problem,
                   "cannot restore a file's set-ID bits: %s; repeat the "
                   "command after you have run: chmod %04o ",
                   strerror(errno), mode);
        owners_put_path(&c->problem, c->walk.top, f->path);
    }
    (void)pthread_sigmask(SIG_SETMASK, &before, NULL);
    return error;
}

static int convert_file(struct owners_walk *w, const struct owned_file *f)
{
    struct conversion *c = container_of(w, struct conversion, walk);
    struct change change;
    int error = find_change(c, f, &change);
    if (error == 0 && change.of_mark) {
        error = owners_mark(f->fd, c->to);
    }
    if (error == 0 &&
        (change.of_owner[ACCOUNT_USER] || change.of_owner[ACCOUNT_GROUP])) {
        error = store_owner(c, f, &change);
    }
    return error;
}

/* The service may create or rename files meanwhile, so a survey has the last
 * word. */
bool owners_convert(const char *source, enum share_owners to, struct buf *error)
{
    enum { PASSES_MAX = 3 };
    for (int passes = 0;; passes++) {
        struct conversion c;
        survey(source, to, &c);
        /* The survey cannot tell whether symbolic links are converted. */
        const bool is_done = passes > 0 && c.files == 0;
        if (c.problem.size == 0 && !is_done && passes == PASSES_MAX) {
            buf_printf(&c.problem,
                       "%zu %s not converted: stop the programs that write "
                       "there, and repeat the command",
                       c.files, plural(c.files, "file is", "files are"));
        } else if (c.problem.size == 0 && !is_done) {
            c.walk.visit = convert_file;
            note_failure(&c, "convert", owners_walk(&c.walk));
        }
        const bool has_failed = c.problem.size > 0;
        buf_append(error, buf_bytes(&c.problem));
        conversion_fini(&c);
        if (has_failed || is_done) {
            return !has_failed;
        }
    }
}
