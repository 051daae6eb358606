/* The service manager's file descriptor store (sd_notify(3), FDSTORE=1), which
 * passes a mount's descriptors from one process to the next. A mount is known
 * by its device number. The state here is global, as the store is. */
#ifndef CMD_SERVER_FDSTORE_H
#define CMD_SERVER_FDSTORE_H

#include <sys/types.h>

#include "fs/fs.h"
#include "lib/net/loop.h"

/* The members of struct fs_stored. */
enum fdstore_role {
    FDSTORE_DEVICE,
    FDSTORE_JOURNAL,
    FDSTORE_REQUESTS,
    FDSTORE_ROLES
};

struct fdstore_mount {
    dev_t device;
    struct fs_stored fds; /* -1 for each that is missing */
};

/* Reads FDSTORE, and reads and unsets LISTEN_PID, LISTEN_FDS and
 * LISTEN_FDNAMES. Returns the number of mounts that the manager has passed; the
 * caller frees *ret and owns the descriptors. */
size_t fdstore_init(size_t mounts_count, bool is_reload,
                    struct fdstore_mount **ret);
/* Returns false if there is certainly no store. */
bool fdstore_is_possible(void);
/* Whether there is a store, and it accepts this process's descriptors. */
bool fdstore_is_ready(void);

/* After a reload, the manager ignores this process until the old one has named
 * it, and then closed `link`. Takes that descriptor. If nothing has shown
 * whether there is a store, this then tries it out. */
void fdstore_await(struct loop *loop, int link, bool was_used);
/* Call it before the loop is freed. */
void fdstore_cancel(void);

bool fdstore_add(dev_t device, enum fdstore_role role, int fd);
void fdstore_remove(dev_t device, enum fdstore_role role);
void fdstore_remove_all(dev_t device);

#endif
