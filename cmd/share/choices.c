/* Turns the arguments of `keelfs share` into a share's settings. */

#include <sys/xattr.h>

#include "cmd/ctl/message.h"
#include "cmd/local/service_search.h"
#include "cmd/share/existing.h"
#include "cmd/share/plan.h"
#include "cmd/share/roots.h"
#include "lib/base/path.h"
#include "lib/base/text.h"

struct choices {
    struct share_plan *plan;
    struct buf all; /* the variables as they will be */
};

static void choose(struct choices *c, const char *variable, const char *value)
{
    if (!fields_has(&c->all, variable, value)) {
        fields_set(&c->all, variable, value);
        fields_set(&c->plan->variables, variable, value);
    }
}

static const char *absolute(const char *flag, const char *path)
{
    if (path[0] != '/') {
        ctl_fail(CTL_BAD_ARGS, "--%s must be an absolute path", flag);
    }
    return path;
}

/* The files keep their keys on a machine that mounts only a prefix. */
static void choose_source(struct choices *c, const char *mount,
                          const char *local, const char *variable)
{
    char prefix[PATH_MAX] = "";
    scoped_buf source = {0};
    const ssize_t size =
        getxattr(mount, "user.keelfs.key", prefix, sizeof prefix - 1);
    if (size > 1 && prefix[0] == '/' && path_is_within(local, prefix) &&
        fields_has(&c->all, variable, "")) {
        buf_printf(&source, "%s%s", mount, local + size - 1);
        choose(c, variable, buf_text(&source));
    }
}

static bool is_same_path(const char *one, const char *other)
{
    char a[PATH_MAX], b[PATH_MAX];
    return roots_resolve_local(one, a, NULL) == ST_OK &&
           roots_resolve_local(other, b, NULL) == ST_OK &&
           path_is_within(a, b) && path_is_within(b, a);
}

/* A path takes the first variable that is free. */
static void add_root(struct choices *c, const char *path)
{
    char name[VARIABLE_SIZE];
    size_t vacant = SHARE_ROOTS_MAX;
    for (size_t i = SHARE_ROOTS_MAX; i-- > 0;) {
        const char *old =
            fields_get(&c->all, share_variable("DIRECTORY", i, name));
        if (old[0] != '\0' && is_same_path(old, path)) {
            return;
        }
        vacant = old[0] == '\0' ? i : vacant;
    }
    if (vacant == SHARE_ROOTS_MAX) {
        ctl_fail(CTL_ERROR,
                 "a share can have at most %d paths: name a directory that has "
                 "several of them",
                 SHARE_ROOTS_MAX);
    }
    choose(c, share_variable("DIRECTORY", vacant, name), path);
    const struct share_settings s =
        share_settings_of(&c->plan->arena, "", &c->all);
    choose_source(c, s.mount, path, share_variable("SOURCE", vacant, name));
}

/* A share never drops a path, but a new one has only those that are named. */
static void choose_roots(struct choices *c, const struct args *a,
                         const char *found)
{
    char name[VARIABLE_SIZE];
    const char *path;
    if (!c->plan->existed && (found != NULL || args_given(a, "directory"))) {
        fields_set(&c->all, "DIRECTORY", "");
        for (size_t i = 1; i < SHARE_ROOTS_MAX; i++) {
            choose(c, share_variable("DIRECTORY", i, name), "");
        }
    }
    if (args_given(a, "source")) {
        choose(c, "SOURCE", absolute("source", args_text(a, "source")));
    }
    if (found != NULL) {
        add_root(c, found);
    }
    for (size_t i = 0; (path = args_item(a, "directory", i)) != NULL; i++) {
        add_root(c, absolute("directory", path));
    }
}

static bool has_word(const char *words, const char *word)
{
    scoped_buf all = {0}, one = {0};
    buf_printf(&all, " %s ", words);
    buf_printf(&one, " %s ", word);
    return strstr(buf_text(&all), buf_text(&one)) != NULL;
}

/* Spaces separate the patterns, so a pattern's own become wildcards. Dropping a
 * pattern publishes a machine's own file, so only an empty one does that. */
