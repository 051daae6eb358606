/* See attr_cache.h. */

#include "fs/core/attr_cache.h"

#include <errno.h>
#include <sys/stat.h>

#define TICK_S 1e-6 /* the kernel rounds it up to one tick */

static bool may_keep(struct fs *fs, const struct fs_node *n)
{
    if (fs->mount_point == NULL ||
        (fs->cache_policy != FS_CACHES_WITHIN_CALLS &&
         fs->cache_policy != FS_CACHES_UNDER_LEASES)) {
        return false;
    }
    const struct kv_status status = fs_status(fs);
    return (status.role == KV_LEADER && status.members_count == 1) ||
           fs->hooks->lease_attr(fs, n);
}

double fs_kept_attr_s(struct fs *fs, struct fs_node *n)
{
    if (n->directory || !fs_node_exists(n) || n->contended ||
        (n->special != 0 && !S_ISLNK(n->special)) ||
        !list_is_empty(&n->handles) || n->closing > 0 || !may_keep(fs, n)) {
        return 0;
    }
    n->attr_cached =
        n->attr_cached == FS_ATTR_OUTDATED ? FS_ATTR_OUTDATED : FS_ATTR_CACHED;
    return TICK_S;
}

void fs_kept_attr_end(struct fs *fs, struct fs_node *n)
{
    if (n->attr_cached != FS_ATTR_UNCACHED) {
        const bool unknown = fuse_lowlevel_notify_inval_inode(
                                 fs->session, n->id, -1, 0) == -ENOENT;
        n->attr_cached = unknown ? FS_ATTR_OUTDATED : FS_ATTR_UNCACHED;
    }
}
