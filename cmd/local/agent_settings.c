#include "cmd/local/agent_settings.h"

#include <fnmatch.h>
#include <glob.h>
#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "admin/deploy/records.h"
#include "cmd/local/local_machine.h"
#include "lib/base/comma_list.h"
#include "lib/base/json.h"
#include "lib/base/mount_table.h"
#include "lib/base/text.h"
#include "lib/pki/fields.h"

/* This limit is well below PATH_MAX, because the agent appends names to these
 * paths. */
#define SETTING_PATH_MAX 1024

#define KEY(name_, kind_, normal_)                                             \
    {                                                                          \
        .name = (name_), .kind = (kind_), .normal = (normal_),                 \
        .group = FLAG_GROUP_OWN                                                \
    }
static const struct flag keys[] = {
    KEY("directory", FLAG_TEXT, ""),   KEY("check", FLAG_TEXT, ""),
    KEY("reload", FLAG_TEXT, ""),      KEY("health", FLAG_TEXT, ""),
    KEY("machine", FLAG_TEXT, ""),     KEY("state", FLAG_TEXT, ""),
    KEY("report", FLAG_BOOL, "true"),  KEY("timeout", FLAG_TIME, "30s"),
    KEY("install", FLAG_TEXT, "link"), KEY("keep", FLAG_LIST, ""),
    KEY("ports", FLAG_TEXT, ""),       KEY("grace", FLAG_TIME, "10s"),
    KEY("units", FLAG_TEXT, ""),       KEY("interval", FLAG_TIME, "5s")};

const char *agent_settings_path(const char *service, const char *suffix,
                                char ret[PATH_MAX])
{
    struct machine m;
    char name[128];
    machine_open(&m);
    (void)snprintf(name, sizeof name, "agent/%s%s", service, suffix);
    return path_join(m.etc, name, ret);
}

void agent_settings_write(const struct args *a, const struct buf *chosen,
                          struct buf *to)
{
    buf_printf(to,
               "# The settings of 'keelfs agent run %s'. Restart "
               "keelfs-agent@%s after you edit them.\n",
               a->words[0], a->words[0]);
    for (size_t i = 0; i < count_of(keys); i++) {
        const struct flag_setting *s = flags_setting(&a->flags, keys[i].name);
        const char *choice = fields_get(chosen, keys[i].name);
        if (choice[0] == '\0' && !args_given(a, keys[i].name)) {
            continue;
        }
        /* Quote each value as a JSON string, which is also valid YAML. */
        buf_printf(to, "%s:", keys[i].name);
        for (size_t n = 0; n < s->count && keys[i].kind == FLAG_LIST; n++) {
            buf_puts(to, "\n  - ");
            json_put_text(to, bytes_of(s->values[n]));
        }
        if (keys[i].kind != FLAG_LIST) {
            buf_append_byte(to, ' ');
            json_put_text(to, bytes_of(choice[0] != '\0' ? choice : s->value));
        }
        buf_append_byte(to, '\n');
    }
}

void agent_settings_list_dropped(const char *path, const struct args *a,
                                 const struct buf *chosen, struct buf *to)
{
    struct flags old;
    struct fault why;
    flags_init(&old, keys, count_of(keys));
    const bool exists = flags_read_file(&old, path, &why) == ST_OK;
    for (size_t i = 0; exists && i < count_of(keys); i++) {
        const char *name = keys[i].name;
        const struct flag_setting *s = flags_setting(&old, name);
        const struct flag_setting *new = flags_setting(&a->flags, name);
        if (keys[i].kind != FLAG_LIST && !args_given(a, name) &&
            !fields_has(chosen, name, s->value) &&
            strcmp(s->value, keys[i].normal) != 0) {
            buf_printf(to, " --%s '%s'", name, s->value);
        }
        for (size_t n = 0; keys[i].kind == FLAG_LIST && n < s->count; n++) {
            size_t k = 0;
            while (k < new->count &&
                   strcmp(new->values[k], s->values[n]) != 0) {
                k++;
            }
            if (k == new->count) {
                buf_printf(to, " --%s '%s'", name, s->values[n]);
            }
        }
    }
    flags_fini(&old);
}

