/* What the kernel may cache for this mount. The policy is chosen once, from the
 * mount's options and its store. */
#ifndef FS_CORE_CACHE_POLICY_H
#define FS_CORE_CACHE_POLICY_H

struct fs;

enum fs_cache_policy {
    FS_CACHES_NOTHING,
    /* The kernel caches attributes for one system call, in a single-node
     * cluster (fs/core/attr_cache.h). */
    FS_CACHES_WITHIN_CALLS,
    /* Like FS_CACHES_WITHIN_CALLS, and the kernel also caches names and
     * attributes under leases (fs/cache/README.md). */
    FS_CACHES_UNDER_LEASES,
    /* The kernel caches names and attributes until the replay of a change
     * invalidates them. */
    FS_CACHES_UNTIL_REPLAYED
};

/* Chooses the policy. fs->users must be initialized first. */
enum fs_cache_policy fs_cache_policy_of(const struct fs *fs);

/* For how many seconds the kernel may cache attributes (fs_cache_s) and names
 * (fs_names_cache_s) without a lease. */
double fs_cache_s(const struct fs *fs);
double fs_names_cache_s(const struct fs *fs);
/* Whether the kernel may cache names at all. For a cached name, the mount gets
 * no request in which to check the directory's search permission. */
bool fs_names_may_stay(const struct fs *fs);

/* Whether the kernel may keep attributes until the mount invalidates them. */
bool fs_may_cache_attributes(const struct fs *fs);

#endif
