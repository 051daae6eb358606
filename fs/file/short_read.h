/* Delays a short page read until the kernel's size of the file is small enough
 * (fs-M7).
 *
 * The kernel pads a short reply with zeros, and normally lowers its size to the
 * end of the data. It keeps the size, however, if anything touched the inode's
 * attributes while the READ was in flight. sendfile would then send the zeros.
 *
 * So if the kernel's size may be larger, a shrink worker first asks for the
 * file's attributes. The kernel adopts their size, and then blocks the worker
 * on the page that the READ has locked. The READ is answered once the worker is
 * blocked or has finished. A drop worker cannot do this job, because it blocks
 * on that page before it asks for the size. */
#ifndef FS_FILE_SHORT_READ_H
#define FS_FILE_SHORT_READ_H

#include "fs/file/handle.h"

struct fs_pages;

struct fs_short_reads {
    /* The reads, and the SETATTR calls that must not overtake them. */
    struct list calls;
    /* The thread of the worker that got the size after the last of those calls
     * arrived, or 0. */
    uint32_t shrinker;
    unsigned attempts; /* how often workers have asked for the size */
    struct fs_timer timer;
};

/* Answers a page read with c->data, which is shorter than requested. */
void fs_short_read_reply(struct fs_call *c, struct fs_pages *p);
/* Called before a reply with the file's size. Leaves the shrinking to a worker,
 * because the thread that adopts the size later zeroes the page beyond it, and
 * the size must not grow again until then. */
void fs_short_read_reserve(const struct fs_pages *p);
/* Answers a shrink worker's GETATTR. */
void fs_short_read_getattr(fuse_req_t req, struct fs_pages *p,
                           struct fs_page_job *job);
/* Called when a shrink worker has finished. */
void fs_short_read_finish(struct fs_pages *p, const struct fs_page_job *job);
/* Whether a shrink worker is busy with the file, or is about to be. */
bool fs_short_read_is_shrinking(const struct fs_pages *p);

#endif