/* --- checking that the configured paths are safe --- */

static bool is_same_file(const struct stat *s, const char *path)
{
    struct stat other;
    return stat(path, &other) == 0 && other.st_dev == s->st_dev &&
           other.st_ino == s->st_ino;
}

static bool others_can_write(const char *path, const struct stat *s)
{
    struct statvfs fs;
    const bool is_sticky = S_ISDIR(s->st_mode) && (s->st_mode & S_ISVTX) != 0;
    return (s->st_uid != 0 && s->st_uid != geteuid()) ||
           ((s->st_mode & 022) != 0 && !is_sticky &&
            (statvfs(path, &fs) != 0 || (fs.f_flag & ST_RDONLY) == 0));
}

/* Fails if another user or a deployment could change the settings file, or any
 * directory above it. `file` is an absolute path. */
static enum status check_trust(const struct agent_settings *s, const char *file,
                               struct fault *reterr)
{
    char copy[PATH_MAX], mount[PATH_MAX];
    struct stat info;
    (void)snprintf(copy, sizeof copy, "%s", file);
    for (char *path = copy;; path = dirname(path)) {
        if (stat(path, &info) != 0) {
            return fault_sys(reterr, errno, "cannot read '%s'", path);
        }
        const char *why =
            mount_table_is_on_keelfs(path, mount) ? "is on a keelfs mount"
            : is_same_file(&info, s->directory) || is_same_file(&info, s->state)
                ? "holds what is deployed"
            : others_can_write(path, &info) ? "can be changed by other users"
                                            : NULL;
        if (why != NULL) {
            return fault_set(reterr, ST_DENIED,
                             "the settings in '%s' are refused, because '%s' "
                             "%s: keep them on a local disk, where only the "
                             "agent's user can change them",
                             file, path, why);
        }
        if (strcmp(path, "/") == 0) {
            return ST_OK;
        }
    }
}

static enum status check_file(const struct agent_settings *s, const char *file,
                              struct fault *reterr)
{
    char here[PATH_MAX], given[PATH_MAX], real[PATH_MAX];
    if (realpath(file, real) == NULL ||
        (file[0] != '/' && getcwd(here, sizeof here) == NULL)) {
        return fault_sys(reterr, errno, "cannot read '%s'", file);
    }
    const enum status st = check_trust(
        s, file[0] == '/' ? file : path_join(here, file, given), reterr);
    return st == ST_OK ? check_trust(s, real, reterr) : st;
}

static enum status check_directory(const char *key, const char *path,
                                   struct fault *reterr)
{
    char copy[PATH_MAX], mount[PATH_MAX];
    (void)snprintf(copy, sizeof copy, "%s/", path);
    if (path[0] != '/' || strlen(path) > SETTING_PATH_MAX ||
        strstr(copy, "//") != NULL || strstr(copy, "/./") != NULL ||
        strstr(copy, "/../") != NULL) {
        return fault_set(reterr, ST_INVALID,
                         "the setting '%s' must be an absolute path below /, "
                         "without '.' or '..'",
                         key);
    }
    char *existing = dirname(copy);
    while (access(existing, F_OK) != 0 && strcmp(existing, "/") != 0) {
        existing = dirname(existing);
    }
    return mount_table_is_on_keelfs(existing, mount)
               ? fault_set(reterr, ST_INVALID,
                           "the setting '%s' is on a keelfs mount: choose a "
                           "local directory",
                           key)
               : ST_OK;
}

