#include "cmd/share/unit/main_loop.h"

#include <errno.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <sys/eventfd.h>
#include <sys/inotify.h>
#include <unistd.h>

#include "admin/status/outdated.h"
#include "cmd/common/job.h"
#include "cmd/common/systemd.h"
#include "cmd/ctl/message.h"
#include "cmd/local/local_machine.h"
#include "cmd/share/cluster/seeding.h"
#include "cmd/share/local/authors.h"
#include "cmd/share/local/packages.h"
#include "cmd/share/service/check.h"
#include "cmd/share/state.h"
#include "cmd/share/unit/bind_mount.h"
#include "cmd/share/unit/owners_monitor.h"
#include "cmd/share/unit/warnings.h"
#include "lib/base/file.h"
#include "lib/base/quote.h"
#include "lib/base/text.h"

#define RETRY_NS     (2 * SECOND_NS)
#define CONTEND_NS   (100 * MS_NS) /* after another machine has won a claim */
#define OUTAGE_NS    (10 * SECOND_NS) /* until a dead mount is reported */
#define PACKAGING_NS (600 * SECOND_NS)
#define MOUNTS_NS    (5 * SECOND_NS) /* while a container has an old file */

struct follower {
    struct runner *runner;
    bool is_open, has_decided, has_announced;
    struct buf order_id; /* of the order that is being served, or empty */
    bool is_command;     /* that order is --reset or --publish */
    int64_t failing_ns;  /* since when rounds have been failing, or 0 */
    int64_t packaging_ns;
    unsigned rounds;    /* that have worked without a pause */
    uint64_t collected; /* the ledger for which blobs were last collected */
    uint64_t serial;    /* of the ledger when the mounts were last examined */
    struct buf mounts;  /* those findings */
    struct owners_monitor owners;
};

void follower_notify(bool is_ready, const char *format, ...)
{
    char text[1024];
    scoped_buf message = {0};
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    buf_puts(&message, is_ready ? "READY=1\nSTATUS=" : "STATUS=");
    quote_put(&message, bytes_of(text), QUOTE_LINE);
    (void)notify_with_fd(buf_text(&message), -1);
}

static void announce(struct follower *f)
{
    const struct share_root *root = f->runner->settings.roots;
    if (f->runner->has_old_files) {
        return;
    }
    if (!f->has_announced) {
        follower_notify(true, SHARE_SHARING "%s as %s", root->source,
                        root->local);
    }
    f->has_announced = true;
}

/* --- the files from before sharing (bind_mount.h) --- */

/* The service is ordered after this unit, and so waits until it is ready. But
 * keelfs may itself wait for a service that starts early, such as a firewall.
 */
static void hold_service_back(const struct share_settings *s)
{
    scoped_arena arena = {0};
    struct units daemons;
    bool starts_early = false;
    (void)daemons_read(&arena, s->units, &daemons);
    for (size_t i = 0; i < daemons.count; i++) {
        starts_early |= daemons.all[i].starts_early;
    }
    follower_notify(starts_early, SHARE_LACKING "%s", s->roots[0].source);
    if (!starts_early) {
        ctl_note("this machine's disk has the files of %s from before sharing, "
                 "so %s does not start until the shared ones are installed; to "
                 "start it anyway, stop %s",
                 s->roots[0].local, s->units, s->share);
    }
}

/* A running service is better off with the bind mount, for as long as the
 * shared files cannot be fetched. */
static enum status uncover_old_files(const struct share_settings *s,
                                     struct fault *reterr)
{
    static const char field[] = "\nversion: ";
    scoped_buf status = {0};
    (void)!file_read(s->mount, ".keelfs/status", &status, NULL);
    const char *version = strstr(buf_text(&status), field);
    if (version == NULL || release_is_outdated(version + strlen(field)) ||
        !source_is_reachable(s->mount)) {
        return fault_set(reterr, ST_NO_LEADER,
                         "the mount at %s does not work, or runs a release "
                         "before " OLDEST_RELEASE,
                         s->mount);
    }
    return bind_mount_remove(s, reterr);
}

/* The shared files are installed. A daemon that runs already has loaded an
 * earlier version of them, so the next round reloads it. */
static enum status release_service(struct follower *f, struct fault *reterr)
{
    struct runner *r = f->runner;
    scoped_arena arena = {0};
    struct units daemons;
    bool may_run = !daemons_read(&arena, r->settings.units, &daemons);
    for (size_t i = 0; i < daemons.count; i++) {
        may_run |= !unit_is_inactive(&daemons.all[i]);
    }
    r->world.ledger.needs_reload |= may_run;
    enum status st = records_save(&r->records, &r->world.ledger, reterr);
    st = st == ST_OK ? bind_mount_forget(&r->settings, reterr) : st;
    if (st == ST_OK) {
        r->has_old_files = false;
        announce(f);
    }
    return st;
}

