/* Runs systemctl, and reads what systemd knows about units. */
#ifndef CMD_LOCAL_UNITS_H
#define CMD_LOCAL_UNITS_H

#include "cmd/common/child.h"
#include "lib/base/arena.h"
#include "lib/pki/records.h"

/* --- running systemctl --- */

#define SYSTEMCTL_WORDS(...) ((const char *const[]){__VA_ARGS__, NULL})

struct systemctl {
    const char *const *words; /* the verb and options, by SYSTEMCTL_WORDS() */
    /* The operands: one unit, or names that each end with a NUL, or neither. */
    const char *unit;
    const struct buf *units;
    bool is_silent;           /* hides its errors */
    struct child_await await; /* its output is discarded by default */
};

/* Returns the result of child_await(). */
int systemctl_run(const struct systemctl *call);
/* Like child_start(). It ignores call->await. */
pid_t systemctl_start(const struct systemctl *call);
/* Returns false if systemctl fails. `option` and `unit` may be NULL. */
bool systemctl(const char *verb, const char *option, const char *unit);
/* The same without error messages, for a call that may have nothing to do. */
bool systemctl_silently(const char *verb, const char *unit);
/* Whether the machine is booting or shutting down. */
bool systemctl_system_is_changing(void);
/* Appends the name of each installed service with a NUL. Returns false if
 * systemd does not answer. */
bool systemctl_list_services(struct buf *to);

/* --- properties ---
 *
 * The first constant of each enum stands for all values that have none. */

enum unit_load {
    LOAD_OTHER,
    LOAD_LOADED,
    LOAD_NOT_FOUND,
    LOAD_BAD_SETTING,
    LOAD_MASKED
};
enum unit_active {
    SYSTEMD_OTHER,
    SYSTEMD_ACTIVE,
    SYSTEMD_RELOADING, /* or refreshing its mounts or credentials */
    SYSTEMD_INACTIVE,
    SYSTEMD_FAILED,
    SYSTEMD_ACTIVATING,
    SYSTEMD_DEACTIVATING
};
enum unit_sub {
    SUB_OTHER,
    SUB_RUNNING,
    SUB_EXITED,
    SUB_AUTO_RESTART,
    SUB_STOP,
    SUB_STOP_POST,
    SUB_ELAPSED
};
enum unit_type {
    UNIT_TYPE_OTHER,
    UNIT_TYPE_ONESHOT,
    UNIT_TYPE_FORKING,
    UNIT_TYPE_DBUS,
    UNIT_TYPE_NOTIFY
};

/* The table in units.c names each field's property. Texts are never NULL, and
 * belong to an arena, as do the lists. */
struct unit {
    const char *id, *status_text, *result, *exec_start;
    const char *control_group, *slice, *fragment_path, *source_path;
    const char *working_directory;
    enum unit_load load;
    enum unit_active active;
    enum unit_sub sub;
    enum unit_type type;
    bool has_job, has_succeeded, reload_has_failed, is_enabled, is_static;
    bool is_disabled; /* or masked; a static unit is neither */
    bool remains_after_exit, restarts_always, accepts, has_random_delay;
    bool cannot_reload, can_stop, refuses_manual_stop, stop_has_no_timeout;
    bool has_reload_command; /* that does something */
    bool has_stop_command;
    bool is_persistent; /* a timer that makes up missed runs */
    bool has_interval;  /* a timer counts from its own start, or from a run */
    bool starts_early;  /* it has no default dependencies */
    int64_t restarts, main_pid, control_pid, main_code, main_status;
    /* By units_clock_us(); 0 means never. */
    int64_t inactive_exit_us, active_enter_us, active_exit_us;
    int64_t main_exit_us, state_change_us;
    /* In these lists for registry_each(), the names are unquoted. */
    struct buf names, triggers, triggered_by, consists_of, required_by;
    struct buf bound_by, part_of, before, drop_in_paths, environment_files;
    struct buf environment; /* see lib/pki/fields.h */
};

struct units {
    struct unit *all; /* they belong to the arena */
    size_t count;
};

/* Returns a unit of which nothing is known. */
struct unit unit_unknown(void);
/* Parses the output of `systemctl show`. */
struct units units_parse(struct arena *arena, struct bytes output);
/* Reads the units with these names or patterns, each ended by a NUL. Those that
 * are named keep their order. Returns false if systemd does not respond. */
bool units_read(struct arena *arena, const struct buf *names,
                struct units *ret);
/* Reads one unit. Returns NULL if systemd does not respond. */
const struct unit *unit_read_one(struct arena *arena, const char *name);
/* The same with a deadline of child_await(). With 0, it waits for as long as
 * systemctl does. */
const struct unit *unit_read_until(struct arena *arena, const char *name,
                                   int64_t deadline_ns);
/* Returns NULL if none of the units has this name. */
const struct unit *units_find(const struct units *units, const char *id);
/* Whether one of a unit's lists has this name. */
bool unit_list_has(const struct buf *list, const char *name);
/* Appends the name with a NUL, unless the list has it. */
void unit_list_add(struct buf *list, const char *name);
/* Appends a name for a dependency in `systemd-run -p`, which removes one level
 * of backslashes. */
void unit_put_dependency(struct buf *to, const char *name);
/* Reads the clock of a unit's timestamps. */
int64_t units_clock_us(void);
/* Sets the empty `ret` to a service's name without ".service". Returns false if
 * the word is no such name. */
bool unit_parse_name(const char *word, struct buf *ret);

/* Whether it only groups other units, as Debian's postgresql.service does. */
bool unit_is_group(const struct unit *unit);

/* --- judgments (unit_state.c) --- */

enum unit_state {
    UNIT_RUNNING,
    UNIT_STARTING,
    UNIT_STOPPED,
    UNIT_FAILED,    /* it may be waiting for its automatic restart */
    UNIT_RESTARTING /* it has just started, after several failures */
};
enum unit_state unit_state_of(const struct unit *unit);
/* Whether an inactive unit has ended although nobody has asked it to stop. */
bool unit_has_ended_by_itself(const struct unit *unit);
/* Whether it runs only now and then, so that being stopped is normal. */
bool unit_is_job(const struct unit *unit);
/* Whether it is inactive or failed. */
bool unit_is_inactive(const struct unit *unit);
/* Whether its main process runs another file than the one at this path. */
bool unit_runs_other_program(const struct unit *unit, const char *program);
/* Adds the variables in its EnvironmentFile= settings as fields. Returns false
 * if this user may not read one of those files. */
bool unit_read_environment_files(const struct unit *unit,
                                 struct buf *variables);
/* Whether its settings name a cluster, which need not be this machine's. Those
 * that this user cannot read may do so. */
bool unit_has_endpoints(const struct unit *unit);

#endif
