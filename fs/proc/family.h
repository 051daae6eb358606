/* A snapshot of all processes and their parents. It stays usable while those
 * processes are killed, whereas /proc gives their children a new parent. */
#ifndef FS_PROC_FAMILY_H
#define FS_PROC_FAMILY_H

#include <stddef.h>
#include <stdint.h>

struct fs_relative {
    uint32_t id, parent;
    struct fs_relative *child, *sibling; /* its first child, and the next one */
    bool is_visited;
    bool is_listed; /* during fs_family_visit_all() */
};

/* Zeroed, it is empty. It includes neither process 1 nor this process. */
struct fs_family {
    struct fs_relative *all; /* sorted by ID */
    size_t count, capacity;
};

/* Reads a file for each process, so it must not run on the event loop. */
void fs_family_read(struct fs_family *ret);
void fs_family_fini(struct fs_family *f);

struct fs_relative *fs_family_find(const struct fs_family *f, uint32_t id);
/* Returns 0 for a process that is not in the snapshot. */
uint32_t fs_family_parent(const struct fs_family *f, uint32_t id);

/* Calls visit() for the process and its descendants, parents first. It skips
 * those that are marked as visited, and marks the others. */
void fs_family_visit(struct fs_family *f, uint32_t id,
                     void (*visit)(void *arg, uint32_t id), void *arg);
/* The same for several processes. One that descends from another comes after
 * it, even if its ID is lower. */
void fs_family_visit_all(struct fs_family *f, const uint32_t *ids, size_t count,
                         void (*visit)(void *arg, uint32_t id), void *arg);

#endif
