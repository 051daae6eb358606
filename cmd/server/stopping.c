/* Ends a server's run, for a signal, a failure or a reload. */

#include <signal.h>
#include <string.h>

#include "cmd/server/lifecycle_internal.h"
#include "cmd/server/restart.h"
#include "lib/base/log.h"

void server_advance(struct server *s, enum phase to)
{
    s->phase = to > s->phase ? to : s->phase;
}

static void begin_stopping(struct server *s)
{
    server_advance(s, STOPPING);
    if (!handover_is_offered()) { /* or the service goes on in the old process
                                   */
        notify_stopping(s->notify);
    }
}

void server_stop(struct server *s, int exit_status)
{
    begin_stopping(s);
    if (exit_status > s->exit_status) {
        s->exit_status = exit_status;
    }
    loop_stop(s->loop);
}

static void patience_is_over(void *arg)
{
    struct server *s = arg;
    loop_stop(s->loop);
}

/* Clients are told to go elsewhere, and those that wait for an answer get it,
 * as long as that takes no longer than this. */
#define PATIENCE_NS (INT64_C(1000) * 1000000)

/* A leader gets this much more, to transfer its leadership. */
#define TRANSFER_NS SECOND_NS

/* In a stop, responses that are crossing a slow link get this long in all. A
 * full socket holds 4 MiB, which take 3.4 s at 10 Mbit/s. A reload or a sole
 * voter does not wait for them, because all other clients are waiting for the
 * closed port. */
#define DELIVERY_NS      (5 * SECOND_NS)
#define DELIVERY_POLL_NS (SECOND_NS / 20)

/* A lone leader waits this long for a connected member to catch up and take
 * over, because otherwise the cluster is down until this member is back.
 * systemd waits 90 s for a stop. */
#define PARTNER_S 30

static bool has_other_voter(const struct server *s)
{
    struct kv_status now;
    kv_status(node_kv(s->node), &now);
    for (size_t i = 0; i < now.members_count; i++) {
        if (!now.members[i].is_self && !now.members[i].is_learner) {
            return true;
        }
    }
    return false;
}

static void end_drain(void *arg)
{
    struct server *s = arg;
    const bool reloads = s->successor.pid != 0;
    const bool may_wait = !reloads && has_other_voter(s);
    const int64_t waited_ns = loop_now_ns() - s->drain_ns;
    const bool is_handing_over = s->awaits_partner &&
                                 waited_ns < PARTNER_S * SECOND_NS &&
                                 node_step_down(s->node);
    if (is_handing_over ||
        (may_wait && waited_ns < DELIVERY_NS && clients_receive(s->clients))) {
        loop_timer_at(s->patience, loop_now_ns() + DELIVERY_POLL_NS);
    } else if (reloads || s->quiet_timeout != NULL) {
        server_advance(s, PAUSING);
    } else {
        loop_stop(s->loop);
    }
}

static void begin_drain(struct server *s)
{
    clients_drain(s->clients);
    s->drain_ns = loop_now_ns();
    s->patience = loop_timer_new(s->loop, end_drain, s);
}

static void stop_gently(struct server *s)
{
    struct witness_status witness;
    node_witness_status(s->node, &witness);
    const bool restarts = s->quiet_timeout != NULL;
    s->awaits_partner = witness.leads_alone && !restarts;
    if (s->awaits_partner) {
        log_warn("this member works alone; unless the other member is "
                 "connected and takes over within %d s, the cluster is down "
                 "until this member is back",
                 PARTNER_S);
    }
    begin_stopping(s);
    begin_drain(s);
    loop_timer_at(s->patience, loop_now_ns() + PATIENCE_NS +
                                   (node_step_down(s->node) ? TRANSFER_NS : 0));
}

/* --- another process goes on --- */

void server_forget_successor(struct server *s)
{
    loop_poll_stop(s->speaks);
    s->speaks = NULL;
    loop_timer_free(s->successor_timeout);
    s->successor_timeout = NULL;
}

static void successor_timed_out(void *arg)
{
    struct server *s = arg;
    log_error("reload failed: the new process was not ready within %d s and "
              "was killed; the old server process keeps running",
              HANDOVER_TIMEOUT_S);
    server_forget_successor(s);
    handover_cancel(&s->successor);
}

