/* Whether today's permissions let a user read something of the past.
 *
 * The file and each directory that was above it are followed to their present
 * names (renames.h), and each must be permitted there, as must the directories
 * above that name.  For one that is gone, whatever took its name decides. */
#ifndef FS_CONTROL_PRESENT_H
#define FS_CONTROL_PRESENT_H

#include "fs/control/line_filter.h"
#include "fs/control/vnode.h"

enum fs_verdict { FS_PERMITTED, FS_FILE_CLOSED, FS_DIRECTORY_CLOSED };

struct fs_present;
/* done() is never called from inside a call of the owner, and may free the
 * checker.  The verdict counts only with ST_OK. */
struct fs_present *fs_present_new(struct fs *fs, const struct fs_reader *reader,
                                  void (*done)(void *arg, enum status st,
                                               enum fs_verdict verdict),
                                  void *arg);
void fs_present_free(struct fs_present *p); /* NULL is fine */

/* One check at a time.  `name` is a key, or a directory's prefix, at that
 * revision (0: now); `want` is as for access(2). */
void fs_present_check(struct fs_present *p, struct bytes name,
                      bool is_directory, int64_t revision, int want);
/* Checks share one present revision until this is called. */
void fs_present_refresh(struct fs_present *p);

/* The arguments of a FUSE request that waits for a check. */
struct fs_vargs {
    const char *name;
    size_t size;
    off_t offset;
    struct fuse_file_info file;
    bool plus;
};
typedef void fs_vstep(fuse_req_t req, const struct fs_vnode *v,
                      struct fs_vargs *args);
/* Calls `next`, at once if the node is not in at/ or log/, or replies with an
 * error. */
void fs_present_guard(fuse_req_t req, const struct fs_vnode *v, int want,
                      struct fs_vargs args, fs_vstep *next);

#endif
