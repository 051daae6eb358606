#include "cmd/share/daemons.h"

#include "lib/base/text.h"
#include "lib/pki/fields.h"

/* The unit of an init script stays active when its last process has ended. */
static bool has_no_process(const struct unit *unit)
{
    return unit->active == SYSTEMD_INACTIVE || unit->sub == SUB_EXITED;
}

static bool has_recorded_run(const struct buf *state, const struct unit *unit)
{
    return !fields_has(state, unit->id, "") &&
           fields_number(state, unit->id) == unit->inactive_exit_us;
}

static const char *socket_field(const struct unit *unit, struct buf *ret)
{
    buf_printf(ret, "socket/%s", unit->id);
    return buf_text(ret);
}

static bool has_exhausted_its_socket(const struct unit *unit)
{
    scoped_arena arena = {0};
    struct units triggers;
    bool has = false;
    if (unit->active != SYSTEMD_INACTIVE || unit->triggered_by.size == 0) {
        return false;
    }
    (void)units_read(&arena, &unit->triggered_by, &triggers);
    for (size_t i = 0; i < triggers.count; i++) {
        const struct unit *trigger = &triggers.all[i];
        has |= trigger->active == SYSTEMD_FAILED &&
               strcmp(trigger->result, "start-limit-hit") == 0 &&
               trigger->state_change_us >= unit->inactive_exit_us;
    }
    return has;
}

void daemons_record_sockets(const struct units *daemons, struct buf *state)
{
    for (size_t i = 0; i < daemons->count; i++) {
        scoped_buf name = {0};
        const char *field = socket_field(&daemons->all[i], &name);
        const char *value =
            has_exhausted_its_socket(&daemons->all[i]) ? "failed" : "";
        if (!fields_has(state, field, value)) {
            fields_set(state, field, value);
        }
    }
}

enum daemon_state daemon_state_of(const struct unit *unit,
                                  const struct buf *state)
{
    scoped_buf field = {0};
    const enum unit_state own = unit_state_of(unit);
    const bool is_recorded = has_recorded_run(state, unit);
    if (own == UNIT_FAILED || own == UNIT_RESTARTING) {
        return is_recorded || !unit_is_job(unit) ? DAEMON_DOWN : DAEMON_OFF;
    }
    if (unit->has_job || own == UNIT_STARTING ||
        unit->active == SYSTEMD_RELOADING ||
        unit->active == SYSTEMD_DEACTIVATING) {
        return DAEMON_CHANGING;
    }
    const bool has_lost_its_socket =
        unit->active == SYSTEMD_INACTIVE &&
        fields_has(state, socket_field(unit, &field), "failed");
    if (has_lost_its_socket || (is_recorded && has_no_process(unit))) {
        return DAEMON_DOWN;
    }
    return own == UNIT_RUNNING ? DAEMON_RUNNING : DAEMON_OFF;
}

static const char *by_hand_field(const struct unit *unit, struct buf *ret)
{
    buf_printf(ret, "by-hand/%s", unit->id);
    return buf_text(ret);
}

bool daemon_gets_started(const struct unit *unit, const struct buf *state)
{
    scoped_buf field = {0};
    const bool is_wanted =
        !unit->is_disabled ||
        fields_has(state, by_hand_field(unit, &field), "yes");
    return is_wanted && daemon_state_of(unit, state) == DAEMON_DOWN &&
           !daemon_is_elected("", unit);
}

void daemon_forget_end(const struct unit *unit, struct buf *state)
{
    scoped_buf field = {0};
    if (fields_has(state, by_hand_field(unit, &field), "yes")) {
        fields_set(state, buf_text(&field), "");
    }
}

static void record_clean_end(const struct unit *before, const struct unit *unit,
                             struct buf *state)
{
    if (unit->type == UNIT_TYPE_ONESHOT || unit->has_job) {
        return;
    }
    const bool has_lost_its_processes =
        unit->sub == SUB_EXITED &&
        (before->sub != SUB_EXITED || has_recorded_run(state, before));
    /* Only a request leaves a unit inactive after an error, or despite
     * Restart=always. One that starts on demand may exit when it is idle. */
    const bool may_have_given_up =
        unit->active == SYSTEMD_INACTIVE && unit->has_succeeded &&
        !unit->restarts_always && unit->triggered_by.size == 0 &&
        unit->type != UNIT_TYPE_DBUS;
    /* A daemon that a timer starts would otherwise pass for a job. */
    const bool has_ended =
        unit_is_job(unit) ? unit_state_of(unit) == UNIT_FAILED
                          : may_have_given_up && unit_has_ended_by_itself(unit);
    if (has_lost_its_processes || has_ended) {
        fields_set_number(state, unit->id, unit->inactive_exit_us);
    }
}

void daemon_record_end(const struct unit *before, const struct unit *unit,
                       struct buf *state)
{
    scoped_buf field = {0};
    record_clean_end(before, unit, state);
    if (before->is_disabled && daemon_state_of(unit, state) == DAEMON_DOWN) {
        fields_set(state, by_hand_field(unit, &field), "yes");
    }
}

/* systemd shows any instance of a template that exists as loaded. */
bool daemons_have_template(const char *units)
{
    scoped_arena arena = {0};
    scoped_buf names = {0};
    bool has = false;
    names_split(units, &names);
    registry_each (name, &names) {
        scoped_buf instance = {0};
        const char *at = strchr(name, '@');
        if (!has && at != NULL && strpbrk(at, "*?[") != NULL) {
            buf_printf(&instance, "%.*s@keelfs.service", (int)(at - name),
                       name);
            const struct unit *unit =
                unit_read_one(&arena, buf_text(&instance));
            has = unit == NULL || unit->load != LOAD_NOT_FOUND;
        }
    }
    return has;
}

bool daemons_are_installed(const char *units)
{
    scoped_arena arena = {0};
    struct units daemons;
    bool has_one = !daemons_read(&arena, units, &daemons);
    for (size_t i = 0; i < daemons.count; i++) {
        has_one |= daemons.all[i].load != LOAD_NOT_FOUND;
    }
    return has_one || daemons_have_template(units);
}
