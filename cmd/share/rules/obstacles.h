/* Paths that a share cannot carry, such as a dump that is larger than a file in
 * the cluster may be. Such a path stops only itself, and `keelfs status` names
 * it with its `obstacle`. This module does no I/O. */
#ifndef CMD_SHARE_RULES_OBSTACLES_H
#define CMD_SHARE_RULES_OBSTACLES_H

#include "cmd/share/rules/ledger.h"

#define SHARE_DEPTH_MAX 100
/* Of a path below its root. The rest of PATH_MAX is for the directories above
 * it, and above a copy of it. */
#define SHARE_LENGTH_MAX 3500

/* Returns what rules out a path with this key on either side, whatever it is.
 */
enum obstacle obstacle_of_key(const char *key);
bool obstacle_is_too_large(const struct ledger *l, const struct entry *e);

/* Sets each path's obstacle, once it has its state. A change that cannot reach
 * the other side gets PATH_STUCK. */
void obstacles_mark(struct ledger *l);

#endif