/* --- orders --- */

static bool take_message(const struct runner *r, const char *name,
                         struct buf *ret)
{
    return file_read(r->run_dir, name, ret, NULL) == ST_OK &&
           file_delete(r->run_dir, name, NULL) == ST_OK;
}

static void take_order(struct follower *f)
{
    static const char *const words[] = ORDER_WORDS;
    struct runner *r = f->runner;
    scoped_buf text = {0};
    if (take_message(r, SHARE_PACKAGED, &text)) {
        rules_note_packaging(&r->world.ledger, false);
    }
    if (!take_message(r, SHARE_ORDER, &text)) {
        return;
    }
    const char *id = strchrnul(buf_text(&text), ' ');
    for (size_t i = ORDER_RESET; i < count_of(words); i++) {
        if (strncmp(buf_text(&text), words[i], strlen(words[i])) == 0) {
            r->world.memory.order = (enum share_order)i;
        }
    }
    f->is_command = r->world.memory.order != ORDER_NONE;
    buf_clear(&f->order_id);
    buf_puts(&f->order_id, id + (*id != '\0'));
    r->refused_ns = 0;
    r->is_source_due = true;
    if (r->world.memory.order != ORDER_NONE) {
        r->copies[0] = '\0';
        fields_set(&r->details, "copies", "");
    }
}

static void end_order(struct follower *f, bool differs)
{
    struct runner *r = f->runner;
    if (f->order_id.size > 0) {
        fields_set(&r->details, "served", buf_text(&f->order_id));
        fields_set(&r->details, "differs", differs ? "yes" : "");
    }
    buf_clear(&f->order_id);
    r->world.memory.order = ORDER_NONE;
}

/* --- a round --- */

static enum status open_share(struct follower *f, struct fault *reterr)
{
    struct runner *r = f->runner;
    char departure[PATH_MAX];
    if (unlink(share_departure(r->settings.name, departure)) == 0) {
        records_forget(&r->records); /* it has a new cluster */
    }
    enum status st =
        r->has_old_files ? uncover_old_files(&r->settings, reterr) : ST_OK;
    st = st == ST_OK ? runner_open(r, reterr) : st;
    if (st != ST_OK) {
        return st;
    }
    r->source_events = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
    const int error = r->source_events >= 0
                          ? source_watch(&r->source, r->source_events)
                          : errno;
    if (error != 0) {
        ctl_fail(CTL_ERROR, "cannot watch %s: %s", r->settings.roots[0].source,
                 strerror(error));
    }
    f->is_open = true;
    return ST_OK;
}

/* A source that this machine has shared before returns only by a command. */
static enum status seed(struct runner *r, size_t root, struct fault *reterr)
{
    struct ledger *l = &r->world.ledger;
    const uint32_t bit = UINT32_C(1) << root;
    const bool is_new = (l->joined & bit) == 0 && !r->has_old_files;
    const bool is_wanted = is_new ? !l->has_had_service || l->joined != 0
                                  : r->world.memory.order == ORDER_PUBLISH;
    if (!is_wanted || !seeding_is_due(&r->source, root)) {
        return ST_OK;
    }
    const enum status st = seeding_run(
        &r->source, root,
        r->source.side.stores_names ? OWNERS_NAMES : OWNERS_NUMBERS, reterr);
    if (st == ST_OK) {
        ctl_note("copied %s to %s", l->roots[root].local,
                 l->roots[root].source);
    }
    r->is_source_due = true;
    return st == ST_EXISTS ? ST_OK : st;
}

static enum status prepare_roots(struct runner *r, struct fault *reterr)
{
    struct ledger *l = &r->world.ledger;
    const bool is_order = r->world.memory.order == ORDER_PUBLISH;
    if (l->joined == (UINT32_C(1) << l->roots_count) - 1 && !is_order) {
        return ST_OK;
    }
    enum status st = runner_read(r, reterr);
    if (st == ST_OK && (l->joined & 1) == 0) {
        owners_monitor_remember(r);
    }
    if (st == ST_OK && is_order) {
        board_drop_failures(&r->source.board);
    }
    for (size_t i = 0; i < l->roots_count && st == ST_OK; i++) {
        st = seed(r, i, reterr);
    }
    return st;
}

/* A change is an edit as soon as the unit has started, and no longer one of the
 * files that a join replaces. */
