/* Decodes entries of etcd's Raft log, and applies them to the store. */
#ifndef STORE_ETCD_ENTRY_H
#define STORE_ETCD_ENTRY_H

#include "store/etcd/member.h"
#include "store/store.h"

struct etcd_entry {
    uint64_t index, term;
    bool is_conf;      /* the entry is a membership change */
    struct bytes data; /* borrowed */
};
bool etcd_entry_read(struct bytes from, struct etcd_entry *ret);

enum etcd_effect {
    ETCD_EFFECT_NONE,
    /* A compaction or the end of a lease, which etcd also logs by itself. */
    ETCD_EFFECT_CLEANUP,
    ETCD_EFFECT_WRITE /* a client changed keys, leases, users or members */
};
enum etcd_effect etcd_entry_effect(const struct etcd_entry *e);

/* The values are those of etcd's ConfChangeType. */
enum etcd_conf_op {
    ETCD_CONF_ADD, /* adds a voter, or promotes a learner */
    ETCD_CONF_REMOVE,
    ETCD_CONF_UPDATE,
    ETCD_CONF_ADD_LEARNER,
};
struct etcd_conf_change {
    enum etcd_conf_op op;
    uint64_t id;
    /* The caller calls etcd_member_fini() on this, even after a failure. */
    struct etcd_member member;
};
bool etcd_conf_change_read(struct bytes from, struct etcd_conf_change *ret);

/* Applies the entry as etcd would have, producing the same revision (store-E4).
 * Returns ST_INVALID if that is impossible, or an error of store_apply(). */
enum status etcd_entry_apply(const struct etcd_entry *e, struct store *s,
                             bool auth, struct fault *reterr) MUST_USE;

#endif
