/* Finds the machines whose mounts could not resolve owners by name. */

#include <ctype.h>
#include <fcntl.h>
#include <unistd.h>

#include "admin/status/overview.h"
#include "admin/status/report.h"
#include "cmd/common/child.h"
#include "cmd/local/local_machine.h"
#include "cmd/share/owners.h"
#include "lib/base/quote.h"
#include "lib/base/text.h"

#define LAST_WITHOUT_NAMES "0.10.0"
#define NAMED_MAX          5
#define STATUS_SIZE_MAX    ((size_t)16 << 20)

/* The machines that are too old, or may be. */
struct laggards {
    struct buf text;
    size_t count;
};

static bool is_new_enough(const char *version)
{
    return isdigit((unsigned char)version[0]) &&
           strverscmp(version, LAST_WITHOUT_NAMES) > 0;
}

/* `version` is "" if it is unknown. */
static void judge(struct laggards *l, const char *name, const char *version)
{
    if (is_new_enough(version) || l->count++ >= NAMED_MAX) {
        return;
    }
    buf_puts(&l->text, l->count > 1 ? ", " : "");
    quote_put(&l->text, bytes_of(name), QUOTE_LINE);
    buf_puts(&l->text,
             version[0] != '\0' ? " runs " : " has not reported its version");
    quote_put(&l->text, bytes_of(version), QUOTE_LINE);
}

static bool conclude(struct laggards *l, const char *remedy,
                     struct buf *why_not)
{
    if (l->count > NAMED_MAX) {
        buf_printf(&l->text, ", and likewise %zu more", l->count - NAMED_MAX);
    }
    if (l->count > 0) {
        buf_printf(why_not,
                   "every machine must be newer than " LAST_WITHOUT_NAMES
                   ", but %s: %s",
                   buf_text(&l->text), remedy);
    }
    buf_fini(&l->text);
    return l->count == 0;
}

/* --- a cluster of `keelfs init` --- */

/* Members tell each other the versions of the mount-only machines. Those of
 * 0.10.0 do not, but the first in the list normally knows them all. */
static const char *oldest_mount(const struct overview *o)
{
    const char *best = "";
    for (size_t i = 0; i < o->machines_count; i++) {
        const char *version =
            fields_get(&o->machines[i].report, REPORT_OLDEST_MOUNT);
        best = strverscmp(version, best) > 0 ? version : best;
    }
    return best;
}

static bool judge_joined(const struct machine *m, const struct overview *o,
                         struct buf *why_not)
{
    struct laggards l = {0};
    for (size_t i = 0; i < o->machines_count; i++) {
        judge(&l, o->machines[i].name, o->machines[i].version);
    }
    if (l.count == 0 && !m->is_member) {
        judge(&l, "another mount-only machine", oldest_mount(o));
        return conclude(&l,
                        "upgrade or start it ('keelfs status --all' on a "
                        "member shows the versions), or share from a member",
                        why_not);
    }
    return conclude(&l,
                    "upgrade or start each such machine, or remove it with "
                    "'keelfs machine remove'",
                    why_not);
}

/* `members` is the text of .keelfs/members, with lines "ID NAME ...". */
static bool is_same_cluster(const struct overview *o, const char *members)
{
    for (size_t i = 0; i < o->machines_count; i++) {
        const struct machine_row *m = &o->machines[i];
        scoped_buf inside = {0}, last = {0};
        buf_printf(&inside, " %s ", m->name);
        buf_printf(&last, " %s\n", m->name);
        if (m->is_member && (strstr(members, buf_text(&inside)) != NULL ||
                             strstr(members, buf_text(&last)) != NULL)) {
            return true;
        }
    }
    return false;
}

/* --- a cluster that was set up by hand --- */

/* `keelfs status` knows how to reach such members, and exits if it cannot. */
static void read_status(struct buf *json)
{
    int ends[2];
    if (pipe2(ends, O_CLOEXEC) != 0) {
        return;
    }
    const pid_t pid = child_start(
        &(struct child){.words = (const char *const[]){child_self(), "status",
                                                       "-w", "json", NULL},
                        .input = CHILD_NULL,
                        .output = ends[1],
                        .error = CHILD_NULL});
    (void)close(ends[1]);
    (void)file_read_rest(ends[0], json, STATUS_SIZE_MAX);
    (void)close(ends[0]);
    (void)child_wait(pid); /* the status only says how healthy the cluster is */
}

/* Quotes inside a JSON string are escaped, so a search finds only members. */
static void put_version(const char *json, const char *id, struct buf *to)
{
    static const char member[] = "\"version\":";
    scoped_buf start = {0};
    buf_printf(&start, "{\"id\":\"%s\"", id);
    const char *at = strstr(json, buf_text(&start));
    at = at != NULL ? strstr(at, member) : NULL;
    if (at != NULL && at[strlen(member)] == '"') {
        at += strlen(member) + 1;
        buf_printf(to, "%.*s", (int)strcspn(at, "\""), at);
    }
}

static bool judge_members(char *members, struct buf *why_not)
{
    struct laggards l = {0};
    scoped_buf json = {0};
    read_status(&json);
    for (char *line = strsep(&members, "\n"); members != NULL;
         line = strsep(&members, "\n")) {
        scoped_buf version = {0};
        const char *id = strsep(&line, " "), *name = strsep(&line, " ");
        put_version(buf_text(&json), id, &version);
        /* keelfs's releases begin with 0, and etcd has no place for a mark. */
        if (strncmp(buf_text(&version), "3.", 2) == 0) {
            buf_clear(&version);
            buf_puts(&version, "etcd");
        }
        judge(&l, name != NULL ? name : id, buf_text(&version));
    }
    return conclude(&l,
                    "upgrade or start each such member, and set the ETCDCTL_ "
                    "variables so that 'keelfs status' reaches it",
                    why_not);
}

bool owners_can_use_names(const char *mount_point, struct buf *why_not)
{
    scoped_buf members = {0}, settings = {0};
    struct machine m;
    struct fault why;
    if (file_read(mount_point, ".keelfs/members", &members, &why) != ST_OK ||
        members.size == 0) {
        buf_puts(why_not, "the mount does not list the cluster's members: run "
                          "'keelfs status'");
        return false;
    }
    machine_open(&m);
    if ((m.is_member || m.is_mount) &&
        settings_read(&m, SETTINGS_EFFECTIVE, &settings)) {
        struct overview o;
        overview_collect(
            m.pki, fields_get(&settings, "ETCD_INITIAL_ADVERTISE_PEER_URLS"),
            OVERVIEW_TIMEOUT_MS, &o);
        const bool is_known = is_same_cluster(&o, buf_text(&members));
        const bool is_usable = is_known && judge_joined(&m, &o, why_not);
        overview_fini(&o);
        if (!is_known) {
            buf_puts(why_not, "no member of the mount's cluster reports the "
                              "machines' versions: run 'keelfs status'");
        }
        return is_usable;
    }
    return judge_members((char *)members.data, why_not);
}
