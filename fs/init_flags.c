/* See init_flags.h. */

#include "fs/init_flags.h"

#include <linux/fuse.h>
#include <string.h>

/* FUSE_DIRECT_IO_ALLOW_MMAP, as a bit of the field flags2. */
#define ALLOW_MMAP (1U << 4)

bool fs_init_offers_mappings(struct bytes request)
{
    struct fuse_init_in in;
    if (request.size < sizeof(struct fuse_in_header) + sizeof in) {
        return false;
    }
    memcpy(&in, request.data + sizeof(struct fuse_in_header), sizeof in);
    return (in.flags & FUSE_INIT_EXT) != 0 && (in.flags2 & ALLOW_MMAP) != 0;
}

void fs_init_accept_mappings(struct bytes request, struct iovec *parts,
                             int count)
{
    const struct fuse_out_header *header = parts[0].iov_base;
    struct fuse_in_header in;
    memcpy(&in, request.data, sizeof in);
    if (header->unique == in.unique && count == 2 &&
        parts[1].iov_len >= sizeof(struct fuse_init_out)) {
        struct fuse_init_out *out = parts[1].iov_base;
        out->flags |= FUSE_INIT_EXT;
        out->flags2 |= ALLOW_MMAP;
    }
}
