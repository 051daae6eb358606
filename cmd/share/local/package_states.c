#include "cmd/share/local/package_states.h"

#include <fcntl.h>
#include <fnmatch.h>
#include <glob.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cmd/local/daemon_units.h"
#include "cmd/share/settings.h"
#include "lib/base/file.h"
#include "lib/base/path.h"
#include "lib/base/safe_path.h"
#include "lib/base/text.h"
#include "lib/pki/records.h"

struct database {
    const struct ledger *ledger;
    struct buf units, owners;            /* names, each with a NUL */
    struct buf of_owners, of_dependents; /* what the hashes are made of */
    struct package_states states;
};

/* Returns the contents, or NULL. */
static char *read_text(const char *path, struct buf *to)
{
    const int fd = open(path, O_RDONLY | O_CLOEXEC);
    const bool is_read = fd >= 0 && file_read_rest(fd, to, SIZE_MAX / 2) == 0;
    (void)close(fd);
    (void)buf_text(to);
    return is_read ? (char *)to->data : NULL;
}

static void find_files(const char *pattern, glob_t *ret)
{
    char path[PATH_MAX];
    (void)glob(path_join(share_machine_root(), pattern, path), 0, NULL, ret);
}

static bool is_in_roots(const struct ledger *l, const char *path)
{
    bool is = false;
    for (size_t i = 0; i < l->roots_count; i++) {
        is |= path_is_within(path, l->roots[i].local);
    }
    return is;
}

static bool has_name(const struct buf *names, const char *name, size_t size)
{
    bool has = false;
    registry_each (one, names) {
        has |= strlen(one) == size && memcmp(one, name, size) == 0;
    }
    return has;
}

/* --- finding the owners --- */

static void add_owner(struct database *d, const char *name, size_t size)
{
    buf_printf(&d->owners, "%.*s", (int)size, name);
    buf_append_byte(&d->owners, 0);
}

static bool lists_shared_file(const struct database *d, char *list)
{
    bool does = false;
    for (char *path; !does && (path = strsep(&list, "\n")) != NULL;) {
        const char *name = safe_path_last(path);
        does = is_in_roots(d->ledger, path) ||
               has_name(&d->units, name, strlen(name));
    }
    return does;
}

/* Each package has a file NAME.list or NAME:ARCHITECTURE.list. Only its time
 * shows that the same version was installed again. */
static void read_lists(struct database *d)
{
    glob_t lists = {0};
    find_files("/var/lib/dpkg/info/*.list", &lists);
    for (size_t i = 0; i < lists.gl_pathc; i++) {
        scoped_buf text = {0};
        struct stat file;
        const char *name = safe_path_last(lists.gl_pathv[i]);
        const size_t size = strlen(name) - strlen(".list"),
                     bare = strcspn(name, ":");
        if (lists_shared_file(d, read_text(lists.gl_pathv[i], &text)) &&
            stat(lists.gl_pathv[i], &file) == 0) {
            add_owner(d, name, bare < size ? bare : size);
            write_svarint(&d->of_owners, file.st_mtim.tv_sec);
            write_svarint(&d->of_owners, file.st_mtim.tv_nsec);
        }
    }
    globfree(&lists);
}

/* Its lines are "PACKAGE PATH", with spaces or tabs between. */
static void read_ucf(struct database *d)
{
    char path[PATH_MAX];
    scoped_buf text = {0};
    char *rest = read_text(
        path_join(share_machine_root(), "/var/lib/ucf/registry", path), &text);
    for (char *line; (line = strsep(&rest, "\n")) != NULL;) {
        if (is_in_roots(d->ledger, strchrnul(line, '/'))) {
            add_owner(d, line, strcspn(line, ": \t"));
        }
    }
}

/* --- their states --- */

/* One package's paragraph in the status file. */
struct paragraph {
    struct buf state;
    bool is_owner, is_dependent, is_unfinished;
};

/* The field has entries such as "a (>= 1) | b:any, c". */
static bool names_owner(const struct database *d, const char *at)
{
    bool does = false;
    for (; *at != '\0'; at += strcspn(at, ",|")) {
        at += strspn(at, ",| ");
        does |= has_name(&d->owners, at, strcspn(at, ",| :"));
    }
    return does;
}

static bool matches(const char *pattern, const char *line)
{
    return fnmatch(pattern, line, FNM_EXTMATCH) == 0;
}

static void read_conffile(struct database *d, struct paragraph *p,
                          const char *line)
{
    scoped_buf path = {0};
    buf_printf(&path, "%.*s", (int)strcspn(line, " "), line);
    if (is_in_roots(d->ledger, buf_text(&path))) {
        p->is_owner = true;
        buf_puts(&p->state, line);
        buf_puts(&d->states.conffiles, line);
        buf_append_byte(&d->states.conffiles, 0);
    }
}

static void read_field(struct database *d, struct paragraph *p,
                       const char *line)
{
    const char *value = strchrnul(line, ' ');
    value += *value != '\0';
    if (line[0] == ' ') { /* it continues a field */
        if (value[0] == '/') {
            read_conffile(d, p, value);
        }
    } else if (matches("Package:*", line) || matches("Status:*", line) ||
               matches("Version:*", line)) {
        buf_puts(&p->state, line);
        p->is_owner |= matches("Package:*", line) &&
                       has_name(&d->owners, value, strlen(value));
        p->is_unfinished |= matches("Status: * * @(half-*|unpacked)", line);
    } else if (matches("Depends:*", line) || matches("Pre-Depends:*", line)) {
        p->is_dependent |= names_owner(d, value);
    }
}

static void end_paragraph(struct database *d, struct paragraph *p)
{
    if (p->is_owner || p->is_dependent) {
        buf_append(p->is_owner ? &d->of_owners : &d->of_dependents,
                   buf_bytes(&p->state));
        d->states.is_unfinished |= p->is_unfinished;
    }
    buf_fini(&p->state);
    *p = (struct paragraph){0};
}

static bool read_status(struct database *d, const char *path)
{
    scoped_buf text = {0};
    struct paragraph p = {0};
    char *rest = read_text(path, &text);
    const bool is_read = rest != NULL;
    for (char *line; (line = strsep(&rest, "\n")) != NULL;) {
        if (line[0] == '\0') {
            end_paragraph(d, &p);
        } else {
            read_field(d, &p, line);
        }
    }
    end_paragraph(d, &p);
    return is_read;
}

/* A running dpkg writes each new state to a file in updates/, before it acts.
 * It later moves them into the status file, which is therefore read last. */
struct package_states package_states_read(const struct ledger *l,
                                          const char *units)
{
    char path[PATH_MAX];
    struct database d = {.ledger = l};
    glob_t updates = {0};
    names_split(units, &d.units);
    read_lists(&d);
    read_ucf(&d);
    find_files("/var/lib/dpkg/updates/[0-9]*", &updates);
    for (size_t i = 0; i < updates.gl_pathc; i++) {
        (void)read_status(&d, updates.gl_pathv[i]);
    }
    globfree(&updates);
    if (read_status(&d, path_join(share_machine_root(), "/var/lib/dpkg/status",
                                  path))) {
        d.states.owners = hash_of(buf_bytes(&d.of_owners)) | 1;
        d.states.dependents = hash_of(buf_bytes(&d.of_dependents)) | 1;
    }
    buf_fini(&d.units);
    buf_fini(&d.owners);
    buf_fini(&d.of_owners);
    buf_fini(&d.of_dependents);
    return d.states;
}
