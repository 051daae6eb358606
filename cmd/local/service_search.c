#include "cmd/local/service_search.h"

#include <fnmatch.h>

#include "lib/base/file.h"
#include "lib/base/safe_path.h"
#include "lib/base/text.h"

#define CANDIDATES_MAX 12

static bool matches(const char *pattern, const char *text)
{
    return fnmatch(pattern, text, FNM_EXTMATCH) == 0;
}

struct search {
    struct arena *arena;
    enum status status;
    struct fault *error;
};

static void note_silence(struct search *s)
{
    s->status = fault_set(s->error, ST_IO,
                          "cannot ask systemd about this machine's services");
}

/* Leaves out what is missing or masked, and repetitions through aliases. */
static struct units read_loaded(struct search *s, const struct buf *names)
{
    struct units all = {0};
    if (names->size > 0 && !units_read(s->arena, names, &all)) {
        note_silence(s);
    }
    struct units loaded = {.all = all.all};
    for (size_t i = 0; i < all.count; i++) {
        if (all.all[i].load == LOAD_LOADED &&
            units_find(&loaded, all.all[i].id) == NULL) {
            loaded.all[loaded.count++] = all.all[i];
        }
    }
    return loaded;
}

bool search_is_in_use(const struct unit *unit)
{
    const bool serves_a_connection =
        strchr(unit->id, '@') != NULL && unit->triggered_by.size > 0;
    return !serves_a_connection && !unit_is_job(unit) &&
           (unit->is_enabled || unit_state_of(unit) != UNIT_STOPPED);
}

void search_templates(const struct dpkg *d, const struct buf *packages,
                      struct buf *to)
{
    dpkg_each_file (f, d) {
        if (unit_list_has(packages, f->package) &&
            matches("*/systemd/system/+([!/])@.service", f->path)) {
            scoped_buf pattern = {0};
            const char *file = safe_path_last(f->path);
            buf_printf(&pattern, "%.*s@*.service", (int)strcspn(file, "@"),
                       file);
            unit_list_add(to, buf_text(&pattern));
        }
    }
}

static void add_services(const struct dpkg *d, const struct buf *packages,
                         struct buf *to)
{
    dpkg_each_file (f, d) {
        const bool is_script = matches("/etc/init.d/?*", f->path);
        if (unit_list_has(packages, f->package) &&
            (is_script ||
             matches("*/systemd/system/+([!/])[!@].service", f->path))) {
            scoped_buf name = {0};
            buf_printf(&name, "%s%s", safe_path_last(f->path),
                       is_script ? ".service" : "");
            unit_list_add(to, buf_text(&name));
        }
    }
}

static bool is_part_of(const struct unit *unit, const struct units *groups)
{
    bool is = false;
    for (size_t i = 0; i < groups->count; i++) {
        is |= unit_is_group(&groups->all[i]) &&
              unit_list_has(&groups->all[i].consists_of, unit->id);
    }
    return is;
}

/* Packages also have jobs, which are no daemons unless there is nothing else.
 */
static struct units search_packages(struct search *s, const struct dpkg *d,
                                    const struct buf *packages)
{
    scoped_buf names = {0};
    add_services(d, packages, &names);
    search_templates(d, packages, &names);
    const struct units all = read_loaded(s, &names);
    struct units daemons = {
        .all = arena_new(s->arena, all.count + 1, sizeof *all.all)};
    struct units jobs = {.all = all.all};
    for (size_t i = 0; i < all.count; i++) {
        const struct unit *unit = &all.all[i];
        const bool is_instance = strchr(unit->id, '@') != NULL;
        if (is_instance
                ? search_is_in_use(unit) && !is_part_of(unit, &all)
                : unit->type != UNIT_TYPE_ONESHOT || unit_is_group(unit)) {
            daemons.all[daemons.count++] = *unit;
        }
    }
    for (size_t i = 0; daemons.count == 0 && i < all.count; i++) {
        if (strchr(all.all[i].id, '@') == NULL) {
            jobs.all[jobs.count++] = all.all[i];
        }
    }
    return daemons.count > 0 ? daemons : jobs;
}

static struct units search_package(struct search *s, const char *name)
{
    scoped_buf own = {0}, family = {0};
    const struct dpkg d = dpkg_read(s->arena);
    dpkg_add_family(&d, name, &family);
    unit_list_add(&own, name);
    const struct units found = search_packages(s, &d, &own);
    return found.count > 0 ? found : search_packages(s, &d, &family);
}

