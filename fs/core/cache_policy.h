/* What the kernel may cache of this mount.  It is decided once, from the
 * mount's options and its store. */
#ifndef FS_CORE_CACHE_POLICY_H
#define FS_CORE_CACHE_POLICY_H

#include <stdbool.h>

struct fs;

enum fs_cache_policy {
    FS_CACHES_NOTHING,
    /* Attributes during one system call, while the cluster has a single member
     * (fs/core/attr_cache.h). */
    FS_CACHES_WITHIN_CALLS,
    /* The same, and names and attributes under leases (fs/cache/README.md). */
    FS_CACHES_UNDER_LEASES,
    /* Names and attributes, until the replay of a change invalidates them. */
    FS_CACHES_UNTIL_REPLAYED
};

/* fs->users must be set. */
enum fs_cache_policy fs_cache_policy_of(const struct fs *fs);

/* How long the kernel may keep attributes, and names, without a lease; in
 * seconds. */
double fs_cache_s(const struct fs *fs);
double fs_names_cache_s(const struct fs *fs);
/* Whether the kernel may keep names at all.  For a cached name it does not ask
 * the mount whether the caller may search the directory. */
bool fs_names_may_stay(const struct fs *fs);

#endif
