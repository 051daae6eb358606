/* Compares a share's owners with those that the local files had before it. */

#include <errno.h>
#include <inttypes.h>
#include <poll.h>

#include "cmd/share/owners/owners_walk.h"
#include "lib/base/codec.h"
#include "lib/base/quote.h"
#include "lib/base/text.h"

/* Distributions give lower IDs to the same account on every machine. */
#define FIXED_IDS_END      100
#define RECORDED_FILES_MAX 20000

static const char *const kinds[] = {
    [ACCOUNT_USER] = "user", [ACCOUNT_GROUP] = "group"};

/* Whether the file's owner or group may read it, or enter it, and others may
 * not. Whoever owns a private file can give itself that access. */
static bool is_private_to(const struct owned_file *f, enum account_kind kind)
{
    const mode_t mode = f->attr.st_mode;
    const mode_t closed = ~mode & (S_ISDIR(mode) ? 05 : 04);
    return !S_ISLNK(mode) &&
           (kind == ACCOUNT_USER ? closed : closed & mode >> 3) != 0;
}

/* The names of a file's owner and group. Neighbors mostly have the same ones,
 * and a lookup may ask a directory service. */
struct names {
    uint32_t ids[ACCOUNT_KINDS];
    struct buf of[ACCOUNT_KINDS];
};

static const char *name_of(struct names *n, const struct owned_file *f,
                           enum account_kind kind)
{
    if (n->of[kind].size == 0 || n->ids[kind] != f->shown[kind]) {
        n->ids[kind] = f->shown[kind];
        buf_clear(&n->of[kind]);
        owners_put_account(&n->of[kind], kind, f->shown[kind]);
    }
    return buf_text(&n->of[kind]);
}

static void names_fini(struct names *n)
{
    buf_fini(&n->of[ACCOUNT_USER]);
    buf_fini(&n->of[ACCOUNT_GROUP]);
}

/* --- the record --- */

/* An account's name, or a file's path. An ID without a name is its number. */
struct recorded {
    struct omap_node node;
    const char *owner[ACCOUNT_KINDS]; /* of a file */
};

struct recorder {
    struct owners_walk walk;
    struct names names;
    struct owners_record *record;
    size_t count;
};

static struct recorded *find(const struct omap *entries, const char *key)
{
    return (struct recorded *)omap_find(entries, bytes_of(key));
}

static struct recorded *add(struct arena *arena, struct omap *entries,
                            const char *key)
{
    struct recorded *e = find(entries, key);
    if (e == NULL) {
        e = arena_get_zeroed(arena, sizeof *e);
        e->node.key = bytes_of(arena_text(arena, bytes_of(key)));
        (void)omap_insert(entries, &e->node);
    }
    return e;
}

static int record_file(struct owners_walk *w, const struct owned_file *f)
{
    struct recorder *r = container_of(w, struct recorder, walk);
    struct owners_record *to = r->record;
    struct recorded *file = is_private_to(f, ACCOUNT_USER)
                                ? add(&to->arena, &to->private_files, f->path)
                                : NULL;
    for (enum account_kind kind = 0; kind < ACCOUNT_KINDS; kind++) {
        const struct recorded *account =
            add(&to->arena, &to->accounts[kind], name_of(&r->names, f, kind));
        if (file != NULL) {
            file->owner[kind] = (const char *)account->node.key.data;
        }
    }
    return ++r->count < RECORDED_FILES_MAX ? 0 : EFBIG;
}

void owners_record_local(const char *directory, struct owners_record *to)
{
    struct recorder r = {.walk = {.top = directory, .visit = record_file},
                         .record = to};
    (void)owners_walk(&r.walk); /* a part is better than nothing */
    buf_fini(&r.walk.path);
    names_fini(&r.names);
}

void owners_record_fini(struct owners_record *r)
{
    arena_fini(&r->arena);
    *r = (struct owners_record){0};
}

/* Each element is a kind of account and its name, or ACCOUNT_KINDS, a private
 * file's path, and its owner and group. */
