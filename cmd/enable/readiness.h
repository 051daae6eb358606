/* Waits until an instance's unit works. It reads only systemd's state and the
 * files of an election, so the unit's own credentials are what is tested. */
#ifndef CMD_ENABLE_READINESS_H
#define CMD_ENABLE_READINESS_H

#include "cmd/enable/instance.h"

enum readiness_use {
    READINESS_STARTED,  /* the unit has just been started */
    READINESS_UNTOUCHED /* it was running */
};

/* Keeps signals from ending the process. They end the wait instead. */
void readiness_defer_signals(void);
/* Returns whether the unit works. `ret` then says what it does, and otherwise
 * why it does not. */
bool readiness_await(const struct instance *i, enum readiness_use use,
                     int64_t timeout_ms, struct fault *ret);

#endif
