/* Judges a unit by its properties and its journal. */

#include <errno.h>
#include <fnmatch.h>
#include <inttypes.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cmd/local/local_machine.h"
#include "cmd/local/units.h"
#include "lib/base/text.h"
#include "lib/pki/records.h"

/* After this many automatic restarts, a unit must prove that it stays up. */
#define RESTARTS_MIN 2
#define STEADY_US    INT64_C(10000000)
/* systemd's messages "Deactivated successfully" and "Failed with result" */
#define MESSAGE_SUCCESS "MESSAGE_ID=7ad2d189f7e94e70a38c781354912448"
#define MESSAGE_FAILURE "MESSAGE_ID=d9b373ed55a64feb8242e02dbe79a49c"
/* "Started" and "Stopping" */
#define MESSAGE_STARTED  "MESSAGE_ID=39f53479d3a045ac8e11786248231fbf"
#define MESSAGE_STOPPING "MESSAGE_ID=de5b426a63be47a7b6ac3eaac82e2f6f"

/* Returns whichever of two messages systemd has logged last about the unit, or
 * NULL if the journal has neither. */
static const char *last_message(const struct unit *u, const char *one,
                                const char *other)
{
    scoped_buf unit = {0}, found = {0};
    buf_printf(&unit, "UNIT=%s", u->id);
    const char *const words[] = {"journalctl",    "-qn1", "-oexport", "_PID=1",
                                 buf_text(&unit), one,    other,      NULL};
    if (!child_capture(words, &found)) {
        return NULL;
    }
    return strstr(buf_text(&found), one) != NULL     ? one
           : strstr(buf_text(&found), other) != NULL ? other
                                                     : NULL;
}

/* A unit also begins to stop when its daemon sends STOPPING=1, or when it has
 * no main process and its last process exits. Its properties are then those of
 * a requested stop, but systemd logs "Stopping" only for a request. */
static bool stop_was_requested(const struct unit *u)
{
    const int64_t exit_us = u->main_exit_us;
    const bool has_main_process = exit_us != 0;
    if (has_main_process && exit_us <= u->active_exit_us) {
        return false;
    }
    const bool can_stop_itself =
        has_main_process ? u->type == UNIT_TYPE_NOTIFY : !u->remains_after_exit;
    const char *last = last_message(u, MESSAGE_STOPPING, MESSAGE_STARTED);
    return last != NULL ? strcmp(last, MESSAGE_STOPPING) == 0
                        : !can_stop_itself;
}

/* Whether a failed unit only ended badly when it was told to stop. Java and
 * shells exit with status 143 then, and others must be killed. */
static bool was_stopped(const struct unit *u)
{
    const bool had_started = u->active_enter_us >= u->inactive_exit_us;
    /* systemd also stops a unit by itself, as for its watchdog. */
    const bool is_plain_end = strcmp(u->result, "exit-code") == 0 ||
                              strcmp(u->result, "signal") == 0 ||
                              strcmp(u->result, "timeout") == 0;
    return had_started && is_plain_end &&
           (u->main_status == 143 || u->type == UNIT_TYPE_ONESHOT ||
            stop_was_requested(u));
}

/* Restart=always also counts clean exits, and each start erases the result.
 * Only the journal still has it. */
static bool last_run_succeeded(const struct unit *u)
{
    const char *last = last_message(u, MESSAGE_SUCCESS, MESSAGE_FAILURE);
    return last != NULL && strcmp(last, MESSAGE_SUCCESS) == 0;
}

static bool keeps_restarting(const struct unit *u)
{
    const int64_t up_us = units_clock_us() - u->active_enter_us;
    const bool is_steady =
        u->active != SYSTEMD_ACTIVATING && up_us >= STEADY_US;
    return u->restarts >= RESTARTS_MIN && !is_steady && !last_run_succeeded(u);
}

enum unit_state unit_state_of(const struct unit *unit)
{
    const bool has_error = !unit->has_succeeded;
    if (unit->sub == SUB_AUTO_RESTART) {
        return has_error ? UNIT_FAILED : UNIT_STARTING;
    }
    if (unit->active == SYSTEMD_INACTIVE) {
        const bool is_invalid = unit->load == LOAD_BAD_SETTING;
        return is_invalid ? UNIT_FAILED : UNIT_STOPPED;
    }
    if (unit->active == SYSTEMD_FAILED ||
        unit->active == SYSTEMD_DEACTIVATING) {
        const bool is_stopping =
            unit->active == SYSTEMD_DEACTIVATING && !has_error;
        return is_stopping || was_stopped(unit) ? UNIT_STOPPED : UNIT_FAILED;
    }
    if (keeps_restarting(unit)) {
        return UNIT_RESTARTING;
    }
    return unit->active == SYSTEMD_ACTIVATING ? UNIT_STARTING : UNIT_RUNNING;
}

bool unit_has_ended_by_itself(const struct unit *unit)
{
    const bool had_started = unit->active_enter_us >= unit->inactive_exit_us;
    return !had_started || !stop_was_requested(unit);
}

bool unit_is_job(const struct unit *unit)
{
    bool has_timer = false;
    registry_each (name, &unit->triggered_by) {
        has_timer |= fnmatch("*.timer", name, 0) == 0;
    }
    return has_timer ||
           (unit->type == UNIT_TYPE_ONESHOT && !unit->remains_after_exit);
}

bool unit_is_inactive(const struct unit *unit)
{
    return unit->active == SYSTEMD_INACTIVE || unit->active == SYSTEMD_FAILED;
}

bool unit_runs_other_program(const struct unit *unit, const char *program)
{
    scoped_buf link = {0};
    struct stat running, wanted;
    buf_printf(&link, "/proc/%" PRId64 "/exe", unit->main_pid);
    return unit->sub == SUB_RUNNING && stat(buf_text(&link), &running) == 0 &&
           stat(program, &wanted) == 0 && running.st_ino != wanted.st_ino;
}

bool unit_read_environment_files(const struct unit *unit, struct buf *variables)
{
    bool is_denied = false;
    registry_each (path, &unit->environment_files) {
        settings_read_file(path, variables);
        is_denied |= access(path, R_OK) != 0 && errno == EACCES;
    }
    return !is_denied;
}

bool unit_has_endpoints(const struct unit *unit)
{
    static const char *const variables[] = {"ETCDCTL_ENDPOINTS",
                                            "ETCDCTL_DISCOVERY_SRV"};
    scoped_buf settings = {0};
    bool is_found = !unit_read_environment_files(unit, &settings) ||
                    strstr(unit->exec_start, " --endpoints") != NULL;
    for (size_t i = 0; i < count_of(variables); i++) {
        is_found |= !fields_has(&settings, variables[i], "") ||
                    !fields_has(&unit->environment, variables[i], "");
    }
    return is_found;
}
