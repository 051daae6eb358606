/* Negotiates FUSE_DIRECT_IO_ALLOW_MMAP, with which Linux 6.6 and later allow
 * shared mappings of a file whose reads bypass the page cache. libfuse 3.14
 * does not know the flag, so it is read from and written to the raw messages.
 */
#ifndef FS_INIT_FLAGS_H
#define FS_INIT_FLAGS_H

#include <sys/uio.h>

#include "lib/base/buf.h"

/* Whether the kernel's INIT request offers FUSE_DIRECT_IO_ALLOW_MMAP. */
bool fs_init_offers_mappings(struct bytes request);
/* If the outgoing message `parts` is the reply to the INIT request `request`,
 * sets FUSE_DIRECT_IO_ALLOW_MMAP in it. The request must have offered that
 * flag. */
void fs_init_accept_mappings(struct bytes request, struct iovec *parts,
                             int count);

#endif
