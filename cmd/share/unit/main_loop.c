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
#include "cmd/share/cluster/departed.h"
#include "cmd/share/cluster/seeding.h"
#include "cmd/share/local/authors.h"
#include "cmd/share/local/packages.h"
#include "cmd/share/local/pause_file.h"
#include "cmd/share/service/check.h"
#include "cmd/share/state.h"
#include "cmd/share/unit/bind_mount.h"
#include "cmd/share/unit/forgotten_paths.h"
#include "cmd/share/unit/neighbors_monitor.h"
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
/* While other machines hold something back, the share asks so often whether
 * they still exist. */
#define DEPARTED_NS (60 * SECOND_NS)
#define REWRITE_NS  (3 * SECOND_NS)  /* for a machine to restore its record */
#define PAUSE_NS    (10 * SECOND_NS) /* between looks at the age of a pause */

struct main_loop {
    struct runner *runner;
    bool is_open, has_decided, has_announced;
    bool is_paused;        /* and no command is ending the pause */
    bool is_returning;     /* after `keelfs leave` */
    struct buf request_id; /* of the request that is being served, or empty */
    bool is_resetting;     /* that request is --reset */
    bool is_command;       /* that request is --reset or --publish */
    int64_t failing_ns;    /* since when rounds have been failing, or 0 */
    int64_t packaging_ns;
    unsigned rounds;    /* that have worked without a pause */
    uint64_t collected; /* the ledger for which blobs were last collected */
    uint64_t serial;    /* of the ledger when the mounts were last examined */
    struct buf mounts;  /* those findings */
    struct owners_monitor owners;
    struct neighbors_monitor neighbors;
    struct forgotten_paths forgotten;
    int64_t departed_ns; /* when to look for departed machines, or 0 */
    struct buf dropped;  /* see departed.h */
};

void main_loop_notify(bool is_ready, const char *format, ...)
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

static void announce(struct main_loop *loop)
{
    const struct share_root *root = loop->runner->settings.roots;
    if (loop->runner->has_old_files) {
        return;
    }
    if (!loop->has_announced) {
        main_loop_notify(true, SHARE_SHARING "%s as %s", root->source,
                         root->local);
    }
    loop->has_announced = true;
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
    main_loop_notify(starts_early, SHARE_LACKING "%s", s->roots[0].source);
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
static enum status release_service(struct main_loop *loop, struct fault *reterr)
{
    struct runner *r = loop->runner;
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
        announce(loop);
    }
    return st;
}

/* --- requests --- */

static bool take_message(const struct runner *r, const char *name,
                         struct buf *ret)
{
    return file_read(r->run_dir, name, ret, NULL) == ST_OK &&
           file_delete(r->run_dir, name, NULL) == ST_OK;
}

static void take_request(struct main_loop *loop)
{
    static const char *const words[] = REQUEST_WORDS;
    struct runner *r = loop->runner;
    scoped_buf text = {0};
    if (take_message(r, SHARE_NEIGHBORS, &text)) {
        loop->neighbors.is_current = false;
    }
    if (!take_message(r, SHARE_REQUEST, &text)) {
        return;
    }
    const char *id = strchrnul(buf_text(&text), ' ');
    for (size_t i = REQUEST_RESET; i < count_of(words); i++) {
        if (strncmp(buf_text(&text), words[i], strlen(words[i])) == 0) {
            r->world.memory.request = (enum share_request)i;
        }
    }
    loop->is_command = r->world.memory.request != REQUEST_NONE;
    loop->is_resetting = r->world.memory.request == REQUEST_RESET;
    buf_clear(&loop->request_id);
    buf_puts(&loop->request_id, id + (*id != '\0'));
    r->refused_ns = 0;
    r->is_source_due = true;
    local_scan_expire(&r->local);
    if (r->world.memory.request != REQUEST_NONE) {
        r->copies[0] = '\0';
        fields_set(&r->details, "copies", "");
    }
}

