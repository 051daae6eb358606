/* Which directories of a mount are held: as a working directory, a root, an
 * open descriptor, or by a mark of inotify or fanotify. */
#ifndef FS_PROC_DIR_HOLDERS_H
#define FS_PROC_DIR_HOLDERS_H

#include <linux/limits.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#define FS_LOOK_MAX 128 /* directories */

struct fs_look {
    dev_t device;
    long hung; /* the process that hung in execve() in the last scan, or 0 */
    size_t count;
    struct fs_looked_at {
        struct fs_node *node; /* a reference that the worker does not use */
        uint64_t id;
        char name[NAME_MAX + 1];
        bool held; /* the result */
        /* Set by the loop if the directory got a key meanwhile. */
        bool outdated;
    } at[FS_LOOK_MAX];
};

/* Scans all processes, so it must not run on the event loop. */
void fs_holders_look(struct fs_look *look);

#endif
