#include "cmd/share/service/reload.h"

#include <fnmatch.h>
#include <signal.h>

#include "cmd/common/job.h"
#include "cmd/ctl/message.h"
#include "cmd/share/service/unit_files.h"
#include "lib/base/text.h"

#define BLAME_NS (10 * SECOND_NS)
#define LOOK_NS  (500 * MS_NS)
/* Twice systemd's default timeout, for a stop and a start. */
#define TIMEOUT_NS (180 * SECOND_NS)
/* For so long after its start, a daemon may not be ready for a reload. */
#define STARTUP_NS (30 * SECOND_NS)

/* A job that happens to run does not show whether its files are good. */
static bool can_survive(const struct unit *unit, enum daemon_state state)
{
    const bool ends =
        unit->type == UNIT_TYPE_ONESHOT && !unit->remains_after_exit;
    return !ends && (state == DAEMON_RUNNING || state == DAEMON_CHANGING);
}

bool reload_restarts(const struct reload *r)
{
    return r->settings->restarts || fields_has(r->state, "reload", "ends");
}

bool reload_survey(const struct reload *r, struct facts *ret)
{
    scoped_arena arena = {0};
    scoped_buf runs = {0};
    struct units daemons;
    if (!daemons_read(&arena, r->settings->units, &daemons)) {
        return false;
    }
    daemons_record_sockets(&daemons, r->state);
    unit_files_find(&daemons, r->ledger, &ret->unit_files);
    ret->service = SERVICE_MISSING;
    ret->restarts = reload_restarts(r);
    for (size_t i = 0; i < daemons.count; i++) {
        const struct unit *unit = &daemons.all[i];
        const enum daemon_state state = daemon_state_of(unit, r->state);
        enum service_state own =
            unit->load == LOAD_NOT_FOUND ? SERVICE_MISSING : SERVICE_OFF;
        if (can_survive(unit, state)) {
            own = SERVICE_RUNNING;
            ret->restarts |= unit->cannot_reload;
        } else if (daemon_gets_started(unit, r->state)) {
            own = SERVICE_DOWN;
        }
        const bool has_returned =
            state == DAEMON_RUNNING && unit->restarts == 0;
        if (has_returned || state == DAEMON_OFF) {
            daemon_forget_end(unit, r->state);
        }
        ret->service = own < ret->service ? own : ret->service;
        if (has_returned) {
            write_svarint(&runs, unit->reload_has_failed
                                     ? unit->inactive_exit_us
                                     : unit->state_change_us);
        }
    }
    if (ret->service == SERVICE_MISSING &&
        daemons_have_template(r->settings->units)) {
        ret->service = SERVICE_OFF;
    }
    ret->run = runs.size > 0 ? hash_of(buf_bytes(&runs)) : 0;
    return true;
}

/* --- reloading --- */

static void pause_briefly(void *arg)
{
    struct reload *r = arg;
    (void)r->pause(r->arg, job_now_ns() + 10 * MS_NS);
}

static int run_systemctl(struct reload *r, const char *verb,
                         const struct buf *units, int64_t deadline_ns)
{
    const struct systemctl call = {.words = SYSTEMCTL_WORDS(verb),
                                   .units = units,
                                   .await = {.deadline_ns = deadline_ns,
                                             .pause = pause_briefly,
                                             .arg = r}};
    return units->size > 0 ? systemctl_run(&call) : 0;
}

/* A daemon keeps running if its unit is rejected, so it must be asked for. */
enum outcome reload_unit_files(struct reload *r)
{
    scoped_arena arena = {0};
    struct units daemons;
    const struct systemctl call = {
        .words = SYSTEMCTL_WORDS("daemon-reload"),
        .await = {.deadline_ns = job_now_ns() + TIMEOUT_NS,
                  .pause = pause_briefly,
                  .arg = r}};
    if (systemctl_run(&call) != 0 ||
        !daemons_read(&arena, r->settings->units, &daemons)) {
        return OUTCOME_TIMED_OUT;
    }
    for (size_t i = 0; i < daemons.count; i++) {
        const struct unit *unit = &daemons.all[i];
        const bool runs_without_unit =
            unit->load != LOAD_LOADED && !unit_is_inactive(unit);
        if (unit->load == LOAD_BAD_SETTING || runs_without_unit) {
            ctl_warn("systemd cannot load %s: see 'systemctl status %s'",
                     unit->id, unit->id);
            return OUTCOME_RELOAD_FAILED;
        }
    }
    return OUTCOME_NONE;
}

