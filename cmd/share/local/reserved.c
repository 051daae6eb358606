#include "cmd/share/local/reserved.h"

#include <fnmatch.h>
#include <glob.h>
#include <stdlib.h>
#include <sys/auxv.h>

#include "cmd/local/daemon_units.h"
#include "cmd/local/units.h"
#include "cmd/share/local/records.h"
#include "cmd/share/local/roots.h"
#include "cmd/share/rules/ignore.h"
#include "lib/base/mount_table.h"
#include "lib/base/path.h"
#include "lib/base/safe_path.h"
#include "lib/base/text.h"

/* --- installed files --- */

/* Adds a pattern for `path` itself, followed by the pattern `rest`. */
static void add_pattern(struct buf *to, const char *path, const char *rest)
{
    scoped_buf pattern = {0};
    for (const char *c = path; *c != '\0'; c++) {
        buf_printf(&pattern, "%s%c", strchr("*?[\\", *c) != NULL ? "\\" : "",
                   *c);
    }
    buf_puts(&pattern, rest);
    unit_list_add(to, buf_text(&pattern));
}

static void add_installation(struct buf *to, const char *prefix)
{
    static const char *const files[] = {
        "/bin/keelfs", "/sbin/mount.keelfs", "/sbin/mount.fuse.keelfs",
        "/lib/keelfs", "/share/keelfs",      "/lib/systemd/system/keelfs*"};
    for (size_t i = 0; i < count_of(files); i++) {
        add_pattern(to, prefix, files[i]);
    }
}

/* The usual prefixes count even if this machine uses another. Otherwise it
 * would publish a program there, or receive one that hides its own. */
static void list_installed(struct buf *ret)
{
    static const char *const prefixes[] = {"", "/usr", "/usr/local", "/opt"};
    static const char *const others[] = {"/etc/sysusers.d/keelfs.conf",
                                         "/etc/dpkg/dpkg.cfg.d/keelfs-share",
                                         "/etc/systemd/system.attached"};
    char program[PATH_MAX];
    for (size_t i = 0; i < count_of(prefixes); i++) {
        add_installation(ret, prefixes[i]);
    }
    for (size_t i = 0; i < count_of(others); i++) {
        unit_list_add(ret, others[i]);
    }
    /* It is looked up by the name with which it was started, because an upgrade
     * may have replaced the file since then. */
    if (realpath((const char *)getauxval(AT_EXECFN), program) == NULL) {
        return;
    }
    add_pattern(ret, program, "");
    if (fnmatch("*/bin/keelfs", program, 0) == 0) {
        program[strlen(program) - strlen("/bin/keelfs")] = '\0';
        add_installation(ret, program);
    }
}

void reserved_add_patterns(const char *real, struct buf *to)
{
    scoped_buf installed = {0}, root = {0};
    list_installed(&installed);
    add_pattern(&root, real, "");
    registry_each (pattern, &installed) {
        if (path_is_within(pattern, buf_text(&root))) {
            unit_list_add(to, pattern);
        }
    }
    /* An election has a drop-in among those of its service. */
    if (fnmatch(SHARE_UNITS_DIR "/*.d", real, FNM_PATHNAME) == 0) {
        add_pattern(to, real, "/keelfs*");
    }
}

static enum status check_not_installed(const char *real, struct fault *reterr)
{
    scoped_buf installed = {0};
    list_installed(&installed);
    registry_each (pattern, &installed) {
        if (fnmatch(pattern, real, FNM_LEADING_DIR) == 0) {
            return fault_set(reterr, ST_INVALID,
                             "cannot share %s, because it is a part of keelfs "
                             "itself, which is upgraded on one machine at a "
                             "time: name other files with --directory",
                             real);
        }
    }
    return ST_OK;
}

/* --- settings, data and mounts --- */

/* Whether the path is the unit `name`, its directory of drop-ins, or one of
 * those. `name` may be a pattern. */
static bool defines_unit(const char *path, const char *name)
{
    scoped_buf pattern = {0};
    buf_printf(&pattern, SHARE_UNITS_DIR "/%s?(.d|.d/!(keelfs*))", name);
    return fnmatch("keelfs*", name, 0) != 0 &&
           fnmatch(buf_text(&pattern), path,
                   FNM_EXTMATCH | FNM_PATHNAME | FNM_NOESCAPE) == 0;
}

/* The rest of that directory has keelfs's units, and says which services each
 * machine has enabled or masked. */
static enum status check_own_unit(const struct share_settings *s,
                                  const char *path, struct fault *reterr)
{
    scoped_buf units = {0};
    bool is_allowed = !roots_overlap(SHARE_UNITS_DIR, path);
    names_split(s->units, &units);
    registry_each (unit, &units) {
        scoped_buf template = {0};
        buf_printf(&template, "%.*s@.service", (int)strcspn(unit, "@"), unit);
        is_allowed |=
            defines_unit(path, unit) || defines_unit(path, buf_text(&template));
    }
    return is_allowed
               ? ST_OK
               : fault_set(reterr, ST_INVALID,
                           "cannot share %s, because keelfs itself needs "
                           "%s: a service's share can have only its own "
                           "NAME.service and NAME.service.d from there",
                           path, SHARE_UNITS_DIR);
}

