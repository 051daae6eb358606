#include "cmd/share/survey/path_search.h"

#include <fnmatch.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "cmd/share/local/roots.h"
#include "cmd/share/rules/ledger.h"
#include "lib/base/dir.h"
#include "lib/base/file.h"
#include "lib/base/path.h"
#include "lib/base/safe_path.h"
#include "lib/base/text.h"

static bool matches(const char *pattern, const char *text)
{
    return fnmatch(pattern, text, FNM_EXTMATCH) == 0;
}

/* --- what /etc holds --- */

bool path_is_common(const char *path)
{
    return matches("/etc/@(default|sysconfig|systemd|cron.*|ssl|pki|security|"
                   "letsencrypt|credstore*|network|ppp|ufw|logcheck|resolvconf|"
                   "dhcp|NetworkManager|dbus-1|udev|apt|alternatives|xdg|init|"
                   "X11|skel|+([!/]).d)?(/*)",
                   path);
}

/* Only single files of these directories are shared. */
static bool is_top(const char *directory)
{
    return matches("/etc?(/default|/sysconfig|/systemd)", directory);
}

/* No package owns these, and keelfs's own settings are never shared. */
static bool is_the_machines(const char *path)
{
    return matches(
        "/etc/@(keelfs?(/*)|default/@(keelfs*|locale)|passwd|group|"
        "?(g)shadow|hosts|hostname|machine-id|resolv.conf|fstab|"
        "nsswitch.conf|environment|@(locale|vconsole).conf|localtime|"
        "timezone)",
        path);
}

/* --- names --- */

/* The size of a word without its version or suffix, as in bind9 or cron.d. */
static size_t stem_size(const char *word)
{
    return strcspn(word, "0123456789.-_@");
}

static void add_stem(struct buf *to, const char *id)
{
    scoped_buf stem = {0};
    const char *end = strchr(id, '@');
    end = end != NULL ? end : strrchr(id, '.');
    buf_printf(&stem, "%.*s", end != NULL ? (int)(end - id) : 0, id);
    unit_list_add(to, buf_text(&stem));
}

struct search {
    struct path_search *request;
    struct arena arena;
    struct buf names; /* of the service, its units and their packages */
    bool has_package;
    struct buf directories, files;
};

/* Whether the file is named after one of the words in the service's names. */
static bool is_named_after_it(const struct search *s, const char *path)
{
    const char *file = safe_path_last(path);
    const size_t size = stem_size(file);
    registry_each (name, &s->names) {
        for (const char *word = name; word != NULL; word = strchr(word, '-')) {
            word += *word == '-';
            if (size > 0 && stem_size(word) == size &&
                strncmp(word, file, size) == 0) {
                return true;
            }
        }
    }
    return false;
}

/* As /etc/ldap is for the source package openldap. */
static bool is_in_a_sources_name(const struct search *s, const char *path)
{
    const struct path_search *r = s->request;
    const char *file = safe_path_last(path);
    bool is = false;
    registry_each (package, &r->packages) {
        is |= strlen(file) > 2 &&
              strstr(dpkg_find(r->dpkg, package)->source, file) != NULL;
    }
    return is;
}

static void add_packages_of(struct search *s, const struct unit *unit)
{
    struct path_search *r = s->request;
    const bool is_script = matches("/etc/init.d/*", unit->source_path);
    const char *file =
        safe_path_last(is_script ? unit->source_path : unit->fragment_path);
    dpkg_each_file (f, r->dpkg) {
        if (strcmp(safe_path_last(f->path), file) == 0 &&
            matches(is_script ? "/etc/init.d/*" : "*.service", f->path) &&
            dpkg_find(r->dpkg, f->package) != NULL) {
            dpkg_add_family(r->dpkg, f->package, &r->packages);
            unit_list_add(&s->names, f->package);
            s->has_package = true;
        }
    }
}

static void find_names(struct search *s)
{
    struct path_search *r = s->request;
    if (r->name != NULL) {
        unit_list_add(&s->names, r->name);
        dpkg_add_family(r->dpkg, r->name, &r->packages);
    }
    for (size_t i = 0; i < r->units.count; i++) {
        add_stem(&s->names, r->units.all[i].id);
    }
    for (size_t i = 0; i < r->units.count; i++) {
        add_packages_of(s, &r->units.all[i]);
    }
}

/* --- candidates --- */