void owners_record_encode(const struct owners_record *r, struct buf *to)
{
    for (int kind = 0; kind <= ACCOUNT_KINDS; kind++) {
        const bool is_file = kind == ACCOUNT_KINDS;
        for (const struct omap_node *n =
                 omap_first(is_file ? &r->private_files : &r->accounts[kind]);
             n != NULL; n = omap_next(n)) {
            const struct recorded *e = (const struct recorded *)n;
            write_u8(to, (uint8_t)kind);
            write_sized(to, n->key);
            if (is_file) {
                write_sized(to, bytes_of(e->owner[ACCOUNT_USER]));
                write_sized(to, bytes_of(e->owner[ACCOUNT_GROUP]));
            }
        }
    }
}

void owners_record_decode(struct bytes data, struct owners_record *to)
{
    for (struct reader r = reader_of(data); reader_ok(&r) && r.left.size > 0;) {
        const uint8_t kind = read_u8(&r);
        const bool is_file = kind >= ACCOUNT_KINDS;
        struct recorded *e =
            add(&to->arena, is_file ? &to->private_files : &to->accounts[kind],
                arena_text(&to->arena, read_sized(&r)));
        if (is_file) {
            e->owner[ACCOUNT_USER] = arena_text(&to->arena, read_sized(&r));
            e->owner[ACCOUNT_GROUP] = arena_text(&to->arena, read_sized(&r));
        }
    }
}

/* --- the check --- */

enum finding_kind {
    DIFFERS,
    UNKNOWN,
    MISSING,
    MARK_LOST,
    NUMBER,
    FINDING_KINDS
};

/* It describes the first file, and counts all. */
struct finding {
    struct buf problem, remedy;
    size_t files;
    size_t last_file; /* its position in the walk */
};

struct check {
    struct owners_walk walk;
    struct buf command; /* "keelfs share NAME" */
    enum share_owners uses;
    const struct owners_record *local;
    struct accounts accounts;
    struct names names;
    const struct ledger *known;
    struct pollfd stop;
    size_t position;
    struct finding found[FINDING_KINDS];
};

/* Counts the file. If it is the first, returns the finding, whose problem then
 * begins with the file's path. */
static struct finding *count(struct check *c, enum finding_kind kind,
                             const struct owned_file *f)
{
    struct finding *found = &c->found[kind];
    found->files += found->last_file != c->position;
    found->last_file = c->position;
    if (found->problem.size > 0) {
        return NULL;
    }
    owners_put_path(&found->problem, c->walk.top, f->path);
    return found;
}

static void advise_conversion(struct check *c, struct finding *to)
{
    buf_printf(&to->remedy,
               "on a machine that shows the right owners, run: %s --owners "
               "names",
               buf_text(&c->command));
}

/* `wanted` is the account of the local file, or NULL if there is none. */
static void add_difference(struct check *c, const struct owned_file *f,
                           enum account_kind kind, const char *wanted)
{
    struct finding *to = count(c, wanted != NULL ? DIFFERS : UNKNOWN, f);
    if (to == NULL) {
        return;
    }
    buf_printf(&to->problem, " is private, and belongs to the %s %s here",
               kinds[kind], name_of(&c->names, f, kind));
    if (wanted != NULL) {
        buf_printf(&to->problem, ", but the local file belonged to %s", wanted);
    } else {
        buf_puts(&to->problem, ", which owned none of the local files");
    }
    if (c->uses == OWNERS_NUMBERS || wanted == NULL) {
        advise_conversion(c, to);
        return;
    }
    buf_puts(&to->remedy, kind == ACCOUNT_USER ? "chown -h " : "chgrp -h ");
    quote_shell_word(&to->remedy, wanted);
    buf_append_byte(&to->remedy, ' ');
    owners_put_path(&to->remedy, c->walk.top, f->path);
    buf_puts(&to->remedy, " (or, to accept the new owner, stop sharing here "
                          "and share again)");
}

