/* Checks whether the present permissions let a user read a file's history
 * (fs-F50).
 *
 * The file and each directory that was above it are traced through renames to
 * their present names (renames.h). The user needs permission for each of them
 * under its present name, and for the directories above that name. If the file
 * or directory was deleted, the check uses its last permissions (removals.h),
 * and the entry that has its name now. */
#ifndef FS_CONTROL_PRESENT_H
#define FS_CONTROL_PRESENT_H

#include "fs/control/line_filter.h"
#include "fs/control/vnode.h"

enum fs_verdict { FS_PERMITTED, FS_FILE_DENIED, FS_DIRECTORY_DENIED };

struct fs_present;
/* Creates a checker, which reports each result to done(). done() is never
 * called from inside an fs_present_*() call, and may free the checker. The
 * verdict is valid only with ST_OK. */
struct fs_present *fs_present_new(struct fs *fs, const struct fs_reader *reader,
                                  void (*done)(void *arg, enum status st,
                                               enum fs_verdict verdict),
                                  void *arg);
void fs_present_free(struct fs_present *p); /* accepts NULL */

/* Starts a check; only one may run at a time. `name` is a key or a directory's
 * prefix as of `revision`, where 0 means the current revision. `want` is as for
 * access(2). */
void fs_present_check(struct fs_present *p, struct bytes name,
                      bool is_directory, int64_t revision, int want);
/* Makes the next check fetch the store's current revision. Otherwise checks
 * reuse the revision that was fetched last. */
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
/* Calls `next` if the user has permission, and otherwise replies with an error.
 * Inodes outside at/ and log/ need no check. */
void fs_present_guard(fuse_req_t req, const struct fs_vnode *v, int want,
                      struct fs_vargs args, fs_vstep *next);

#endif
