/* The command of keelfs-reload@NAME, which reloads the running daemons. */

#include "cmd/ctl/message.h"
#include "cmd/local/local_machine.h"
#include "cmd/share/service/reload.h"
#include "cmd/share/state.h"
#include "lib/base/text.h"

#define POLL_MS 200

/* Returns false while a daemon is starting, because it would ignore a reload.
 */
static bool choose_running(const struct units *daemons, const struct buf *state,
                           struct buf *ret, struct buf *ret_down)
{
    bool is_starting = false;
    buf_clear(ret);
    buf_clear(ret_down);
    for (size_t i = 0; i < daemons->count; i++) {
        const struct unit *unit = &daemons->all[i];
        const bool is_active =
            unit->active == SYSTEMD_ACTIVE || unit->active == SYSTEMD_RELOADING;
        const bool gets_started = daemon_gets_started(unit, state);
        if (is_active && !gets_started) {
            daemons_add(ret, unit);
        }
        if (gets_started) {
            daemons_add(ret_down, unit);
        }
        is_starting |= unit->active == SYSTEMD_ACTIVATING && unit->has_job;
    }
    return !is_starting;
}

/* A group with a command of its own knows best how its parts are reloaded. */
static void choose_group(const char *name, struct buf *ret)
{
    scoped_arena arena = {0};
    const struct unit *unit = unit_read_one(&arena, name);
    if (unit != NULL && unit_is_group(unit) && unit->has_reload_command &&
        unit->active == SYSTEMD_ACTIVE) {
        daemons_add(ret, unit);
    }
}

/* The group's command may need a part that is down, and would then fail after
 * every correction. It may also be a check, so running parts get the change
 * only through it: a restart must not spread to the units that require the
 * part. `start` alone would skip a dead part that is "active (exited)". */
static int reload_group(const struct buf *group, const struct buf *down)
{
    const int status = systemctl_run(&(struct systemctl){
        .words = SYSTEMCTL_WORDS("reload"), .units = group});
    if (status == 0 || down->size == 0) {
        return status;
    }
    (void)systemctl_run(&(struct systemctl){
        .words = SYSTEMCTL_WORDS("reset-failed"), .units = down});
    (void)systemctl_run(&(struct systemctl){
        .words =
            SYSTEMCTL_WORDS("try-restart", "--job-mode=ignore-requirements"),
        .units = down});
    (void)systemctl_run(
        &(struct systemctl){.words = SYSTEMCTL_WORDS("start"), .units = down});
    return systemctl_run(&(struct systemctl){.words = SYSTEMCTL_WORDS("reload"),
                                             .units = group});
}

int reload_daemons(const char *name)
{
    scoped_buf state = {0}, own = {0}, running = {0}, down = {0}, group = {0};
    share_state_read(share_machine_root(), name, SHARE_STATE, &state);
    buf_printf(&own, "%s.service", name);
    const char *names = fields_get(&state, "units");
    if (names[0] == '\0') {
        ctl_fail(CTL_ERROR, "keelfs-share@%s does not run", name);
    }
    for (;; machine_sleep_ms(POLL_MS)) {
        scoped_arena arena = {0};
        struct units daemons;
        if (!daemons_read(&arena, names, &daemons)) {
            ctl_fail(CTL_ERROR, "cannot ask systemd about %s", names);
        }
        if (choose_running(&daemons, &state, &running, &down)) {
            break;
        }
    }
    const bool restarts = fields_has(&state, "restart", "yes");
    if (!restarts && strcmp(names, buf_text(&own)) == 0) {
        choose_group(names, &group);
    }
    if (group.size > 0) {
        return reload_group(&group, &down);
    }
    if (running.size == 0) {
        return 0;
    }
    return systemctl_run(&(struct systemctl){
        .words = restarts ? SYSTEMCTL_WORDS("try-restart")
                          : SYSTEMCTL_WORDS("try-reload-or-restart"),
        .units = &running});
}
