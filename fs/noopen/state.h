/* Internal state and functions of fs/noopen. */
#ifndef FS_NOOPEN_STATE_H
#define FS_NOOPEN_STATE_H

#include "fs/core/call.h"
#include "lib/base/payload.h"

#define FS_NOOPEN_VALUES_MAX 4096

struct fs_noopen {
    /* A ring buffer of the inodes whose values were fetched for READ, oldest
     * first. */
    struct {
        uint64_t id, size;
    } values[FS_NOOPEN_VALUES_MAX];
    size_t values_first, values_count;
    uint64_t values_bytes;

    struct list passes; /* unfinished listings, least recently used first */
    size_t passes_count;
};

/* --- Defined in values.c --- */
void fs_noopen_read(fuse_req_t req, fuse_ino_t id, size_t size, off_t offset,
                    struct fuse_file_info *file);

/* --- Defined in passes.c --- */
void fs_noopen_readdir(fuse_req_t req, fuse_ino_t id, size_t size, off_t offset,
                       struct fuse_file_info *file);
void fs_noopen_drop_passes(struct fs *fs);

/* --- Defined in reports.c, for the files of .keelfs --- */
void fs_report_lookup(fuse_req_t req, const char *name);
void fs_report_list(fuse_req_t req, size_t size, off_t offset);
void fs_report_attr(const struct fs *fs, const struct fs_node *n,
                    struct stat *ret);
static inline bool fs_node_is_report(const struct fs_node *n)
{
    return n != NULL && !n->directory && n->special == 0 &&
           fs_node_key(n).size == 0;
}

#endif
