/* The main loop of a running share. It runs a round after each event, serves
 * the requests of `keelfs share`, and publishes its findings. */
#ifndef CMD_SHARE_UNIT_MAIN_LOOP_H
#define CMD_SHARE_UNIT_MAIN_LOOP_H

#include "cmd/share/unit/runner.h"

/* Sets the unit's status text. */
void main_loop_notify(bool is_ready, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* The runner is initialized. The unit is ready before the first reload at the
 * latest, and not while the disk has the files from before sharing. */
[[noreturn]] void main_loop_run(struct runner *r);

#endif
