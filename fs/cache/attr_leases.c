/* Leases for the attributes in a program's LOOKUP reply, which save the GETATTR
 * of a stat(2) in a cluster of several members (fs/core/attr_cache.h).
 *
 * The name gets no timeout, so no thread has to keep it open, and one
 * non-blocking FUSE notification revokes the lease. The kernel's timeout is a
 * single tick, but it starts only when the program runs again. So every lease
 * is revoked, and none is left to expire. */

#include "fs/cache/state.h"
#include "fs/core/attr_cache.h"

static void revoke_slot(struct fs *fs, fuse_ino_t *slot)
{
    struct fs_node *n = *slot != 0 ? fs_node_numbered(fs, *slot) : NULL;
    *slot = 0;
    if (n != NULL) {
        fs_kept_attr_end(fs, n);
    }
}

void fs_attr_leases_revoke(struct fs_cache *cache)
{
    struct fs_attr_leases *l = &cache->attr_leases;
    for (size_t i = 0; i < l->granted && i < count_of(l->inodes); i++) {
        revoke_slot(cache->fs, &l->inodes[i]);
    }
    l->granted = 0;
    fs_timer_stop(cache->fs, &l->timer);
}

static void on_timer(struct fs *fs, struct fs_timer *timer)
{
    (void)timer;
    fs_attr_leases_revoke(fs->cache);
}

bool fs_cache_lease_attr(struct fs *fs, const struct fs_node *n)
{
    if (fs->cache == NULL || !fs_cache_may_lease_attr(fs->cache, n)) {
        return false;
    }
    struct fs_attr_leases *l = &fs->cache->attr_leases;
    if (l->granted == 0) {
        l->timer.fire = on_timer;
        fs_timer_set(fs, &l->timer, fs->now_ns + FS_ATTR_LEASE_NS);
    }
    fuse_ino_t *slot = &l->inodes[l->granted++ % count_of(l->inodes)];
    if (*slot != n->id) {
        revoke_slot(fs, slot);
    }
    *slot = n->id;
    return true;
}
