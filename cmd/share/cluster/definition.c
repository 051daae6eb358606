#include "cmd/share/cluster/definition.h"

#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <fts.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "cmd/local/daemon_units.h"
#include "cmd/local/local_machine.h"
#include "cmd/share/rules/ignore.h"
#include "lib/base/file.h"
#include "lib/base/text.h"
#include "lib/pki/env_file.h"
#include "lib/pki/records.h"

#define TOP           "/keelfs-shares"
#define SUFFIX        ".env"
#define TEXT_SIZE_MAX ((size_t)1 << 20)

const struct recorded_setting recorded_settings[] = {
    {"CHECK", "check", SETTING_COMMAND},
    {"RELOAD", "reload", SETTING_COMMAND},
    {"RESTART", "restart", SETTING_SWITCH},
    {"TRIAL", "no-trial", SETTING_NEGATED},
    {"OWN_WRITES", "own-writes", SETTING_WORD},
    {0}};

const char *recorded_value(const struct recorded_setting *setting,
                           const struct buf *variables)
{
    const char *value = fields_get(variables, setting->variable);
    switch (setting->kind) {
    case SETTING_COMMAND: /* an empty one overrides the table's */
        return share_has_variable(variables, setting->variable) ? value : NULL;
    case SETTING_SWITCH:
    case SETTING_NEGATED:
        return fnmatch("@(yes|no)", value, FNM_EXTMATCH) == 0 ? value : NULL;
    case SETTING_WORD:
        break;
    }
    return value[0] != '\0' ? value : NULL;
}

/* --- the file --- */

static bool is_plain_path(const char *path)
{
    return path[0] == '/' && path[1] != '\0' &&
           fnmatch("*/?(.|..)?(/*)", path, FNM_EXTMATCH) != 0;
}

/* Returns the source's path below the mount, or NULL. */
static const char *key_of(const char *mount, const char *source)
{
    const bool is_below = path_is_within(source, mount);
    return is_below && is_plain_path(source + strlen(mount))
               ? source + strlen(mount)
               : NULL;
}

/* The mount of a confined machine shows a share's own files at its top. */
static bool shows_all_keys(const char *mount)
{
    char prefix[PATH_MAX];
    const ssize_t size =
        getxattr(mount, "user.keelfs.key", prefix, sizeof prefix);
    return size == 0 || (size == 1 && prefix[0] == '/');
}

static bool is_denial(int error)
{
    return error == EACCES || error == EPERM || error == EROFS;
}

/* Returns -1 and sets errno on failure. It follows no link, because a writer in
 * the cluster could point one at a local file. */
