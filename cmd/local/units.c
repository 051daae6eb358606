#include "cmd/local/units.h"

#include <errno.h>
#include <fnmatch.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "cmd/common/child.h"
#include "cmd/local/local_machine.h"
#include "lib/base/text.h"
#include "lib/pki/records.h"

#define NAME_SIZE_MAX 200
/* After this many automatic restarts, a unit must prove that it stays up. */
#define RESTARTS_MIN 2
#define STEADY_US    INT64_C(10000000)
/* systemd's messages "Deactivated successfully" and "Failed with result" */
#define MESSAGE_SUCCESS "MESSAGE_ID=7ad2d189f7e94e70a38c781354912448"
#define MESSAGE_FAILURE "MESSAGE_ID=d9b373ed55a64feb8242e02dbe79a49c"
/* "Started" and "Stopping" */
#define MESSAGE_STARTED  "MESSAGE_ID=39f53479d3a045ac8e11786248231fbf"
#define MESSAGE_STOPPING "MESSAGE_ID=de5b426a63be47a7b6ac3eaac82e2f6f"

/* systemctl does not escape the newlines in a command's arguments. */
static char *take_property(char **rest)
{
    char *start = *rest;
    if (strncmp(start, "ExecStart={", 11) == 0 ||
        strncmp(start, "ExecReload={", 12) == 0) {
        char *end_of_arguments = strstr(start, " ; ignore_errors=");
        *rest = end_of_arguments != NULL ? end_of_arguments : start;
    }
    (void)strsep(rest, "\n");
    return start;
}

/* An empty line separates the units. */
static struct units split(struct arena *arena, struct bytes output)
{
    struct units found = {0};
    size_t capacity = 0;
    struct buf *unit = NULL;
    for (char *rest = arena_text(arena, output); rest != NULL;) {
        char *line = take_property(&rest);
        if (line[0] == '\0') {
            unit = NULL;
            continue;
        }
        if (unit == NULL) {
            found.all = arena_grow(arena, found.all, found.count, &capacity,
                                   sizeof *found.all);
            unit = &found.all[found.count++];
            *unit = (struct buf){.data = (uint8_t *)line};
        }
        unit->size += strlen(line) + 1;
    }
    return found;
}

bool units_read(struct arena *arena, const struct buf *names, struct units *ret)
{
    static const char properties[] =
        "--property=Id,ActiveState,SubState,Result,ReloadResult,StatusText,"
        "LoadState,NRestarts,Type,RemainAfterExit,TriggeredBy,Environment,"
        "EnvironmentFiles,ExecStart,ExecMainStatus,ConsistsOf,Job,"
        "ExecReload,CanReload,Restart,DefaultDependencies,ControlGroup,"
        "FragmentPath,"
        "SourcePath,MainPID,RequiredBy,BoundBy,Names,"
        "ExecMainExitTimestampMonotonic,"
        "InactiveExitTimestampMonotonic,ActiveEnterTimestampMonotonic,"
        "ActiveExitTimestampMonotonic,StateChangeTimestampMonotonic";
    static const char *const command[] = {"systemctl", "show", "--all",
                                          properties, "--"};
    scoped_buf output = {0};
    size_t count = count_of(command);
    const char **words = (const char **)arena_get_zeroed(
        arena, (count + names->size + 1) * sizeof *words);
    memcpy((void *)words, (const void *)command, sizeof command);
    registry_each (name, names) {
        words[count++] = name;
    }
    const bool is_read = child_capture(words, &output);
    *ret = is_read ? split(arena, buf_bytes(&output)) : (struct units){0};
    return is_read;
}

const struct buf *unit_read_one(struct arena *arena, const char *name)
{
    scoped_buf names = {0};
    struct units found;
    buf_puts(&names, name);
    buf_append_byte(&names, 0);
    return units_read(arena, &names, &found) && found.count == 1 ? found.all
                                                                 : NULL;
}

const struct buf *units_find(const struct units *units, const char *id)
{
    for (size_t i = 0; i < units->count; i++) {
        if (fields_has(&units->all[i], "Id", id)) {
            return &units->all[i];
        }
    }
    return NULL;
}

int64_t units_clock_us(void)
{
    struct timespec now = {0};
    (void)clock_gettime(CLOCK_MONOTONIC, &now);
    return (int64_t)now.tv_sec * 1000000 + now.tv_nsec / 1000;
}

bool unit_parse_name(const char *word, struct buf *ret)
{
    buf_puts(ret, word);
    if (fnmatch("?*.service", word, 0) == 0) {
        ret->size -= strlen(".service");
    }
    return ret->size <= NAME_SIZE_MAX &&
           fnmatch("[[:alnum:]]*([[:alnum:]:_.@\\\\-])", buf_text(ret),
                   FNM_EXTMATCH) == 0 &&
           ret->data[ret->size - 1] != '@';
}

/* Returns whichever of two messages systemd has logged last about the unit, or
 * NULL if the journal has neither. */
