/* One budget of memory for the child processes of a supervisor.
 *
 * Each child states its use in shared memory, and may hold as much as it leaves
 * free. Use it from one thread only. */
#ifndef LIB_BASE_SHARED_BUDGET_H
#define LIB_BASE_SHARED_BUDGET_H

#include <stdint.h>

/* In the supervisor; children find the budget in their environment. Returns
 * false, and sets errno, if there is no shared memory. */
bool shared_budget_create(uint64_t bytes);

/* Whether this process has a budget. Without one, everything fits. */
bool shared_budget_exists(void);
/* `change` may be negative. */
void shared_budget_add(int64_t change);
bool shared_budget_fits(uint64_t more);

#endif
