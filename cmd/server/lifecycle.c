/* One run of a server: the node, then its mounts, until a signal or a
 * failure ends it.
 *
 *   starting --> ready --> (checking --> checked) --> serving
 *      any of them --signal, reload, failure--> stopping --> (pausing) --> exit
 *
 *   the mounts:  waiting --> due --> served --no quorum at the start--> stale
 *
 * A start mounts at once, so that programs never find an empty directory.  A
 * reload, a waiting mount (restart.h) or an initial check first waits a few
 * seconds for the node.
 *
 * Everything happens on the loop's thread.  Callbacks only note what happened;
 * the steps are taken in the hook at the end of the turn, outside of the node's
 * and the filesystem's own calls.
 */

#include "cmd/server/lifecycle.h"

#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "cmd/common/progress.h"
#include "cmd/common/signals.h"
#include "cmd/common/state_dir.h"
#include "cmd/server/addresses.h"
#include "cmd/server/failure.h"
#include "cmd/server/fdstore.h"
#include "cmd/server/keeper_start.h"
#include "cmd/server/lifecycle_internal.h"
#include "cmd/server/log_files.h"
#include "cmd/server/mount_host.h"
#include "cmd/server/private_port.h"
#include "cmd/server/start_checks.h"
#include "lib/base/log_access.h"
#include "node/isolation.h"

/* Calls on the mounts block during a reload. Without a quorum no leader comes,
 * and after this time they are served as they were before the reload. */
#define LEADER_TIMEOUT_NS (5 * SECOND_NS)

/* --- callbacks: they note, and leave the rest to the hook --- */

static void node_is_ready(void *arg)
{
    server_advance(arg, READY);
}

static void node_has_failed(void *arg, enum status why,
                            const struct fault *fault)
{
    struct server *s = arg;
    log_error("the member has stopped: %s%s", fault->text,
              failure_advice(why, fault));
    /* Who was removed has done what it should: nobody shall start it again. */
    server_stop(s, why == ST_MEMBER_NOT_FOUND ? 0 : 1);
}

/* systemd restarts the server after neither exit status. */
static void was_refused(void *arg, enum status st, const char *why)
{
    log_error("%s", why);
    server_stop(arg, st == ST_EXISTS ? 2 : 0);
}

static void announce(const struct server *s)
{
    const struct server_options *o = s->options;
    notify_ready(s->notify);
    if (ftrylockfile(stdout) != 0) {
        return; /* the announcement before a failed reload is still blocked */
    }
    for (size_t i = 0; i < o->mounts_count; i++) {
        (void)printf("keelfs: mounted at %s\n", o->mounts[i]);
    }
    clients_announce(s->clients);
    (void)printf("keelfs: ready to serve client requests\n");
    funlockfile(stdout);
    log_flush_stdout();
}

static void checked(void *arg, enum status st, const struct fault *fault)
{
    struct server *s = arg;
    if (st != ST_OK) {
        log_error("the initial corruption check failed, so this member will "
                  "not serve clients: %s%s",
                  fault->text, failure_advice(st, fault));
        server_stop(s, 1);
        return;
    }
    log_info("the initial corruption check passed");
    server_advance(s, CHECKED);
}

static enum status open_clients(struct server *s, struct fault *reterr)
{
    return clients_open(s->loop, node_kv(s->node), node_admin(s->node),
                        node_auth(s->node), s->survey, s->enroll, s->options,
                        s->tls, &s->clients, reterr);
}

static void defragmented(struct kv_call *call)
{
    log_info("startup defragmentation finished: %s", status_text(call->status));
}

static void defragment(struct server *s)
{
    if (s->options->defragment_bytes > 0 &&
        node_unused_bytes(s->node) >= s->options->defragment_bytes) {
        s->defragment = (struct admin_defragment){.call.done = defragmented,
                                                  .keeps_format = true};
        admin_defragment(node_admin(s->node), &s->defragment);
    }
}

/* Mounts that the previous process had and the new settings do not name. */
static void detach_dropped(const struct server *s)
{
    for (size_t i = 0; i < s->mounted->count; i++) {
        const char *path = s->mounted->mounts[i].path;
        bool is_named = false;
        for (size_t j = 0; j < s->options->mounts_count; j++) {
            is_named |= strcmp(s->options->mounts[j], path) == 0;
        }
        if (!is_named) {
            restart_discard(&s->mounted->mounts[i]);
        }
    }
}

