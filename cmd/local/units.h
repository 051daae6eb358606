/* What systemd knows about a unit, as the fields of `systemctl show`. */
#ifndef CMD_LOCAL_UNITS_H
#define CMD_LOCAL_UNITS_H

#include "lib/base/arena.h"
#include "lib/base/buf.h"

struct units {
    struct buf *all; /* they belong to the arena */
    size_t count;
};

/* Reads the units with these names or patterns, each ended by a NUL. Those that
 * are named keep their order. Returns false if systemd does not respond. */
bool units_read(struct arena *arena, const struct buf *names,
                struct units *ret);
/* Reads one unit. Returns NULL if systemd does not respond. */
const struct buf *unit_read_one(struct arena *arena, const char *name);
/* Returns NULL if none of the units has this name. */
const struct buf *units_find(const struct units *units, const char *id);
/* Reads the clock of the properties that end with TimestampMonotonic. */
int64_t units_clock_us(void);
/* Sets the empty `ret` to a service's name without ".service". Returns false if
 * the word is no such name. */
bool unit_parse_name(const char *word, struct buf *ret);

enum unit_state {
    UNIT_RUNNING,
    UNIT_STARTING,
    UNIT_STOPPED,
    UNIT_FAILED,    /* it may be waiting for its automatic restart */
    UNIT_RESTARTING /* it has just started, after several failures */
};
enum unit_state unit_state_of(const struct buf *unit);
/* Whether an inactive unit has ended although nobody has asked it to stop. */
bool unit_has_ended_by_itself(const struct buf *unit);
/* Whether it runs only now and then, so that being stopped is normal. */
bool unit_is_job(const struct buf *unit);
/* Whether it only groups other units, as Debian's postgresql.service does. */
bool unit_is_group(const struct buf *unit);
/* Whether its own ExecReload= does something. */
bool unit_has_reload_command(const struct buf *unit);
/* Whether its main process runs another file than the one at this path. */
bool unit_runs_other_program(const struct buf *unit, const char *program);
/* Adds the variables in its EnvironmentFile= settings as fields. Returns false
 * if this user may not read one of those files. */
bool unit_read_environment_files(const struct buf *unit, struct buf *variables);
/* Whether its settings name a cluster, which need not be this machine's. Those
 * that this user cannot read may do so. */
bool unit_has_endpoints(const struct buf *unit);

#endif