/* Returns 0 if neither this machine nor the cluster has the path. */
static mode_t kind_of(const struct search *s, const char *path)
{
    char shared[PATH_MAX];
    struct stat found;
    const char *mount = s->request->mount;
    const bool exists =
        stat(path, &found) == 0 ||
        (mount != NULL &&
         lstat(path_join(mount, path + 1, shared), &found) == 0);
    return exists ? found.st_mode & S_IFMT : 0;
}

static enum dpkg_owner owner_of(const struct search *s, const char *path)
{
    return dpkg_owner_of(s->request->dpkg, path, &s->request->packages);
}

static char *parent_of(struct search *s, const char *path)
{
    char *parent = arena_text(&s->arena, bytes_of(path));
    *strrchr(parent, '/') = '\0';
    return parent;
}

static void add_file(struct search *s, const char *path)
{
    if (!is_the_machines(path) && !unit_list_has(&s->files, path) &&
        owner_of(s, path) != DPKG_OTHERS && kind_of(s, path) == S_IFREG) {
        unit_list_add(&s->files, path);
    }
}

static void add_directory(struct search *s, const char *path)
{
    if (!is_the_machines(path) && !is_top(path) &&
        kind_of(s, path) == S_IFDIR) {
        unit_list_add(&s->directories, path);
    }
}

static void add_by_name(struct search *s)
{
    static const char *const suffixes[] = {".conf", ".cfg",  ".ini", ".json",
                                           ".toml", ".yaml", ".yml"};
    registry_each (name, &s->names) {
        scoped_buf path = {0};
        char other[PATH_MAX];
        buf_printf(&path, "/etc/%s", name);
        const size_t size = path.size;
        add_directory(s, buf_text(&path));
        buf_puts(&path, ".d");
        add_directory(s, buf_text(&path));
        for (size_t i = 0; i < count_of(suffixes); i++) {
            buf_resize(&path, size);
            buf_puts(&path, suffixes[i]);
            add_file(s, buf_text(&path));
        }
        add_file(s, path_join("/etc/default", name, other));
        add_file(s, path_join("/etc/sysconfig", name, other));
    }
}

/* --- what a unit names --- */

static void add_paths_in(const char *text, struct buf *to)
{
    for (const char *at = text; (at = strstr(at, "/etc/")) != NULL; at++) {
        scoped_buf path = {0};
        size_t size = strcspn(at, " \t\n\"',:;");
        while (at[size - 1] == '/') {
            size--;
        }
        buf_printf(&path, "%.*s", (int)size, at);
        if ((at == text || strchr(" =\"'|:,", at[-1]) != NULL) &&
            matches("/etc/!(*/..?(/*)|..*)", buf_text(&path))) {
            unit_list_add(to, buf_text(&path));
        }
    }
}

/* systemctl does not show conditions. */
static void add_conditions(const char *file, struct buf *to)
{
    scoped_arena arena = {0};
    scoped_buf text = {0};
    if (file[0] != '/' || file_read("", file + 1, &text, NULL) != ST_OK) {
        return;
    }
    char *rest = arena_text(&arena, buf_bytes(&text));
    for (const char *line; (line = strsep(&rest, "\n")) != NULL;) {
        if (matches("@(Condition|Assert)@(Path|File|Directory)*", line)) {
            add_paths_in(line, to);
        }
    }
}

void paths_of_unit(const struct unit *unit, struct buf *to)
{
    scoped_buf variables = {0};
    add_paths_in(unit->exec_start, to);
    add_paths_in(unit->working_directory, to);
    registry_each (file, &unit->environment_files) {
        add_paths_in(file, to);
    }
    buf_append(&variables, buf_bytes(&unit->environment));
    (void)unit_read_environment_files(unit, &variables);
    registry_each (variable, &variables) {
        add_paths_in(variable, to);
    }
    add_conditions(unit->fragment_path, to);
    registry_each (file, &unit->drop_in_paths) {
        add_conditions(file, to);
    }
}

/* A file stands for its directory. An administrator's own unit may keep its
 * files in the directory of the package whose program it runs. */
static void add_named(struct search *s, const struct buf *paths)
{
    registry_each (path, paths) {
        const bool is_directory = kind_of(s, path) == S_IFDIR;
        const char *directory = is_directory ? path : parent_of(s, path);
        const bool may_be_anothers =
            !s->has_package && s->directories.size == 0;
        if (is_top(directory)) {
            add_file(s, path);
        } else if (!path_is_common(directory) &&
                   (may_be_anothers || owner_of(s, directory) != DPKG_OTHERS)) {
            add_directory(s, directory);
        }
        if (!matches("/etc/init.d/*", path) && kind_of(s, path) != 0) {
            unit_list_add(&s->request->local, path);
        }
    }
}