static const char *last_message(const struct buf *u, const char *one,
                                const char *other)
{
    scoped_buf unit = {0}, found = {0};
    buf_printf(&unit, "UNIT=%s", fields_get(u, "Id"));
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
static bool stop_was_requested(const struct buf *u)
{
    const int64_t exit_us = fields_number(u, "ExecMainExitTimestampMonotonic");
    const bool has_main_process = exit_us != 0;
    if (has_main_process &&
        exit_us <= fields_number(u, "ActiveExitTimestampMonotonic")) {
        return false;
    }
    const bool can_stop_itself =
        has_main_process ? strstr(fields_get(u, "Type"), "notify") != NULL
                         : !fields_has(u, "RemainAfterExit", "yes");
    const char *last = last_message(u, MESSAGE_STOPPING, MESSAGE_STARTED);
    return last != NULL ? strcmp(last, MESSAGE_STOPPING) == 0
                        : !can_stop_itself;
}

/* Whether a failed unit only ended badly when it was told to stop. Java and
 * shells exit with status 143 then, and others must be killed. */
static bool was_stopped(const struct buf *u)
{
    const bool had_started =
        fields_number(u, "ActiveEnterTimestampMonotonic") >=
        fields_number(u, "InactiveExitTimestampMonotonic");
    /* systemd also stops a unit by itself, as for its watchdog. */
    const bool is_plain_end = fields_has(u, "Result", "exit-code") ||
                              fields_has(u, "Result", "signal") ||
                              fields_has(u, "Result", "timeout");
    return had_started && is_plain_end &&
           (fields_has(u, "ExecMainStatus", "143") ||
            fields_has(u, "Type", "oneshot") || stop_was_requested(u));
}

/* Restart=always also counts clean exits, and each start erases the result.
 * Only the journal still has it. */
static bool last_run_succeeded(const struct buf *u)
{
    const char *last = last_message(u, MESSAGE_SUCCESS, MESSAGE_FAILURE);
    return last != NULL && strcmp(last, MESSAGE_SUCCESS) == 0;
}

static bool keeps_restarting(const struct buf *u)
{
    const int64_t up_us =
        units_clock_us() - fields_number(u, "ActiveEnterTimestampMonotonic");
    const bool is_steady =
        !fields_has(u, "ActiveState", "activating") && up_us >= STEADY_US;
    return fields_number(u, "NRestarts") >= RESTARTS_MIN && !is_steady &&
           !last_run_succeeded(u);
}

enum unit_state unit_state_of(const struct buf *unit)
{
    const bool has_error = !fields_has(unit, "Result", "success");
    if (strstr(fields_get(unit, "SubState"), "auto-restart") != NULL) {
        return has_error ? UNIT_FAILED : UNIT_STARTING;
    }
    if (fields_has(unit, "ActiveState", "inactive")) {
        const bool is_invalid = fields_has(unit, "LoadState", "bad-setting");
        return is_invalid ? UNIT_FAILED : UNIT_STOPPED;
    }
    if (fields_has(unit, "ActiveState", "failed") ||
        fields_has(unit, "ActiveState", "deactivating")) {
        const bool is_stopping =
            fields_has(unit, "ActiveState", "deactivating") && !has_error;
        return is_stopping || was_stopped(unit) ? UNIT_STOPPED : UNIT_FAILED;
    }
    if (keeps_restarting(unit)) {
        return UNIT_RESTARTING;
    }
    return fields_has(unit, "ActiveState", "activating") ? UNIT_STARTING
                                                         : UNIT_RUNNING;
}

bool unit_has_ended_by_itself(const struct buf *unit)
{
    const bool had_started =
        fields_number(unit, "ActiveEnterTimestampMonotonic") >=
        fields_number(unit, "InactiveExitTimestampMonotonic");
    return !had_started || !stop_was_requested(unit);
}

bool unit_is_job(const struct buf *unit)
{
    return (fields_has(unit, "Type", "oneshot") &&
            fields_has(unit, "RemainAfterExit", "no")) ||
           strstr(fields_get(unit, "TriggeredBy"), ".timer") != NULL;
}

static bool runs_nothing(const char *command)
{
    return strstr(command, "/true ; argv") != NULL ||
           strstr(command, "path=true ") != NULL;
}

bool unit_is_group(const struct buf *unit)
{
    return runs_nothing(fields_get(unit, "ExecStart")) &&
           !fields_has(unit, "ConsistsOf", "");
}

bool unit_has_reload_command(const struct buf *unit)
{
    bool has = false;
    registry_each (field, unit) {
        has |= fnmatch("ExecReload={*", field, 0) == 0 && !runs_nothing(field);
    }
    return has;
}

bool unit_runs_other_program(const struct buf *unit, const char *program)
{
    scoped_buf link = {0};
    struct stat running, wanted;
    buf_printf(&link, "/proc/%s/exe", fields_get(unit, "MainPID"));
    return fields_has(unit, "SubState", "running") &&
           stat(buf_text(&link), &running) == 0 &&
           stat(program, &wanted) == 0 && running.st_ino != wanted.st_ino;
}

/* Each file is a field such as "EnvironmentFiles=/a (ignore_errors=no)". */
bool unit_read_environment_files(const struct buf *unit, struct buf *variables)
{
    static const char property[] = "EnvironmentFiles=";
    bool is_denied = false;
    registry_each (field, unit) {
        const char *end = strrchr(field, ' ');
        if (strncmp(field, property, strlen(property)) == 0 && end != NULL) {
            const char *start = field + strlen(property);
            scoped_buf path = {0};
            buf_printf(&path, "%.*s", (int)(end - start), start);
            settings_read_file(buf_text(&path), variables);
            is_denied |= access(buf_text(&path), R_OK) != 0 && errno == EACCES;
        }
    }
    return !is_denied;
}

bool unit_has_endpoints(const struct buf *unit)
{
    static const char *const variables[] = {"ETCDCTL_ENDPOINTS",
                                            "ETCDCTL_DISCOVERY_SRV"};
    scoped_buf settings = {0};
    bool is_found =
        !unit_read_environment_files(unit, &settings) ||
        strstr(fields_get(unit, "ExecStart"), " --endpoints") != NULL;
    for (size_t i = 0; i < count_of(variables); i++) {
        is_found |=
            !fields_has(&settings, variables[i], "") ||
            strstr(fields_get(unit, "Environment"), variables[i]) != NULL;
    }
    return is_found;
}