static enum status join_early(struct runner *r, struct fault *reterr)
{
    struct ledger *l = &r->world.ledger;
    const enum status st = runner_read(r, reterr);
    if (st != ST_OK) {
        return st;
    }
    rules_join(l, &r->world.memory, &r->world.facts);
    return records_save(&r->records, l, reterr);
}

static enum round_result run_round(struct follower *f)
{
    struct runner *r = f->runner;
    struct fault why;
    enum status st = f->is_open ? ST_OK : open_share(f, &why);
    take_order(f);
    if (st == ST_OK) {
        st = packages_take_notes(&r->records, &r->world.ledger, &why);
    }
    st = st == ST_OK ? prepare_roots(r, &why) : st;
    if (st == ST_OK && !f->has_announced) {
        st = join_early(r, &why);
    }
    announce(f);
    r->failure = st;
    if (st != ST_OK) {
        r->why = why;
        r->local.due_ns = 0;
        return ROUND_FAILED;
    }
    const enum round_result result = round_run(&r->world);
    if (result == ROUND_FAILED) {
        r->local.due_ns = 0;
    }
    const bool has_shared_files =
        result == ROUND_DECIDED && r->world.decision.state == SHARE_IDLE;
    if (r->has_old_files && has_shared_files && r->failure == ST_OK) {
        r->failure = release_service(f, &r->why);
        return r->failure != ST_OK ? ROUND_FAILED : ROUND_WORKED;
    }
    return r->failure != ST_OK ? ROUND_FAILED : result;
}

/* --- reporting --- */

static void log_new_findings(const struct buf *details, struct buf *findings)
{
    scoped_arena arena = {0};
    const char *old = fields_get(details, "findings");
    char *rest = arena_text(&arena, buf_bytes(findings));
    for (struct owners_finding one; owners_next_finding(&rest, &one);) {
        if (strstr(old, one.problem) == NULL) {
            ctl_warn("%s: %s", one.problem, one.remedy);
        }
    }
}

static void publish_findings(struct runner *r, struct buf *findings)
{
    scoped_arena arena = {0};
    scoped_buf codes = {0};
    char *rest = arena_text(&arena, buf_bytes(findings));
    for (struct owners_finding one; owners_next_finding(&rest, &one);) {
        buf_printf(&codes, "%s%s", codes.size > 0 ? " " : "", one.code);
    }
    log_new_findings(&r->details, findings);
    fields_set(&r->state, "problems", buf_text(&codes));
    fields_set(&r->details, "findings", buf_text(findings));
    runner_publish(r);
}

static bool is_stalled(const struct follower *f)
{
    const bool may_pass = f->runner->failure == ST_NO_LEADER;
    return f->failing_ns != 0 &&
           (!may_pass || job_now_ns() - f->failing_ns >= OUTAGE_NS);
}

static void report(struct follower *f, bool is_waiting)
{
    struct runner *r = f->runner;
    scoped_buf findings = {0};
    if (is_stalled(f)) {
        findings_of_stall(r, r->why.text,
                          r->failure == ST_NO_LEADER
                              ? "repair the cluster or this machine's mount; "
                                "the service keeps its files meanwhile"
                              : "remove the cause; the share then continues",
                          &findings);
    } else if (f->packaging_ns != 0 &&
               job_now_ns() - f->packaging_ns >= PACKAGING_NS) {
        findings_of_stall(r, "the package manager is at work",
                          "let it finish, or end it", &findings);
    }
    if (f->has_decided) {
        findings_of_decision(r, &findings);
    }
    buf_append(&findings, buf_bytes(&f->mounts));
    buf_append(&findings, buf_bytes(&f->owners.findings));
    fields_set(&r->state, "change", is_waiting ? CHANGE_WAITING : "");
    publish_findings(r, &findings);
}

/* --- between the rounds --- */

static int64_t earlier(int64_t one_ns, int64_t other_ns)
{
    return other_ns != 0 && other_ns < one_ns ? other_ns : one_ns;
}

/* Work that no change waits for. Returns when it is due again. */
static int64_t tidy_up(struct follower *f)
{
    struct runner *r = f->runner;
    const struct ledger *l = &r->world.ledger;
    int64_t due_ns = INT64_MAX;
    if (f->collected != r->records.saved) {
        f->collected = r->records.saved;
        blobs_collect(&r->records.blobs, l);
        packages_add_hooks();
    }
    if (f->serial != l->serial || f->mounts.size > 0) {
        f->serial = l->serial;
        buf_clear(&f->mounts);
        findings_of_mounts(r, &f->mounts);
        due_ns = f->mounts.size > 0 ? job_now_ns() + MOUNTS_NS : due_ns;
    }
    if (r->world.decision.state != SHARE_LOST &&
        !owners_monitor_step(&f->owners, r)) {
        due_ns = job_now_ns() + RETRY_NS;
    }
    return due_ns;
}