/* --- what the packages have --- */

/* A package's file in another program's directory is always further down. */
static bool has_own_file(const struct search *s, const char *directory)
{
    const bool is_only_ours = owner_of(s, directory) == DPKG_OURS;
    scoped_dir dir = dir_open(directory);
    dir_each (name, &dir) {
        char path[PATH_MAX];
        if (kind_of(s, path_join(directory, name, path)) == S_IFREG &&
            (is_only_ours || owner_of(s, path) == DPKG_OURS)) {
            return true;
        }
    }
    return false;
}

static bool is_own_directory(const struct search *s, const char *path)
{
    return is_named_after_it(s, path) ||
           (!path_is_common(path) &&
            (is_in_a_sources_name(s, path) || has_own_file(s, path)));
}

static void add_packaged(struct search *s)
{
    struct path_search *r = s->request;
    dpkg_each_file (f, r->dpkg) {
        if (!unit_list_has(&r->packages, f->package) ||
            !matches("/etc/*", f->path) || matches("/etc/init.d/*", f->path)) {
            continue;
        }
        const char *parent = parent_of(s, f->path);
        const bool is_systemds = strcmp(parent, "/etc/systemd") == 0;
        struct stat found;
        if (strcmp(parent, "/etc") == 0 && is_own_directory(s, f->path)) {
            add_directory(s, f->path);
        }
        if (is_top(parent) && (!is_systemds || is_named_after_it(s, f->path))) {
            add_file(s, f->path);
        }
        if (lstat(f->path, &found) == 0 && !S_ISDIR(found.st_mode)) {
            unit_list_add(&r->local, f->path);
        }
    }
}

/* If the first path is a part of the packages' directory, as for one program of
 * several, these are the other parts. */
static void add_subdirectories(struct search *s)
{
    scoped_buf outer = {0};
    buf_append(&outer, buf_bytes(&s->directories));
    dpkg_each_file (f, s->request->dpkg) {
        if (path_is_within_any(f->path, &outer) &&
            !path_is_within_any(f->path, &s->request->found) &&
            unit_list_has(&s->request->packages, f->package)) {
            add_directory(s, f->path);
        }
    }
}

/* --- the result --- */

static int by_depth_and_name(const void *one, const void *other)
{
    const char *a = *(const char *const *)one, *b = *(const char *const *)other;
    const int depth = matches("/etc/*/*", a) - matches("/etc/*/*", b);
    return depth != 0 ? depth : strcmp(a, b);
}

/* dpkg lists files in an order that differs between machines. */
static void sort(struct search *s, struct buf *paths)
{
    size_t count = 0;
    const char **all = arena_new(&s->arena, paths->size + 1, sizeof *all);
    registry_each (path, paths) {
        all[count++] = arena_text(&s->arena, bytes_of(path));
    }
    qsort((void *)all, count, sizeof *all, by_depth_and_name);
    buf_clear(paths);
    for (size_t i = 0; i < count; i++) {
        unit_list_add(paths, all[i]);
    }
}

/* The paths of a share cannot overlap. */
static void add_found(struct path_search *r, const struct buf *paths)
{
    registry_each (path, paths) {
        bool overlaps = false;
        registry_each (earlier, &r->found) {
            overlaps |= roots_overlap(path, earlier);
        }
        if (!overlaps) {
            unit_list_add(&r->found, path);
        }
    }
}

void path_search_run(struct path_search *r)
{
    struct search s = {.request = r};
    scoped_buf arguments = {0}, named = {0};
    find_names(&s);
    for (size_t i = 0; i < r->units.count; i++) {
        add_paths_in(r->units.all[i].exec_start, &arguments);
        paths_of_unit(&r->units.all[i], &named);
    }
    add_by_name(&s);
    add_named(&s, &arguments);
    add_found(r, &s.directories);
    add_packaged(&s);
    add_subdirectories(&s);
    add_named(&s, &named);
    sort(&s, &s.directories);
    sort(&s, &s.files);
    sort(&s, &r->local);
    add_found(r, &s.directories);
    add_found(r, &s.files);
    buf_fini(&s.names);
    buf_fini(&s.directories);
    buf_fini(&s.files);
    arena_fini(&s.arena);
}

void path_search_fini(struct path_search *s)
{
    buf_fini(&s->packages);
    buf_fini(&s->found);
    buf_fini(&s->local);
}