/* systemd calls most daemons active before they listen. */
static bool may_be_starting(const struct unit *unit)
{
    const int64_t up_us = units_clock_us() - unit->active_enter_us;
    return unit->active == SYSTEMD_ACTIVATING || unit_is_inactive(unit) ||
           (unit->active_enter_us != 0 && up_us < STARTUP_NS / US_NS);
}

/* Sorts the daemons into those to reload and those to start. One that is down
 * must come back only if a change has stopped it, or if nothing else runs. */
static bool choose_daemons(struct reload *r, struct buf *running,
                           struct buf *down)
{
    scoped_buf watched = {0};
    arena_clear(&r->arena);
    r->may_be_early = false;
    if (!daemons_read(&r->arena, r->settings->units, &r->before)) {
        return false;
    }
    daemons_record_sockets(&r->before, r->state);
    for (size_t i = 0; i < r->before.count; i++) {
        const struct unit *unit = &r->before.all[i];
        const enum daemon_state state = daemon_state_of(unit, r->state);
        const bool is_down = daemon_gets_started(unit, r->state);
        if (is_down) {
            daemons_add(down, unit);
        } else if (can_survive(unit, state)) {
            daemons_add(running, unit);
            r->may_be_early |= !unit->cannot_reload && may_be_starting(unit);
        }
        if (is_down ? unit_list_has(&r->watched, unit->id)
                    : can_survive(unit, state)) {
            daemons_add(&watched, unit);
        }
    }
    buf_clear(&r->watched);
    buf_append(&r->watched, buf_bytes(watched.size > 0 ? &watched : down));
    return true;
}

/* A restart also counts toward the start limits of the daemons' sockets, and of
 * the units that depend on the daemons. Of those that have failed, only a
 * socket returns, because it fails along with its service. */
static void prepare_related(struct reload *r, const struct buf *daemons,
                            int64_t deadline_ns)
{
    scoped_arena arena = {0};
    scoped_buf names = {0}, limited = {0}, failed = {0};
    struct units related;
    for (size_t i = 0; i < r->before.count; i++) {
        const struct unit *unit = &r->before.all[i];
        if (unit_list_has(daemons, unit->id)) {
            buf_append(&names, buf_bytes(&unit->triggered_by));
            buf_append(&names, buf_bytes(&unit->consists_of));
            buf_append(&names, buf_bytes(&unit->required_by));
            buf_append(&names, buf_bytes(&unit->bound_by));
        }
    }
    (void)units_read(&arena, &names, &related);
    for (size_t i = 0; i < related.count; i++) {
        const struct unit *unit = &related.all[i];
        const bool is_socket = fnmatch("*.socket", unit->id, 0) == 0;
        if (is_socket || unit->active == SYSTEMD_ACTIVE) {
            daemons_add(&limited, unit);
        }
        if (is_socket && unit->active == SYSTEMD_FAILED && !unit->is_disabled) {
            daemons_add(&failed, unit);
        }
    }
    (void)run_systemctl(r, "reset-failed", &limited, deadline_ns);
    (void)run_systemctl(r, "start", &failed, deadline_ns);
}

static void start_daemons(struct reload *r, const struct buf *down,
                          int64_t deadline_ns)
{
    (void)run_systemctl(r, "reset-failed", down, deadline_ns);
    prepare_related(r, down, deadline_ns);
    (void)run_systemctl(r, "restart", down, deadline_ns);
}

/* Users add drop-ins to keelfs-reload@, so every reload goes through it.
 * reset-failed also clears the start limit, and the count of restarts. */
