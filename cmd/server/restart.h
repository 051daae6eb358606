/* Keeps mounts across a restart. They wait in systemd's descriptor store
 * (fdstore.h) until the next process starts, and are passed as a struct
 * handover, as in a reload. Any system call on a waiting mount blocks, so
 * nothing here may access one (invariant cmd-C9). */
#ifndef CMD_SERVER_RESTART_H
#define CMD_SERVER_RESTART_H

#include "cmd/server/handover.h"
#include "cmd/server/options/paths.h"

/* After SIGTERM, the mounts get this long to finish the requests in flight. */
#define RESTART_QUIET_NS (12 * INT64_C(1000000000))

/* The settings that must stay the same for a mount to survive a restart. */
struct restart_settings {
    const char *const *paths;
    size_t paths_count;
    const char *options;
    const char *user;                 /* the user of a remote mount, or "" */
    const char *data_dir;             /* NULL for a remote mount */
    const struct path_needed *needed; /* other files that the process opens */
    size_t needed_count;
};

/* Receives the mounts that the previous process left. Adds those that match
 * these settings to *ret, and unmounts the others with a warning. Call it
 * before anything accesses a mount point. */
void restart_receive(const struct restart_settings *s, bool is_reload,
                     struct handover *ret);
/* Writes the value for fs_options.identity, by which the next process detects
 * changed settings. The data directory must exist. */
void restart_identity(const struct restart_settings *s, struct buf *ret);

/* Logs why a mount cannot be kept. */
void restart_warn(const char *path, const char *why);
/* Unmounts the mount, and closes its descriptors both in this process and in
 * the descriptor store. */
void restart_discard(struct handover_mount *m);
/* Call it when the process exits. Mounts whose descriptors systemd holds stay
 * mounted for the next process, and the others are unmounted. If a signal other
 * than SIGTERM caused the exit, all are unmounted. */
void restart_leave(struct handover *h);

#endif
