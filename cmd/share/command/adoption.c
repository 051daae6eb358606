#include "cmd/share/command/adoption.h"

#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cmd/ctl/message.h"
#include "cmd/local/daemon_units.h"
#include "cmd/share/command/existing.h"
#include "cmd/share/command/rebuild.h"
#include "cmd/share/local/roots.h"
#include "lib/base/text.h"
#include "lib/pki/records.h"

struct adoption {
    const struct args *args;
    const struct share_settings *settings;
    const struct definition *definition;
    struct buf *variables;
    struct buf taken; /* the flags that need no confirmation */
    /* The other flags, their variables, and a bit for each of their roots. */
    struct buf offered, offered_variables;
    uint32_t offered_roots;
};

/* --- other definitions --- */

/* Without the service's check and reload, a machine would vouch for typos. */
static void refuse_files_of_service(const struct share_settings *s,
                                    const struct definition *d)
{
    scoped_buf name = {0};
    if (s->has_service || d->units.size == 0 ||
        !unit_parse_name(d->name, &name)) {
        return;
    }
    for (size_t i = 0; i < d->roots_count; i++) {
        for (size_t k = 0; k < s->roots_count; k++) {
            if (roots_overlap(d->roots[i].source, s->roots[k].source)) {
                ctl_fail(CTL_ERROR,
                         "cannot share %s by itself, because the cluster has "
                         "it with a service: use 'keelfs share %s'",
                         s->roots[k].local, d->name);
            }
        }
    }
}

/* A replacement must find the source of its group. */
static void look_at_other_definitions(const struct args *a,
                                      const struct share_settings *s)
{
    scoped_arena arena = {0};
    scoped_buf sources = {0};
    definition_list(s->mount, &sources);
    registry_each (source, &sources) {
        scoped_buf flag = {0};
        struct definition d;
        if (definition_read(&arena, s->mount, source, &d, NULL) != ST_OK) {
            continue; /* `keelfs share` alone reports it */
        }
        if (d.roots_count > 0 && access(source, F_OK) == 0) {
            refuse_files_of_service(s, &d);
            if (!args_given(a, "source") &&
                strcmp(d.roots[0].local, s->roots[0].local) == 0 &&
                strcmp(source, s->roots[0].source) != 0) {
                rebuild_put_text(&flag, "source", source);
                ctl_note("Note: other machines share %s with%s.",
                         s->roots[0].local, buf_text(&flag));
            }
        }
        definition_fini(&d);
    }
}

/* --- flags --- */

/* One test machine's --no-trial must not end the trials of later machines. And
 * a reload in place of a restart may be safe only with the check. */
static bool needs_confirmation(const struct adoption *o,
                               const struct recorded_setting *r,
                               const char *value)
{
    const bool is_off = strcmp(value, "no") == 0;
    const bool ends_trials = is_off && strcmp(r->variable, "TRIAL") == 0;
    const bool relies_on_check =
        is_off && strcmp(r->variable, "RESTART") == 0 &&
        !fields_has(&o->offered_variables, "CHECK", "");
    return r->kind == SETTING_COMMAND || ends_trials || relies_on_check;
}

static void sort_settings(struct adoption *o)
{
    for (const struct recorded_setting *r = recorded_settings;
         r->variable != NULL; r++) {
        const char *value = recorded_value(r, &o->definition->settings);
        const bool applies =
            !o->settings->has_service || strcmp(r->variable, "RELOAD") != 0;
        if (value != NULL && applies && !args_given(o->args, r->flag)) {
            const bool is_offered = needs_confirmation(o, r, value);
            rebuild_put_flag(is_offered ? &o->offered : &o->taken, r, value);
            fields_set(is_offered ? &o->offered_variables : o->variables,
                       r->variable, value);
        }
    }
}

static void take_patterns(struct adoption *o)
{
    scoped_buf own = {0}, recorded = {0}, text = {0};
    names_split(o->settings->ignore, &own);
    definition_choose_patterns(o->definition, &recorded);
    buf_puts(&text, o->settings->ignore);
    registry_each (pattern, &recorded) {
        if (!unit_list_has(&own, pattern)) {
            buf_printf(&text, "%s%s", text.size > 0 ? " " : "", pattern);
            rebuild_put_text(&o->taken, "ignore", pattern);
        }
    }
    fields_set(o->variables, "IGNORE", buf_text(&text));
}

/* --- paths --- */

/* Returns false if no other share of this machine has the path. */
static bool offer_read(struct adoption *o, const char *path)
{
    scoped_arena arena = {0};
    scoped_buf reads = {0};
    if (strchr(path, ' ') != NULL ||
        existing_overlap(&arena, o->settings->name, path, true) == NULL) {
        return false;
    }
    buf_puts(&reads, share_has_variable(&o->offered_variables, "READS")
                         ? fields_get(&o->offered_variables, "READS")
                         : o->settings->reads);
    buf_printf(&reads, "%s%s", reads.size > 0 ? " " : "", path);
    fields_set(&o->offered_variables, "READS", buf_text(&reads));
    rebuild_put_text(&o->offered, "directory", path);
    return true;
}

