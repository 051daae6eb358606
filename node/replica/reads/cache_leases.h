/* Cache leases, which let a local cache such as the kernel's (struct kv_cache
 * in lib/kv/kv.h) serve linearizable reads for a limited time. README.md has
 * the rules. Times come from replica_options.now_ns. */
#ifndef NODE_REPLICA_READS_CACHE_LEASES_H
#define NODE_REPLICA_READS_CACHE_LEASES_H

#include "lib/kv/kv.h"
#include "raft/raft.h"

struct replica;

struct cache_leases {
    struct list caches; /* the caches that may hold data */
    size_t revoking;    /* caches that have yet to call kv_cache_revoked() */
    /* A cache that was closed, or whose process crashed, cannot have its lease
     * revoked. This is when the last such lease expires, or 0 if there is
     * none. */
    int64_t orphaned_ns;
    uint64_t term; /* the term in which the leases were granted */
    /* Log entries from this index on must not commit until the caches have been
     * invalidated; 0 if no entry is waiting. */
    uint64_t held_from;
    /* The acknowledgement that is being withheld from the leader. ack.to is
     * RAFT_NONE if there is none. */
    struct raft_message ack;
    /* The last end time that was passed to replica_options.record_caches(). */
    int64_t recorded_ns;
    uint64_t recorded_index;
};

/* The duration of a cache lease on a cluster's only voter. */
#define CACHE_LEASE_ALONE_NS (2000 * INT64_C(1000000))

/* Call this once Raft has started. */
void replica_begin_caches(struct replica *r);
/* These implement the cache operations of struct kv_ops. */
int64_t replica_cache_until(struct kv *kv, struct kv_cache *cache,
                            const struct kv_change *unless);
void replica_cache_revoked(struct kv *kv, struct kv_cache *cache);
void replica_cache_close(struct kv *kv, struct kv_cache *cache, bool is_empty);

/* Starts to revoke the cached data that the entries in `save`, a batch for the
 * WAL, may change. Call it before any of the entries is acknowledged. */
void replica_revoke_for(struct replica *r, const struct raft_message *save);
/* Returns true if this acknowledgement of saved entries was withheld because a
 * revocation is in progress. It is sent when the revocation completes. */
bool replica_withholds(struct replica *r, struct raft_message *response);
/* Returns true if all caches are empty, and otherwise starts to empty them. */
bool replica_empty_caches(struct replica *r);
/* At the start of each loop iteration, releases the commits and
 * acknowledgements that no longer have to wait. */
void replica_turn_caches(struct replica *r);
void replica_tick_caches(struct replica *r);

/* --- shared with range leases --- */

/* Reports the keys that a Raft entry of any type may change, as
 * store_footprint() does for a command. */
bool replica_footprint(const struct replica *r, const struct raft_entry *e,
                       void (*each)(void *arg, const struct kv_change *change),
                       void *arg);
/* Adds all unapplied entries to *ret, which starts empty and which the caller
 * frees in any case. Returns false if there are too many to examine. */
bool replica_unapplied_entries(const struct replica *r,
                               struct raft_entries *ret);
/* Delays writes for leases that cannot be revoked, and so must expire. Until
 * until_ns, this member acknowledges no entry, and commits no new entry that
 * may change a key. */
void replica_outwait(struct replica *r, int64_t until_ns);
/* Keeps the entry at `index` and all later ones uncommitted until the leases
 * that this member is waiting for have been revoked or have expired. */
void replica_hold_commits_from(struct replica *r, uint64_t index);

#endif
