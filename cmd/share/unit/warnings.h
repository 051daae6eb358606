/* Puts into words what a running share has to report, each problem with a
 * command that ends it. A finding is a line "CODE\tPROBLEM\tREMEDY\n". */
#ifndef CMD_SHARE_UNIT_WARNINGS_H
#define CMD_SHARE_UNIT_WARNINGS_H

#include "cmd/share/unit/runner.h"

/* Appends what follows from the last decision. */
void warnings_of_decision(struct runner *r, struct buf *to);
/* Appends that the share cannot work for this reason. */
void warnings_of_stall(const struct runner *r, const char *cause,
                       const char *remedy, struct buf *to);
/* Appends that the share has been paused for long. */
void warnings_of_pause(const struct runner *r, struct buf *to);
/* Appends one if a container has mounted a single file that has been replaced
 * since. It reads the mount tables of all processes. */
void warnings_of_mounts(const struct runner *r, struct buf *to);
/* `unshared` has the paths that the service reads, and that no share has. */
void warnings_of_reads(const struct runner *r, const struct buf *unshared,
                       struct buf *to);
/* Other machines share this path, and this one does not. */
void warnings_of_forgotten_path(const struct runner *r, const char *path,
                                struct buf *to);

#endif
