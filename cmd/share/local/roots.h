/* Checks the paths that a share's settings name, and resolves their links. No
 * link is followed that another user could have placed (lib/base/safe_path.h).
 */
#ifndef CMD_SHARE_LOCAL_ROOTS_H
#define CMD_SHARE_LOCAL_ROOTS_H

#include <limits.h>

#include "cmd/share/settings.h"

/* The path may be missing. Unless its last name is a link, a mount on it is not
 * accessed. */
enum status roots_resolve_local(const char *path, char ret[PATH_MAX],
                                struct fault *reterr) MUST_USE;
/* Sets the ledger's local roots, in the arena. It refuses paths that overlap,
 * and refuses or ignores those of reserved.h. It ignores compiled files. */
enum status roots_find_local(const struct share_settings *s,
                             struct arena *arena, struct ledger *ret,
                             struct fault *reterr) MUST_USE;
/* Then sets the sources. That needs a working mount. For a new share, it looks
 * up every name, so that it can refuse a link with the reason. */
enum status roots_find_sources(const struct share_settings *s, bool is_new,
                               struct arena *arena, struct ledger *ret,
                               struct fault *reterr) MUST_USE;
bool roots_overlap(const char *one, const char *other);

#endif
