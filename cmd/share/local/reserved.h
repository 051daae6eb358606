/* The paths that belong to other parts of keelfs, and that no share carries. */
#ifndef CMD_SHARE_LOCAL_RESERVED_H
#define CMD_SHARE_LOCAL_RESERVED_H

#include "cmd/share/settings.h"

/* Refuses a root that overlaps one. `real` is the root without links. */
enum status reserved_check(const struct share_settings *s, size_t root,
                           const char *real, struct fault *reterr) MUST_USE;

#endif
