#include "cmd/share/survey/service_survey.h"

#include <fnmatch.h>

#include "cmd/local/service_search.h"
#include "cmd/share/rules/ledger.h"
#include "cmd/share/survey/path_search.h"
#include "lib/base/path.h"
#include "lib/base/text.h"

static void add_all(struct buf *to, const struct buf *list)
{
    registry_each (item, list) {
        unit_list_add(to, item);
    }
}

static bool any_is_within(const struct buf *paths, const struct buf *roots)
{
    bool is = false;
    registry_each (path, paths) {
        is |= path_is_within_any(path, roots);
    }
    return is;
}

/* Whether one of the names or patterns stands for the unit. */
static bool is_covered(const struct unit *unit, const struct buf *names)
{
    bool is = false;
    registry_each (name, names) {
        is |= fnmatch(name, unit->id, FNM_NOESCAPE) == 0;
    }
    return is;
}

static bool is_in_group(const struct unit *unit, const struct units *groups)
{
    bool is = false;
    registry_each (name, &unit->part_of) {
        const struct unit *group = units_find(groups, name);
        is |= group != NULL && group->type == UNIT_TYPE_ONESHOT;
    }
    return is;
}

static void add_unit(struct service_survey *s, const char *name,
                     const struct unit *unit)
{
    unit_list_add(&s->units, name);
    if (!unit->cannot_reload) {
        unit_list_add(&s->deciding, name);
    }
}

/* --- templates --- */

/* The packages of systemd have templates that are other services. */
static bool is_named_alike(const char *pattern, const struct units *units)
{
    bool is = false;
    for (size_t i = 0; i < units->count; i++) {
        is |= strncmp(units->all[i].id, pattern, strcspn(pattern, "@")) == 0;
    }
    return is;
}

static bool has_instance_in_use(const char *pattern, const struct units *loaded)
{
    bool has = false;
    for (size_t i = 0; i < loaded->count; i++) {
        has |= fnmatch(pattern, loaded->all[i].id, FNM_NOESCAPE) == 0 &&
               search_is_in_use(&loaded->all[i]);
    }
    return has;
}

/* A template counts before its first instance is started, if its settings name
 * the service's files. A user who names one instance means no others that have
 * files of their own. */
static void add_templates(struct service_survey *s,
                          const struct path_search *own,
                          const struct units *loaded)
{
    scoped_arena arena = {0};
    scoped_buf patterns = {0};
    const bool names_instance = strchr(own->name, '@') != NULL;
    search_templates(own->dpkg, &own->packages, &patterns);
    registry_each (pattern, &patterns) {
        scoped_buf id = {0}, paths = {0};
        buf_printf(&id, "%.*s@x.service", (int)strcspn(pattern, "@"), pattern);
        const struct unit *example = unit_read_one(&arena, buf_text(&id));
        if (example == NULL || example->load != LOAD_LOADED ||
            unit_is_job(example) || is_in_group(example, &own->units)) {
            continue;
        }
        paths_of_unit(example, &paths);
        if (own->units.count == 0 ||
            (!example->is_static && any_is_within(&paths, &own->found)) ||
            (!names_instance && is_named_alike(pattern, &own->units) &&
             has_instance_in_use(pattern, loaded))) {
            add_unit(s, pattern, example);
        }
    }
}

/* --- other services with the same files --- */

static void add_foreign(struct service_survey *s, const struct path_search *own)
{
    dpkg_each_file (f, own->dpkg) {
        registry_each (root, &own->found) {
            if (path_is_within(f->path, root) && path_is_common(root) &&
                strcmp(f->path, root) != 0 &&
                dpkg_owner_of(own->dpkg, f->path, &own->packages) ==
                    DPKG_OTHERS) {
                unit_list_add(&s->foreign, f->path);
            }
        }
    }
}

/* A service that only uses a file of the share, such as a certificate, has
 * another first path. */
static void add_if_it_reads(struct service_survey *s,
                            const struct path_search *own, struct unit *unit)
{
    /* The unit of an init script remains active too. */
    const bool only_sets_up =
        unit->type == UNIT_TYPE_ONESHOT ||
        (unit->remains_after_exit && unit->type != UNIT_TYPE_FORKING);
    const bool is_other_daemon = search_is_in_use(unit) && !only_sets_up &&
                                 fnmatch("keelfs*", unit->id, 0) != 0 &&
                                 !is_covered(unit, &s->units) &&
                                 !is_in_group(unit, &own->units);
    if (!is_other_daemon) {
        return;
    }
    struct path_search other = {.dpkg = own->dpkg, .units = {unit, 1}};
    path_search_run(&other);
    /* add_templates() has decided about the packages' instances. */
    const bool is_decided =
        strchr(unit->id, '@') != NULL && other.packages.size > 0;
    if (!is_decided && unit_list_has(&own->found, buf_text(&other.found))) {
        add_unit(s, unit->id, unit);
        registry_each (path, &other.found) {
            const bool has_options = fnmatch("/etc/default/*", path, 0) == 0;
            unit_list_add(has_options ? &s->paths : &s->local, path);
        }
    }
    path_search_fini(&other);
}

void service_survey_make(struct service_survey *ret, const char *name,
                         const struct units *units, const char *mount)
{
    scoped_arena arena = {0};
    scoped_buf all = {0};
    struct units loaded;
    const struct dpkg dpkg = dpkg_read(&arena);
    struct path_search own = {
        .dpkg = &dpkg, .name = name, .units = *units, .mount = mount};
    *ret = (struct service_survey){0};
    path_search_run(&own);
    add_all(&ret->paths, &own.found);
    add_all(&ret->local, &own.local);
    add_foreign(ret, &own);

    unit_list_add(&all, "*.service");
    (void)units_read(&arena, &all, &loaded);
    add_templates(ret, &own, &loaded);
    buf_clear(&all);
    for (size_t i = 0; i < units->count; i++) {
        unit_list_add(&ret->deciding, units->all[i].id);
        if (!is_covered(&units->all[i], &ret->units)) {
            unit_list_add(&all, units->all[i].id);
        }
    }
    add_all(&all, &ret->units);
    buf_clear(&ret->units);
    add_all(&ret->units, &all);
    for (size_t i = 0; i < loaded.count; i++) {
        add_if_it_reads(ret, &own, &loaded.all[i]);
    }
    path_search_fini(&own);
}

void service_survey_fini(struct service_survey *s)
{
    buf_fini(&s->units);
    buf_fini(&s->deciding);
    buf_fini(&s->paths);
    buf_fini(&s->local);
    buf_fini(&s->foreign);
}