static void add_missing(struct check *c, const struct owned_file *f,
                        enum account_kind kind)
{
    struct finding *to = count(c, MISSING, f);
    if (to == NULL) {
        return;
    }
    buf_printf(&to->problem,
               " is private, and its %s (%" PRIu32
               ") does not exist on this machine",
               kinds[kind], f->shown[kind]);
    if (!is_name_id(f->shown[kind])) {
        advise_conversion(c, to);
        buf_puts(&to->remedy,
                 " (or --owners numbers here, for a container's fixed ID)");
        return;
    }
    buf_printf(&to->remedy,
               "run '%s -r NAME' here, with the name that another machine "
               "prints for: stat -c %s ",
               kind == ACCOUNT_USER ? "useradd" : "groupadd",
               kind == ACCOUNT_USER ? "%U" : "%G");
    owners_put_path(&to->remedy, c->walk.top, f->path);
}

static void check_private(struct check *c, const struct owned_file *f,
                          enum account_kind kind)
{
    const struct recorded *local = find(&c->local->private_files, f->path);
    const uint32_t id = f->shown[kind];
    const char *name = name_of(&c->names, f, kind);
    const bool is_known = find(&c->local->accounts[kind], name) != NULL;
    const bool has_no_account = name[strspn(name, "0123456789")] == '\0';
    const bool has_changed =
        local != NULL && strcmp(local->owner[kind], name) != 0;
    const bool is_numeric = c->uses == OWNERS_NUMBERS;
    /* A name is never mistaken, so a change among the service's own accounts
     * was somebody's decision. */
    const bool is_decided = !is_numeric && (is_known || id == 0);
    const bool is_stranger = is_numeric && local == NULL && !is_known &&
                             c->local->accounts[kind].count > 0 &&
                             may_store_by_name(id) && id >= FIXED_IDS_END;
    if (has_no_account && (!is_known || has_changed)) {
        add_missing(c, f, kind);
    } else if (has_changed && !is_decided) {
        add_difference(c, f, kind, local->owner[kind]);
    } else if (is_stranger) {
        add_difference(c, f, kind, NULL);
    }
}

static void add_lost_mark(struct check *c, const struct owned_file *f)
{
    struct finding *to = &c->found[MARK_LOST];
    if (to->problem.size > 0) {
        return;
    }
    owners_put_path(&to->problem, c->walk.top, "");
    buf_puts(&to->problem,
             f == NULL ? " no longer stores owners by name"
                       : " is not marked to store owners by name, but some of "
                         "its files have such owners");
    advise_conversion(c, to);
    buf_puts(&to->remedy, " (or --owners numbers here, if that is intended)");
}

static void check_stored(struct check *c, const struct owned_file *f,
                         enum account_kind kind, uint32_t stored)
{
    if (c->uses == OWNERS_NUMBERS) {
        if (is_name_id(stored)) {
            add_lost_mark(c, f);
        }
        return;
    }
    struct finding *to = accounts_find_local(&c->accounts, kind, stored) != NULL
                             ? count(c, NUMBER, f)
                             : NULL;
    if (to != NULL) {
        buf_printf(&to->problem,
                   " has its %s stored as the number %" PRIu32
                   ", which is %s here but may be another account elsewhere",
                   kinds[kind], stored, name_of(&c->names, f, kind));
        advise_conversion(c, to);
    }
}

/* Only for root's paths is it certain how their owners are stored. */
static bool belongs_to_root(const struct entry *e)
{
    return e->uid == 0 && e->gid == 0;
}

/* Root's public paths raise no finding. */
static bool may_have_findings_below(const struct ledger *l, const char *key)
{
    for (const struct share_path *p = NULL;
         (p = ledger_next_below(l, key, p)) != NULL;) {
        const struct entry *e = &p->shared;
        const mode_t type = e->kind == ENTRY_DIRECTORY ? S_IFDIR : S_IFREG;
        const struct owned_file f = {.attr.st_mode = type | e->mode};
        const bool has_mode =
            e->kind == ENTRY_FILE || e->kind == ENTRY_DIRECTORY;
        if (has_mode &&
            (!belongs_to_root(e) || is_private_to(&f, ACCOUNT_USER))) {
            return true;
        }
    }
    return false;
}

