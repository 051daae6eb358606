#include "cmd/share/settings.h"

#include <fnmatch.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cmd/local/daemon_units.h"
#include "cmd/local/local_machine.h"
#include "cmd/local/share_name.h"
#include "cmd/share/known_services.h"
#include "lib/base/text.h"
#include "lib/pki/records.h"

/* It sorts after the override.conf of `systemctl edit`, and so overrides it. */
#define DROP_IN "share.conf"

static const char *copy(struct arena *arena, const struct buf *variables,
                        const char *name)
{
    return arena_text(arena, bytes_of(fields_get(variables, name)));
}

static const char *join(struct arena *arena, const char *first,
                        const char *second, const char *third)
{
    scoped_buf text = {0};
    buf_printf(&text, "%s%s%s", first, second, third);
    return arena_text(arena, buf_bytes(&text));
}

static const char *trim_path(struct arena *arena, const char *path)
{
    struct bytes text = bytes_of(path);
    while (text.size > 1 && text.data[text.size - 1] == '/') {
        text.size--;
    }
    return arena_text(arena, text);
}

const char *share_machine_root(void)
{
    const char *root = getenv("KEELFS_ROOT");
    return root != NULL ? root : "";
}

const char *share_departure(const char *name, char ret[PATH_MAX])
{
    (void)snprintf(ret, PATH_MAX, "%s/etc/keelfs/left/keelfs-share@%s",
                   share_machine_root(), name);
    return ret;
}

bool share_has_departed(const char *name)
{
    char path[PATH_MAX];
    return access(share_departure(name, path), F_OK) == 0;
}

const char *share_variable(const char *base, size_t root,
                           char ret[VARIABLE_SIZE])
{
    (void)snprintf(ret, VARIABLE_SIZE, "%s%.0u", base,
                   root > 0 ? (unsigned)root + 1 : 0);
    return ret;
}

static void read_roots(struct arena *arena, const struct buf *variables,
                       struct share_settings *s)
{
    char name[VARIABLE_SIZE];
    for (size_t i = 0; i < SHARE_ROOTS_MAX; i++) {
        const char *local = trim_path(
            arena, fields_get(variables, share_variable("DIRECTORY", i, name)));
        const char *source = trim_path(
            arena, fields_get(variables, share_variable("SOURCE", i, name)));
        if (i == 0 || local[0] != '\0') {
            s->roots[s->roots_count++] = (struct share_root){
                local,
                source[0] != '\0' ? source : join(arena, s->mount, local, "")};
        }
    }
}

bool share_has_variable(const struct buf *variables, const char *name)
{
    const size_t size = strlen(name);
    bool has = false;
    registry_each (field, variables) {
        has |= strncmp(field, name, size) == 0 && field[size] == '=';
    }
    return has;
}

static void add_known(struct arena *arena, const struct buf *variables,
                      struct share_settings *s)
{
    scoped_buf units = {0};
    names_split(s->units, &units);
    const struct known_service known =
        s->has_service ? known_service_of(arena, &units)
                       : known_path_of(arena, s->roots[0].local);
    if (!share_has_variable(variables, "CHECK")) {
        s->check = known.check;
        s->has_known_check = known.check[0] != '\0';
    }
    if (fields_has(variables, "OWN_WRITES", "")) {
        s->keeps_own_writes = known.keeps_own_writes;
    }
    s->own_lines = s->keeps_own_writes ? known.own_lines : "";
    s->compiled = known.compiled;
    s->compile = known.compile;
}

struct share_settings share_settings_of(struct arena *arena, const char *name,
                                        const struct buf *variables)
{
    char *mounts =
        arena_text(arena, bytes_of(fields_get(variables, "KEELFS_MOUNT")));
    struct share_settings s = {
        .name = arena_text(arena, bytes_of(name)),
        .share = join(arena, "keelfs-share@", name, ".service"),
        .mount = trim_path(arena, strsep(&mounts, ":")),
        .units = copy(arena, variables, "UNITS"),
        .has_service = !share_name_is_path(name),
        .reload = copy(arena, variables, "RELOAD"),
        .check = copy(arena, variables, "CHECK"),
        .ignore = copy(arena, variables, "IGNORE"),
        .reads = copy(arena, variables, "READS"),
        .declined = copy(arena, variables, "DECLINED"),
        .owners = copy(arena, variables, "OWNERS"),
        .restarts = fields_has(variables, "RESTART", "yes") ||
                    (fields_has(variables, "RESTART", RESTART_IF_UNCHECKED) &&
                     fields_has(variables, "CHECK", "")),
        .keeps_own_writes = fields_has(variables, "OWN_WRITES", "local"),
        .has_trial = !fields_has(variables, "TRIAL", "no")};
    read_roots(arena, variables, &s);
    if (s.has_service && s.units[0] == '\0') {
        s.units = join(arena, name, ".service", "");
    }
    add_known(arena, variables, &s);
    return s;
}

