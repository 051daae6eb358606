/* A fake /proc in which processes have no parents, children or shared
 * descriptors. */
#ifndef TESTS_FS_ALONE_H
#define TESTS_FS_ALONE_H

#include "fs/core/internal.h"

static inline uint32_t alone_parent(uint32_t group)
{
    (void)group;
    return 0;
}

static inline size_t alone_children(uint32_t group, int64_t age_ns,
                                    uint32_t *ret, size_t max, size_t *budget)
{
    (void)budget;
    (void)group;
    (void)age_ns;
    (void)ret;
    (void)max;
    return 0;
}

static inline size_t alone_descriptors(uint32_t group,
                                       const struct fs_file *file,
                                       struct fs_descriptor *ret, size_t max)
{
    (void)group;
    (void)file;
    (void)ret;
    (void)max;
    return 0;
}

static inline bool alone_was_killed(uint32_t thread)
{
    (void)thread;
    return false;
}

#endif
