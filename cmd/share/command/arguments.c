/* Turns the arguments of `keelfs share` into a share's settings. */

#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "cmd/ctl/message.h"
#include "cmd/local/service_search.h"
#include "cmd/local/share_name.h"
#include "cmd/share/command/adoption.h"
#include "cmd/share/command/existing.h"
#include "cmd/share/command/plan.h"
#include "cmd/share/known_services.h"
#include "cmd/share/local/roots.h"
#include "cmd/share/survey/service_survey.h"
#include "lib/base/path.h"
#include "lib/base/text.h"

struct choices {
    struct share_plan *plan;
    const struct args *args;
    const char *name;  /* as it was typed */
    const char *share; /* the name of the share */
    struct units units;
    struct buf all; /* the variables as they will be */
    /* The survey is made only if nothing else names the paths. */
    struct service_survey survey;
    bool adds_service; /* to a share that has its files already */
};

static struct share_settings settings_of(struct choices *c)
{
    return share_settings_of(&c->plan->arena, c->share, &c->all);
}

static void choose(struct choices *c, const char *variable, const char *value)
{
    /* An empty check overrides that of the table. */
    const bool needs_empty_value = strcmp(variable, "CHECK") == 0 &&
                                   !share_has_variable(&c->all, variable);
    if (!fields_has(&c->all, variable, value) || needs_empty_value) {
        fields_set(&c->all, variable, value);
        fields_set(&c->plan->variables, variable, value);
    }
}

/* Adds a word to a variable that has several. */
static void add_word(struct choices *c, const char *variable, const char *word)
{
    scoped_buf words = {0}, text = {0};
    const char *old = fields_get(&c->all, variable);
    names_split(old, &words);
    if (!unit_list_has(&words, word)) {
        buf_printf(&text, "%s%s%s", old, old[0] != '\0' ? " " : "", word);
        choose(c, variable, buf_text(&text));
    }
}

/* --- paths --- */

static const char *absolute(const char *flag, const char *path)
{
    if (path[0] != '/') {
        ctl_fail(CTL_BAD_ARGS, "--%s must be an absolute path", flag);
    }
    return path;
}

/* The files keep their keys on a machine that mounts only a prefix. Returns
 * false if the path is outside that prefix. */
static bool find_source(const char *mount, const char *local, struct buf *ret)
{
    char prefix[PATH_MAX] = "";
    const ssize_t size =
        getxattr(mount, "user.keelfs.key", prefix, sizeof prefix - 1);
    const bool is_confined = size > 1 && prefix[0] == '/';
    const bool is_inside = is_confined && path_is_within(local, prefix);
    buf_printf(ret, "%s%s", mount, local + (is_inside ? size - 1 : 0));
    return !is_confined || is_inside;
}

static void choose_source(struct choices *c, const char *local,
                          const char *variable)
{
    scoped_buf source = {0};
    const char *mount = settings_of(c).mount;
    (void)find_source(mount, local, &source);
    if (strcmp(buf_text(&source) + strlen(mount), local) != 0 &&
        fields_has(&c->all, variable, "")) {
        choose(c, variable, buf_text(&source));
    }
}

static bool is_inside(const char *one, const char *other)
{
    char a[PATH_MAX], b[PATH_MAX];
    return roots_resolve_local(one, a, NULL) == ST_OK &&
           roots_resolve_local(other, b, NULL) == ST_OK && path_is_within(a, b);
}

/* A path stays in the share that has it, and this one only reloads its service
 * for it. Spaces separate such paths. */
static bool add_read_path(struct choices *c, const char *path)
{
    char real[PATH_MAX];
    const bool is_read =
        roots_resolve_local(path, real, NULL) == ST_OK &&
        strpbrk(real, " \t\n") == NULL &&
        existing_overlap(&c->plan->arena, c->share, real, true) != NULL;
    if (is_read) {
        add_word(c, "READS", real);
    }
    return is_read;
}

/* A path takes the first variable that is free. */
static void add_root(struct choices *c, const char *path)
{
    char name[VARIABLE_SIZE];
    size_t vacant = SHARE_ROOTS_MAX;
    for (size_t i = SHARE_ROOTS_MAX; i-- > 0;) {
        const char *old =
            fields_get(&c->all, share_variable("DIRECTORY", i, name));
        if (old[0] != '\0' && is_inside(path, old) &&
            (c->adds_service || is_inside(old, path))) {
            return;
        }
        vacant = old[0] == '\0' ? i : vacant;
    }
    if (vacant > 0 && add_read_path(c, path)) {
        return;
    }
    if (vacant == SHARE_ROOTS_MAX) {
        ctl_fail(CTL_ERROR,
                 "a share can have at most %d paths: name a directory that has "
                 "several of them",
                 SHARE_ROOTS_MAX);
    }
    choose(c, share_variable("DIRECTORY", vacant, name), path);
    choose_source(c, path, share_variable("SOURCE", vacant, name));
}

