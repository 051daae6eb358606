/* Lets the kernel use the attributes in a LOOKUP reply.
 *
 * stat(2) sends a LOOKUP and a GETATTR. In a single-node cluster both would
 * return the same attributes, unless the file is open. So the attributes in the
 * LOOKUP reply are valid for one tick of the kernel's clock, which saves the
 * GETATTR. Any later call by path sends a new LOOKUP. For calls by descriptor,
 * a change invalidates the attributes before it is acknowledged. With several
 * members, that requires a lease (fs/cache/attr_leases.c). */
#ifndef FS_CORE_ATTR_CACHE_H
#define FS_CORE_ATTR_CACHE_H

#include "fs/core/inode.h"

/* Returns the attribute timeout in seconds; 0 makes the kernel send GETATTR. */
double fs_kept_attr_s(struct fs *fs, struct fs_node *n);
/* Invalidates the file's attributes in the kernel's cache. Called when another
 * client has changed the file. If the kernel did not have the inode at that
 * time, it is called again when the file is opened. It never blocks, and takes
 * no kernel lock that a FUSE request may hold. */
void fs_kept_attr_end(struct fs *fs, struct fs_node *n);

#endif