static enum outcome give_files(struct reload *r, bool restarts)
{
    scoped_buf running = {0}, down = {0}, own = {0};
    const int64_t deadline_ns = job_now_ns() + TIMEOUT_NS;
    (void)reload_observe(r); /* the last reload may have ended a daemon */
    if (!choose_daemons(r, &running, &down)) {
        return OUTCOME_TIMED_OUT;
    }
    (void)run_systemctl(r, "reset-failed", &running, deadline_ns);
    r->last->began_ns = job_now_ns();
    r->last->has_restarted = restarts || down.size > 0;
    for (size_t i = 0; i < r->before.count; i++) {
        r->last->has_restarted |= r->before.all[i].cannot_reload;
    }
    if (r->last->has_restarted) {
        prepare_related(r, &running, deadline_ns);
    }
    buf_printf(&own, "keelfs-reload@%s.service", r->settings->name);
    buf_append_byte(&own, 0);
    const int status = run_systemctl(r, "start", &own, deadline_ns);
    if (status == 0) {
        start_daemons(r, &down, deadline_ns);
    }
    r->last->ended_ns = job_now_ns();
    r->blamed_ns = r->last->ended_ns + BLAME_NS;
    if (r->last->ended_ns >= deadline_ns) {
        return OUTCOME_TIMED_OUT;
    }
    return status == 0 ? OUTCOME_TRYING : OUTCOME_RELOAD_FAILED;
}

/* --- watching --- */

/* Some daemons reload by exiting, and leave their start to systemd. So one
 * automatic restart is no failure, if the daemon then stays up. */
static enum daemon_state state_after_reload(const struct unit *unit,
                                            const struct buf *shared)
{
    const enum daemon_state state = daemon_state_of(unit, shared);
    const int64_t restarts = unit->restarts;
    const int64_t up_us = units_clock_us() - unit->active_enter_us;
    if (state != DAEMON_OFF && restarts > 1) {
        return DAEMON_DOWN;
    }
    /* An election stops a daemon that has failed, but also for a handover. */
    if (state == DAEMON_OFF && daemon_has_failed_as_leader("", unit)) {
        return DAEMON_DOWN;
    }
    const bool is_unproven =
        state == DAEMON_RUNNING && restarts == 1 && up_us < SECOND_NS / 1000;
    return is_unproven ? DAEMON_CHANGING : state;
}

/* The unit reloads with a signal that its daemon does not handle. */
static bool has_died_of_reload(const struct unit *unit)
{
    const int64_t number = unit->main_status;
    return unit_is_inactive(unit) && unit->main_code == CLD_KILLED &&
           (number == SIGHUP || number == SIGUSR1 || number == SIGUSR2);
}

enum outcome reload_observe(struct reload *r)
{
    scoped_arena arena = {0};
    struct units now;
    size_t counts[DAEMON_OFF + 1] = {0};
    if (r->watched.size == 0 || r->blamed_ns == 0) {
        return OUTCOME_NONE;
    }
    if (!units_read(&arena, &r->watched, &now)) {
        return OUTCOME_TRYING;
    }
    daemons_record_sockets(&now, r->state);
    for (size_t i = 0; i < now.count; i++) {
        const struct unit *unit = &now.all[i];
        const struct unit *before = units_find(&r->before, unit->id);
        if (job_now_ns() <= r->blamed_ns) {
            daemon_record_end(before != NULL ? before : unit, unit, r->state);
            if (!r->last->has_restarted && has_died_of_reload(unit)) {
                fields_set(r->state, "reload", "ends");
            }
        }
        counts[state_after_reload(unit, r->state)]++;
    }
    if (counts[DAEMON_DOWN] > 0) {
        /* After `reset-failed`, it would look like such an exit. */
        r->blamed_ns = 0;
        return OUTCOME_STOPPED;
    }
    if (counts[DAEMON_CHANGING] > 0) {
        return OUTCOME_TRYING;
    }
    return counts[DAEMON_RUNNING] > 0 ? OUTCOME_GOOD : OUTCOME_NONE;
}

/* People restart a service right after an edit, so a stop ends nothing. */
static enum outcome watch(struct reload *r, struct load_request request)
{
    const int64_t began_ns = job_now_ns();
    for (int64_t end_ns = began_ns + request.grace_ns;;) {
        const enum outcome now = reload_observe(r);
        const int64_t now_ns = job_now_ns();
        if (now == OUTCOME_TRYING && now_ns - began_ns >= TIMEOUT_NS) {
            return OUTCOME_TIMED_OUT;
        }
        if (now == OUTCOME_TRYING) {
            end_ns = now_ns + LOOK_NS + request.grace_ns;
            r->blamed_ns = now_ns + BLAME_NS;
        } else if (now == OUTCOME_STOPPED || now_ns >= end_ns ||
                   r->watched.size == 0) {
            return now;
        }
        const int64_t next_ns = now_ns + LOOK_NS;
        if (r->pause(r->arg, next_ns < end_ns ? next_ns : end_ns) &&
            request.may_abandon && r->has_changed(r->arg)) {
            return OUTCOME_TRYING;
        }
    }
}