static void end_request(struct main_loop *loop, bool differs)
{
    struct runner *r = loop->runner;
    if (loop->request_id.size > 0) {
        fields_set(&r->details, "served", buf_text(&loop->request_id));
        fields_set(&r->details, "differs", differs ? "yes" : "");
    }
    buf_clear(&loop->request_id);
    loop->is_resetting = false;
    r->world.memory.request = REQUEST_NONE;
}

/* --- a pause --- */

/* --publish ends a pause before its round, so that a crash cannot leave the
 * other machines waiting for the rest of a large edit. --reset ends it after
 * its round, or a crash could publish the edits that it should drop. */
static enum status begin_command(struct runner *r, struct fault *reterr)
{
    const enum share_request request = r->world.memory.request;
    if (request == REQUEST_NONE || !pause_file_exists(&r->records)) {
        return ST_OK;
    }
    if (request == REQUEST_PUBLISH) {
        return pause_file_remove(&r->records, reterr);
    }
    const enum status st = runner_read(r, reterr);
    return st == ST_OK && r->world.facts.mark[0] != '\0'
               ? fault_set(reterr, ST_INVALID,
                           "the cluster has only a part of an edit of %s",
                           r->world.facts.mark)
               : st;
}

/* Whether the stored ledger no longer has the edits of the pause. */
static bool has_reset_pause(const struct main_loop *loop)
{
    const struct share_world *w = &loop->runner->world;
    return loop->is_resetting && w->memory.request == REQUEST_NONE &&
           w->decision.state != SHARE_LOST &&
           w->decision.state != SHARE_UNINSTALLED;
}

/* As in an outage, the share still syncs the edited files, and notes who has
 * written them. */
static void follow_local_files(struct main_loop *loop)
{
    struct runner *r = loop->runner;
    struct share_world *w = &r->world;
    struct memory *m = &w->memory;
    r->minds_packages = true;
    const bool has_scanned =
        loop->is_open &&
        packages_take_notes(&r->records, &w->ledger, NULL) == ST_OK &&
        w->take_back(w) && w->read_local(w) && w->sync_local(w);
    r->minds_packages = false;
    if (has_scanned) {
        rules_note_scan(&w->ledger, m);
        (void)w->save(w); /* the next scan tries again */
    } else {
        r->local.due_ns = 0;
    }
    /* What was pending before the pause begins anew after it. */
    m->forced = REQUEST_NONE;
    m->verdict.at_ns = m->turn.at_ns = m->version_ns = m->mark_ns = 0;
    m->editing_ns = m->queued_ns = m->writing_ns = 0;
    loop->failing_ns = 0;
    loop->has_decided = false;
}

/* --- a round --- */

static enum status open_share(struct main_loop *loop, struct fault *reterr)
{
    struct runner *r = loop->runner;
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
    loop->is_open = true;
    return ST_OK;
}

/* The share's first start after `keelfs leave`. */
static enum status end_departure(struct runner *r, struct fault *reterr)
{
    char path[PATH_MAX];
    enum status st = runner_read(r, reterr);
    if (st == ST_OK) {
        rules_note_return(&r->world.ledger, &r->world.facts);
        st = records_save(&r->records, &r->world.ledger, reterr);
    }
    if (st == ST_OK && unlink(share_departure(r->settings.name, path)) != 0) {
        st = fault_sys(reterr, errno, "cannot remove %s", path);
    }
    return st;
}

/* The copy is made from the last scan, so the check must have seen that. */
static enum status check_before_seeding(struct runner *r, struct fault *reterr)
{
    const uint64_t stamp = ledger_stamp(&r->world.ledger);
    if (!check_passes(&r->settings, NULL, NULL)) {
        return fault_set(reterr, ST_INVALID,
                         "the check has failed, so its files were not copied "
                         "to the cluster");
    }
    local_scan_expire(&r->local);
    const enum status st = runner_read(r, reterr);
    return st == ST_OK && ledger_stamp(&r->world.ledger) != stamp
               ? fault_set(reterr, ST_INVALID,
                           "its files have changed during the check, so they "
                           "were not copied to the cluster")
               : st;
}

