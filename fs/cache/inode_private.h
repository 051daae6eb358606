/* The fields of an inode that decide whether it gets a lease. A handover resets
 * them. */
#ifndef FS_CACHE_INODE_PRIVATE_H
#define FS_CACHE_INODE_PRIVATE_H

#include "fs/core/inode.h"

struct fs_cache_part {
    struct fs_pin *pin; /* or NULL */
    int64_t first_ns;   /* when the first of `lookups` came */
    int64_t quiet_ns;   /* it gets no lease before then */
    int64_t ended_ns;   /* when its last lease ended; 0: it has had none */
    uint8_t lookups;
};

#endif
