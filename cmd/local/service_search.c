#include "cmd/local/service_search.h"

#include <fnmatch.h>
#include <sys/stat.h>

#include "cmd/common/child.h"
#include "lib/base/safe_path.h"
#include "lib/base/text.h"
#include "lib/pki/records.h"

static bool matches(const char *pattern, const char *text)
{
    return fnmatch(pattern, text, FNM_EXTMATCH) == 0;
}

/* Runs a program, and appends each word of its output with a NUL. */
static void capture_words(const char *const *command, struct buf *to)
{
    if (!child_capture(command, to)) {
        buf_clear(to);
    }
    buf_append_byte(to, 0);
    for (size_t i = 0; i < to->size; i++) {
        to->data[i] = strchr(" \t\n", to->data[i]) != NULL ? 0 : to->data[i];
    }
}

/* --- the units --- */

struct search {
    struct arena *arena;
    enum status status;
    struct fault *error;
};

/* Leaves out what is missing or masked, and repetitions through aliases. */
static struct units read_loaded(struct search *s, const struct buf *names)
{
    struct units all = {0};
    if (names->size > 0 && !units_read(s->arena, names, &all)) {
        s->status =
            fault_set(s->error, ST_IO,
                      "cannot ask systemd about this machine's services");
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

/* A package also has jobs, which are no daemons unless it has nothing else. */
static struct units search_package(struct search *s, const char *name)
{
    scoped_buf files = {0}, names = {0};
    capture_words((const char *[]){"dpkg-query", "-L", "--", name, NULL},
                  &files);
    registry_each (file, &files) {
        const bool is_script = matches("/etc/init.d/?*", file);
        if (is_script ||
            matches("*/systemd/system/+([!/])[!@].service", file)) {
            buf_printf(&names, "%s%s", safe_path_last(file),
                       is_script ? ".service" : "");
            buf_append_byte(&names, 0);
        }
    }
    const struct units all = read_loaded(s, &names);
    struct units daemons = {
        .all = arena_new(s->arena, all.count + 1, sizeof *all.all)};
    for (size_t i = 0; i < all.count; i++) {
        if (all.all[i].type != UNIT_TYPE_ONESHOT ||
            unit_is_group(&all.all[i])) {
            daemons.all[daemons.count++] = all.all[i];
        }
    }
    return daemons.count > 0 ? daemons : all;
}

static struct units search_versions(struct search *s, const char *name)
{
    static const char version[] = "?(-)*([0-9.])";
    scoped_buf pattern = {0}, words = {0}, names = {0}, list = {0};
    for (const char *c = name; *c != '\0'; c++) {
        buf_printf(&pattern, "%s\\%c", *c == '-' ? version : "", *c);
    }
    buf_printf(&pattern, "%s.service", version);
    systemctl_list_services(&words);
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
    if (s->status != ST_OK || units_find(&named, buf_text(&own)) != NULL) {
        return named;
    }
    const struct units packaged = search_package(s, name);
    if (packaged.count > 0) {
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

/* --- the directory --- */

static bool is_directory(const char *path)
{
    struct stat file;
    return stat(path, &file) == 0 && S_ISDIR(file.st_mode);
}

/* Whether the path is in a folder in which many packages keep files. */
static bool is_common(const char *path)
{
    return matches("/etc/@(default|sysconfig|systemd|cron.*|ssl|pki|security|"
                   "network|ppp|ufw|logcheck|resolvconf|dhcp|NetworkManager|"
                   "dbus-1|udev|apt|alternatives|xdg|+([!/]).d)?(/*)",
                   path);
}

static const char *named_directory(struct arena *arena, const char *name)
{
    static const char *const suffixes[] = {"", ".d"};
    for (size_t i = 0; i < count_of(suffixes); i++) {
        scoped_buf path = {0};
        buf_printf(&path, "/etc/%s%s", name, suffixes[i]);
        if (is_directory(buf_text(&path))) {
            return arena_text(arena, buf_bytes(&path));
        }
    }
    return NULL;
}

/* The unit's name without its instance and its suffix. */
static const char *stem_of(struct arena *arena, const struct unit *unit)
{
    char *stem = arena_text(arena, bytes_of(unit->id));
    char *end = strchr(stem, '@');
    end = end != NULL ? end : strrchr(stem, '.');
    if (end != NULL) {
        *end = '\0';
    }
    return stem;
}

static const char *argument_directory(struct arena *arena,
                                      const struct unit *unit)
{
    const char *at = unit->exec_start;
    while ((at = strstr(at + 1 - (*at == '\0'), "/etc/")) != NULL) {
        char *path = arena_text(
            arena, (struct bytes){(const uint8_t *)at, strcspn(at, " ")});
        if (!is_directory(path)) {
            *strrchr(path, '/') = '\0';
        }
        if (strchr(" =", at[-1]) != NULL && matches("/etc/?*", path) &&
            !is_common(path) && is_directory(path)) {
            return path;
        }
    }
    return NULL;
}

/* Appends the configuration files of the package that has this unit. */
static void list_conffiles(const struct unit *unit, struct buf *to)
{
    scoped_buf pattern = {0}, owner = {0};
    const bool is_script = unit->source_path[0] != '\0';
    buf_printf(
        &pattern, "*/%s/%s", is_script ? "init.d" : "systemd/system",
        safe_path_last(is_script ? unit->source_path : unit->fragment_path));
    if (child_capture(
            (const char *[]){"dpkg-query", "-S", buf_text(&pattern), NULL},
            &owner)) {
        owner.size = strcspn(buf_text(&owner), ":,");
        capture_words((const char *[]){"dpkg-query", "-Wf", "${Conffiles}",
                                       "--", buf_text(&owner), NULL},
                      to);
    }
}

static const char *conffiles_directory(struct arena *arena,
                                       const struct unit *unit)
{
    scoped_buf files = {0}, counts = {0};
    const char *best = NULL;
    list_conffiles(unit, &files);
    registry_each (file, &files) {
        if (!matches("/etc/+([!/=])/*", file) || is_common(file)) {
            continue;
        }
        char *top = arena_text(arena, bytes_of(file));
        *strchr(top + strlen("/etc/"), '/') = '\0';
        const int64_t count = fields_number(&counts, top) + 1;
        fields_set_number(&counts, top, count);
        if (is_directory(top) &&
            (best == NULL || count > fields_number(&counts, best))) {
            best = top;
        }
    }
    return best;
}

const char *search_directory(struct arena *arena, const char *name,
                             const struct units *units)
{
    const char *found = named_directory(arena, name);
    for (size_t i = 0; found == NULL && i < units->count; i++) {
        found = named_directory(arena, stem_of(arena, &units->all[i]));
    }
    for (size_t i = 0; found == NULL && i < units->count; i++) {
        found = argument_directory(arena, &units->all[i]);
    }
    for (size_t i = 0; found == NULL && i < units->count; i++) {
        found = conffiles_directory(arena, &units->all[i]);
    }
    return found;
}
