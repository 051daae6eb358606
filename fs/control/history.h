/* .keelfs/at and .keelfs/log: the tree as it was, and what changes in it.
 *
 *   at/1200/…                  the whole tree at that revision, read-only,
 *   at/2026-01-31T12:00:00Z/…  at a time, or at the beginning of a day,
 *   at/@-10m/…                 so long ago (s, m, h, d)
 *   log/PATH                   a line of JSON for each change of that key from
 *                              now on; reading waits for the next one
 *   log/DIRECTORY/%all         of all keys below
 *   log@1200/…                 from that revision on
 *
 * ESTALE: compacted.  EINVAL: that is still to come.
 *
 * Node numbers are given out when names are looked up, and taken back when the
 * kernel forgets them.  What was does not change: the kernel may keep all of
 * at/, except how long ago something is.
 */
#ifndef FS_CONTROL_HISTORY_H
#define FS_CONTROL_HISTORY_H

#include "fs/control/control.h"
#include "fs/core/attr.h"
#include "fs/core/call.h"

#define FS_AT_NAME  "at"
#define FS_LOG_NAME "log"
#define FS_PAST_ALL "%all"

/* What at/ and log/ show: something in the tree, at a revision. */
struct fs_past {
    bool log;         /* of log/, else of at/ */
    bool top;         /* at/ itself */
    bool directory;   /* key is the beginning of all that is in it */
    bool all;         /* log/…/%all */
    int64_t revision; /* of at/; where log/ begins, 0: now */
    struct bytes key;
};

/* Whether the name is one of them, or would be in them. */
bool fs_past_is_name(fuse_ino_t parent, const char *name);

/* Whether all history is closed to the user.  A mount of stock etcd keeps only
 * the present modes, so once any was private it cannot tell what was. */
bool fs_past_is_closed(const struct fs *fs, uint32_t uid);
/* Whether all of R_OK and X_OK in `want` are granted on a node of these. */
bool fs_past_allows(const struct fs *fs, fuse_ino_t id,
                    const struct fs_asker *who, int want);

/* The revision that a name in at/ stands for, in the local view.
 *   ST_NOT_FOUND  no such name;  ST_COMPACTED, ST_FUTURE_REVISION */
enum status fs_past_revision(struct fs *fs, const char *name, int64_t *ret);

/* Whether the kernel may cache at/.  A remote cluster can be restored from a
 * backup while it is mounted, which gives revisions other contents. */
static inline bool fs_past_is_cached(const struct fs *fs)
{
    return fs->options.original == fs->kv;
}

/* --- history_nodes.c --- */

struct fs_pasts;
struct fs_pasts *fs_pasts_new(void);
void fs_pasts_free(struct fs_pasts *p);

/* The number for the kernel to keep: counted.  `attr` is copied, with its
 * st_ino filled in. */
fuse_ino_t fs_past_id(struct fs *fs, const struct fs_past *what,
                      const struct stat *attr);
void fs_past_forget(struct fs *fs, fuse_ino_t id, uint64_t lookups);
/* Borrowed until it is forgotten; NULL: it is. */
const struct fs_past *fs_past_of(const struct fs *fs, fuse_ino_t id);
const struct stat *fs_past_attr(const struct fs *fs, fuse_ino_t id);
/* st_ino: not that of the present file, or tools that compare take the two for
 * one. */
uint64_t fs_past_number(const struct fs_past *what);

/* --- operations (fs/router.h) --- */

void fs_past_readlink(fuse_req_t req, fuse_ino_t id);
void fs_past_getxattr(fuse_req_t req, fuse_ino_t id, const char *name,
                      size_t size);
void fs_past_listxattr(fuse_req_t req, fuse_ino_t id, size_t size);
void fs_past_open(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *file);
void fs_past_read(fuse_req_t req, fuse_ino_t id, size_t size, off_t offset,
                  struct fuse_file_info *file);
void fs_past_release(fuse_req_t req, fuse_ino_t id,
                     struct fuse_file_info *file);
void fs_past_opendir(fuse_req_t req, fuse_ino_t id,
                     struct fuse_file_info *file);
void fs_past_readdir(fuse_req_t req, fuse_ino_t id, size_t size, off_t offset,
                     struct fuse_file_info *file);
void fs_past_readdirplus(fuse_req_t req, fuse_ino_t id, size_t size,
                         off_t offset, struct fuse_file_info *file);
void fs_past_releasedir(fuse_req_t req, fuse_ino_t id,
                        struct fuse_file_info *file);

/* An open file: a value as it was, or changes as they come. */
struct fs_log;
struct fs_past_file {
    struct fs *fs;
    uint64_t number;  /* of fs/core/fh_table.h */
    struct list link; /* in fs->past_files */
    struct buf text;
    struct fs_log *log; /* NULL: of at/ */
};
struct fs_past_file *fs_past_file_new(struct fs *fs);
void fs_past_file_free(struct fs_past_file *f);

/* --- changelog.c --- */

/* Changes that all open files keep; beyond, only who reads is told more. */
#define FS_LOGS_BYTES_MAX (UINT64_C(256) << 20)

/* Replies, now or later. */
void fs_log_open(struct fs_call *c, fuse_ino_t id, const struct fs_past *what);
void fs_log_read(fuse_req_t req, struct fs_log *l, size_t size, off_t offset,
                 const struct fuse_file_info *file);
/* Who asks for the end of the file wants to follow it as one that grows, and
 * looks at its size from then on, perhaps without naming the handle.  0 for all
 * others, as in /proc. */
uint64_t fs_log_size(struct fs *fs, fuse_ino_t id, uint32_t thread,
                     const struct fuse_file_info *file);
/* Its readers are told, and it asks the store for nothing any more. */
void fs_log_end(struct fs_log *l);
void fs_log_free(struct fs_log *l);

#endif
