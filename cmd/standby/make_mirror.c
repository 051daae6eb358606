/* `make-mirror` copies the keys under a prefix to another cluster, and then
 * copies every change to them. README.md has the design. */

#include <inttypes.h>
#include <stdio.h>

#include "cmd/common/progress.h"
#include "cmd/ctl/commands.h"
#include "cmd/standby/batch.h"
#include "cmd/standby/copy.h"
#include "cmd/standby/follow.h"
#include "cmd/standby/standby_checks.h"
#include "lib/net/loop.h"
#include "lib/proto/extension.h"
#include "lib/proto/wire.h"

const struct ctl_flag ctl_make_mirror_flags[] = {
    {"prefix", 0, CTL_TEXT, "",
     "<PREFIX> Copy only the keys that start with this prefix"},
    {"standby", 0, CTL_BOOL, "false",
     "Keep an exact copy in an empty prefix of another keelfs cluster: resume "
     "after a restart, and delete the keys that the source no longer has"},
    {"rev", 0, CTL_INT, "0",
     "Copy only the changes made from this revision onward"},
    {"max-txn-ops", 0, CTL_COUNT, "128",
     "Send at most this many operations in each transaction to the destination "
     "cluster"},
    {"dest-prefix", 0, CTL_TEXT, "",
     "<PREFIX> Write the keys to the destination cluster under this prefix, in "
     "place of the prefix given with --prefix"},
    {"no-dest-prefix", 0, CTL_BOOL, "false",
     "Write the keys to the destination cluster without the prefix given with "
     "--prefix"},
    {"dest-user", 0, CTL_USER, "",
     "<USER> Authenticate to the destination cluster as this user, given as "
     "NAME[:PASSWORD]"},
    {"dest-password", 0, CTL_SECRET, "",
     "<PASSWORD> Set the password of --dest-user"},
    {"dest-cacert", 0, CTL_TEXT, "",
     "<FILE> Verify the destination cluster's TLS certificates with the CA "
     "certificates in this file"},
    {"dest-cert", 0, CTL_TEXT, "",
     "<FILE> Present the TLS client certificate in this file to the "
     "destination cluster"},
    {"dest-key", 0, CTL_TEXT, "",
     "<FILE> Read the private key for the --dest-cert certificate from this "
     "file"},
    {"dest-insecure-transport", 0, CTL_BOOL, "true",
     "Connect to the destination cluster without TLS, unless its URL starts "
     "with https://"},
    {0},
};

#define REPORT_S         30
#define STANDBY_REPORT_S 10
#define RETRY_MS         200
/* Unless --command-timeout is given, a request to keelfs may take this long,
 * because a value can have 256 MiB. */
#define TIMEOUT_MS 120000

static struct loop_timer *report_timer;

static void schedule_report(void)
{
    const int64_t seconds = standby_is_on() ? STANDBY_REPORT_S : REPORT_S;
    loop_timer_at(report_timer, loop_now_ns() + seconds * 1000000000);
}

static void report(void *arg)
{
    (void)arg;
    progress_hide();
    if (standby_is_on()) {
        standby_report();
    } else {
        (void)printf("%" PRIu64 "\n", batch_total());
        (void)fflush(stdout);
    }
    schedule_report();
}

/* Finds out what the two clusters can store. */
static void examine_sites(bool is_standby)
{
    const bool is_from_keelfs = site_is_keelfs(SITE_SOURCE);
    sites.has_records = is_from_keelfs && site_is_keelfs(SITE_DESTINATION);
    if (sites.has_records) {
        session_default_timeout(TIMEOUT_MS);
    } else if (is_standby) {
        ctl_fail(CTL_BAD_FEATURE,
                 "--standby needs keelfs at both ends, and the %s is not "
                 "keelfs: run make-mirror without that flag",
                 is_from_keelfs ? "destination" : "source");
    } else if (is_from_keelfs) {
        ctl_warn("the destination is not keelfs, so modes, owners, times and "
                 "extended attributes are lost, links become regular files, "
                 "and a value above its size limit stops the mirror");
    }
}

static bool stores_names(enum site site)
{
    Etcdserverpb__StatusResponse *r = site_status(site);
    const bool by_name = r != NULL && strcmp(r->owners, "names") == 0;
    site_free(r);
    return by_name;
}

