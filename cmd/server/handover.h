/* The handover: a server continues in a new process, unnoticed by the programs
 * that use its mounts (fs/fs.h).
 *
 * 1. The old process starts the new one with its own arguments.
 * 2. The new process checks its settings, loads its keys and reports ready.
 * 3. The old process quiesces its mounts, stops its member and sends the
 * mounts.
 * 4. The new process starts its member, serves the mounts and reports that.
 * 5. The old process exits.
 *
 * If the new process exits before its last report, the old one restarts its
 * member and takes the mounts back. They communicate through a socket pair that
 * the new process inherits; its descriptor number is in the environment. */
#ifndef CMD_SERVER_HANDOVER_H
#define CMD_SERVER_HANDOVER_H

#include <sys/types.h>

#include "fs/fs.h"
#include "lib/base/buf.h"
#include "lib/base/fault.h"

struct handover_mount {
    char *path; /* as given on the command line */
    struct buf state;
    /* The mount's FUSE descriptor. It is -1, and `state` is empty, while the
     * mount waits in systemd's descriptor store. */
    int fd;

    /* The fields below describe a mount whose descriptors systemd keeps across
     * restarts (restart.h). In a reload, only the field `journal` of `stored`
     * holds a descriptor. */
    bool is_stored;
    struct fs_stored stored;
    dev_t device;
    int64_t revision; /* the revision that the mount showed last */
    bool has_crashed;
};

/* The mounts that are being passed between two processes, and that neither
 * serves. A zeroed struct is empty. */
struct handover {
    struct handover_mount *mounts;
    size_t count;
};

/* Appends a mount, which the caller fills in. */
struct handover_mount *handover_add(struct handover *h, const char *path);
/* Returns NULL if no mount has that path. */
struct handover_mount *handover_find(const struct handover *h,
                                     const char *path);
/* Closes the mount's descriptors. */
void handover_close(struct handover_mount *m);
void handover_fini(struct handover *h);

/* --- the old process --- */

/* The time limit for each of the old process's two waits in a reload: until the
 * new process is ready, and until it serves the mounts. */
#define HANDOVER_TIMEOUT_S 30

/* The new process. It is deliberately not a child of this process: systemd
 * waits for a main process only if that process was systemd's own child at the
 * time of the MAINPID= notification. */
struct successor {
    pid_t pid;
    int fd;    /* the socket; when it is readable, call handover_is_wanted() */
    int pidfd; /* -1 if the process has exited, or before Linux 5.3 */
};

/* Starts the new process from the same program path, with the same arguments
 * and environment. Returns ST_UNSUPPORTED if this is process 1 of a container,
 * because the container would end with it. In the new process,
 * handover_others(), handover_own_urls() and handover_listen_urls() return the
 * three string arguments. */
enum status handover_begin(const char *others, const char *own_urls,
                           const char *listen_urls, struct successor *ret,
                           struct fault *reterr) MUST_USE;
/* Reads the first message from the new process of a reload. Returns true if
 * that process is ready for the mounts; otherwise kills it and returns
 * false. */
bool handover_is_wanted(struct successor *s);
/* Kills the new process before it has received the mounts. It does not wait for
 * the exit, because the process may be blocked on a mount that this one
 * serves. */
void handover_cancel(struct successor *s);
/* Sends the mounts, and calls `waits` every second until the outcome is known.
 * Returns true if the new process serves the mounts. Returns false if that
 * process has exited, or was killed after timeout_s; the mounts then still
 * belong to this process. */
bool handover_give(struct successor *s, const struct handover *h, int timeout_s,
                   void (*waits)(const struct successor *s));
/* After handover_give(): waits a limited time for the new process to exit. */
void handover_wait(const struct successor *s);
/* After a successful handover: closes the descriptors, and leaves the new
 * process running. */
void handover_release(struct successor *s);

/* --- the new process --- */

/* Returns true if this process was started for a handover. */
bool handover_is_offered(void);
/* Returns the other members, as "name=url,…", from the old process, or NULL. */
const char *handover_others(void);
/* Like handover_others(), but returns the peer URLs at which the other members
 * connect to this one. */
const char *handover_own_urls(void);
/* Like handover_others(), but returns the old process's --listen-peer-urls. */
const char *handover_listen_urls(void);
/* Returns the old process's ID, or 0 if it is unknown. */
pid_t handover_old_process(void);
/* Call this instead at a start that is not a reload. If the container would end
 * with this process, handover_begin() then refuses. */
void handover_note_start(void);
/* Reports that this process is ready, and waits for the mounts. */
enum status handover_receive(struct handover *ret,
                             struct fault *reterr) MUST_USE;
/* Tells the old process that this one now serves the mounts. Returns false if
 * the old process has timed out and is taking them back. *ret_link is a socket
 * to the old process, which closes its end once it has told the service manager
 * that this is the main process. */
bool handover_done(int *ret_link);

#endif