static bool is_in_cluster(const char *source)
{
    struct stat found;
    return lstat(source, &found) == 0;
}

/* A first path with a source of its own belongs to a group of machines, which
 * would share its other paths with all groups. */
static bool can_add(struct choices *c, const char *path)
{
    const struct share_settings s = settings_of(c);
    scoped_buf usual = {0}, source = {0};
    char target;
    (void)find_source(s.mount, s.roots[0].local, &usual);
    bool can = strcmp(buf_text(&usual), s.roots[0].source) == 0 &&
               s.roots_count < SHARE_ROOTS_MAX &&
               find_source(s.mount, path, &source) &&
               readlink(path, &target, 1) < 0 &&
               existing_overlap(&c->plan->arena, c->share, path, false) == NULL;
    for (size_t i = 0; i < s.roots_count; i++) {
        can &= !is_inside(path, s.roots[i].local) &&
               !is_inside(s.roots[i].local, path);
    }
    return can;
}

/* A machine that joins takes only the paths that the others share. */
static void add_found_roots(struct choices *c)
{
    struct share_plan *p = c->plan;
    const char *first = buf_text(&c->survey.paths);
    add_root(c, first);
    const struct share_settings s = settings_of(c);
    const bool joins = !p->existed && is_in_cluster(s.roots[0].source);
    registry_each (path, &c->survey.paths) {
        scoped_buf source = {0};
        (void)find_source(s.mount, path, &source);
        unit_list_add(&p->local, path);
        if (!can_add(c, path)) {
            continue;
        }
        if (joins && !is_in_cluster(buf_text(&source))) {
            unit_list_add(&p->unshared, path);
        } else {
            add_root(c, path);
        }
    }
    registry_each (path, &c->survey.local) {
        unit_list_add(&p->local, path);
    }
}

static void choose_named_roots(struct choices *c)
{
    const char *path;
    if (args_given(c->args, "source")) {
        choose(c, "SOURCE", absolute("source", args_text(c->args, "source")));
    }
    if (c->survey.paths.size > 0) {
        add_found_roots(c);
    }
    for (size_t i = 0; (path = args_item(c->args, "directory", i)) != NULL;
         i++) {
        add_root(c, absolute("directory", path));
    }
}

/* A share never drops a path, but a new one has only those that are named. */
static void choose_roots(struct choices *c)
{
    const struct args *a = c->args;
    char name[VARIABLE_SIZE];
    const bool has_found = c->survey.paths.size > 0;
    if (!c->plan->existed && (has_found || args_given(a, "directory"))) {
        fields_set(&c->all, "DIRECTORY", "");
        for (size_t i = 1; i < SHARE_ROOTS_MAX; i++) {
            choose(c, share_variable("DIRECTORY", i, name), "");
        }
    }
    choose_named_roots(c);
}

/* --- flags, and the table of services --- */

/* Spaces separate the patterns, so a pattern's own become wildcards. */
static void add_pattern(struct choices *c, const char *pattern,
                        const char *wildcards)
{
    scoped_buf word = {0};
    for (; *pattern != '\0'; pattern++) {
        buf_append_byte(&word,
                        strchr(wildcards, *pattern) != NULL ? '?' : *pattern);
    }
    add_word(c, "IGNORE", buf_text(&word));
}

/* A unit of the administrator's own may only have the name of a known one. */
static bool has_own_unit(const struct choices *c)
{
    bool has = false;
    for (size_t i = 0; i < c->units.count; i++) {
        has |= path_is_within(c->units.all[i].fragment_path, SHARE_UNITS_DIR);
    }
    return has;
}

/* These stay as they are when the table changes, unlike the check. */
static void choose_defaults(struct choices *c)
{
    scoped_buf patterns = {0};
    const struct known_service known =
        known_service_of(&c->plan->arena, &c->survey.deciding);
    const bool drops_check =
        args_given(c->args, "check") && args_text(c->args, "check")[0] == '\0';
    names_split(known_service_of(&c->plan->arena, &c->survey.units).ignore,
                &patterns);
    registry_each (pattern, &patterns) {
        add_word(c, "IGNORE", pattern);
    }
    registry_each (path, &c->survey.foreign) {
        add_pattern(c, path, " *[\\");
    }
    if (!fields_has(&c->all, "RESTART", "")) {
        return;
    }
    if (known.needs_restart) {
        choose(c, "RESTART", "yes");
    } else if (!known.reloads || drops_check || has_own_unit(c)) {
        choose(c, "RESTART", RESTART_IF_UNCHECKED);
    }
}