/* A path without a source is skipped, so that a definition never causes a local
 * file to be published. A list of --directory declines the paths that it omits.
 */
static void sort_paths(struct adoption *o)
{
    scoped_buf declined = {0};
    const struct share_settings *s = o->settings;
    const bool has_list = args_given(o->args, "directory");
    size_t count = s->roots_count;
    for (size_t i = 1; i < o->definition->roots_count; i++) {
        const struct share_root *root = &o->definition->roots[i];
        struct stat found;
        if (share_overlaps_root(s, root) || lstat(root->source, &found) != 0) {
            continue;
        }
        if (has_list) {
            share_decline(&declined, root->local);
        } else if (!offer_read(o, root->local) && count < SHARE_ROOTS_MAX) {
            o->offered_roots |= UINT32_C(1) << i;
            rebuild_put_text(&o->offered, "directory", root->local);
            count++;
        }
    }
    registry_each (path, &o->definition->reads) {
        if (share_overlaps_path(s, path)) {
            continue;
        }
        if (has_list) {
            share_decline(&declined, path);
        } else {
            (void)offer_read(o, path); /* otherwise the unit warns */
        }
    }
    fields_set(o->variables, "DECLINED", buf_text(&declined));
}

static void set_root(struct adoption *o, size_t position,
                     const struct share_root *root)
{
    char name[VARIABLE_SIZE];
    scoped_buf usual = {0};
    buf_printf(&usual, "%s%s", o->settings->mount, root->local);
    fields_set(o->variables, share_variable("DIRECTORY", position, name),
               root->local);
    fields_set(o->variables, share_variable("SOURCE", position, name),
               strcmp(root->source, buf_text(&usual)) != 0 ? root->source : "");
}

/* Verdicts hash the paths' positions, so all machines need the same order. */
static void order_roots(struct adoption *o, uint32_t added)
{
    const struct share_settings *s = o->settings;
    const struct definition *d = o->definition;
    size_t count = 1;
    for (size_t i = 1; i < d->roots_count; i++) {
        if ((added >> i & 1) != 0) {
            set_root(o, count++, &d->roots[i]);
        }
        for (size_t k = 1; k < s->roots_count; k++) {
            if (definition_find_root(d, s->roots[k].source) == i) {
                set_root(o, count++, &s->roots[k]);
            }
        }
    }
    for (size_t k = 1; k < s->roots_count; k++) {
        const size_t position = definition_find_root(d, s->roots[k].source);
        if (position == 0 || position == SHARE_ROOTS_MAX) {
            set_root(o, count++, &s->roots[k]);
        }
    }
}

/* --- the decision --- */

/* Whoever can write to the cluster could otherwise run commands as root here,
 * or replace any file (cmd-H3). Returns whether a person has agreed. */
static bool confirm_offer(struct adoption *o)
{
    const char *flags = buf_text(&o->offered);
    if (o->offered.size == 0) {
        return false;
    }
    if (!args_bool(o->args, "yes") && isatty(STDIN_FILENO)) {
        (void)printf("Other machines also have:%s\n", flags);
        ctl_confirm("Use those too? To use others, answer no, and give your "
                    "own flags.",
                    "the flags");
        return true;
    }
    if (!fields_has(&o->offered_variables, "RELOAD", "")) {
        ctl_fail(
            CTL_ERROR,
            "other machines run a command after each change, which a "
            "script must give itself: add%s; for no command, add --reload ''",
            flags);
    }
    ctl_note("Note: other machines also have these flags, which a script must "
             "give itself:%s",
             flags);
    return false;
}

void adoption_choose(const struct args *a, const struct share_settings *s,
                     const struct definition *d, struct buf *ret)
{
    struct adoption o = {
        .args = a, .settings = s, .definition = d, .variables = ret};
    look_at_other_definitions(a, s);
    if (d->roots_count == 0) {
        return;
    }
    sort_settings(&o);
    take_patterns(&o);
    sort_paths(&o);
    if (o.taken.size > 0) {
        (void)printf("Flags:    %s (from the cluster)\n", buf_text(&o.taken));
    }
    const bool is_confirmed = confirm_offer(&o);
    if (is_confirmed) {
        buf_append(ret, buf_bytes(&o.offered_variables));
    }
    order_roots(&o, is_confirmed ? o.offered_roots : 0);
    buf_fini(&o.taken);
    buf_fini(&o.offered);
    buf_fini(&o.offered_variables);
}