static bool are_ports(const char *list)
{
    size_t size;
    for (const char *at; (at = comma_list_next(&list, &size)) != NULL;) {
        const char *colon = memrchr(at, ':', size);
        const size_t skip = colon != NULL ? (size_t)(colon - at) + 1 : 0;
        uint64_t port;
        if (!text_number(
                (struct bytes){(const uint8_t *)at + skip, size - skip}, 10,
                UINT16_MAX, &port) ||
            port == 0) {
            return false;
        }
    }
    return true;
}

static enum status check(const struct agent_settings *s, const char *file,
                         struct fault *reterr)
{
    if (!record_is_name(s->machine)) {
        return fault_set(reterr, ST_INVALID,
                         "'%s' is not a valid name for a machine: set "
                         "'machine' to at most 64 letters, digits, dots, "
                         "hyphens and underscores",
                         s->machine);
    }
    if (!are_ports(s->ports)) {
        return fault_set(reterr, ST_INVALID,
                         "the setting 'ports' must list TCP ports or "
                         "addresses, such as 22,10.0.0.7:443");
    }
    if (s->timeout_ms <= 0 || s->interval_ms <= 0) {
        return fault_set(reterr, ST_INVALID,
                         "the setting '%s' must be a time of at least 1ms, "
                         "such as 30s",
                         s->timeout_ms <= 0 ? "timeout" : "interval");
    }
    enum status st = check_directory("directory", s->directory, reterr);
    if (st == ST_OK) {
        st = check_directory("state", s->state, reterr);
    }
    if (st == ST_OK && (path_is_within(s->state, s->directory) ||
                        path_is_within(s->directory, s->state))) {
        st = fault_set(reterr, ST_INVALID,
                       "neither of the settings 'directory' and 'state' may "
                       "be inside the other");
    }
    return st == ST_OK ? check_file(s, file, reterr) : st;
}

/* --- reading the settings file --- */

static const char *copy_text(struct agent_settings *s, const char *text)
{
    return arena_text(&s->arena, bytes_of(text));
}

static const char *copy_path(struct agent_settings *s, struct bytes path)
{
    while (path.size > 0 && path.data[path.size - 1] == '/') {
        path.size--;
    }
    return arena_text(&s->arena, path);
}

/* A list that was pasted from a web page may have no-break spaces. */
static const char *with_plain_spaces(struct agent_settings *s, const char *list)
{
    char *copy = arena_text(&s->arena, bytes_of(list));
    for (char *at = copy; (at = strstr(at, "\u00a0")) != NULL;) {
        at[0] = at[1] = ' ';
    }
    return copy;
}

static const char *copy_list(struct agent_settings *s, const char *list,
                             const char *separator)
{
    scoped_buf text = {0};
    size_t size;
    list = with_plain_spaces(s, list);
    for (const char *at;
         (at = typed_list_next(&list, TYPED_LIST_SEPARATORS, &size)) != NULL;) {
        buf_printf(&text, "%s%.*s", text.size > 0 ? separator : "", (int)size,
                   at);
    }
    return arena_text(&s->arena, buf_bytes(&text));
}

/* Appends the parts of a value that lists several patterns. A value with the
 * part "*", such as "*,v", is no list, because it would keep every file. */
static void split_patterns(struct agent_settings *s, const char *list,
                           const char *separators, struct buf *to)
{
    const size_t before = to->size, whole = strlen(list);
    size_t size;
    for (const char *at;
         (at = typed_list_next(&list, separators, &size)) != NULL;) {
        const char *part =
            copy_path(s, (struct bytes){(const uint8_t *)at, size});
        if (size == whole || strcmp(part, "*") == 0) {
            buf_resize(to, before);
            return;
        }
        buf_append(to, (struct bytes){(const uint8_t *)&part, sizeof part});
    }
}

/* A file's name can contain a separator, so each value also counts as a whole.
 * In an item of a sequence, a space separates nothing. */
