/* Finds out which directories of a mount are held by a process: as its working
 * directory or root, by an open descriptor, by an inotify or fanotify mark,
 * or as the source or target of a mount in its mount namespace. */
#ifndef FS_PROC_DIR_HOLDERS_H
#define FS_PROC_DIR_HOLDERS_H

#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "lib/base/bytes.h"

#define FS_LOOK_MAX 65536 /* the most directories in one scan */

/* The directories of one scan. Zeroed, it has none. */
struct fs_look {
    dev_t device;
    long hung; /* the process that hung in execve() in the last scan, or 0 */
    uint32_t holder; /* the process that held most in the last scan, or 0 */
    int64_t cpu_ns;  /* the CPU time of the last scan */
    size_t count, capacity, held_count;
    struct fs_looked_at {
        uint64_t id;
        uint64_t path; /* a hash */
        bool held;
    } * at;          /* the scan sorts them by ID */
    uint64_t *names; /* hashes */
};

/* `path` is relative to the mount's root. */
void fs_holders_add(struct fs_look *look, uint64_t id, struct bytes name,
                    struct bytes path);
/* Finds out which of the directories are held. It scans all processes, so it
 * must not run on the event loop, which must leave `look` alone meanwhile. */
void fs_holders_look(struct fs_look *look);
/* Whether the scan has found a process that holds the directory. */
bool fs_holders_have(const struct fs_look *look, uint64_t id);
/* Removes all directories, and frees their memory. */
void fs_holders_clear(struct fs_look *look);

#endif
