/* The leader's table of ranges for which leases (lib/kv/range_lease.h) were
 * recently requested, and the rules for which changes affect a range. */
#ifndef NODE_REPLICA_READS_RANGE_TABLE_H
#define NODE_REPLICA_READS_RANGE_TABLE_H

#include "lib/base/omap.h"
#include "store/store.h"

#define RANGE_TABLE_MAX 8192

/* All mounts that read a range share this record. */
struct leased_range {
    struct omap_node node; /* the key is the directory */
    enum kv_range_scope scope;
    int64_t requested_ns;
    int64_t until_ns; /* when the range's last lease expires */
    /* When the last delayed write to the range may be proposed. */
    int64_t held_ns;
    int64_t quiet_ns; /* no lease is granted before this time */
    uint8_t directory[];
};

/* A zeroed table is empty. */
struct range_table {
    struct omap by_scope[KV_RANGE_SCOPES];
};

/* Returns the prefix that contains all keys of the requested range, or an empty
 * prefix if the request names no valid range. */
struct bytes range_prefix(const struct kv_range_lease *lease);

size_t range_table_count(const struct range_table *t);
/* Finds or adds a valid range. Returns NULL if the table is full. */
struct leased_range *range_table_get(struct range_table *t,
                                     const struct kv_range_lease *lease);
/* Removes the ranges that are no longer in use. If now_ns is INT64_MAX, it
 * removes all ranges. */
void range_table_expire(struct range_table *t, int64_t now_ns);

struct range_visitor {
    struct store *store;
    struct store_results *results; /* scratch space */
    void (*each)(void *arg, struct leased_range *range);
    void *arg;
};

/* Calls v->each, perhaps repeatedly, for every range that the change may
 * affect. A NULL change affects all ranges. */
void range_table_visit(const struct range_table *t,
                       const struct kv_change *change,
                       const struct range_visitor *v);

#endif
