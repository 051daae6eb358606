/* Reads and changes a machine's settings files; see local_machine.h. */

#include <fnmatch.h>
#include <glob.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "cmd/common/container.h"
#include "cmd/ctl/message.h"
#include "cmd/local/local_machine.h"
#include "cmd/local/unit_edits.h"
#include "cmd/server/options/paths.h"
#include "cmd/server/options/server_flags.h"
#include "lib/base/text.h"
#include "lib/pki/env_file.h"
#include "lib/pki/records.h"

/* The name of a field that says why ETCD_CONFIG_FILE cannot be read. */
#define CONFIG_ERROR "configuration error"

static bool read_file(const char *dir, const char *name, struct buf *ret)
{
    scoped_buf text = {0};
    const bool is_read = file_read(dir, name, &text, NULL) == ST_OK;
    env_file_parse(is_read ? buf_text(&text) : "", ret);
    return is_read;
}

static void add_fields(struct buf *all, const struct buf *more)
{
    registry_each (field, more) {
        char *name = strndup(field, strcspn(field, "="));
        fields_set(all, name, fields_get(more, name));
        free(name);
    }
}

/* Adds what the service gets besides the file that `init` or `join` writes. */
static void add_overrides(const struct machine *m, struct buf *all)
{
    const bool is_member = m->is_member || !m->is_mount;
    char path[PATH_MAX];
    struct unit_edits u = {0};
    if (is_member) {
        buf_puts(&u.files, "/" OVERRIDES);
        buf_append_byte(&u.files, 0);
    }
    unit_edits_read(m->root,
                    is_member ? "keelfs.service" : "keelfs-mount.service", &u);
    add_fields(&u.variables, all);
    buf_fini(all);
    *all = u.variables;
    registry_each (pattern, &u.files) {
        glob_t found;
        if (strchr(pattern, '%') != NULL) {
            fields_set(all, UNIT_UNEXPANDED, pattern);
        } else if (strcmp(pattern, "/etc/keelfs/" MEMBER_SETTINGS) != 0 &&
                   glob(path_join(m->root, pattern, path), GLOB_NOCHECK, NULL,
                        &found) == 0) {
            for (size_t i = 0; i < found.gl_pathc; i++) {
                (void)read_file("", found.gl_pathv[i], all);
            }
            globfree(&found);
        }
    }
    add_fields(all, &u.flags);
    buf_fini(&u.files);
    buf_fini(&u.flags);
}

/* Adds the container's variables. Images before 0.5.0 ignored ETCD_DATA_DIR, so
 * it does not count if only the directory in the settings has data. */
static void add_variables(struct buf *all)
{
    char room[PATH_MAX];
    for (char **v = environ; *v != NULL; v++) {
        char *value = strdup(*v), *name = strsep(&value, "=");
        if (value != NULL &&
            (strcmp(name, "ETCD_DATA_DIR") != 0 ||
             (value[0] != '\0' &&
              (container_has_data(container_data_dir(value, room)) ||
               !container_has_data(fields_get(all, name)))))) {
            fields_set(all, name, value);
        }
        free(name);
    }
}

/* The file replaces etcd's variables, even those for which it has no line. */
static void add_config_file(struct buf *all)
{
    char variable[64], *path = strdup(fields_get(all, "ETCD_CONFIG_FILE"));
    struct flags f;
    struct fault why;
    flags_init(&f, server_flags, server_flags_count);
    const bool is_read =
        path[0] != '\0' && flags_read_file(&f, path, &why) == ST_OK;
    if (is_read) {
        char usual[PATH_MAX];
        (void)snprintf(usual, sizeof usual, "%s.etcd", flags_text(&f, "name"));
        fields_set(all, "ETCD_DATA_DIR", usual);
        fields_set(all, "ETCD_WAL_DIR", "");
    } else if (path[0] != '\0') {
        fields_set(all, CONFIG_ERROR, why.text);
    }
    for (size_t i = 0; is_read && i < f.count; i++) {
        const char *name = f.table[i].name;
        if (fnmatch("@(name|data-dir|wal-dir|*advertise-*-urls)", name,
                    FNM_EXTMATCH) == 0 &&
            flags_given(&f, name) && flags_text(&f, name)[0] != '\0') {
            (void)flag_variable(&f.table[i], variable, sizeof variable);
            fields_set(all, variable, flags_text(&f, name));
        }
    }
    flags_fini(&f);
    free(path);
}

