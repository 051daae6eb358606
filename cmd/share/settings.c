#include "cmd/share/settings.h"

#include <unistd.h>

#include "cmd/local/local_machine.h"
#include "cmd/local/units.h"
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

struct share_settings share_settings_of(struct arena *arena, const char *name,
                                        const struct buf *variables)
{
    char *mounts =
        arena_text(arena, bytes_of(fields_get(variables, "KEELFS_MOUNT")));
    struct share_settings s = {
        .name = arena_text(arena, bytes_of(name)),
        .share = join(arena, "keelfs-share@", name, ".service"),
        .mount = trim_path(arena, strsep(&mounts, ":")),
        .directory = trim_path(arena, fields_get(variables, "DIRECTORY")),
        .source = trim_path(arena, fields_get(variables, "SOURCE")),
        .units = copy(arena, variables, "UNITS"),
        .check = copy(arena, variables, "CHECK"),
        .ignore = copy(arena, variables, "IGNORE"),
        .owners = copy(arena, variables, "OWNERS"),
        .restarts = fields_has(variables, "RESTART", "yes"),
        .has_trial = fields_has(variables, "TRIAL", "yes")};
    if (s.source[0] == '\0') {
        s.source = join(arena, s.mount, s.directory, "");
    }
    if (s.units[0] == '\0') {
        s.units = join(arena, name, ".service", "");
    }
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

void share_drop_in_change(struct buf *text, const struct buf *variables)
{
    if (text->size == 0) {
        buf_puts(text, "# Change these settings with 'keelfs share'.\n"
                       "[Service]\n");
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
        buf_printf(&changed, "%.*s", (int)(line - old), old);
        put_assignment(&changed, assignment);
        buf_puts(&changed, end + (*end != '\0'));
        buf_clear(text);
        buf_append(text, buf_bytes(&changed));
    }
}
