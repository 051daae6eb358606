/* The paths that a share leaves alone because of their names. This module does
 * no I/O. */
#ifndef CMD_SHARE_RULES_IGNORE_H
#define CMD_SHARE_RULES_IGNORE_H

#include "cmd/share/rules/ledger.h"

/* Whether editors, package managers or keelfs use this name for their own
 * files. Such files are never shared. */
bool ignore_is_scratch(const char *name);
/* Whether the mount gives the name a special meaning. */
bool ignore_is_reserved(const char *name);
/* Whether a pattern of --ignore matches the path below its root, or its last
 * name. */
bool ignore_matches(const struct ledger *l, const char *key);

#endif