static bool has_instance(const struct units *units)
{
    bool has = false;
    for (size_t i = 0; i < units->count; i++) {
        has |= strchr(units->all[i].id, '@') != NULL;
    }
    return has;
}

static struct units search_versions(struct search *s, const char *name)
{
    static const char version[] = "?(-)*([0-9.])";
    scoped_buf pattern = {0}, words = {0}, names = {0}, list = {0};
    for (const char *c = name; *c != '\0'; c++) {
        buf_printf(&pattern, "%s\\%c", *c == '-' ? version : "", *c);
    }
    buf_printf(&pattern, "%s.service", version);
    if (!systemctl_list_services(&words)) {
        note_silence(s);
    }
    registry_each (word, &words) {
        if (matches(buf_text(&pattern), word)) {
            buf_printf(&list, " %s", word);
            buf_puts(&names, word);
            buf_append_byte(&names, 0);
        }
    }
    const struct units found = read_loaded(s, &names);
    if (found.count > 1) {
        s->status = fault_set(s->error, ST_INVALID,
                              "%s may be any of these, so name one:%s", name,
                              buf_text(&list));
    }
    return found;
}

static struct units search_all(struct search *s, const char *name)
{
    scoped_buf own = {0};
    buf_printf(&own, "%s.service", name);
    buf_append_byte(&own, 0);
    const struct units named = read_loaded(s, &own);
    const struct unit *exact = units_find(&named, buf_text(&own));
    if (s->status != ST_OK ||
        (exact != NULL && unit_state_of(exact) != UNIT_STOPPED)) {
        return named;
    }
    const struct units packaged = search_package(s, name);
    if (exact != NULL ? has_instance(&packaged) : packaged.count > 0) {
        return packaged;
    }
    return named.count > 0 ? named : search_versions(s, name);
}

enum status search_units(struct arena *arena, const char *name,
                         struct units *ret, struct fault *reterr)
{
    struct search s = {.arena = arena, .error = reterr};
    *ret = search_all(&s, name);
    return s.status;
}

/* --- refusals --- */

/* Appends the services with this name in theirs, and its packages' templates.
 */
static void put_candidates(const struct dpkg *d, const char *name,
                           struct buf *to)
{
    scoped_buf services = {0}, family = {0}, names = {0};
    size_t count = 0;
    dpkg_add_family(d, name, &family);
    search_templates(d, &family, &names);
    (void)systemctl_list_services(&services);
    registry_each (service, &services) {
        if (strcasestr(service, name) != NULL &&
            !matches("@(keelfs*|*@.service)", service)) {
            unit_list_add(&names, service);
        }
    }
    registry_each (listed, &names) {
        const int size = (int)(strlen(listed) - strlen(".service"));
        const bool is_template = listed[size - 1] == '*';
        if (count++ < CANDIDATES_MAX) {
            buf_printf(to, "%s%.*s%s", count > 1 ? ", " : "",
                       size - is_template, listed,
                       is_template ? "INSTANCE" : "");
        }
    }
}

void search_explain(const char *name, struct buf *to)
{
    scoped_arena arena = {0};
    scoped_buf id = {0}, candidates = {0};
    buf_printf(&id, "%s.service", name);
    const struct unit *unit = unit_read_one(&arena, buf_text(&id));
    /* `systemctl unmask` only removes a link in one of these directories. */
    const bool may_unmask = file_exists("/etc/systemd/system", buf_text(&id)) ||
                            file_exists("/run/systemd/system", buf_text(&id));
    if (unit != NULL && unit->load == LOAD_MASKED && !may_unmask) {
        buf_printf(to,
                   "%s is no daemon, and its package has masked %s: name a "
                   "service from 'systemctl list-units --type=service'",
                   name, buf_text(&id));
        return;
    }
    if (unit != NULL && unit->load == LOAD_MASKED) {
        buf_printf(to, "%s is masked: first run 'systemctl unmask %s'",
                   buf_text(&id), name);
        return;
    }
    if (unit != NULL && unit->load != LOAD_NOT_FOUND) {
        buf_printf(to, "%s is invalid: see 'systemctl status %s'",
                   buf_text(&id), name);
        return;
    }
    const struct dpkg d = dpkg_read(&arena);
    put_candidates(&d, name, &candidates);
    buf_printf(to,
               dpkg_find(&d, name) != NULL
                   ? "the package %s has no service in use: "
                   : "this machine has no service or package called %s: ",
               name);
    if (candidates.size > 0) {
        buf_printf(to, "name one of %s", buf_text(&candidates));
    } else {
        buf_puts(to, "install the service, or take its name from 'systemctl "
                     "list-unit-files --type=service'");
    }
}