static void choose_one_of(struct choices *c, const char *flag,
                          const char *variable, const char *one,
                          const char *other)
{
    const char *value = args_text(c->args, flag);
    if (!args_given(c->args, flag)) {
        return;
    }
    if (strcmp(value, one) != 0 && strcmp(value, other) != 0) {
        ctl_fail(CTL_BAD_ARGS, "--%s must be '%s' or '%s'", flag, one, other);
    }
    choose(c, variable, value);
}

static void choose_flags(struct choices *c)
{
    const struct args *a = c->args;
    const char *pattern;
    if (args_given(a, "check")) {
        choose(c, "CHECK", args_text(a, "check"));
    }
    if (args_given(a, "reload")) {
        choose(c, "RELOAD", args_text(a, "reload"));
    }
    if (args_given(a, "restart")) {
        choose(c, "RESTART", args_bool(a, "restart") ? "yes" : "no");
    }
    if (args_given(a, "no-trial")) {
        choose(c, "TRIAL", args_bool(a, "no-trial") ? "no" : "yes");
    }
    /* Dropping a pattern publishes a machine's own file, so only an empty one
     * does that. */
    for (size_t i = 0; (pattern = args_item(a, "ignore", i)) != NULL; i++) {
        if (pattern[0] == '\0') {
            choose(c, "IGNORE", "");
        } else {
            add_pattern(c, pattern, " ");
        }
    }
    choose_one_of(c, "owners", "OWNERS", "names", "numbers");
    choose_one_of(c, "own-writes", "OWN_WRITES", "local", "shared");
}

/* --- the cluster's definition --- */

static void read_definition(struct choices *c, const char *source,
                            struct definition *ret)
{
    const char *mount = settings_of(c).mount;
    struct fault why;
    *ret = (struct definition){0};
    if (mount[0] != '\0') { /* otherwise the plan fails */
        share_plan_await_mount(mount);
        ctl_check(definition_read(&c->plan->arena, mount, source, ret, &why),
                  &why);
    }
}

static void adopt_definition(struct choices *c)
{
    const struct share_settings s = settings_of(c);
    scoped_buf variables = {0};
    struct definition d;
    read_definition(c, s.roots[0].source, &d);
    adoption_choose(c->args, &s, &d, &variables);
    registry_each (variable, &variables) {
        scoped_buf name = {0};
        buf_printf(&name, "%.*s", (int)strcspn(variable, "="), variable);
        choose(c, buf_text(&name), variable + name.size + 1);
    }
    definition_fini(&d);
}

/* The commands that rebuild a machine name the paths. The share still gets the
 * units that the other machines have, if a survey finds them here too. */
static void add_recorded_units(struct choices *c)
{
    scoped_buf source = {0};
    struct definition d;
    struct service_survey found;
    if (args_given(c->args, "source")) {
        buf_puts(&source, args_text(c->args, "source"));
    } else {
        (void)find_source(settings_of(c).mount,
                          args_item(c->args, "directory", 0), &source);
    }
    read_definition(c, buf_text(&source), &d);
    if (d.units.size > 0) {
        service_survey_make(&found, c->name, &c->units, d.mount);
        registry_each (unit, &d.units) {
            if (unit_list_has(&found.units, unit)) {
                unit_list_add(&c->survey.units, unit);
            }
            if (unit_list_has(&found.deciding, unit)) {
                unit_list_add(&c->survey.deciding, unit);
            }
        }
        service_survey_fini(&found);
    }
    definition_fini(&d);
}

/* --- the share and its units --- */

static void load_share(struct choices *c, const char *share)
{
    c->share = share;
    if (!share_settings_load(share, &c->all)) {
        ctl_fail(CTL_ERROR,
                 "keelfs-share@%s.service is missing or masked: first run "
                 "'keelfs init' or 'keelfs join'",
                 share);
    }
}

/* A single unit names its share, so that starting it starts the share too. */
static const char *name_share(struct choices *c)
{
    struct share_plan *p = c->plan;
    const char *existing = existing_find(&p->arena, c->name, &c->units);
    p->existed = existing != NULL;
    if (existing != NULL || c->units.count != 1 ||
        strchr(c->units.all->id, '@') != NULL) {
        return existing != NULL ? existing : c->name;
    }
    struct bytes id = bytes_of(c->units.all->id);
    id.size -= strlen(".service");
    return arena_text(&p->arena, id);
}

/* A new machine may get the service's unit from the share itself. */
static void await_shared_unit(struct choices *c)
{
    scoped_buf unit = {0}, file = {0}, source = {0};
    const char *path;
    buf_printf(&unit, "%s.service", c->share);
    buf_printf(&file, SHARE_UNITS_DIR "/%s", buf_text(&unit));
    (void)find_source(settings_of(c).mount, buf_text(&file), &source);
    for (size_t i = 0; (path = args_item(c->args, "directory", i)) != NULL;
         i++) {
        if (strcmp(path, buf_text(&file)) == 0 &&
            is_in_cluster(buf_text(&source))) {
            unit_list_add(&c->survey.units, buf_text(&unit));
            unit_list_add(&c->survey.deciding, buf_text(&unit));
        }
    }
}

