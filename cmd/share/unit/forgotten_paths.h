/* Finds the paths that other machines have added to a share, and that this
 * machine has but does not share. Its files there would silently grow old. */
#ifndef CMD_SHARE_UNIT_FORGOTTEN_PATHS_H
#define CMD_SHARE_UNIT_FORGOTTEN_PATHS_H

#include "cmd/share/unit/runner.h"

/* A zeroed struct is ready. */
struct forgotten_paths {
    int64_t due_ns; /* when to read the definition again */
    struct buf findings;
};

/* Renews the findings if that is due. */
void forgotten_paths_step(struct forgotten_paths *f, const struct runner *r);

#endif