static enum status check_not_needed(const struct share_settings *s,
                                    const char *path, struct fault *reterr)
{
    const char *const needed[] = {"/etc/keelfs",     "/etc/default/keelfs",
                                  "/usr/bin",        "/var/lib/keelfs",
                                  SHARE_RECORDS_DIR, "/run/systemd"};
    char point[PATH_MAX], shown[PATH_MAX];
    for (size_t i = 0; i < count_of(needed); i++) {
        if (roots_overlap(needed[i], path)) {
            return fault_set(reterr, ST_INVALID,
                             "cannot share %s, because keelfs itself needs %s: "
                             "name the service's own files with --directory",
                             path, needed[i]);
        }
    }
    if (roots_overlap(s->mount, path) ||
        (mount_table_find_path(path, point, shown) &&
         strcmp(point, path) != 0)) {
        return fault_set(reterr, ST_INVALID,
                         "cannot share %s, because it overlaps a keelfs mount: "
                         "name a local path with --directory, or replace a "
                         "link to the mount by a copy",
                         path);
    }
    return ST_OK;
}

/* --- agents --- */

/* Whether the share leaves out this path below its root. */
static bool is_ignored(const struct share_settings *s, const char *root,
                       const char *path)
{
    struct ledger l = {.roots = {{.local = root}}, .roots_count = 1};
    scoped_buf key = {0};
    bool is = false;
    names_split(s->ignore, &l.ignore);
    buf_printf(&key, "A%s", path + strlen(root));
    for (const char *slash; (slash = strrchr(buf_text(&key), '/')) != NULL;) {
        is |= ignore_matches(&l, buf_text(&key));
        buf_resize(&key, (size_t)(slash - buf_text(&key)));
    }
    ledger_fini(&l);
    return is;
}

static bool collides(const struct share_settings *s, const char *root,
                     const struct agent_settings *agent, const char *deployed)
{
    if (path_is_within(deployed, root)) {
        return !is_ignored(s, root, deployed);
    }
    return path_is_within(root, deployed) &&
           !(agent->installs_files &&
             agent_settings_keep(agent, root + strlen(deployed) + 1));
}

/* The agent's directory may be a link. A root can have that link, or its
 * target. */
bool reserved_by_agent(const struct share_settings *s, const char *real,
                       const struct agent_settings *agent)
{
    char parent[PATH_MAX], link[PATH_MAX], target[PATH_MAX];
    const char *last = safe_path_last(agent->directory);
    scoped_buf above = {0};
    buf_printf(&above, "%.*s.", (int)(last - agent->directory),
               agent->directory);
    const bool has_parent = realpath(buf_text(&above), parent) != NULL;
    const char *place =
        has_parent
            ? path_join(strcmp(parent, "/") == 0 ? "" : parent, last, link)
            : agent->directory;
    return collides(s, real, agent, place) ||
           (realpath(agent->directory, target) != NULL &&
            collides(s, real, agent, target));
}

/* An agent with invalid settings does not start, and one that starts later
 * looks for shares itself. */
static enum status check_no_agent(const struct share_settings *s, size_t root,
                                  const char *real, struct fault *reterr)
{
    char pattern[PATH_MAX];
    glob_t files = {0};
    enum status st = ST_OK;
    (void)glob(agent_settings_path("*", ".yaml", pattern), 0, NULL, &files);
    for (size_t i = 0; i < files.gl_pathc && st == ST_OK; i++) {
        scoped_buf name = {0};
        struct agent_settings agent;
        struct fault why;
        buf_puts(&name, safe_path_last(files.gl_pathv[i]));
        buf_resize(&name, name.size - strlen(".yaml"));
        if (agent_settings_read(files.gl_pathv[i], buf_text(&name), &agent,
                                &why) == ST_OK &&
            reserved_by_agent(s, real, &agent)) {
            st = fault_set(reterr, ST_INVALID,
                           "cannot share %s, because an agent deploys %s: run "
                           "'keelfs agent remove %s', or let the outer path "
                           "leave the inner one out, with the share's --ignore "
                           "or the agent's --keep",
                           s->roots[root].local, agent.directory,
                           buf_text(&name));
        }
        arena_fini(&agent.arena);
    }
    globfree(&files);
    return st;
}

/* An agent replaces its directory by a link to a release, which a share would
 * join, and so overwrite. Such an agent may have its settings elsewhere. */
static enum status check_no_release(const struct share_settings *s, size_t root,
                                    const char *real, struct fault *reterr)
{
    char agents[PATH_MAX];
    return path_is_within(real, path_join(share_machine_root(),
                                          "var/lib/keelfs-agent", agents))
               ? fault_set(reterr, ST_INVALID,
                           "cannot share %s, because an agent deploys it: run "
                           "'keelfs share --stop %s', or remove the agent",
                           s->roots[root].local, s->name)
               : ST_OK;
}

enum status reserved_check(const struct share_settings *s, size_t root,
                           const char *real, struct fault *reterr)
{
    enum status st = check_not_needed(s, real, reterr);
    st = st == ST_OK ? check_own_unit(s, real, reterr) : st;
    st = st == ST_OK ? check_not_installed(real, reterr) : st;
    st = st == ST_OK ? check_no_agent(s, root, real, reterr) : st;
    return st == ST_OK ? check_no_release(s, root, real, reterr) : st;
}