/* A source that this machine has shared before returns only by a command. */
static enum status seed(struct runner *r, size_t root, struct fault *reterr)
{
    struct ledger *l = &r->world.ledger;
    const uint32_t bit = UINT32_C(1) << root;
    const bool is_new = (l->joined & bit) == 0 && !r->has_old_files;
    const bool is_wanted = is_new ? !l->has_had_service || l->joined != 0
                                  : r->world.memory.request == REQUEST_PUBLISH;
    if (!is_wanted || !seeding_is_due(&r->source, root)) {
        return ST_OK;
    }
    const enum share_owners owners =
        r->source.side.stores_names ? OWNERS_NAMES : OWNERS_NUMBERS;
    enum status st = is_new ? ST_OK : check_before_seeding(r, reterr);
    st = st == ST_OK ? seeding_run(&r->source, root, owners, reterr) : st;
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
    const bool is_requested = r->world.memory.request == REQUEST_PUBLISH;
    if (l->joined == (UINT32_C(1) << l->roots_count) - 1 && !is_requested) {
        return ST_OK;
    }
    enum status st = runner_read(r, reterr);
    if (st == ST_OK && (l->joined & 1) == 0) {
        owners_monitor_remember(r);
    }
    if (st == ST_OK && is_requested) {
        trial_attrs_drop_failures(&r->source.attrs);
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

static enum round_result run_round(struct main_loop *loop)
{
    struct runner *r = loop->runner;
    struct fault why;
    enum status st = loop->is_open ? ST_OK : open_share(loop, &why);
    scoped_buf text = {0};
    if (take_message(r, SHARE_PACKAGED, &text)) {
        rules_note_packaging(&r->world.ledger, false);
    }
    st = st == ST_OK ? begin_command(r, &why) : st;
    if (st == ST_OK) {
        st = packages_take_notes(&r->records, &r->world.ledger, &why);
    }
    if (st == ST_OK && loop->is_returning) {
        st = end_departure(r, &why);
        loop->is_returning = st != ST_OK;
    }
    st = st == ST_OK ? prepare_roots(r, &why) : st;
    if (st == ST_OK && !loop->has_announced) {
        st = join_early(r, &why);
    }
    st = st == ST_OK ? neighbors_monitor_look(&loop->neighbors, r, &why) : st;
    announce(loop);
    r->failure = st;
    r->has_lost_blob = false;
    if (st != ST_OK) {
        r->why = why;
        r->local.due_ns = 0;
        return ROUND_FAILED;
    }
    r->minds_packages = !r->has_old_files;
    const enum round_result result = round_run(&r->world);
    r->minds_packages = false;
    if (result == ROUND_FAILED) {
        r->local.due_ns = 0;
    } else {
        neighbors_monitor_announce(&loop->neighbors, r);
    }
    if (result != ROUND_FAILED && r->failure == ST_OK &&
        has_reset_pause(loop)) {
        loop->is_resetting = false;
        r->failure = pause_file_remove(&r->records, &r->why);
    }
    const bool has_shared_files =
        result == ROUND_DECIDED && r->world.decision.state == SHARE_IDLE;
    if (r->has_old_files && has_shared_files && r->failure == ST_OK) {
        r->failure = release_service(loop, &r->why);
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

/* After a lost blob, as from a power cut, the next round reads it again. */
static bool is_stalled(const struct main_loop *loop)
{
    const bool may_pass =
        loop->runner->failure == ST_NO_LEADER || loop->runner->has_lost_blob;
    return loop->failing_ns != 0 &&
           (!may_pass || job_now_ns() - loop->failing_ns >= OUTAGE_NS);
}

static void report(struct main_loop *loop, bool is_waiting)
{
    struct runner *r = loop->runner;
    scoped_buf findings = {0};
    if (is_stalled(loop)) {
        warnings_of_stall(r, r->why.text,
                          r->failure == ST_NO_LEADER
                              ? "repair the cluster or this machine's mount; "
                                "the service keeps its files meanwhile"
                              : "remove the cause; the share then continues",
                          &findings);
    } else if (loop->packaging_ns != 0 &&
               job_now_ns() - loop->packaging_ns >= PACKAGING_NS) {
        warnings_of_stall(r, "the package manager is at work",
                          "let it finish, or end it", &findings);
    }
    fields_set(&r->state, "summary", "");
    if (loop->has_decided) {
        warnings_of_decision(r, &findings);
    }
    warnings_of_reads(r, &loop->neighbors.last.unshared, &findings);
    buf_append(&findings, buf_bytes(&loop->mounts));
    buf_append(&findings, buf_bytes(&loop->forgotten.findings));
    buf_append(&findings, buf_bytes(&loop->owners.findings));
    if (loop->is_paused && pause_file_is_old(&r->records)) {
        warnings_of_pause(r, &findings);
    }
    fields_set(&r->state, "change",
               loop->is_paused ? CHANGE_PAUSED
               : is_waiting    ? CHANGE_WAITING
                               : "");
    publish_findings(r, &findings);
}

/* --- between the rounds --- */

static int64_t earlier(int64_t one_ns, int64_t other_ns)
{
    return other_ns != 0 && other_ns < one_ns ? other_ns : one_ns;
}

/* Returns when it is due again, or 0. */
static int64_t drop_departed_machines(struct main_loop *loop)
{
    struct runner *r = loop->runner;
    const struct decision *d = &r->world.decision;
    const struct trial_attrs *attrs = &r->source.attrs;
    bool is_held_back = false;
    for (size_t i = 0; i < attrs->others_count; i++) {
        is_held_back |=
            d->record.packaged.count > 0 || attrs->others[i].failed.count > 0;
    }
    if (!is_held_back || d->may_be_standby || r->refused_ns != 0) {
        loop->departed_ns = 0;
    } else if (job_now_ns() >= loop->departed_ns) {
        loop->departed_ns = job_now_ns() + DEPARTED_NS;
        if (departed_drop_records(attrs, &loop->dropped)) {
            machine_sleep_ms(REWRITE_NS / MS_NS);
            r->is_source_due = true;
            r->source.has_read_attrs = false;
            return job_now_ns();
        }
    }
    return loop->departed_ns;
}

/* Work that no change waits for. Returns when it is due again. */
static int64_t tidy_up(struct main_loop *loop)
{
    struct runner *r = loop->runner;
    const struct ledger *l = &r->world.ledger;
    int64_t due_ns = INT64_MAX;
    if (loop->collected != r->records.saved) {
        loop->collected = r->records.saved;
        blobs_collect(&r->records.blobs, l);
        packages_add_hooks();
    }
    if (loop->serial != l->serial || loop->mounts.size > 0) {
        loop->serial = l->serial;
        buf_clear(&loop->mounts);
        warnings_of_mounts(r, &loop->mounts);
        due_ns = loop->mounts.size > 0 ? job_now_ns() + MOUNTS_NS : due_ns;
    }
    if (r->world.decision.state != SHARE_LOST &&
        !owners_monitor_step(&loop->owners, r)) {
        due_ns = job_now_ns() + RETRY_NS;
    }
    forgotten_paths_step(&loop->forgotten, r);
    due_ns = earlier(due_ns, loop->forgotten.due_ns);
    return earlier(due_ns, drop_departed_machines(loop));
}

/* Returns when to run the next round at the latest. */
static int64_t conclude_round(struct main_loop *loop, enum round_result result)
{
    struct runner *r = loop->runner;
    const struct decision *d = &r->world.decision;
    const int64_t now_ns = job_now_ns();
    loop->failing_ns = r->failure == ST_OK     ? 0
                       : loop->failing_ns != 0 ? loop->failing_ns
                                               : now_ns;
    loop->rounds = result == ROUND_WORKED ? loop->rounds + 1 : 0;
    if (result == ROUND_WORKED) { /* a path may keep escaping its step */
        return loop->rounds > 2 ? now_ns + CONTEND_NS * loop->rounds : now_ns;
    }
    if (result == ROUND_FAILED) {
        if (is_stalled(loop)) {
            end_request(loop, true);
        }
        report(loop, r->failure == ST_OK);
        return now_ns + (r->failure == ST_OK ? CONTEND_NS : RETRY_NS);
    }
    const bool is_waiting =
        d->state == SHARE_WAITING || d->state == SHARE_WRITING;
    loop->has_decided = true;
    if (d->counts[PATH_EDITED] == 0) {
        r->unpublished.text[0] = '\0';
    }
    if (!is_waiting) {
        /* Both sides can have the same files, which fail. */
        const bool has_failed =
            loop->is_command &&
            outcome_is_bad(r->world.ledger.shared_failure.outcome);
        end_request(loop, d->state != SHARE_IDLE || has_failed);
        r->copies[0] = '\0'; /* or later copies would overwrite these */
    }
    report(loop, is_waiting);
    const int64_t due_ns = is_waiting ? INT64_MAX : tidy_up(loop);
    report(loop, is_waiting);
    return earlier(due_ns, d->retry_ns);
}

/* Some daemons take longer than a trial to give up. A change in the source that
 * concerns another share's file costs no round. */
static void await_event(struct main_loop *loop, int64_t until_ns)
{
    struct runner *r = loop->runner;
    const bool is_failing = loop->failing_ns != 0;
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
    if (!mount_watch_start(&r->local.mounts)) {
        ctl_fail(CTL_ERROR, "cannot watch the mount table: %s",
                 strerror(errno));
    }
    local_scan_watch_name(&r->local, r->run_dir, SHARE_REQUEST);
    local_scan_watch_name(&r->local, r->run_dir, SHARE_PACKAGED);
    local_scan_watch_name(&r->local, r->run_dir, SHARE_NEIGHBORS);
    local_scan_watch_name(&r->local, "/etc", "passwd");
    local_scan_watch_name(&r->local, "/etc", "group");
    r->local.tracks_writers = r->settings.keeps_own_writes;
    if (!authors_start() && r->local.tracks_writers) {
        local_scan_note_blindness(
            &r->local, "fanotify names no processes on this machine");
    }
    runner_name_daemons(r);
}

/* Once the package manager has touched the share, that lasts until it ends. It
 * may itself be waiting for the start of a service that is held back. */
static bool awaits_packages(const struct main_loop *loop)
{
    const struct runner *r = loop->runner;
    return !r->has_old_files &&
           packages_are_changing(&r->records, r->settings.name) &&
           (loop->packaging_ns != 0 ||
            packages_interfere(&r->records, r->settings.name));
}

/* Takes the place of a round, and of the wait after it. */
static void sit_out_pause(struct main_loop *loop)
{
    struct runner *r = loop->runner;
    struct fault why;
    announce(loop);
    if (!loop->is_open) {
        (void)!open_share(loop, &why); /* the pause needs no cluster */
    }
    follow_local_files(loop);
    end_request(loop, false);
    report(loop, false);
    (void)runner_wait(r, job_now_ns() + PAUSE_NS, false);
}

void main_loop_run(struct runner *r)
{
    struct main_loop loop = {
        .runner = r, .is_returning = share_has_departed(r->settings.name)};
    watch_local_files(r);
    if (r->has_old_files) {
        hold_service_back(&r->settings);
    }
    /* Scripts expect the first copy to exist once the unit has started. */
    const bool has_joined = records_exist(&r->records) && !loop.is_returning;
    if (has_joined || systemctl_system_is_changing()) {
        announce(&loop);
    }
    /* An earlier release has shared the compiled files, and may have left
     * outdated ones. A failure returns with the next change. */
    (void)check_compile(&r->settings, NULL, NULL);
    check_prove(&r->settings);
    for (;;) {
        if (awaits_packages(&loop)) {
            loop.packaging_ns =
                loop.packaging_ns != 0 ? loop.packaging_ns : job_now_ns();
            announce(&loop);
            report(&loop, false);
            machine_sleep_ms(500);
            continue;
        }
        loop.packaging_ns = 0;
        take_request(&loop);
        loop.is_paused = r->world.memory.request == REQUEST_NONE &&
                         !loop.is_resetting && pause_file_exists(&r->records);
        if (loop.is_paused) {
            sit_out_pause(&loop);
        } else {
            await_event(&loop, conclude_round(&loop, run_round(&loop)));
        }
    }
}