void settings_read_election(const struct machine *m, const char *name,
                            struct buf *ret)
{
    char file[PATH_MAX];
    (void)snprintf(file, sizeof file, "leader/%s.env", name);
    (void)read_file(m->etc, file, ret);
}

void settings_read_file(const char *path, struct buf *all)
{
    scoped_buf more = {0};
    (void)read_file("", path, &more);
    add_fields(all, &more);
}

bool settings_read(const struct machine *m, enum settings_view view,
                   struct buf *ret)
{
    const bool is_mount = m->is_mount && !m->is_member;
    const bool is_read = read_file(m->etc,
                                   view == SETTINGS_CLIENT ? CLIENT_SETTINGS
                                   : is_mount              ? MOUNT_SETTINGS
                                                           : MEMBER_SETTINGS,
                                   ret);
    if (view != SETTINGS_EFFECTIVE) {
        return is_read;
    }
    add_overrides(m, ret);
    if (getenv(CONTAINER_STATE_DIR) != NULL) {
        add_variables(ret);
    }
    add_config_file(ret);
    return is_read;
}

/* systemd runs the service in the root directory. */
static void resolve(const struct machine *m, const char *dir,
                    char ret[PATH_MAX])
{
    char room[PATH_MAX];
    struct fault why;
    if (dir[0] == '/') {
        (void)snprintf(ret, PATH_MAX, "%s", dir);
    } else if (dir[0] != '\0') {
        dir = getenv(CONTAINER_STATE_DIR) != NULL
                  ? container_data_dir(dir, room)
                  : path_join(m->root, dir, room);
        ctl_check(paths_resolve(dir, ret, PATH_MAX, &why), &why);
    }
}

const char *settings_data_dir(const struct machine *m, char ret[PATH_MAX])
{
    scoped_buf all = {0};
    (void)settings_read(m, SETTINGS_EFFECTIVE, &all);
    memcpy(ret, m->data, PATH_MAX);
    resolve(m, fields_get(&all, "ETCD_DATA_DIR"), ret);
    return ret;
}

void settings_find_directories(struct machine *m)
{
    char data[PATH_MAX], wal[PATH_MAX];
    scoped_buf all = {0};
    (void)settings_read(m, SETTINGS_EFFECTIVE, &all);
    if (!fields_has(&all, UNIT_UNEXPANDED, "")) {
        ctl_fail(
            CTL_ERROR,
            "cannot find the member's directories, because only systemd can "
            "expand '%s': write the path in full with 'systemctl edit keelfs'",
            fields_get(&all, UNIT_UNEXPANDED));
    }
    if (!fields_has(&all, CONFIG_ERROR, "")) {
        ctl_fail(CTL_ERROR,
                 "cannot find the member's directories (%s): correct or remove "
                 "ETCD_CONFIG_FILE",
                 fields_get(&all, CONFIG_ERROR));
    }
    resolve(m, fields_get(&all, "ETCD_DATA_DIR"), m->data);
    /* Without the setting, the server follows the link DATA/wal. */
    if (realpath(path_join(m->data, "wal", wal), m->wal) == NULL) {
        m->wal[0] = '\0';
    }
    resolve(m, fields_get(&all, "ETCD_WAL_DIR"), m->wal);
    if (paths_resolve(m->data, data, sizeof data, NULL) != ST_OK ||
        paths_resolve(m->wal, wal, sizeof wal, NULL) != ST_OK ||
        path_is_within(wal, data)) {
        m->wal[0] = '\0';
    }
}

const char *settings_override(const struct machine *m, const char *pattern)
{
    static struct buf all;
    char full[256];
    (void)snprintf(full, sizeof full, "@(%s)=?*", pattern);
    buf_clear(&all);
    add_overrides(m, &all);
    registry_each (setting, &all) {
        if (fnmatch(full, setting, FNM_EXTMATCH) == 0) {
            return setting;
        }
    }
    return NULL;
}

enum status settings_change(const struct machine *m, const char *file,
                            const struct buf *changes, struct fault *reterr)
{
    scoped_buf old = {0}, text = {0};
    enum status st = file_read(m->etc, file, &old, reterr);
    if (st == ST_OK) {
        env_file_change(buf_text(&old), changes, &text);
        st = file_update(m->etc, file, 0600, buf_bytes(&text), reterr);
    }
    return st;
}

void settings_add(struct buf *text, const char *name, const char *value)
{
    if (strpbrk(value, "'\r\n") != NULL) {
        ctl_fail(CTL_BAD_ARGS, "%s cannot contain a quote or a newline: %s",
                 name, value);
    }
    buf_printf(text, "%s='%s'\n", name, value);
}
