/* .keelfs/at shows the tree's history, and .keelfs/log its changes.
 *
 * at/1200/...                  the tree at that revision, read-only
 * at/2026-01-31T12:00:00Z/...  at that time
 * at/@-10m/...                 that long ago (s, m, h, d)
 * log/PATH                     a JSON line for each new change of the key
 * log/DIRECTORY/%all           the same for all keys below the directory
 * log/DIRECTORY/%keys          the present keys there (key_list.h)
 * log@1200/...                 the same, from that revision on
 * changes/...                  log/ without the values, and without %keys
 *
 * A compacted revision gives ESTALE, and a future one EINVAL. History never
 * changes, so the kernel may cache its contents. The permission to read it can
 * change (present.h). */
#ifndef FS_CONTROL_HISTORY_H
#define FS_CONTROL_HISTORY_H

#include "fs/control/vnode.h"

/* --- looking up names (history.c) --- */

/* Whether the user is denied all history. A mount of stock etcd keeps only the
 * current modes. So once any file has had a private mode, the mount cannot
 * determine which old versions were private, and shows history only to users
 * who may read every file. */
bool fs_past_is_closed(const struct fs *fs, bool sees_all);
int fs_past_may(fuse_req_t req, const struct fs_vnode *v, int mask);
void fs_past_lookup(fuse_req_t req, const struct fs_vnode *v, const char *name);
/* Looks up log/ itself. `suffix` is what follows "log" in the name. */
void fs_log_lookup_top(fuse_req_t req, const char *suffix);
void fs_changes_lookup_top(fuse_req_t req);

/* Returns how long the kernel may cache entries of at/. It is 0 on a remote
 * mount, whose cluster can be restored from a backup, which changes the
 * contents of revisions. */
static inline double fs_past_cache_s(const struct fs *fs)
{
    return !fs_is_remote(fs) ? FS_CACHE_S : 0;
}

/* Lists a directory of at/ or log/ (history_files.c). at/ itself and the
 * directories of log/ appear empty, although names in them can be looked up. */
void fs_past_readdir(fuse_req_t req, size_t size, off_t offset,
                     const struct fuse_file_info *file, bool plus);

/* --- changelog.c --- */

/* The inodes of changes/ are those of log@REVISION with a revision that no log
 * has, like that of %keys. */
#define FS_CHANGES_REVISION (-2)

/* The memory limit for the changes in all open logs. Above it, a log receives
 * new changes only while a read is waiting, and keeps little of what was read.
 * Above twice the limit, only users who may read every file get new lines. */
#define FS_LOGS_BYTES_MAX (UINT64_C(256) << 20)

struct fs_carry;
/* Replies to the read, possibly later. */
void fs_log_read(fuse_req_t req, struct fs_log *l, size_t size, off_t offset,
                 const struct fuse_file_info *file);
/* Saves or restores an open log. Restoring creates f->log, whose watch resumes
 * at the next revision. */
void fs_log_carry(struct fs_carry *c, struct fs_vfile *f);
void fs_log_free(struct fs_log *l);

#endif
