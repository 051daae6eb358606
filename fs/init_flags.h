/* Negotiates FUSE_DIRECT_IO_ALLOW_MMAP, with which Linux 6.6 and later allow
 * shared mappings of a file whose reads bypass the page cache. libfuse 3.14
 * does not know the flag, so it is read from and written to the raw messages.
 */
#ifndef FS_INIT_FLAGS_H
#define FS_INIT_FLAGS_H

#include <sys/uio.h>

#include "lib/base/buf.h"

/* Whether the kernel's INIT request offers the flag. */
bool fs_init_offers_mappings(struct bytes request);
/* Adds the flag to the message if that is the reply to `request`, which must
 * have offered it. */
void fs_init_accept_mappings(struct bytes request, struct iovec *parts,
                             int count);

#endif
