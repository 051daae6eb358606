/* See cache_policy.h. */

#include "fs/core/cache_policy.h"

#include "fs/core/internal.h"

enum fs_cache_policy fs_cache_policy_of(const struct fs *fs)
{
    const struct fs_options *o = &fs->options;
    const bool replays = o->events != FS_EVENTS_OFF;
    /* A user's roles, and link counts under links=copy, can change while the
     * file's key does not, so nothing would invalidate the cache. */
    if (fs->users != NULL || o->links == FS_LINKS_COPY) {
        return FS_CACHES_NOTHING;
    }
    if (o->consistency == FS_SERIALIZABLE) {
        return replays ? FS_CACHES_UNTIL_REPLAYED : FS_CACHES_NOTHING;
    }
    /* With keys=plain, some names exist only on this mount. They change without
     * a change of any key, so they cannot be leased. Leases also need replays,
     * because only the replay of a rename moves the kernel's dentry. */
    return o->kernel_cache && replays && !o->plain_keys &&
                   kv_allows_caches(fs->kv)
               ? FS_CACHES_UNDER_LEASES
               : FS_CACHES_WITHIN_CALLS;
}

double fs_cache_s(const struct fs *fs)
{
    return fs->cache_policy == FS_CACHES_UNTIL_REPLAYED && fs_replays(fs)
               ? FS_CACHE_S
               : 0.0;
}

bool fs_names_may_stay(const struct fs *fs)
{
    return fs->users == NULL && (fs->kernel_checks || !fs->options.allow_other);
}

double fs_names_cache_s(const struct fs *fs)
{
    return fs_names_may_stay(fs) ? fs_cache_s(fs) : 0.0;
}

bool fs_may_cache_attributes(const struct fs *fs)
{
    return fs->options.no_open || fs->cache_policy == FS_CACHES_UNTIL_REPLAYED;
}
