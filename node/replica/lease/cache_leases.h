/* Leases of local caches (struct kv_cache in lib/kv/kv.h). README.md has the
 * rules. Times come from replica_options.now_ns. */
#ifndef NODE_REPLICA_LEASE_CACHE_LEASES_H
#define NODE_REPLICA_LEASE_CACHE_LEASES_H

#include "lib/kv/kv.h"
#include "raft/raft.h"

struct replica;

struct cache_leases {
    struct list caches; /* the caches that may hold data */
    size_t revoking;    /* how many of them owe kv_cache_revoked() */
    int64_t
        orphaned_ns; /* when the irrevocable leases end; 0 if there are none */
    uint64_t term;   /* the term in which the leases were granted */
    uint64_t held_from;      /* the first entry that may not commit; 0: none */
    struct raft_message ack; /* withheld, unless ack.to is RAFT_NONE */
    int64_t recorded_ns;     /* the last value given to
                                replica_options.record_caches() */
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

/* Starts the revocations for a save, before any of it is acknowledged. */
void replica_revoke_for(struct replica *r, const struct raft_message *save);
/* Returns true if it has withheld this response to a save. It sends the
 * response once the caches are revoked. */
bool replica_withholds(struct replica *r, struct raft_message *response);
/* Returns true if all caches are empty, and otherwise starts to empty them. */
bool replica_empty_caches(struct replica *r);
/* At the start of each loop iteration, releases the commits and
 * acknowledgements that no longer have to wait. */
void replica_turn_caches(struct replica *r);
void replica_tick_caches(struct replica *r);

#endif
