/* One look at a cluster cannot tell a fault from an election, a reload or a
 * write in flight. `keelfs status` therefore asks again, for about two seconds,
 * and reports only its last look. */
#ifndef ADMIN_STATUS_RECHECK_H
#define ADMIN_STATUS_RECHECK_H

#include "admin/status/overview.h"

/* Corrects the members' states by what has changed since the look before, which
 * is NULL the first time. Call it before overview_count_voters(). */
void recheck_compare(struct overview *o, const struct overview *before);
/* Returns the time until the next look, or 0 if this diagnosis is final. */
int64_t recheck_pause_ms(const struct overview *o);

#endif
