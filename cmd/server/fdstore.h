/* The service manager's file descriptor store (sd_notify(3), FDSTORE=1), which
 * passes a mount's descriptors from one process to the next. A mount is known
 * by its device number. The state here is global, as the store is. */
#ifndef CMD_SERVER_FDSTORE_H
#define CMD_SERVER_FDSTORE_H

#include <sys/types.h>

#include "fs/fs.h"
#include "lib/net/loop.h"

/* The kinds of descriptor that are stored for a mount, one for each field of
 * struct fs_stored. */
enum fdstore_role {
    FDSTORE_DEVICE,
    FDSTORE_JOURNAL,
    FDSTORE_REQUESTS,
    FDSTORE_ROLES
};

struct fdstore_mount {
    dev_t device;
    struct fs_stored fds; /* a missing descriptor is -1 */
};

/* Reads FDSTORE, and reads and unsets LISTEN_PID, LISTEN_FDS and
 * LISTEN_FDNAMES. Returns the number of mounts that the manager has passed; the
 * caller frees *ret and owns the descriptors. */
size_t fdstore_init(size_t mounts_count, bool is_reload,
                    struct fdstore_mount **ret);
/* Returns false if the service is known to have no descriptor store. */
bool fdstore_is_possible(void);
/* Whether the service has a descriptor store that accepts this process's
 * descriptors now. */
bool fdstore_is_ready(void);

/* Waits in the background until the service manager accepts this process's
 * messages. In a reload, that begins when the old process declares this one the
 * service's main process, which it signals by closing its end of the socket
 * `link`. A test then finds out whether the service has a descriptor store,
 * unless that is already known. Takes ownership of `link`. */
void fdstore_await(struct loop *loop, int link, bool was_used);
/* Cancels fdstore_await(). Call it before the loop is freed. */
void fdstore_cancel(void);

bool fdstore_add(dev_t device, enum fdstore_role role, int fd);
void fdstore_remove(dev_t device, enum fdstore_role role);
void fdstore_remove_all(dev_t device);

/* Returns the passed descriptor with this name, or -1. Call it before
 * fdstore_init(). */
int fdstore_find(const char *name);

#endif
