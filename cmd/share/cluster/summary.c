#include "cmd/share/cluster/summary.h"

#include <sys/stat.h>

#include "lib/base/text.h"

#define FILES_MAX 64 /* more do not fit into a record */
/* A report names the first file of a kind, and the second shows that there are
 * others. It has 1,024 bytes for all services of a machine. */
#define REPORTED_FILES_MAX 2
#define REPORTED_KEY_MAX   100

static void put_root(struct buf *to, const struct source_root *root)
{
    share_summary_escape(to, root->key);
    buf_puts(to, root->is_file ? "" : "/");
}

void summary_put_paths(struct buf *to, const char *name, const struct source *s)
{
    share_summary_escape(to, name);
    for (size_t i = 0; i < s->side.ledger->roots_count; i++) {
        buf_puts(to, " ");
        put_root(to, &s->roots[i]);
    }
}

/* Returns DIFFERENCES if the path is equal, or will be without anybody's help.
 */
static enum share_difference kind_of(const struct share_world *w,
                                     const struct share_path *p)
{
    const bool is_held = p->failed != 0 || w->decision.is_known_bad;
    const bool is_incoming =
        p->state == PATH_INCOMING || p->state == PATH_MERGED;
    const bool is_refused = w->decision.judged == FILES_BAD ||
                            outcome_is_bad(w->ledger.shared_failure.outcome);
    return p->state == PATH_CONFLICT      ? DIFFERENCE_CONFLICT
           : p->package == PACKAGE_EDITED ? DIFFERENCE_LOCAL
           : is_held && path_has_edit(p)  ? DIFFERENCE_HELD
           : is_incoming && is_refused    ? DIFFERENCE_EARLIER
                                          : DIFFERENCES;
}

void summary_find_cause(const struct share_world *w, struct share_problem *p)
{
    if (p->kind == DIFFERENCE_HELD) {
        p->outcome = w->ledger.own_failure.outcome;
        const bool has_failed_here =
            outcome_is_bad(p->outcome) || w->decision.record.failed.count > 0;
        p->judge = has_failed_here ? NULL : SHARE_JUDGE_UNNAMED;
    } else if (p->kind == DIFFERENCE_EARLIER &&
               w->decision.judged == FILES_BAD) {
        p->outcome = w->facts.verdict.outcome;
        p->judge = w->facts.verdict.machine;
    } else if (p->kind == DIFFERENCE_EARLIER) {
        p->outcome = w->ledger.shared_failure.outcome;
    }
}

/* --- hiding private names --- */

static bool is_private(const struct entry *e)
{
    const uint32_t public = S_IROTH | S_IXOTH;
    return e->kind == ENTRY_DIRECTORY && (e->mode & public) != public;
}

/* Returns the path, or the highest directory above it that hides its name. The
 * attributes are on the first root, so they have that root's rights, but no
 * other's. */
static const struct share_path *visible_part(struct ledger *l,
                                             const struct share_path *p)
{
    if (key_root(p->key) > 0) {
        return ledger_root(l, key_root(p->key));
    }
    const struct share_path *visible = p;
    while ((p = ledger_parent(l, p)) != NULL) {
        /* A root that is only private here does not protect the trial
         * attributes. */
        const bool is_root = key_rest(p->key)[0] == '\0';
        const bool hides =
            is_root ? is_private(&p->local) && !is_private(&p->shared)
                    : is_private(&p->local) || is_private(&p->shared);
        visible = hides ? p : visible;
    }
    return visible;
}

/* Whether every local user can list the first root. */
static bool is_first_root_public(struct ledger *l)
{
    const struct share_path *root = ledger_root(l, 0);
    scoped_arena arena = {0};
    char *path = arena_text(&arena, bytes_of(l->roots[0].local));
    bool is_public = !is_private(&root->local) && !is_private(&root->shared);
    for (char *slash;
         is_public && (slash = strrchr(path, '/')) != NULL && slash > path;) {
        struct stat found;
        *slash = '\0';
        is_public = stat(path, &found) == 0 && (found.st_mode & S_IXOTH) != 0;
    }
    return is_public;
}