static int open_file(const char *mount, const char *key, int flags)
{
    scoped_arena arena = {0};
    scoped_buf path = {0};
    buf_printf(&path, TOP "%s" SUFFIX, key);
    char *rest = arena_text(&arena, buf_bytes(&path)) + 1;
    int at = open(mount, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    while (at >= 0 && rest != NULL) {
        const char *name = strsep(&rest, "/");
        const bool creates = rest != NULL && (flags & O_CREAT) != 0;
        const int refusal = creates && mkdirat(at, name, 0700) != 0 ? errno : 0;
        const int how = rest != NULL ? O_RDONLY | O_DIRECTORY : flags;
        const int next = openat(at, name, how | O_NOFOLLOW | O_CLOEXEC, 0600);
        const int error = errno == ENOENT && refusal != 0 ? refusal : errno;
        (void)close(at);
        at = next;
        errno = error;
    }
    return at;
}

/* --- reading --- */

size_t definition_find_root(const struct definition *d, const char *source)
{
    for (size_t i = 0; i < d->roots_count; i++) {
        if (strcmp(d->roots[i].source, source) == 0) {
            return i;
        }
    }
    return SHARE_ROOTS_MAX;
}

bool definition_is_usual(const struct definition *d, size_t root)
{
    const struct share_root *r = &d->roots[root];
    return strcmp(r->source + strlen(d->mount), r->local) == 0;
}

static void add_root(struct arena *arena, struct definition *d,
                     const char *local, const char *key)
{
    scoped_buf source = {0};
    buf_printf(&source, "%s%s", d->mount, key);
    if (local[0] == '/' && is_plain_path(key) &&
        d->roots_count < SHARE_ROOTS_MAX &&
        definition_find_root(d, buf_text(&source)) == SHARE_ROOTS_MAX) {
        d->roots[d->roots_count++] =
            (struct share_root){arena_text(arena, bytes_of(local)),
                                arena_text(arena, buf_bytes(&source))};
    }
}

static void add_words(struct buf *list, const char *text)
{
    scoped_buf words = {0};
    names_split(text, &words);
    registry_each (word, &words) {
        unit_list_add(list, word);
    }
}

/* The value is a machine's name, and all of its own patterns. */
static void read_own_patterns(struct definition *d, const char *machine,
                              const char *value)
{
    const size_t size = strcspn(value, " ");
    if (size == strlen(machine) && strncmp(value, machine, size) == 0) {
        buf_clear(&d->own_patterns);
        add_words(&d->own_patterns, value + size);
    }
}

static void parse(struct arena *arena, const char *text, struct definition *d)
{
    scoped_buf name_text = {0}, value_text = {0};
    const char *machine = machine_own_name(arena);
    while (*text != '\0') {
        text = env_file_read_line(text, &name_text, &value_text);
        const char *name = buf_text(&name_text), *value = buf_text(&value_text);
        if (strcmp(name, "SOURCE") == 0) {
            add_root(arena, d, fields_get(&d->settings, "DIRECTORY"), value);
        } else if (strcmp(name, "UNITS") == 0) {
            add_words(&d->units, value);
        } else if (strcmp(name, "READS") == 0) {
            add_words(&d->reads, value);
        } else if (strcmp(name, "IGNORE") == 0) {
            add_words(&d->patterns, value);
        } else if (strcmp(name, "OWN_IGNORE") == 0) {
            read_own_patterns(d, machine, value);
        } else if (strcmp(name, "MACHINE") == 0) {
            add_words(&d->machines, value);
        } else if (name[0] != '\0') {
            fields_set(&d->settings, name, value);
        }
    }
    d->name = arena_text(arena, bytes_of(fields_get(&d->settings, "NAME")));
}

enum status definition_read(struct arena *arena, const char *mount,
                            const char *source, struct definition *ret,
                            struct fault *reterr)
{
    scoped_buf text = {0};
    const char *key = key_of(mount, source);
    *ret = (struct definition){.mount = mount, .name = ""};
    if (key == NULL || !shows_all_keys(mount)) {
        return ST_OK;
    }
    const int fd = open_file(mount, key, O_RDONLY);
    const int error =
        fd >= 0 ? file_read_rest(fd, &text, TEXT_SIZE_MAX) : errno;
    if (fd >= 0) {
        (void)close(fd);
    }
    if (error != 0 && error != ENOENT && !is_denial(error)) {
        return fault_sys(reterr, error, "cannot read %s" TOP "%s" SUFFIX, mount,
                         key);
    }
    parse(arena, error == 0 ? buf_text(&text) : "", ret);
    if (ret->roots_count > 0 && definition_find_root(ret, source) != 0) {
        definition_fini(ret);
        return fault_set(reterr, ST_CORRUPT,
                         "%s" TOP "%s" SUFFIX " describes another share: "
                         "remove that file",
                         mount, key);
    }
    return ST_OK;
}

void definition_fini(struct definition *d)
{
    buf_fini(&d->settings);
    buf_fini(&d->units);
    buf_fini(&d->reads);
    buf_fini(&d->patterns);
    buf_fini(&d->own_patterns);
    buf_fini(&d->machines);
    *d = (struct definition){.mount = d->mount, .name = ""};
}

static int compare_names(const FTSENT **left, const FTSENT **right)
{
    return strcmp((*left)->fts_name, (*right)->fts_name);
}

/* Lists what follows `top` in the paths below it. */
static void list_below(const char *top, struct buf *ret)
{
    scoped_arena arena = {0};
    FTS *walk =
        fts_open((char *[]){arena_text(&arena, bytes_of(top)), NULL},
                 FTS_PHYSICAL | FTS_NOCHDIR | FTS_NOSTAT, compare_names);
    for (FTSENT *e; walk != NULL && (e = fts_read(walk)) != NULL;) {
        if (e->fts_level > 0 && e->fts_info != FTS_DP) {
            buf_puts(ret, e->fts_path + strlen(top));
            buf_append_byte(ret, 0);
        }
    }
    if (walk != NULL) {
        (void)fts_close(walk);
    }
}

void definition_list(const char *mount, struct buf *ret)
{
    scoped_buf top = {0}, paths = {0};
    buf_printf(&top, "%s" TOP, mount);
    if (shows_all_keys(mount)) {
        list_below(buf_text(&top), &paths);
    }
    registry_each (path, &paths) {
        if (fnmatch("*" SUFFIX, path, 0) == 0) {
            buf_printf(ret, "%s%.*s", mount,
                       (int)(strlen(path) - strlen(SUFFIX)), path);
            buf_append_byte(ret, 0);
        }
    }
}

/* --- patterns --- */

static bool matches_shared_file(const struct share_root *roots, size_t count,
                                const char *pattern)
{
    bool matches = false;
    for (size_t i = 0; i < count && !matches; i++) {
        struct ledger l = {.roots = {roots[i]}, .roots_count = 1};
        scoped_buf paths = {0};
        unit_list_add(&l.ignore, pattern);
        list_below(roots[i].source, &paths);
        registry_each (path, &paths) {
            scoped_buf key = {0};
            buf_printf(&key, "A%s", path);
            matches |= ignore_matches(&l, buf_text(&key));
        }
        ledger_fini(&l);
    }
    return matches;
}

void definition_choose_patterns(const struct definition *d, struct buf *ret)
{
    registry_each (pattern, &d->patterns) {
        if (!matches_shared_file(d->roots, d->roots_count, pattern)) {
            unit_list_add(ret, pattern);
        }
    }
    registry_each (pattern, &d->own_patterns) {
        unit_list_add(ret, pattern);
    }
}

/* --- recording --- */

static void put_new_roots(const struct definition *d,
                          const struct share_settings *s, struct buf *to)
{
    size_t count = d->roots_count;
    for (size_t i = 0; i < s->roots_count && count < SHARE_ROOTS_MAX; i++) {
        const char *key = key_of(s->mount, s->roots[i].source);
        if (key != NULL &&
            definition_find_root(d, s->roots[i].source) == SHARE_ROOTS_MAX) {
            env_file_write_line("DIRECTORY", s->roots[i].local, to);
            env_file_write_line("SOURCE", key, to);
            count++;
        }
    }
}

/* If n2 keeps its own version of a shared file, a new n3 must still get the
 * shared one. So that pattern is recorded only for n2, and its replacement. */
static void put_new_patterns(const struct definition *d,
                             const struct share_settings *s,
                             const char *machine, struct buf *to)
{
    scoped_buf patterns = {0}, own = {0}, line = {0};
    names_split(s->ignore, &patterns);
    buf_puts(&line, machine);
    registry_each (pattern, &patterns) {
        if (matches_shared_file(s->roots, s->roots_count, pattern)) {
            unit_list_add(&own, pattern);
            buf_printf(&line, " %s", pattern);
        } else if (!unit_list_has(&d->patterns, pattern)) {
            env_file_write_line("IGNORE", pattern, to);
        }
    }
    if (!bytes_equal(buf_bytes(&own), buf_bytes(&d->own_patterns))) {
        env_file_write_line("OWN_IGNORE", buf_text(&line), to);
    }
}

static void put_new_settings(const struct definition *d,
                             const struct buf *variables,
                             const struct buf *changed, struct buf *to)
{
    for (const struct recorded_setting *r = recorded_settings;
         r->variable != NULL; r++) {
        const char *own = recorded_value(r, variables);
        const char *old = recorded_value(r, &d->settings);
        if (own != NULL &&
            (old == NULL || (share_has_variable(changed, r->variable) &&
                             strcmp(own, old) != 0))) {
            env_file_write_line(r->variable, own, to);
        }
    }
}

static void put_new_words(const char *name, const char *text,
                          const struct buf *recorded, struct buf *to)
{
    scoped_buf words = {0};
    names_split(text, &words);
    registry_each (word, &words) {
        if (!unit_list_has(recorded, word)) {
            env_file_write_line(name, word, to);
        }
    }
}

static void put_new_names(const struct definition *d,
                          const struct share_settings *s, const char *machine,
                          struct buf *to)
{
    if (d->name[0] == '\0') {
        env_file_write_line("NAME", s->name, to);
    }
    if (strcmp(s->owners, "numbers") == 0 &&
        !fields_has(&d->settings, "OWNERS", s->owners)) {
        env_file_write_line("OWNERS", s->owners, to);
    }
    put_new_words("UNITS", s->units, &d->units, to);
    put_new_words("READS", s->reads, &d->reads, to);
    const bool has_chosen_source =
        strcmp(s->roots[0].source + strlen(s->mount), s->roots[0].local) != 0;
    if (has_chosen_source && !unit_list_has(&d->machines, machine)) {
        env_file_write_line("MACHINE", machine, to);
    }
}

/* One write keeps the lines of one machine together. */
static int append(const char *mount, const char *key, const struct buf *lines)
{
    const int fd = open_file(mount, key, O_WRONLY | O_APPEND | O_CREAT);
    if (fd < 0) {
        return errno;
    }
    const int error = file_write_all(fd, buf_bytes(lines));
    return close(fd) != 0 && error == 0 ? errno : error;
}

enum status definition_record(const struct share_settings *s,
                              const struct buf *variables,
                              const struct buf *changed, struct fault *reterr)
{
    scoped_arena arena = {0};
    scoped_buf lines = {0};
    struct definition d;
    const char *key = key_of(s->mount, s->roots[0].source);
    const char *machine = machine_own_name(&arena);
    if (key == NULL || !shows_all_keys(s->mount)) {
        return ST_OK;
    }
    const enum status st =
        definition_read(&arena, s->mount, s->roots[0].source, &d, reterr);
    if (st != ST_OK) {
        return st;
    }
    put_new_names(&d, s, machine, &lines);
    put_new_roots(&d, s, &lines);
    put_new_patterns(&d, s, machine, &lines);
    put_new_settings(&d, variables, changed, &lines);
    definition_fini(&d);
    const int error = lines.size > 0 ? append(s->mount, key, &lines) : 0;
    return error == 0 || is_denial(error)
               ? ST_OK
               : fault_sys(reterr, error, "cannot write %s" TOP "%s" SUFFIX,
                           s->mount, key);
}