static void read_patterns(struct agent_settings *s,
                          const struct flag_setting *keep)
{
    scoped_buf all = {0};
    for (size_t i = 0; i < keep->count; i++) {
        const char *whole = copy_path(s, bytes_of(keep->values[i]));
        buf_append(&all, (struct bytes){(const uint8_t *)&whole, sizeof whole});
        split_patterns(s, with_plain_spaces(s, keep->values[i]),
                       keep->is_sequence ? "," : TYPED_LIST_SEPARATORS, &all);
    }
    s->keep_count = all.size / sizeof *s->keep;
    s->keep =
        (const char **)arena_new(&s->arena, s->keep_count + 1, sizeof *s->keep);
    if (all.size > 0) {
        memcpy((void *)s->keep, all.data, all.size);
    }
}

/* Paths in a release are relative and canonical. A leading slash only anchors a
 * pattern, so it is a mistake if the first name is found in / instead. */
static bool can_match(const char *directory, const char *pattern)
{
    char text[PATH_MAX], inside[PATH_MAX];
    (void)snprintf(text, sizeof text, "/%s/", pattern + (pattern[0] == '/'));
    if (strstr(text, "//") != NULL || strstr(text, "/./") != NULL ||
        strstr(text, "/../") != NULL) {
        return false;
    }
    text[1 + strcspn(text + 1, "/")] = '\0';
    const bool is_full =
        path_is_within(pattern, directory) ||
        (pattern[0] == '/' && strchr(pattern + 1, '/') != NULL &&
         access(text, F_OK) == 0);
    return !is_full || access(path_join(directory, text, inside), F_OK) == 0;
}

static void check_patterns(const struct agent_settings *s, struct buf *to)
{
    for (size_t i = 0; i < s->keep_count && to->size < REPORT_PLAN_SIZE / 4;
         i++) {
        if (!can_match(s->directory, s->keep[i])) {
            buf_printf(to, "the keep pattern '%.200s' cannot match, ",
                       s->keep[i]);
        }
    }
    buf_puts(
        to,
        to->size > 0
            ? "so give a path relative to the directory, without '.' or '..'"
            : "");
    for (size_t i = 0; i < s->keep_count; i++) {
        if (fnmatch("*{*,*}*", s->keep[i], 0) == 0) {
            buf_printf(to,
                       "%sthe braces in the keep pattern '%.200s' are not "
                       "expanded, so give each pattern by itself",
                       to->size > 0 ? "; " : "", s->keep[i]);
            return;
        }
    }
}

/* Describes the settings that the agent accepts, but that cannot do what was
 * meant. */
static const char *find_mistakes(struct agent_settings *s,
                                 const struct flags *f)
{
    static const char *const commands[] = {"check", "reload", "health"};
    scoped_buf text = {0};
    check_patterns(s, &text);
    if (flags_int(f, "grace") < 0) {
        buf_printf(&text,
                   "%sthe setting 'grace' is negative, so the service gets no "
                   "time to become healthy",
                   text.size > 0 ? "; " : "");
    }
    for (size_t i = 0; i < count_of(commands); i++) {
        const struct flag_setting *command = flags_setting(f, commands[i]);
        if (command->is_sequence && command->value[0] != '\0') {
            buf_printf(&text,
                       "%sthe setting '%s' is a YAML list, so write it as one "
                       "shell command in quotes",
                       text.size > 0 ? "; " : "", commands[i]);
        }
    }
    return arena_text(&s->arena, buf_bytes(&text));
}