static void metrics(void *arg, struct buf *to)
{
    const struct server *s = arg;
    if (s->clients != NULL) {
        clients_metrics(s->clients, to);
    } else if (s->mounts != NULL) {
        mounts_metrics(s->mounts, to);
    }
}

static void warnings(void *arg, struct buf *to)
{
    const struct server *s = arg;
    if (s->node != NULL) {
        node_explain_isolation(s->node, to);
    }
    if (s->clients != NULL) {
        clients_warnings(s->clients, to);
    }
}

static void open_mounts(struct server *s)
{
    struct fault fault;
    s->fs_options.auth = node_auth(s->node);
    s->host = host_of(metrics, s);
    s->host.warnings = warnings;
    s->fs_options.host = &s->host;
    keeper_use_member(s->node, s->options);
    const enum status st =
        s->mounts != NULL
            ? mounts_serve(s->mounts, &fault)
            : mounts_open(s->loop, node_kv(s->node), s->options->mounts,
                          s->options->mounts_count, &s->fs_options, &s->mounts,
                          &fault);
    if (st != ST_OK) {
        log_error("%s", fault.text);
        server_stop(s, 1);
        return;
    }
    if (s->clients != NULL) {
        clients_show_mounts(s->clients, s->mounts);
    }
    s->mounting = MOUNTS_SERVED;
    int link = -1;
    if (handover_is_offered() && !handover_done(&link)) {
        (void)log_drain();
        _exit(1); /* a clean stop would unmount what the old process serves */
    }
    if (link >= 0) {
        fdstore_await(s->loop, link, mounts_are_stored(s->mounts));
    }
    detach_dropped(s);
    handover_fini(s->mounted);
}

static void leader_timed_out(void *arg)
{
    struct server *s = arg;
    if (s->mounting == MOUNTS_WAITING) {
        s->mounting = MOUNTS_DUE;
    }
}

static bool keeps_last_known(const struct server *s)
{
    return s->options->mounts_count > 0 &&
           fs_reads_without_quorum(&s->fs_options);
}

static bool is_stale(const struct server *s)
{
    struct kv_status now;
    kv_status(node_kv(s->node), &now);
    return now.unreachable_since_ns != 0 && now.has_last_known;
}

/* While the node is not ready. */
static void serve_early(struct server *s)
{
    const bool stale = keeps_last_known(s) && is_stale(s);
    if (s->mounting < MOUNTS_SERVED &&
        (stale || (s->mounting == MOUNTS_DUE && s->phase == STARTING))) {
        if (s->leader_timeout != NULL) {
            log_warn("the member is not ready yet, but the --mount directories "
                     "are being mounted anyway: file operations may fail until "
                     "the member is ready");
        }
        open_mounts(s);
    }
    if (s->mounting >= MOUNTS_SERVED && stale) {
        log_warn("no quorum can be reached: the mounts are read-only and show "
                 "the last known data, which may be stale");
        notify_stale(s->notify);
        s->mounting = MOUNTS_STALE;
    }
}

static void serve_all(struct server *s)
{
    struct fault fault;
    if (s->clients == NULL && open_clients(s, &fault) != ST_OK) {
        log_error("%s", fault.text);
        server_stop(s, 1);
        return;
    }
    if (s->mounting < MOUNTS_SERVED) {
        open_mounts(s);
    }
    if (s->mounting >= MOUNTS_SERVED) {
        clients_show_mounts(s->clients, s->mounts);
        server_advance(s, SERVING);
        announce(s);
        defragment(s);
    }
}

static bool turn_over(void *arg)
{
    struct server *s = arg;
    if (s->phase >= STOPPING &&
        (s->successor.pid != 0 || s->quiet_timeout != NULL)) {
        server_go_on_handing_over(s);
    } else if (s->phase >= STOPPING && s->patience != NULL &&
               !node_step_down(s->node) && clients_idle(s->clients)) {
        loop_stop(s->loop);
    }
    if ((s->phase == STARTING || s->phase == CHECKING) &&
        s->mounting != MOUNTS_STALE) {
        serve_early(s);
    }
    if (s->phase == READY &&
        !root_password_apply(s->root_password, node_is_ready, s)) {
        s->phase = STARTING;
    } else if (s->phase == READY && s->options->initial_check) {
        server_advance(s, CHECKING);
        s->check = initial_check_start(s->loop, node_admin(s->node),
                                       s->tls->asking, checked, s);
    } else if (s->phase == READY || s->phase == CHECKED) {
        serve_all(s);
    }
    return false;
}