/* --- the summary --- */

struct summary {
    struct share_world *world;
    const struct source *source;
    enum summary_readers readers;
    struct buf *to;
};

static const struct share_path *shown_part(const struct summary *s,
                                           const struct share_path *p)
{
    struct ledger *l = &s->world->ledger;
    const bool shows_only_root =
        s->readers == READERS_LOCAL &&
        (strlen(p->key) > REPORTED_KEY_MAX || !is_first_root_public(l));
    return shows_only_root ? ledger_root(l, key_root(p->key))
                           : visible_part(l, p);
}

static void put_key(const struct summary *s, const struct share_path *p)
{
    const char *rest = key_rest(p->key);
    const bool is_directory =
        p->local.kind == ENTRY_DIRECTORY || p->shared.kind == ENTRY_DIRECTORY;
    put_root(s->to, &s->source->roots[key_root(p->key)]);
    share_summary_escape(s->to, rest);
    buf_puts(s->to, is_directory && rest[0] != '\0' ? "/" : "");
}

static void begin_word(const struct summary *s, const char *type)
{
    buf_printf(s->to, "%s%s:", s->to->size > 0 ? " " : "", type);
}

static void put_cause(const struct summary *s, enum share_difference kind)
{
    struct share_problem p = {.kind = kind};
    summary_find_cause(s->world, &p);
    begin_word(s, "cause");
    buf_printf(s->to, "%s:%s", share_difference_word(kind),
               outcome_code(p.outcome));
    if (p.judge != NULL) {
        buf_printf(s->to, ":%s", p.judge);
    }
}

/* Returns whether it has named a single file. */
static bool put_suspect(const struct summary *s,
                        const struct suspects *suspects)
{
    scoped_arena arena = {0};
    const struct share_path *path;
    const struct share_suspect suspect =
        suspects_name(suspects, &s->world->ledger, s->source, &arena, &path);
    if (suspect.key == NULL) {
        return false;
    }
    const struct share_path *shown = path != NULL ? shown_part(s, path) : NULL;
    begin_word(s, "undo");
    buf_printf(s->to,
               "%s:", shown == path ? suspect.numbers : SHARE_NUMBERS_UNKNOWN);
    if (shown == path) {
        share_summary_escape(s->to, suspect.key);
    } else {
        put_key(s, shown);
    }
    return path != NULL && shown == path;
}

static void put_files(const struct summary *s, enum share_difference kind)
{
    const size_t count_max =
        s->readers == READERS_LOCAL ? REPORTED_FILES_MAX : FILES_MAX;
    const struct share_path *last = NULL;
    size_t count = 0;
    ledger_each(p, &s->world->ledger)
    {
        if (kind_of(s->world, p) != kind) {
            continue;
        }
        const struct share_path *shown = shown_part(s, p);
        if (shown != last) {
            begin_word(s, share_difference_word(kind));
            put_key(s, shown);
        }
        count += shown != last || s->readers == READERS_LOCAL;
        last = shown;
        if (count == count_max) {
            return;
        }
    }
}

/* The causes come first, because a record may lose its end. */
void summary_put_files(struct buf *to, struct share_world *w,
                       const struct source *source,
                       const struct suspects *suspects,
                       enum summary_readers readers)
{
    const struct summary s = {w, source, readers, to};
    bool has[DIFFERENCES + 1] = {false};
    ledger_each(p, &w->ledger)
    {
        has[kind_of(w, p)] = true;
    }
    if (has[DIFFERENCE_HELD]) {
        put_cause(&s, DIFFERENCE_HELD);
    }
    if (has[DIFFERENCE_EARLIER]) {
        put_cause(&s, DIFFERENCE_EARLIER);
        /* All machines then have the same report, whatever else waits there. */
        if (put_suspect(&s, suspects) && readers == READERS_LOCAL &&
            w->decision.judged == FILES_BAD) {
            has[DIFFERENCE_EARLIER] = false;
        }
    }
    for (enum share_difference kind = 0; kind < DIFFERENCES; kind++) {
        if (has[kind]) {
            put_files(&s, kind);
        }
    }
}
