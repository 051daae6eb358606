/* How a handle has been read. fs/file/follow.c decides from this when the
 * handle may move to a later revision. */
#ifndef FS_FILE_READING_PRIVATE_H
#define FS_FILE_READING_PRIVATE_H

#include <stdbool.h>
#include <stdint.h>

/* Where the last read ended. */
enum fs_read_end {
    FS_READ_INSIDE, /* before the end, or there was none */
    FS_READ_AT_END, /* exactly at the end, which the program cannot tell */
    FS_READ_SHORT   /* at the end, with fewer bytes than were requested */
};

/* Reads through the page cache, for a mapping or sendfile. */
enum fs_page_reads { FS_PAGES_UNREAD, FS_PAGES_READING, FS_PAGES_READ };

struct fs_reading {
    enum fs_read_end end;
    bool in_order;     /* this pass began at 0 and has skipped nothing */
    uint64_t read_to;  /* the offset after the last read */
    int64_t read_ns;   /* when that was; 0: there was none */
    int64_t waited_ns; /* since when reads have hit the end; or 0 */
    bool renews;       /* it moves at the next use, as after a lock's grant */
    /* A stat by name moved it to a value that does not continue at `read_to`.
     * A handover clears this. */
    bool cut;

    /* A handover keeps only whether any pages were read. */
    enum fs_page_reads pages;
    uint64_t pages_seen; /* a bit for each sampled byte that this pass read */
    int64_t pages_ns;    /* when the last pages were read */
};

struct fs_carry;
void fs_reading_carry(struct fs_carry *c, struct fs_reading *r);

#endif