static bool recall_file(struct owners_walk *w, const char *path,
                        struct stat *ret)
{
    const struct check *c = container_of(w, struct check, walk);
    scoped_buf key = {0};
    buf_printf(&key, "A/%s", path);
    const struct share_path *p =
        (void *)omap_find(&c->known->paths, buf_bytes(&key));
    if (p == NULL || !belongs_to_root(&p->shared)) {
        return false;
    }
    const bool is_file = p->shared.kind == ENTRY_FILE;
    *ret = (struct stat){.st_mode =
                             (is_file ? S_IFREG : S_IFDIR) | p->shared.mode};
    return is_file || (p->shared.kind == ENTRY_DIRECTORY &&
                       !may_have_findings_below(c->known, p->key));
}

static int check_file(struct owners_walk *w, const struct owned_file *f)
{
    struct check *c = container_of(w, struct check, walk);
    uint32_t stored[ACCOUNT_KINDS] = {0};
    if (poll(&c->stop, 1, 0) > 0) {
        return ECANCELED;
    }
    const bool is_roots = f->attr.st_uid == 0 && f->attr.st_gid == 0;
    const int error = is_roots ? 0 : owned_file_stored(f, stored);
    if (error != 0 && error != ENODATA && error != EOPNOTSUPP) {
        return error;
    }
    c->position++;
    for (enum account_kind kind = 0; kind < ACCOUNT_KINDS; kind++) {
        check_stored(c, f, kind, stored[kind]);
        if (is_private_to(f, kind)) {
            check_private(c, f, kind);
        }
    }
    return 0;
}

static void put_findings(struct check *c, struct buf *to)
{
    static const char *const codes[] = {[DIFFERS] = OWNERS_DIFFERS,
                                        [UNKNOWN] = OWNERS_UNKNOWN,
                                        [MISSING] = OWNERS_MISSING,
                                        [MARK_LOST] = OWNERS_MARK_LOST,
                                        [NUMBER] = OWNERS_NUMBER};
    for (enum finding_kind kind = 0; kind < FINDING_KINDS; kind++) {
        struct finding *f = &c->found[kind];
        if (f->files > 1) {
            buf_printf(&f->problem, " (%zu such files)", f->files);
        }
        if (f->problem.size > 0) {
            buf_printf(to, "%s\t%s\t%s\n", codes[kind], buf_text(&f->problem),
                       buf_text(&f->remedy));
        }
        buf_fini(&f->problem);
        buf_fini(&f->remedy);
    }
}

bool owners_check(const char *name, const char *source,
                  const struct owners_record *local, enum share_owners expected,
                  const struct ledger *known, int stop_fd, struct buf *findings)
{
    struct check c = {.walk = {.top = source,
                               .visit = check_file,
                               .recall = known != NULL ? recall_file : NULL},
                      .known = known,
                      .local = local,
                      .stop = {.fd = stop_fd, .events = POLLIN}};
    if (!owners_read(source, &c.uses)) {
        return false;
    }
    buf_puts(&c.command, "keelfs share ");
    owners_put_path(&c.command, name, "");
    if (expected == OWNERS_NAMES && c.uses == OWNERS_NUMBERS) {
        add_lost_mark(&c, NULL);
    }
    const bool has_accounts = accounts_read(&c.accounts) == 0;
    const bool is_walked = owners_walk(&c.walk) == 0;
    put_findings(&c, findings);
    accounts_fini(&c.accounts);
    names_fini(&c.names);
    buf_fini(&c.command);
    buf_fini(&c.walk.path);
    return has_accounts && is_walked;
}

bool owners_next_finding(char **text, struct owners_finding *ret)
{
    ret->code = strsep(text, "\t");
    ret->problem = strsep(text, "\t");
    char *rest = strsep(text, "\n");
    ret->remedy = strsep(&rest, "\t");
    ret->paths = rest;
    return ret->remedy != NULL;
}