/* After a promotion, new files must get their owners as they did at the source.
 * The setting is the whole cluster's, so a standby of a part leaves it alone.
 */
static void copy_owners_setting(void)
{
    const bool by_name = stores_names(SITE_SOURCE);
    if (by_name == stores_names(SITE_DESTINATION)) {
        return;
    }
    const struct bytes prefix = sites.prefix[SITE_DESTINATION];
    const char *why = "it has room for keys of its own";
    scoped_buf request = {0};
    wire_add_number(&request, 1, by_name ? OWNERS_BY_NAME : OWNERS_BY_NUMBER);
    void *response =
        prefix.size == 0 || bytes_equal(prefix, bytes_of("/"))
            ? site_try(SITE_DESTINATION, OWNERS_PATH, buf_bytes(&request),
                       &etcdserverpb__compaction_response__descriptor, &why)
            : NULL;
    if (response == NULL) {
        ctl_warn(
            "the standby stores owners differently from the source, and was "
            "not changed (%s): before a promotion, run 'keelfs owners %s' "
            "there",
            why, by_name ? "names" : "numbers");
    }
    site_free(response);
}

static int64_t copy_standby(void)
{
    int64_t revision = 0;
    while (!standby_verify_keys() || (revision = copy_all()) == 0) {
        session_wait(NULL, RETRY_MS);
        standby_verify_source();
    }
    return revision;
}

int ctl_make_mirror(const struct args *a)
{
    ctl_expect_arguments(a, 1, "make-mirror takes one destination argument");
    const bool none = args_bool(a, "no-dest-prefix");
    if (none && args_given(a, "dest-prefix")) {
        ctl_fail(CTL_BAD_ARGS, "`--dest-prefix` and `--no-dest-prefix` cannot "
                               "be set at the same time, choose one");
    }
    const bool is_standby = args_bool(a, "standby");
    const size_t ops_max = (size_t)args_int(a, "max-txn-ops");
    if (is_standby && args_given(a, "rev")) {
        ctl_fail(CTL_BAD_ARGS, "--rev cannot be used with --standby, which "
                               "finds the revision in its checkpoint");
    }
    if (args_typed(a, "dest-password") &&
        args_text(a, "dest-user")[0] == '\0') {
        ctl_warn("--dest-password is ignored, because no --dest-user is given");
    }
    sites.prefix[SITE_SOURCE] = bytes_of(args_text(a, "prefix"));
    sites.prefix[SITE_DESTINATION] = none ? BYTES_NONE
                                     : args_given(a, "dest-prefix")
                                         ? bytes_of(args_text(a, "dest-prefix"))
                                         : sites.prefix[SITE_SOURCE];
    /* A standby's checkpoint takes one operation. */
    batch_set_ops_max(is_standby && ops_max > 0 ? ops_max - 1 : ops_max);
    session_begin(a);
    session_begin_other(
        a->words[0], args_text(a, "dest-user"),
        args_given(a, "dest-password") ? args_text(a, "dest-password") : NULL);
    session_select_cluster(0);
    session_catch_signals();
    examine_sites(is_standby);
    if (bytes_starts_with(sites.prefix[SITE_DESTINATION],
                          sites.prefix[SITE_SOURCE]) &&
        sites_are_one_cluster()) {
        ctl_fail(CTL_BAD_ARGS,
                 "the source and the destination are the same cluster, so the "
                 "mirror would copy its own writes: name the source with "
                 "--endpoints, or choose a --dest-prefix outside --prefix");
    }
    if (is_standby) {
        standby_begin(a);
        copy_owners_setting();
    }
    report_timer = loop_timer_new(session_loop(), report, NULL);
    schedule_report();
    int64_t next = is_standby ? standby_revision() + 1 : args_int(a, "rev");
    next = next > 0 ? next : copy_all() + 1;
    struct stream s;
    for (bool is_first = !is_standby; !session_interrupted; is_first = false) {
        next = standby_must_compare() ? copy_standby() + 1 : next;
        (is_first ? stream_open : stream_reopen)(&s, SESSION_WATCH);
        next = session_interrupted ? next : follow_changes(&s, next);
    }
    return 0;
}