/* Returns when to run the next round at the latest. */
static int64_t conclude_round(struct follower *f, enum round_result result)
{
    struct runner *r = f->runner;
    const struct decision *d = &r->world.decision;
    const int64_t now_ns = job_now_ns();
    f->failing_ns = r->failure == ST_OK  ? 0
                    : f->failing_ns != 0 ? f->failing_ns
                                         : now_ns;
    f->rounds = result == ROUND_WORKED ? f->rounds + 1 : 0;
    if (result == ROUND_WORKED) { /* a path may keep escaping its step */
        return f->rounds > 2 ? now_ns + CONTEND_NS * f->rounds : now_ns;
    }
    if (result == ROUND_FAILED) {
        if (is_stalled(f)) {
            end_order(f, true);
        }
        report(f, r->failure == ST_OK);
        return now_ns + (r->failure == ST_OK ? CONTEND_NS : RETRY_NS);
    }
    const bool is_waiting =
        d->state == SHARE_WAITING || d->state == SHARE_WRITING;
    f->has_decided = true;
    if (d->counts[PATH_EDITED] == 0) {
        r->unpublished.text[0] = '\0';
    }
    if (!is_waiting) {
        /* Both sides can have the same files, which fail. */
        const bool has_failed =
            f->is_command &&
            outcome_is_bad(r->world.ledger.shared_failure.outcome);
        end_order(f, d->state != SHARE_IDLE || has_failed);
        r->copies[0] = '\0'; /* or later copies would overwrite these */
    }
    report(f, is_waiting);
    const int64_t due_ns = is_waiting ? INT64_MAX : tidy_up(f);
    report(f, is_waiting);
    return earlier(due_ns, d->retry_ns);
}

/* Some daemons take longer than a trial to give up. A change in the source that
 * concerns another share's file costs no round. */
static void await_event(struct follower *f, int64_t until_ns)
{
    struct runner *r = f->runner;
    const bool is_failing = f->failing_ns != 0;
    for (;;) {
        const bool is_watching = job_now_ns() < r->reload.blamed_ns;
        const int64_t look_ns = is_watching ? job_now_ns() + SECOND_NS : 0;
        if (runner_wait(r, earlier(until_ns, look_ns), !is_failing)) {
            const uint64_t changes = r->source.changes;
            if (r->local.due_ns != 0 || r->is_source_due ||
                !r->world.read_shared(&r->world) ||
                r->source.changes != changes) {
                return;
            }
        } else if (is_watching) {
            (void)reload_observe(&r->reload);
            runner_publish(r);
        }
        if (job_now_ns() >= until_ns) {
            return;
        }
    }
}

static void watch_local_files(struct runner *r)
{
    r->local.events = inotify_init1(IN_NONBLOCK | IN_CLOEXEC);
    if (r->local.events < 0) {
        ctl_fail(CTL_ERROR,
                 "cannot watch %s: %s; see fs.inotify.max_user_instances",
                 r->settings.roots[0].local, strerror(errno));
    }
    local_scan_watch_name(&r->local, r->run_dir, SHARE_ORDER);
    local_scan_watch_name(&r->local, r->run_dir, SHARE_PACKAGED);
    local_scan_watch_name(&r->local, "/etc", "passwd");
    local_scan_watch_name(&r->local, "/etc", "group");
    authors_start();
    r->local.tells_writers = r->settings.keeps_own_writes;
    runner_name_daemons(r);
}

void follower_run(struct runner *r)
{
    struct follower f = {.runner = r};
    watch_local_files(r);
    if (r->has_old_files) {
        hold_service_back(&r->settings);
    }
    /* Scripts expect the first copy to exist once the unit has started. */
    if (records_exist(&r->records) || systemctl_system_is_changing()) {
        announce(&f);
    }
    check_prove(&r->settings);
    for (;;) {
        /* dpkg may be waiting for the start of a service that is held back. */
        if (!r->has_old_files &&
            packages_are_changing(&r->records, r->settings.name)) {
            f.packaging_ns =
                f.packaging_ns != 0 ? f.packaging_ns : job_now_ns();
            announce(&f);
            report(&f, false);
            machine_sleep_ms(500);
            continue;
        }
        f.packaging_ns = 0;
        await_event(&f, conclude_round(&f, run_round(&f)));
    }
}
