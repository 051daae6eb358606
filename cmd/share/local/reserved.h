/* The paths that belong to other parts of keelfs, and that no share carries:
 * its settings, data and mounts, its installed files, and what agents deploy.
 */
#ifndef CMD_SHARE_LOCAL_RESERVED_H
#define CMD_SHARE_LOCAL_RESERVED_H

#include "cmd/local/agent_settings.h"
#include "cmd/share/settings.h"

/* Refuses a root that would carry such a path. `real` is the root without
 * links. A root may have installed files, because the share leaves them out. */
enum status reserved_check(const struct share_settings *s, size_t root,
                           const char *real, struct fault *reterr) MUST_USE;
/* Adds an ignore pattern for each of keelfs's installed files that the root may
 * have, such as /usr/local/bin/keelfs for /usr/local/bin. */
void reserved_add_patterns(const char *real, struct buf *to);

/* Whether the root and the agent would change the same files. One may lie in
 * the other, if the outer one leaves it out by --ignore or --keep. */
bool reserved_by_agent(const struct share_settings *s, const char *real,
                       const struct agent_settings *agent);

#endif