/* --- start and end --- */

static enum status start_node(struct server *s, struct fault *reterr)
{
    struct node_options options;
    node_options_default(&options);
    server_options_to_node(s->options, &options);
    options.peer_tls =
        (struct peer_tls){.here = s->tls->peers,
                          .there = s->tls->connected,
                          .from_anywhere = s->options->tls.any_peer_address};
    options.keeps_last_known = keeps_last_known(s);
    options.taking_over = progress_moved;
    options.on_join_retry = notify_alive;
    options.marks_private_port = private_port_is_due(s->options);
    progress_begin("migrating from etcd", NULL);
    enum status st = node_start(s->loop, &options, node_is_ready,
                                node_has_failed, s, &s->node, reterr);
    progress_end();
    if (st != ST_OK) {
        s->node = NULL;
        return st;
    }
    if (options.force_new_cluster) {
        log_warn(
            "--force-new-cluster: this member is now a single-node cluster; "
            "remove the flag before the next start, and use 'keelfs member "
            "add' to grow the cluster again");
    }
    if (fdstore_is_possible()) {
        const struct restart_settings settings =
            start_restart_settings(s->options);
        restart_identity(&settings, &s->identity);
        s->fs_options.identity = buf_bytes(&s->identity);
    }
    struct enroll_options enrollment = server_options_to_enroll(s->options);
    /* Enrollment enables authentication only after the mounts have begun to
     * serve, and a restored store has its secrets by then. */
    s->fs_options.assumes_auth = enrollment.pki_dir[0] != '\0';
    enrollment.survey = s->survey = survey_new(s->loop, node_kv(s->node));
    const struct enroll_tls tls = server_tls_to_enroll(s->tls);
    st = enroll_start(s->loop, s->node, &enrollment, &tls, was_refused, s,
                      &s->enroll, reterr);
    if (st == ST_OK && s->mounted->count > 0) {
        s->fs_options.auth = node_auth(s->node);
        s->fs_options.host = &s->host; /* which knows its clients later */
        st = mounts_take(s->loop, node_kv(s->node), s->options->mounts,
                         s->options->mounts_count, &s->fs_options, s->mounted,
                         &s->mounts, reterr);
        const bool were_stale = st == ST_OK && mounts_were_stale(s->mounts);
        if (s->is_reload || were_stale) {
            node_note_reload(s->node, were_stale);
        }
    }
    if (st == ST_OK && s->enroll == NULL) { /* which enables authentication */
        st = root_password_new(s->loop, s->node, &s->root_password, reterr);
    }
    if (st == ST_OK && !s->options->initial_check && s->root_password == NULL) {
        if (!s->is_reload &&
            (s->mounts == NULL || mounts_alive(s->mounts) == 0)) {
            s->mounting = MOUNTS_DUE;
        }
        st = open_clients(s, reterr);
    }
    if (st != ST_OK) {
        return st;
    }
    state_dir_use(options.data_dir);
    log_info("member '%s' started with its data in '%s'; waiting for a leader",
             options.name, options.data_dir);
    return ST_OK;
}

static void finish(struct server *s)
{
    initial_check_free(s->check);
    clients_close(s->clients);
    mounts_free(s->mounts);
    signals_unwatch();
    notify_free(s->notify);
    enroll_stop(s->enroll);
    survey_stop(s->survey);
    node_stop(s->node);
    root_password_free(s->root_password);
    survey_free(s->survey);
    enroll_free(s->enroll);
    clients_free(s->clients);
    server_forget_successor(s);
    expiry_log_free(s->expiry_log);
    loop_timer_free(s->leader_timeout);
    loop_timer_free(s->patience);
    loop_timer_free(s->quiet_timeout);
    fdstore_cancel();
    buf_fini(&s->identity);
    loop_hook_remove(&s->hook);
    loop_free(s->loop);
}

