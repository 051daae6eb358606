#include "cmd/share/command/rebuild.h"

#include <fnmatch.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cmd/ctl/message.h"
#include "cmd/local/local_machine.h"
#include "cmd/local/share_name.h"
#include "cmd/local/units.h"
#include "cmd/share/cluster/source.h"
#include "cmd/share/owners/owners.h"
#include "lib/base/path.h"
#include "lib/base/quote.h"
#include "lib/base/text.h"
#include "lib/pki/records.h"

/* A service may need a path of another share to pass its check, such as a
 * certificate. So the commands come in this order. */
enum stage {
    STAGE_PATHS,
    STAGE_SERVICES_WITH_FURTHER_PATHS,
    STAGE_SERVICES,
    STAGE_READERS, /* of a share whose command is still to come */
    STAGE_OF_OTHER_MACHINES
};

struct definitions {
    struct definition *all;
    size_t count, capacity;
    size_t printed;      /* those come first */
    const char *machine; /* this one's name */
};

void rebuild_put_text(struct buf *to, const char *flag, const char *value)
{
    buf_printf(to, " --%s ", flag);
    quote_shell_word(to, value);
}

void rebuild_put_flag(struct buf *to, const struct recorded_setting *setting,
                      const char *value)
{
    if (setting->kind == SETTING_COMMAND || setting->kind == SETTING_WORD) {
        rebuild_put_text(to, setting->flag, value);
        return;
    }
    const bool is_on =
        (strcmp(value, "yes") == 0) == (setting->kind == SETTING_SWITCH);
    buf_printf(to, " --%s%s", setting->flag, is_on ? "" : "=false");
}

static bool is_in_cluster(const struct share_root *root)
{
    struct stat found;
    return lstat(root->source, &found) == 0;
}

static void put_command(struct buf *to, const struct definition *d)
{
    scoped_buf argument = {0}, patterns = {0};
    buf_puts(to, "keelfs share ");
    quote_shell_word(to, share_name_put_argument(d->name, &argument));
    for (size_t i = share_name_is_path(d->name); i < d->roots_count; i++) {
        if (is_in_cluster(&d->roots[i])) {
            rebuild_put_text(to, "directory", d->roots[i].local);
        }
    }
    registry_each (path, &d->reads) {
        rebuild_put_text(to, "directory", path);
    }
    if (!definition_is_usual(d, 0)) {
        rebuild_put_text(to, "source", d->roots[0].source);
    }
    for (const struct recorded_setting *r = recorded_settings;
         r->variable != NULL; r++) {
        const char *value = recorded_value(r, &d->settings);
        if (value != NULL) {
            rebuild_put_flag(to, r, value);
        }
    }
    definition_choose_patterns(d, &patterns);
    registry_each (pattern, &patterns) {
        rebuild_put_text(to, "ignore", pattern);
    }
    /* The flag would convert a share that has changed to names since. */
    if (fields_has(&d->settings, "OWNERS", "numbers") &&
        owners_of(d->roots[0].source) == OWNERS_NUMBERS) {
        rebuild_put_text(to, "owners", "numbers");
    }
}

/* A service joins the share that has its path. The first command finds the
 * templates by itself. */
static void put_further_services(struct buf *to, const struct definition *d,
                                 const char *indent)
{
    registry_each (unit, &d->units) {
        scoped_buf name = {0};
        if (unit != (const char *)d->units.data &&
            unit_parse_name(unit, &name) &&
            strcmp(buf_text(&name), d->name) != 0) {
            buf_printf(to, "%skeelfs share ", indent);
            quote_shell_word(to, buf_text(&name));
            rebuild_put_text(to, "directory", d->roots[0].local);
            buf_puts(to, "\n");
        }
    }
}

/* A source that this machine has chosen takes the place of the usual one. */
static bool is_for_machine(const struct definitions *ds,
                           const struct definition *d)
{
    if (!definition_is_usual(d, 0)) {
        return unit_list_has(&d->machines, ds->machine);
    }
    bool has_other_source = false;
    for (size_t i = 0; i < ds->count; i++) {
        const struct definition *other = &ds->all[i];
        has_other_source |=
            strcmp(other->roots[0].local, d->roots[0].local) == 0 &&
            unit_list_has(&other->machines, ds->machine);
    }
    return !has_other_source;
}

