#include "cmd/status/elections.h"

#include <fnmatch.h>
#include <glob.h>
#include <inttypes.h>
#include <stdio.h>
#include <sys/stat.h>

#include "admin/status/elected_services.h"
#include "admin/status/report.h"
#include "cmd/local/daemon_units.h"
#include "lib/base/plural.h"
#include "lib/base/quote.h"
#include "lib/base/text.h"

/* Whether the unit is masked, or an edit may have chosen another lock or
 * cluster. */
static bool is_redirected(const struct machine *m, const char *name)
{
    static const char packaged_lines[] =
        "@(#*|Environment=TTL=+([0-9]) LOCK=/leaders/%i|"
        "EnvironmentFile=-/etc/keelfs/leader/%i.env|"
        "*/keelfs leader elect -- %i)";
    char pattern[2 * PATH_MAX];
    scoped_buf text = {0};
    glob_t found = {0};
    bool is_found = false;
    (void)snprintf(pattern, sizeof pattern,
                   "%s/{etc,run,usr/lib}/systemd/system/"
                   "keelfs-leader@{%s,}.service{,.d/*.conf}",
                   m->root, name);
    (void)glob(pattern, GLOB_BRACE | GLOB_NOESCAPE, NULL, &found);
    for (size_t i = 0; i < found.gl_pathc; i++) {
        is_found |= file_read("", found.gl_pathv[i], &text, NULL) != ST_OK ||
                    text.size == 0;
        for (char *rest = (char *)text.data; !is_found && rest != NULL;) {
            const char *line = strsep(&rest, "\n");
            is_found = fnmatch("*@(LOCK=|ETCDCTL_|EnvironmentFile|ExecStart=)*",
                               line, FNM_EXTMATCH) == 0 &&
                       fnmatch(packaged_lines, line, FNM_EXTMATCH) != 0;
        }
    }
    globfree(&found);
    return is_found;
}

static bool is_vacant(const struct machine *m, const struct overview *o,
                      const char *name)
{
    scoped_buf settings = {0};
    settings_read_election(m, name, &settings);
    const char *lock = fields_get(&settings, "LOCK");
    const size_t size = strlen(LEADERS_ROOT);
    if ((lock[0] != '\0' && strncmp(lock, LEADERS_ROOT, size) != 0) ||
        !fields_has(&settings, "ETCDCTL_ENDPOINTS", "") ||
        !fields_has(&settings, "ETCDCTL_DISCOVERY_SRV", "") ||
        is_redirected(m, name)) {
        return false; /* the reports may not cover its lock */
    }
    for (size_t i = 0; i < o->machines_count; i++) {
        if (o->machines[i].state == MACHINE_UP &&
            leaders_is_vacant(&o->machines[i].report,
                              lock[0] != '\0' ? lock + size : name)) {
            return true;
        }
    }
    return false;
}

void elections_check(const struct machine *m, struct overview *o)
{
    char pattern[PATH_MAX];
    glob_t found = {0};
    (void)glob(path_join(m->root,
                         "etc/systemd/system/multi-user.target.wants/"
                         "keelfs-leader@*.service",
                         pattern),
               0, NULL, &found);
    for (size_t i = 0; i < found.gl_pathc; i++) {
        struct stat link;
        const bool is_new = lstat(found.gl_pathv[i], &link) != 0 ||
                            pki_now_s() - link.st_mtime < 60;
        char *name = strchr(basename(found.gl_pathv[i]), '@') + 1;
        name[strlen(name) - strlen(".service")] = '\0';
        if (!is_new && is_vacant(m, o, name)) {
            overview_add_problem(
                o, SEVERITY_WARNING, "election_without_candidate",
                "the elected service %s runs nowhere: it has had no candidate "
                "for over a minute\n"
                "systemctl restart keelfs-leader@%s; if the service is no "
                "longer needed: keelfs disable election %s",
                name, name, name);
        }
    }
    globfree(&found);
}

