/* Mounts that wait in the descriptor store (fdstore.h) between two processes.
 *
 * A restart is a reload with a pause: the mounts leave and arrive as a struct
 * handover. While a mount waits, any call on it blocks, so nothing here may
 * touch one (cmd-C9). */
#ifndef CMD_SERVER_RESTART_H
#define CMD_SERVER_RESTART_H

#include "cmd/server/handover.h"
#include "cmd/server/options/paths.h"

/* After SIGTERM, the mounts get this long to complete their calls. */
#define RESTART_QUIET_NS (12 * INT64_C(1000000000))

/* What has to stay the same for a mount to be kept. */
struct restart_settings {
    const char *const *paths;
    size_t paths_count;
    const char *options;
    const char *user;                 /* of a remote mount; or "" */
    const char *data_dir;             /* NULL for a remote mount */
    const struct path_needed *needed; /* other files that the process opens */
    size_t needed_count;
};

/* Adds the waiting mounts that these settings can serve to *ret, and ends the
 * others with a warning. Call it before anything looks at a mount point. */
void restart_receive(const struct restart_settings *s, bool is_reload,
                     struct handover *ret);
/* Writes fs_options.identity, once the data directory exists. */
void restart_identity(const struct restart_settings *s, struct buf *ret);

/* Logs why a mount cannot be kept. */
void restart_warn(const char *path, const char *why);
/* Unmounts it, and closes its descriptors here and in the store. */
void restart_discard(struct handover_mount *m);
/* For a process that exits: leaves the stored mounts to the next process, and
 * unmounts the others. After any signal but SIGTERM, it unmounts all. */
void restart_leave(struct handover *h);

#endif