static bool reads_from(const struct definition *reader,
                       const struct definition *d)
{
    bool does = false;
    registry_each (path, &reader->reads) {
        for (size_t i = 0; i < d->roots_count; i++) {
            does |= path_is_within(path, d->roots[i].local);
        }
    }
    return does;
}

static enum stage stage_of(const struct definitions *ds,
                           const struct definition *d)
{
    if (!is_for_machine(ds, d)) {
        return STAGE_OF_OTHER_MACHINES;
    }
    for (size_t i = ds->printed; i < ds->count; i++) {
        const struct definition *other = &ds->all[i];
        if (other != d && reads_from(d, other) && is_for_machine(ds, other)) {
            return STAGE_READERS;
        }
    }
    if (share_name_is_path(d->name)) {
        return STAGE_PATHS;
    }
    for (size_t i = 1; i < d->roots_count; i++) {
        if (fnmatch("/etc/@(default|sysconfig)/*", d->roots[i].local,
                    FNM_EXTMATCH) != 0) {
            return STAGE_SERVICES_WITH_FURTHER_PATHS;
        }
    }
    return STAGE_SERVICES;
}

/* Another machine's command is a comment, so that all lines can be pasted. */
static void put_share(struct buf *to, const struct definition *d, bool is_own)
{
    const char *indent = is_own ? "  " : "  # ";
    buf_puts(to, indent);
    if (!is_own) {
        buf_puts(to, d->machines.size > 0 ? "on" : "on other machines");
        registry_each (machine, &d->machines) {
            buf_puts(to, " ");
            quote_shell_word(to, machine);
        }
        buf_puts(to, ": ");
    }
    put_command(to, d);
    buf_puts(to, "\n");
    put_further_services(to, d, indent);
}

static void put_next(struct buf *to, struct definitions *ds)
{
    struct definition *first = &ds->all[ds->printed], *best = first;
    enum stage earliest = STAGE_OF_OTHER_MACHINES;
    for (struct definition *d = first; d < ds->all + ds->count; d++) {
        const enum stage stage = stage_of(ds, d);
        best = stage < earliest ? d : best;
        earliest = stage < earliest ? stage : earliest;
    }
    const struct definition next = *best;
    memmove(first + 1, first, (size_t)(best - first) * sizeof *first);
    *first = next;
    put_share(to, first, is_for_machine(ds, first));
    ds->printed++;
}

static void read_all(struct arena *arena, const char *mount,
                     struct definitions *to)
{
    scoped_buf sources = {0};
    definition_list(mount, &sources);
    registry_each (source, &sources) {
        scoped_buf name = {0};
        struct definition d;
        struct fault why;
        if (definition_read(arena, mount, source, &d, &why) != ST_OK) {
            ctl_warn("%s", why.text);
        } else if (d.roots_count > 0 && is_in_cluster(&d.roots[0]) &&
                   unit_parse_name(d.name, &name)) {
            to->all = arena_grow(arena, to->all, to->count, &to->capacity,
                                 sizeof *to->all);
            to->all[to->count++] = d;
        } else {
            definition_fini(&d);
        }
    }
}

void rebuild_print(void)
{
    scoped_arena arena = {0};
    scoped_buf variables = {0}, text = {0};
    struct definitions ds = {.machine = machine_own_name(&arena)};
    /* Any instance of the unit has the mount point. */
    if (geteuid() != 0 || !share_settings_load("keelfs", &variables)) {
        return;
    }
    const char *mount = share_settings_of(&arena, "keelfs", &variables).mount;
    (void)fflush(stdout);
    if (!source_is_reachable(mount)) { /* a read would wait for the cluster */
        ctl_note("Note: the mount at %s does not work, so the cluster's shares "
                 "are not listed.",
                 mount);
        return;
    }
    read_all(&arena, mount, &ds);
    while (ds.printed < ds.count) {
        put_next(&text, &ds);
    }
    for (size_t i = 0; i < ds.count; i++) {
        definition_fini(&ds.all[i]);
    }
    if (text.size > 0) {
        (void)fprintf(stderr,
                      "\nThese commands give %s the cluster's shares, once the "
                      "services are installed:\n%s",
                      ds.machine, buf_text(&text));
    }
}
