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
 * What was does not change, so the kernel may keep its contents.  Who may read
 * it does change (present.h).
 */
#ifndef FS_CONTROL_HISTORY_H
#define FS_CONTROL_HISTORY_H

#include "fs/control/vnode.h"

/* --- history.c: names --- */

/* Whether all history is closed to the user.  A mount of stock etcd keeps only
 * the present modes, so once any was private it cannot tell what was. */
bool fs_past_is_closed(const struct fs *fs, bool sees_all);
int fs_past_may(fuse_req_t req, const struct fs_vnode *v, int mask);
void fs_past_lookup(fuse_req_t req, const struct fs_vnode *v, const char *name);
/* log/ itself.  suffix: what follows "log" in the name. */
void fs_log_lookup_top(fuse_req_t req, const char *suffix);

/* How long the kernel may cache at/.  A remote cluster can be restored from a
 * backup while it is mounted, which gives revisions other contents. */
static inline double fs_past_cache_s(const struct fs *fs)
{
    return fs->options.original == fs->store ? FS_CACHE_S : 0;
}

/* history_files.c.  at/ itself and log/ take every name, and list none. */
void fs_past_readdir(fuse_req_t req, size_t size, off_t offset,
                     const struct fuse_file_info *file, bool plus);

/* --- changelog.c --- */

/* Changes that all open files keep; beyond, only who reads is told more. */
#define FS_LOGS_BYTES_MAX (UINT64_C(256) << 20)

struct fs_carry;
/* Replies, now or later. */
void fs_log_read(fuse_req_t req, struct fs_log *l, size_t size, off_t offset,
                 const struct fuse_file_info *file);
/* Reading, it makes f->log, whose watch goes on with the next revision. */
void fs_log_carry(struct fs_carry *c, struct fs_vfile *f);
void fs_log_free(struct fs_log *l);

#endif
