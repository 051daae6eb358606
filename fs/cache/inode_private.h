/* The fields of an inode that decide whether it gets a lease. A handover resets
 * them. */
#ifndef FS_CACHE_INODE_PRIVATE_H
#define FS_CACHE_INODE_PRIVATE_H

#include "fs/core/inode.h"

struct fs_cache_part {
    /* Keeps the inode's name in the kernel's cache; NULL if there is none. */
    struct fs_pin *pin;
    int64_t first_ns; /* time of the first look-up counted in `lookups` */
    int64_t quiet_ns; /* the inode gets no lease before this time */
    int64_t ended_ns; /* when its last lease ended; 0: it has had none */
    uint8_t lookups;
};

#endif