enum status agent_settings_read(const char *path, const char *service,
                                struct agent_settings *ret,
                                struct fault *reterr)
{
    struct flags f;
    struct machine m;
    char above[PATH_MAX], state[PATH_MAX];
    machine_open(&m);
    (void)path_join(path_join(m.root, "var/lib/keelfs-agent", above), service,
                    state);
    flags_init(&f, keys, count_of(keys));
    enum status st = flags_read_file(&f, path, reterr);
    /* Unknown keys are errors, so that a misspelled `check` does not silently
     * disable the check. */
    if (st == ST_OK && f.notes_count > 0) {
        st = fault_set(reterr, ST_INVALID,
                       "%s; the agent does not start with such settings",
                       f.notes[0]);
    }
    *ret = (struct agent_settings){
        .timeout_ms = flags_duration_ns(&f, "timeout") / 1000000,
        .grace_ms = flags_duration_ns(&f, "grace") / 1000000,
        .interval_ms = flags_duration_ns(&f, "interval") / 1000000,
        .keeps_testing = flags_given(&f, "interval"),
        .reports = flags_bool(&f, "report"),
        .installs_files = strcmp(flags_text(&f, "install"), "files") == 0};
    if (st == ST_OK && !ret->installs_files &&
        strcmp(flags_text(&f, "install"), "link") != 0) {
        st = fault_set(reterr, ST_INVALID,
                       "the setting 'install' must be 'files' or 'link'");
    }
    read_patterns(ret, flags_setting(&f, "keep"));
    ret->ports = copy_list(ret, flags_text(&f, "ports"), ",");
    ret->directory = copy_path(ret, bytes_of(flags_text(&f, "directory")));
    ret->warning = find_mistakes(ret, &f);
    ret->state = copy_path(
        ret,
        bytes_of(flags_given(&f, "state") ? flags_text(&f, "state") : state));
    ret->check = copy_text(ret, flags_text(&f, "check"));
    ret->reload = copy_text(ret, flags_text(&f, "reload"));
    ret->health = copy_text(ret, flags_text(&f, "health"));
    ret->units = copy_list(ret, flags_text(&f, "units"), " ");
    ret->machine = flags_given(&f, "machine")
                       ? copy_text(ret, flags_text(&f, "machine"))
                       : machine_own_name(&ret->arena);
    flags_fini(&f);
    return st == ST_OK ? check(ret, path, reterr) : st;
}

/* A pattern without a slash matches a name at any depth. A pattern that matches
 * a directory also matches everything in it. */
bool agent_settings_keep(const struct agent_settings *s, const char *path)
{
    for (size_t i = 0; i < s->keep_count; i++) {
        const char *pattern = s->keep[i];
        const bool is_anchored = strchr(pattern, '/') != NULL;
        for (const char *rest = path; *rest != '\0';) {
            if (fnmatch(pattern + (pattern[0] == '/'), rest,
                        FNM_PATHNAME | FNM_LEADING_DIR) == 0) {
                return true;
            }
            rest += is_anchored ? strlen(rest) : strcspn(rest, "/");
            rest += *rest == '/';
        }
    }
    return false;
}

/* Two agents that install files may be nested, because each changes only the
 * files of its own releases. */
enum status agent_settings_check_others(const struct agent_settings *s,
                                        const char *service,
                                        struct fault *reterr)
{
    char pattern[PATH_MAX], own[PATH_MAX];
    glob_t all = {0};
    enum status st = ST_OK;
    (void)agent_settings_path(service, ".yaml", own);
    (void)glob(agent_settings_path("*", ".yaml", pattern), 0, NULL, &all);
    for (size_t i = 0; st == ST_OK && i < all.gl_pathc; i++) {
        const char *path = all.gl_pathv[i];
        struct agent_settings other;
        struct fault why;
        if (agent_settings_read(path, service, &other, &why) == ST_OK &&
            strcmp(path, own) != 0) {
            const int overlaps = path_is_within(s->directory, other.directory) +
                                 path_is_within(other.directory, s->directory);
            if (overlaps > (s->installs_files && other.installs_files)) {
                st = fault_set(reterr, ST_EXISTS,
                               "'%s' overlaps '%s', which the agent of '%s' "
                               "manages: choose another "
                               "directory; one may be inside the other only if "
                               "both agents have --install files",
                               s->directory, other.directory, path);
            }
        }
        arena_fini(&other.arena);
    }
    globfree(&all);
    return st;
}
