/* Finds out which directories of a mount are held by a process: as its working
 * directory or root, by an open descriptor, or by an inotify or fanotify
 * mark. */
#ifndef FS_PROC_DIR_HOLDERS_H
#define FS_PROC_DIR_HOLDERS_H

#include <linux/limits.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#define FS_LOOK_MAX 128 /* the most directories in one scan */

struct fs_look {
    dev_t device;
    long hung; /* the process that hung in execve() in the last scan, or 0 */
    size_t count;
    struct fs_looked_at {
        /* A counted reference to the directory. The scanning thread must not
         * use it. */
        struct fs_node *node;
        uint64_t id;
        char name[NAME_MAX + 1];
        bool held; /* set by the scan if a process uses the directory */
        /* Set by the event loop if the directory got a key during the scan. */
        bool outdated;
    } at[FS_LOOK_MAX];
};

/* Sets `held` for the directories in `look`. It scans all processes, so it must
 * not run on the event loop. */
void fs_holders_look(struct fs_look *look);

#endif