static void choose_patterns(struct choices *c, const struct args *a)
{
    scoped_buf patterns = {0};
    const char *pattern;
    buf_puts(&patterns, fields_get(&c->all, "IGNORE"));
    for (size_t i = 0; (pattern = args_item(a, "ignore", i)) != NULL; i++) {
        scoped_buf word = {0};
        if (pattern[0] == '/') {
            ctl_fail(CTL_BAD_ARGS, "--ignore takes a file's name, or its path "
                                   "relative to the shared directory");
        }
        if (pattern[0] == '\0') {
            buf_clear(&patterns);
        }
        for (; *pattern != '\0'; pattern++) {
            buf_append_byte(&word, *pattern == ' ' ? '?' : *pattern);
        }
        if (word.size > 0 && !has_word(buf_text(&patterns), buf_text(&word))) {
            buf_printf(&patterns, "%s%s", patterns.size > 0 ? " " : "",
                       buf_text(&word));
        }
    }
    choose(c, "IGNORE", buf_text(&patterns));
}

static void choose_flags(struct choices *c, const struct args *a)
{
    const char *owners = args_text(a, "owners");
    if (args_given(a, "check")) {
        choose(c, "CHECK", args_text(a, "check"));
    }
    if (args_given(a, "restart")) {
        choose(c, "RESTART", args_bool(a, "restart") ? "yes" : "no");
    }
    if (args_given(a, "no-trial")) {
        choose(c, "TRIAL", args_bool(a, "no-trial") ? "no" : "yes");
    }
    if (args_given(a, "ignore")) {
        choose_patterns(c, a);
    }
    if (args_given(a, "owners")) {
        if (strcmp(owners, "names") != 0 && strcmp(owners, "numbers") != 0) {
            ctl_fail(CTL_BAD_ARGS, "--owners must be 'names' or 'numbers'");
        }
        choose(c, "OWNERS", owners);
    }
}

/* A single unit names its share, so that starting it starts the share too. */
static const char *name_share(struct share_plan *p, const char *name,
                              const struct units *units)
{
    const char *existing = existing_find(&p->arena, name, units);
    p->existed = existing != NULL;
    if (existing != NULL || units->count != 1) {
        return existing != NULL ? existing : name;
    }
    struct bytes id = bytes_of(units->all->id);
    id.size -= strlen(".service");
    return arena_text(&p->arena, id);
}

static void choose_units(struct choices *c, const char *share,
                         const struct units *units)
{
    scoped_buf names = {0}, own = {0};
    buf_printf(&own, "%s.service", share);
    for (size_t i = 0; i < units->count; i++) {
        buf_printf(&names, "%s%s", i > 0 ? " " : "", units->all[i].id);
    }
    if (fields_has(&c->all, "UNITS", "") &&
        !bytes_equal(buf_bytes(&names), buf_bytes(&own))) {
        choose(c, "UNITS", buf_text(&names));
    }
}

void share_plan_choose(struct share_plan *p, const struct args *a,
                       const char *name)
{
    struct choices c = {.plan = p};
    scoped_buf usual = {0};
    struct units units;
    struct fault why;
    ctl_check(search_units(&p->arena, name, &units, &why), &why);
    const char *share = name_share(p, name, &units);
    if (units.count == 0 && !p->existed) {
        ctl_fail(CTL_ERROR,
                 "this machine has no service or installed package called %s: "
                 "see 'systemctl list-unit-files --type=service'",
                 name);
    }
    if (!share_settings_load(share, &c.all)) {
        ctl_fail(CTL_ERROR,
                 "keelfs-share@%s.service is missing or masked: first run "
                 "'keelfs init' or 'keelfs join'",
                 share);
    }
    buf_printf(&usual, "/etc/%s", share);
    const bool has_directory =
        p->existed || args_given(a, "directory") ||
        !fields_has(&c.all, "DIRECTORY", buf_text(&usual));
    const char *found =
        has_directory ? NULL : search_directory(&p->arena, name, &units);
    if (!has_directory && found == NULL) {
        ctl_fail(CTL_ERROR,
                 "cannot find a directory with the configuration of %s: name "
                 "it, or its single file, with --directory",
                 name);
    }
    choose_roots(&c, a, found);
    choose_units(&c, share, &units);
    choose_flags(&c, a);
    p->settings = share_settings_of(&p->arena, share, &c.all);
    buf_fini(&c.all);
}
