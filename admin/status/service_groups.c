#include "admin/status/service_groups.h"

#include "admin/status/share_problem.h"
#include "lib/base/quote.h"
#include "lib/base/text.h"

/* These bound the output, whatever the machines report. */
#define GROUPS_MAX     2000
#define PROBLEMS_MAX   10
#define NAMES_SIZE_MAX 1000

/* The last row stands for all other codes. */
static const struct failure {
    const char *code, *verb;
    const char *command; /* of systemctl; NULL if a restart would not help */
} failures[] = {{"mount_not_running", "is gone", "restart"},
                {"shared_service_failed", "has failed", "restart"},
                {"reload_failed", "has failed to reload", "reload-or-restart"},
                {"share_not_started", "is not shared", "restart"},
                {"share_waiting", "waits for its shared files", NULL},
                {"share_held_back", "has a change held back", NULL},
                {"share_conflict", "has a file in conflict", NULL},
                {"share_lost_track", "has lost track of its files", NULL},
                {"share_local_change", "has a package's own change", NULL},
                {"share_not_carried", "has a path that is not carried", NULL},
                {"share_lacks_path", "lacks a path that others share", NULL},
                {"share_stalled", "cannot exchange changes", NULL},
                {"share_paused", "has been paused for over an hour", NULL},
                {"share_stale_mount", "has a container with an old file", NULL},
                {"busy_file", "has an unfinished file", NULL},
                {"render_skips_keys", "skips keys", NULL},
                {"elected_service_failed", "has failed", NULL},
                {SERVICE_UNHEALTHY_CODE, "finds its service unhealthy", NULL},
                {"unit_failed", "does not work", "restart"},
                {"other", "has a problem", NULL}};

static const struct failure *failure_of(const char *code)
{
    size_t i = 0;
    while (i + 1 < count_of(failures) && strcmp(failures[i].code, code) != 0) {
        i++;
    }
    return &failures[i];
}

const char *service_failure_verb(const char *code)
{
    return failure_of(code)->verb;
}

static const char *fix_of(struct arena *arena, const struct service_row *row)
{
    const char *command = failure_of(row->code)->command;
    scoped_buf fix = {0};
    buf_puts(&fix, "for the cause: keelfs status");
    if (strcmp(row->kind, "agent") == 0) {
        buf_puts(&fix, "; for its health: keelfs deploy ");
        quote_shell_word(&fix, row->name);
        buf_puts(&fix, " --status");
    } else if (command != NULL) {
        buf_printf(&fix, "; after the repair: systemctl %s ", command);
        quote_shell_word(&fix, row->culprit);
    }
    return arena_text(arena, buf_bytes(&fix));
}

/* --- describing the failures --- */

size_t service_group_names(const struct overview *o,
                           const struct service_group *g,
                           const struct machine_row *except, struct buf *to)
{
    size_t count = 0;
    for (size_t i = 0; i < g->count; i++) {
        if (g->machines[i] != except && count++ < o->names_max) {
            buf_printf(to, "%s%s", count > 1 ? ", " : "", g->machines[i]->name);
        }
    }
    if (count > o->names_max) {
        buf_printf(to, " and %zu more", count - o->names_max);
    }
    return count;
}

static const char *noun_of(const char *kind)
{
    static const char *const nouns[][2] = {{"agent", "the agent of "},
                                           {"leader", "the elected service "},
                                           {"mount", "the mount at "},
                                           {"register", "the registration of "},
                                           {"render", "the rendered file "}};
    for (size_t i = 0; i < count_of(nouns); i++) {
        if (strcmp(nouns[i][0], kind) == 0) {
            return nouns[i][1];
        }
    }
    return "";
}

/* Returns false unless the row has the summary of a share that explains it. */
static bool describe_share(struct arena *arena, struct service_group *g,
                           const char *machines)
{
    for (enum share_difference kind = 0;
         g->row.summary != NULL && kind < DIFFERENCES; kind++) {
        struct share_problem p = {
            .kind = kind, .share = g->row.name, .machines = machines};
        if (strcmp(share_difference_code(kind), g->row.code) == 0 &&
            share_problem_parse(arena, g->row.summary, &p)) {
            g->text = share_problem_text(arena, &p);
            g->fix = g->placed_fix = share_problem_fix(arena, &p);
            return true;
        }
    }
    return false;
}

static void put_subject(struct buf *to, const struct service_row *row)
{
    buf_printf(to, "%s%s %s", noun_of(row->kind), row->name,
               failure_of(row->code)->verb);
}

/* Sets the group's texts. Returns false if it has no machine but `except`. */
static bool describe_failure(struct overview *o, struct service_group *g,
                             const struct machine_row *except)
{
    scoped_buf names = {0}, text = {0}, fix = {0};
    const size_t count = service_group_names(o, g, except, &names);
    if (names.size > NAMES_SIZE_MAX) {
        names.size = NAMES_SIZE_MAX;
    }
    if (!describe_share(&o->arena, g, buf_text(&names))) {
        put_subject(&text, &g->row);
        buf_printf(&text, " on %s", buf_text(&names));
        g->text = arena_text(&o->arena, buf_bytes(&text));
        g->fix = fix_of(&o->arena, &g->row);
        buf_printf(&fix, "on %s, %s",
                   count == 1 ? buf_text(&names) : "each of them", g->fix);
        g->placed_fix = arena_text(&o->arena, buf_bytes(&fix));
    }
    return count > 0;
}