int lifecycle_run(const struct server_options *given,
                  const struct fs_options *fs_options, struct server_tls *tls,
                  bool is_reload, struct handover *mounted,
                  struct successor *ret_successor)
{
    struct server_options o = *given;
    if (is_reload) { /* these apply to a start only */
        o.force_new_cluster = false;
        o.initial_check = false;
    }
    struct server s = {.options = &o,
                       .fs_options = *fs_options,
                       .tls = tls,
                       .is_reload = is_reload,
                       .mounted = mounted};
    struct fault fault;
    const struct loop_options loop_options = {.spin_us = o.spin_us};
    if (log_files_start(&fault) != ST_OK ||
        loop_new(&loop_options, &s.loop, &fault) != ST_OK) {
        log_error("cannot start: %s", fault.text);
        return 1;
    }
    addresses_allow_waiting(s.loop, &o);
    s.expiry_log =
        expiry_log_new(s.loop, server_tls_expiry(tls), EXPIRY_MEMBER_CHECK_NS);
    s.notify = notify_new(s.loop);
    enum status st = start_node(&s, &fault);
    /* Behind the others': what they note is seen in the same round. */
    s.hook = (struct loop_hook){.run = turn_over, .arg = &s};
    loop_hook_add(s.loop, &s.hook);
    if (st == ST_OK) {
        /* Not before: until the loop runs, a signal simply ends the process,
         * which harms nothing. */
        st = signals_watch(s.loop, server_signalled, &s, mounts_detach, &fault);
    }
    if (st == ST_OK) {
        signals_keep(SIGUSR2);
    }
    if (st == ST_OK && s.mounting == MOUNTS_WAITING) {
        s.leader_timeout = loop_timer_new(s.loop, leader_timed_out, &s);
        loop_timer_at(s.leader_timeout, loop_now_ns() + LEADER_TIMEOUT_NS);
    }
    if (st != ST_OK) {
        if (s.node == NULL) {
            failure_log_start(&o, st, &fault);
        } else {
            log_error("%s", fault.text);
        }
        /* systemd does not retry after 2. A retry would force the new cluster
         * as soon as the others are unreachable for a moment. */
        s.exit_status = o.force_new_cluster && st == ST_EXISTS ? 2 : 1;
        if (s.node == NULL && st == ST_MEMBER_NOT_FOUND) {
            /* systemd retries after 0 if the service was never ready. */
            s.exit_status = getenv("NOTIFY_SOCKET") != NULL ? 2 : 0;
        }
    } else {
        loop_run(s.loop);
    }
    if (s.exit_status == 0 && s.successor.pid == 0 && s.quiet_timeout == NULL) {
        mounts_finish(s.mounts);
    }
    log_files_stop();
    const bool mounts_stay = s.quiet_timeout != NULL;
    const bool is_quiet =
        s.phase == PAUSING && (s.successor.pid != 0 || mounts_stay) &&
        s.exit_status == 0 && mounts_pause(s.mounts) == FS_QUIET;
    const bool hands_over = is_quiet && s.successor.pid != 0;
    if (s.mounts != NULL) {
        keeper_use_member(s.node, &o);
    }
    if (is_quiet && !hands_over) {
        mounts_bridge_locks(s.mounts);
    }
    if (is_quiet && mounts_hand_over(s.mounts, mounted, &fault) != ST_OK) {
        log_error("%s", fault.text);
    }
    if (!hands_over && s.successor.pid != 0) {
        handover_cancel(&s.successor);
    }
    if ((mounts_stay || s.exit_status != 0) && mounts_are_stored(s.mounts)) {
        if (access_log_is_on) {
            clients_close(s.clients); /* records the calls in progress */
            access_log_stop();
        }
        node_record_stop(s.node);
        mounts_abandon(s.mounts, s.exit_status);
    }
    /* systemd has been told of the stop, and restarts the service itself. */
    if (s.node != NULL && node_must_migrate(s.node) &&
        getenv("NOTIFY_SOCKET") == NULL && !handover_is_offered() &&
        !signals_came()) {
        s.exit_status = START_AGAIN;
    }
    finish(&s);
    if (hands_over) {
        *ret_successor = s.successor;
    } else if (st == ST_OK) {
        log_info("stopped");
    }
    return s.exit_status;
}