static void survey_service(struct choices *c)
{
    scoped_buf usual = {0};
    buf_printf(&usual, "/etc/%s", c->share);
    if (!args_given(c->args, "directory") &&
        fields_has(&c->all, "DIRECTORY", buf_text(&usual))) {
        const char *mount = settings_of(c).mount;
        if (c->units.count > 0) {
            share_plan_await_mount(mount);
        }
        service_survey_make(&c->survey, c->name, &c->units,
                            source_is_reachable(mount) ? mount : NULL);
        if (c->survey.units.size > 0 && c->survey.paths.size == 0) {
            ctl_fail(CTL_ERROR,
                     "cannot find files of %s to share: create them first, or "
                     "name them "
                     "with 'keelfs share %s --directory PATH'",
                     c->name, c->name);
        }
        return;
    }
    for (size_t i = 0; i < c->units.count; i++) {
        unit_list_add(&c->survey.units, c->units.all[i].id);
        unit_list_add(&c->survey.deciding, c->units.all[i].id);
    }
    if (args_given(c->args, "directory")) {
        add_recorded_units(c);
    }
    if (c->units.count == 0) {
        await_shared_unit(c);
    }
}

/* Two services that read one directory are in one share. */
static void find_share_of_files(struct choices *c)
{
    char real[PATH_MAX];
    const char *first = c->survey.paths.size > 0
                            ? buf_text(&c->survey.paths)
                            : args_item(c->args, "directory", 0);
    const char *other =
        first != NULL && roots_resolve_local(first, real, NULL) == ST_OK
            ? existing_overlap(&c->plan->arena, c->share, real, true)
            : NULL;
    if (other != NULL && !share_name_is_path(other)) {
        ctl_note("The share %s has %s already, and gets this service too.",
                 other, first);
        c->plan->existed = c->adds_service = true;
        load_share(c, other);
    }
}

static void choose_units(struct choices *c)
{
    scoped_buf own = {0};
    buf_printf(&own, "%s.service", c->share);
    const bool is_default = fields_has(&c->all, "UNITS", "");
    const bool has_only_own = c->survey.units.size == own.size + 1 &&
                              unit_list_has(&c->survey.units, buf_text(&own));
    if (c->adds_service && is_default) {
        choose(c, "UNITS", buf_text(&own));
    }
    if (c->adds_service || (is_default && !has_only_own)) {
        registry_each (unit, &c->survey.units) {
            add_word(c, "UNITS", unit);
        }
    }
}

/* A path never becomes a part of another share, because its --source would move
 * that whole share. */
static void choose_for_path(struct choices *c)
{
    scoped_buf argument = {0}, patterns = {0};
    struct share_plan *p = c->plan;
    const char *path = share_name_put_argument(c->name, &argument);
    p->existed = existing_find(&p->arena, c->name, &c->units) != NULL;
    load_share(c, c->name);
    if (!p->existed) {
        fields_set(&c->all, "DIRECTORY", "");
        add_root(c, path);
        names_split(known_path_of(&p->arena, path).ignore, &patterns);
    }
    registry_each (pattern, &patterns) {
        add_word(c, "IGNORE", pattern);
    }
    choose_named_roots(c);
}

static void choose_for_service(struct choices *c)
{
    struct share_plan *p = c->plan;
    const char *name = c->name;
    scoped_buf refusal = {0};
    struct fault why;
    ctl_check(search_units(&p->arena, name, &c->units, &why), &why);
    load_share(c, name_share(c));
    if (!p->existed) {
        survey_service(c);
        if (c->survey.units.size == 0) {
            search_explain(name, &refusal);
            ctl_fail(CTL_ERROR, "%s", buf_text(&refusal));
        }
        find_share_of_files(c);
        choose_units(c);
    }
    choose_roots(c);
    if (!p->existed || c->adds_service) {
        choose_defaults(c);
    }
}

void share_plan_choose(struct share_plan *p, const struct args *a,
                       const char *name)
{
    struct choices c = {.plan = p, .args = a, .name = name};
    if (share_name_is_path(name)) {
        choose_for_path(&c);
    } else {
        choose_for_service(&c);
    }
    if (!p->existed) {
        adopt_definition(&c);
    }
    choose_flags(&c);
    p->settings = settings_of(&c);
    p->lacks_check = fields_has(&c.all, "RESTART", RESTART_IF_UNCHECKED) &&
                     p->settings.restarts;
    service_survey_fini(&c.survey);
    buf_fini(&c.all);
}