/* --- services that run without their election --- */

enum { PART_ELECTION, PART_SERVICE, PART_TIMER, PARTS };

/* A member that has just joined may not know the locks yet. */
static char *elected_names(struct overview *o)
{
    const struct buf *newest = &(struct buf){0};
    for (size_t i = 0; i < o->machines_count; i++) {
        const struct buf *report = &o->machines[i].report;
        if (!fields_has(report, REPORT_ELECTIONS, "") &&
            fields_number(report, "applied") >=
                fields_number(newest, "applied")) {
            newest = report;
        }
    }
    return arena_text(&o->arena,
                      bytes_of(fields_get(newest, REPORT_ELECTIONS)));
}

/* A masked election says that this machine runs the service on its own. */
static bool runs_unelected(const struct machine *m,
                           const struct unit parts[PARTS])
{
    const struct unit *election = &parts[PART_ELECTION];
    const bool takes_part = election->has_job || !unit_is_inactive(election);
    const bool runs = parts[PART_SERVICE].active == SYSTEMD_ACTIVE;
    const bool is_scheduled = parts[PART_TIMER].active == SYSTEMD_ACTIVE &&
                              !daemon_stands_by(m->root, &parts[PART_SERVICE]);
    return (runs || is_scheduled) && !takes_part &&
           election->load != LOAD_MASKED;
}

void elections_check_missing(const struct machine *m, struct overview *o)
{
    scoped_buf names = {0};
    struct units units = {0};
    char *rest = elected_names(o);
    const char **elected =
        (const char **)arena_new(&o->arena, strlen(rest) + 1, sizeof *elected);
    size_t count = 0;
    for (const char *name; (name = strsep(&rest, ",")) != NULL;) {
        /* systemctl refuses a template, and escapes a slash. */
        if (service_name_is_valid(name) &&
            fnmatch("@(*/*|@*|*@)", name, FNM_EXTMATCH) != 0) {
            buf_printf(&names,
                       "keelfs-leader@%s.service%c%s.service%c%s.timer%c", name,
                       0, name, 0, name, 0);
            elected[count++] = name;
        }
    }
    if (count == 0 || !units_read(&o->arena, &names, &units) ||
        units.count != count * PARTS) {
        return;
    }
    for (size_t i = 0; i < count; i++) {
        scoped_buf word = {0};
        quote_shell_word(&word, elected[i]);
        if (runs_unelected(m, &units.all[i * PARTS])) {
            overview_add_problem(
                o, SEVERITY_WARNING, "election_missing",
                "%s runs on this machine without the election that other "
                "machines hold for it\nkeelfs enable election %s, with their "
                "flags; if it is meant to run here as well: systemctl mask "
                "keelfs-leader@%s",
                elected[i], buf_text(&word), buf_text(&word));
        }
    }
}

void elections_print(const struct overview *o)
{
    struct leaders_lock lock;
    for (size_t i = 0; elected_services_get(o, i, &lock); i++) {
        (void)printf("%-14s%s on %s\n", i == 0 ? "Leaders:" : "", lock.name,
                     lock.machine[0] != '\0' ? lock.machine : "-");
        (void)printf(
            "%16s%" PRId64 " %s", "", lock.standby_count,
            plural((uint64_t)lock.standby_count, "standby", "standbys"));
        for (size_t k = 0; lock.standbys[k][0] != '\0'; k++) {
            (void)printf("%c %s", k == 0 ? ':' : ',', lock.standbys[k]);
        }
        (void)puts(lock.standby_count > LEADERS_STANDBYS_MAX ? ", ..." : "");
        if (lock.waiting[0] != '\0') {
            (void)printf("%16swaits for its timer%s\n", "",
                         strcmp(lock.waiting, "job") == 0
                             ? ""
                             : "; a daemon needs KIND=daemon in its .env");
        }
    }
}