/* Returns false if the request is abandoned meanwhile. */
static bool pause_for(struct reload *r, struct load_request request,
                      int64_t pause_ns)
{
    const int64_t end_ns = job_now_ns() + pause_ns;
    while (job_now_ns() < end_ns) {
        if (r->pause(r->arg, end_ns) && request.may_abandon &&
            r->has_changed(r->arg)) {
            return false;
        }
    }
    return true;
}

/* A reload that fails soon after a daemon's start says nothing about the files.
 * Nor does one that systemd cancels or refuses, because it shuts down. */
static bool may_pass_later(const struct reload *r, struct load_request request)
{
    return (r->may_be_early && !request.restarts) ||
           systemctl_system_is_changing();
}

static enum outcome give_and_watch(struct reload *r,
                                   struct load_request request)
{
    for (int64_t pause_ns = SECOND_NS;; pause_ns *= 2) {
        const enum outcome outcome = give_files(r, request.restarts);
        if (outcome == OUTCOME_TRYING) {
            return watch(r, request);
        }
        if (reload_observe(r) == OUTCOME_STOPPED) {
            return OUTCOME_STOPPED;
        }
        if (outcome != OUTCOME_RELOAD_FAILED || pause_ns > STARTUP_NS ||
            !may_pass_later(r, request)) {
            return outcome;
        }
        ctl_note("the service may not have been ready for its reload, so that "
                 "is repeated");
        if (!pause_for(r, request, pause_ns)) {
            return OUTCOME_TRYING;
        }
    }
}

static bool has_socket(const struct unit *unit)
{
    bool has = false;
    registry_each (name, &unit->triggered_by) {
        has |= fnmatch("*.socket", name, 0) == 0;
    }
    return has;
}

/* Some daemons end at a reload whatever their files say: one that does not
 * handle the signal, or Debian 12's sshd, which cannot bind the port of its
 * socket again. So before the files are blamed, those that have ended are
 * started once, if that may be the cause or a check has passed the files. The
 * other daemons are left alone, because they may not survive a restart. */
static enum outcome start_again(struct reload *r, struct load_request request)
{
    scoped_arena arena = {0};
    scoped_buf down = {0};
    struct units now;
    bool may_help = units_read(&arena, &r->watched, &now);
    bool had_socket = false;
    for (size_t i = 0; i < now.count; i++) {
        const struct unit *unit = &now.all[i];
        if (state_after_reload(unit, r->state) == DAEMON_DOWN) {
            const bool may_be_good = reload_restarts(r) || has_socket(unit) ||
                                     r->settings->check[0] != '\0';
            may_help &= may_be_good && daemon_gets_started(unit, r->state);
            had_socket |= has_socket(unit);
            daemons_add(&down, unit);
        }
    }
    if (!may_help || down.size == 0) {
        return OUTCOME_STOPPED;
    }
    ctl_note("its reload has ended the service, so it is started again");
    *r->last =
        (struct last_reload){.began_ns = job_now_ns(), .has_restarted = true};
    start_daemons(r, &down, r->last->began_ns + TIMEOUT_NS);
    r->last->ended_ns = job_now_ns();
    r->blamed_ns = r->last->ended_ns + BLAME_NS;
    const enum outcome outcome = watch(r, request);
    if (outcome == OUTCOME_GOOD && had_socket) {
        fields_set(r->state, "reload", "ends");
    }
    return outcome == OUTCOME_NONE ? OUTCOME_STOPPED : outcome;
}

enum outcome reload_run(struct reload *r, struct load_request request)
{
    const enum outcome outcome = give_and_watch(r, request);
    return outcome == OUTCOME_STOPPED && !r->last->has_restarted
               ? start_again(r, request)
               : outcome;
}