static void successor_speaks(void *arg, int fd)
{
    struct server *s = arg;
    (void)fd;
    server_forget_successor(s);
    if (s->phase >= STOPPING) {
        handover_cancel(&s->successor);
        return;
    }
    if (!handover_is_wanted(&s->successor)) {
        log_error("reload failed: the new process exited before it was ready; "
                  "the old server process keeps running");
        return;
    }
    log_info("reload complete: the new process %ld goes on with the mounts, "
             "and the old server process exits",
             (long)s->successor.pid);
    server_advance(s, STOPPING);
    begin_drain(s);
    loop_timer_at(s->patience, loop_now_ns() + PATIENCE_NS);
}

static enum status start_successor(struct server *s, struct fault *reterr)
{
    struct buf others = {.size = 0};
    node_write_others(s->node, &others);
    const enum status st =
        handover_begin((const char *)others.data, node_peer_urls(s->node),
                       s->options->listen_peer_urls, &s->successor, reterr);
    buf_fini(&others);
    return st;
}

/* A new process has to be elected, which a lone leader needs the witness for.
 */
static bool would_lose_quorum(const struct server *s)
{
    struct witness_status witness;
    node_witness_status(s->node, &witness);
    return witness.leads_alone && (witness.contact != WITNESS_CONTACT_OK ||
                                   witness.verdict != RAFT_WITNESS_GRANTED);
}

static void begin_to_hand_over(struct server *s)
{
    struct fault why;
    /* A reload would skip the initial check. */
    const bool has_started =
        s->phase == SERVING || (s->mounting == MOUNTS_SERVED && s->is_reload) ||
        (s->mounting == MOUNTS_STALE && !s->options->initial_check);
    if (!has_started || s->phase >= STOPPING || s->successor.pid != 0) {
        log_warn("SIGUSR2 ignored: the server cannot reload while it is "
                 "starting, stopping or already reloading; retry later");
    } else if (mounts_trouble(s->mounts) != NULL) {
        log_error("reload refused, because a new process would not be able to "
                  "serve the mounts: %s",
                  mounts_trouble(s->mounts));
    } else if (would_lose_quorum(s)) {
        log_error("reload refused, because this member works alone, and the "
                  "witness would not elect a new process: see 'keelfs status'");
    } else if (start_successor(s, &why) != ST_OK) {
        log_error("reload failed: %s", why.text);
        s->successor.pid = 0;
    } else {
        s->speaks =
            loop_poll_start(s->loop, s->successor.fd, successor_speaks, s);
        s->successor_timeout = loop_timer_new(s->loop, successor_timed_out, s);
        loop_timer_at(s->successor_timeout,
                      loop_now_ns() + HANDOVER_TIMEOUT_S * SECOND_NS);
        log_info("SIGUSR2: reloading the server. A reload keeps the original "
                 "command line and environment: to apply edits to "
                 "/etc/default/keelfs, restart the server instead");
    }
}

void server_go_on_handing_over(struct server *s)
{
    if (s->phase == STOPPING && !node_step_down(s->node) &&
        clients_idle(s->clients)) {
        server_advance(s, PAUSING);
    }
    if (s->phase == PAUSING && mounts_pause(s->mounts) == FS_QUIET) {
        loop_stop(s->loop);
    }
}

void server_signalled(void *arg, int signal)
{
    struct server *s = arg;
    if (signal == SIGUSR2) {
        begin_to_hand_over(s);
        return;
    }
    if (signal == SIGTERM && mounts_are_stored(s->mounts)) {
        s->quiet_timeout = loop_timer_new(s->loop, patience_is_over, s);
        loop_timer_at(s->quiet_timeout, loop_now_ns() + RESTART_QUIET_NS);
    }
    log_info("SIG%s: %sstopping (send the signal again to exit immediately)",
             sigabbrev_np(signal),
             s->quiet_timeout != NULL ? "" : "unmounting and ");
    if (s->successor.pid != 0) {
        server_forget_successor(s);
        handover_cancel(&s->successor);
        if (s->phase >= STOPPING &&
            s->quiet_timeout == NULL) { /* clients know */
            loop_stop(s->loop);
        }
    }
    if (s->phase < STOPPING) {
        stop_gently(s);
    }
}