bool share_settings_load(const char *name, struct buf *ret_variables)
{
    scoped_arena arena = {0};
    scoped_buf id = {0};
    buf_printf(&id, "keelfs-share@%s.service", name);
    buf_clear(ret_variables);
    const struct unit *unit = unit_read_one(&arena, buf_text(&id));
    if (unit == NULL || unit->load != LOAD_LOADED) {
        return false;
    }
    buf_append(ret_variables, buf_bytes(&unit->environment));
    (void)unit_read_environment_files(unit, ret_variables);
    return true;
}

bool share_overlaps_path(const struct share_settings *s, const char *path)
{
    scoped_buf paths = {0};
    bool does = false;
    names_split(s->reads, &paths);
    for (size_t i = 0; i < s->roots_count; i++) {
        unit_list_add(&paths, s->roots[i].local);
    }
    registry_each (own, &paths) {
        does |= path_is_within(own, path) || path_is_within(path, own);
    }
    return does;
}

bool share_overlaps_root(const struct share_settings *s,
                         const struct share_root *root)
{
    bool does = share_overlaps_path(s, root->local);
    for (size_t i = 0; i < s->roots_count; i++) {
        does |= strcmp(s->roots[i].source, root->source) == 0;
    }
    return does;
}

/* Spaces separate the paths, so a path's own become question marks. */
void share_decline(struct buf *declined, const char *path)
{
    buf_puts(declined, declined->size > 0 ? " " : "");
    for (; *path != '\0'; path++) {
        buf_append_byte(declined, *path == ' ' ? '?' : (uint8_t)*path);
    }
}

bool share_has_declined(const struct share_settings *s, const char *path)
{
    scoped_buf all = {0}, word = {0};
    names_split(s->declined, &all);
    share_decline(&word, path);
    return unit_list_has(&all, buf_text(&word));
}

bool share_is_enabled(const struct share_settings *s)
{
    scoped_buf link = {0};
    struct stat found;
    buf_printf(&link, SHARE_UNITS_DIR "/multi-user.target.wants/%s", s->share);
    return lstat(buf_text(&link), &found) == 0;
}

static const char *drop_in_dir(const char *name, struct buf *ret)
{
    buf_printf(ret, SHARE_UNITS_DIR "/keelfs-share@%s.service.d", name);
    return buf_text(ret);
}

void share_drop_in_read(const char *name, struct buf *ret)
{
    scoped_buf dir = {0};
    if (file_read(drop_in_dir(name, &dir), DROP_IN, ret, NULL) != ST_OK) {
        buf_clear(ret);
    }
}

void share_drop_in_write(const char *name, struct bytes text)
{
    scoped_buf path = {0}, contents = {0};
    const char *dir = drop_in_dir(name, &path);
    if (text.size > 0) {
        buf_append(&contents, text);
        machine_make_directory(dir, 0755);
        machine_write(dir, DROP_IN, 0644, buf_text(&contents));
    } else if (file_exists(dir, DROP_IN)) {
        machine_delete(dir, DROP_IN);
        (void)rmdir(dir); /* fails if it has the administrator's drop-ins */
    }
}

/* In the syntax of systemd.syntax(7), where % begins a specifier. */
static void put_assignment(struct buf *to, const char *assignment)
{
    buf_puts(to, "Environment=\"");
    for (const char *c = assignment; *c != '\0'; c++) {
        if (*c == '%') {
            buf_puts(to, "%%");
        } else if ((uint8_t)*c < ' ') {
            buf_printf(to, "\\%03o", (unsigned)*c);
        } else {
            buf_printf(to, "%s%c", *c == '"' || *c == '\\' ? "\\" : "", *c);
        }
    }
    buf_puts(to, "\"\n");
}

/* The unit itself sets none of these. */
static bool is_further_root_unset(const char *assignment)
{
    return fnmatch("@(DIRECTORY|SOURCE)+([0-9])=", assignment, FNM_EXTMATCH) ==
           0;
}

void share_drop_in_change(struct buf *text, const struct buf *variables)
{
    if (text->size == 0) {
        buf_puts(text, "# Change these settings with 'keelfs share'.\n"
                       "[Service]\n");
    } else if (text->data[text->size - 1] != '\n') {
        buf_append_byte(text, '\n');
    }
    registry_each (assignment, variables) {
        scoped_buf start = {0}, changed = {0};
        buf_printf(&start,
                   "\nEnvironment=\"%.*s=", (int)strcspn(assignment, "="),
                   assignment);
        const char *old = buf_text(text);
        const char *line = strstr(old, buf_text(&start));
        line = line != NULL ? line + 1 : old + text->size;
        const char *end = strchrnul(line, '\n');
        if (end == line && is_further_root_unset(assignment)) {
            continue;
        }
        buf_printf(&changed, "%.*s", (int)(line - old), old);
        put_assignment(&changed, assignment);
        buf_puts(&changed, end + (*end != '\0'));
        buf_clear(text);
        buf_append(text, buf_bytes(&changed));
    }
}