const char *service_state_text(const char *state)
{
    static const char *const texts[][2] = {
        {SERVICE_HOLDING, "holding back a change"},
        {SERVICE_UNCONFIRMED, "possibly failing"},
        {SERVICE_UNREPORTED, "not reported"}};
    for (size_t i = 0; i < count_of(texts); i++) {
        if (strcmp(state, texts[i][0]) == 0) {
            return texts[i][1];
        }
    }
    return state;
}

/* --- merging the reports --- */

/* A row is parsed only when it is first seen, so a uniform fleet is cheap. */
static void add_row(struct arena *arena, struct omap *groups, struct bytes text,
                    const struct machine_row *m)
{
    struct omap_node *n = omap_find(groups, text);
    if (n == NULL) {
        struct service_group *added = arena_new(arena, 1, sizeof *added);
        if (!service_row_parse(arena, text, &added->row)) {
            return;
        }
        added->text = added->fix = added->placed_fix = "";
        if (added->row.code != NULL) {
            added->row.code = failure_of(added->row.code)->code;
        }
        n = &added->node;
        n->key = text;
        must(omap_insert(groups, n) == NULL);
    }
    struct service_group *g = container_of(n, struct service_group, node);
    if (g->count == 0 || g->machines[g->count - 1] != m) {
        g->machines = (const struct machine_row **)arena_grow(
            arena, (void *)g->machines, g->count, &g->capacity,
            sizeof *g->machines);
        g->machines[g->count++] = m;
    }
}

bool service_groups_match(const struct service_group *a,
                          const struct service_group *b)
{
    return strcmp(a->row.name, b->row.name) == 0 &&
           strcmp(a->row.kind, b->row.kind) == 0;
}

enum rank { RANK_FAILURE, RANK_UNIT, RANK_REST };

/* "failing" and "holding" are the first states in the alphabet, so a service's
 * first group tells whether it has a failure. */
static enum rank rank_of(const struct service_row *first)
{
    const bool is_unit =
        first->name[0] != '\0' && strcmp(first->kind, "mount") != 0;
    return first->code != NULL ? RANK_FAILURE : is_unit ? RANK_UNIT : RANK_REST;
}

static void list_groups(struct overview *o, const struct omap *groups,
                        enum rank rank)
{
    const struct service_group *first = NULL;
    for (struct omap_node *n = omap_first(groups);
         n != NULL && o->groups_count < GROUPS_MAX; n = omap_next(n)) {
        const struct service_group *g =
            container_of(n, struct service_group, node);
        first = first != NULL && service_groups_match(first, g) ? first : g;
        if (rank_of(&first->row) == rank) {
            o->groups[o->groups_count++] = *g;
        }
    }
}

void service_groups_gather(struct overview *o)
{
    struct omap groups = {0};
    for (size_t i = 0; i < o->machines_count; i++) {
        const struct machine_row *m = &o->machines[i];
        const char *rest =
            m->services[0] != '\0' ? m->services : SERVICE_ROW_OTHERS;
        for (struct bytes text; service_report_next(&rest, &text);) {
            add_row(&o->arena, &groups, text, m);
        }
    }
    o->groups = arena_new(&o->arena, groups.count + 1, sizeof *o->groups);
    for (enum rank rank = RANK_FAILURE; rank <= RANK_REST; rank++) {
        list_groups(o, &groups, rank);
    }
    for (size_t i = 0; i < o->groups_count; i++) {
        if (o->groups[i].row.code != NULL) {
            (void)describe_failure(o, &o->groups[i], NULL);
        }
    }
}

/* --- adding them as problems --- */

/* elected_services.c warns of most failures of elected services, and each
 * machine of a share warns of a change that is held back. */
static bool is_known(const struct overview *o, const struct service_group *g)
{
    scoped_buf subject = {0};
    bool is_found = false;
    put_subject(&subject, &g->row);
    for (size_t i = 0; i < o->problems_count; i++) {
        const struct problem *p = &o->problems[i];
        is_found |= strcmp(p->code, "elected_service_failed") == 0 &&
                    bytes_starts_with(bytes_of(p->text), buf_bytes(&subject));
        is_found |= strcmp(p->code, g->row.code) == 0 && p->service != NULL &&
                    strcmp(p->service, g->row.name) == 0;
        is_found |=
            strcmp(p->text, g->text) == 0 && strcmp(p->fix, g->placed_fix) == 0;
    }
    return is_found;
}

void service_groups_diagnose(struct overview *o, enum severity severity,
                             const struct machine_row *except)
{
    size_t added = 0;
    for (size_t i = 0; i < o->groups_count && added < PROBLEMS_MAX; i++) {
        struct service_group others = o->groups[i];
        if (others.row.code == NULL || !describe_failure(o, &others, except) ||
            is_known(o, &others)) {
            continue;
        }
        struct problem *p =
            overview_add_problem(o, severity, SERVICE_FAILED_CODE, "%s\n%s",
                                 others.text, others.placed_fix);
        p->service =
            strcmp(others.row.kind, "share") == 0 ? others.row.name : NULL;
        added++;
    }
}
