/* Entries of etcd's raft log, and what they do to the state. */
#ifndef STORE_ETCD_ENTRY_H
#define STORE_ETCD_ENTRY_H

#include "store/etcd/member.h"
#include "store/store.h"

struct etcd_entry {
    uint64_t index, term;
    bool is_conf;      /* it changes the members */
    struct bytes data; /* borrowed */
};
bool etcd_entry_read(struct bytes from, struct etcd_entry *ret);

/* The numbers are etcd's. */
enum etcd_conf_op {
    ETCD_CONF_ADD, /* or promote */
    ETCD_CONF_REMOVE,
    ETCD_CONF_UPDATE,
    ETCD_CONF_ADD_LEARNER,
};
struct etcd_conf_change {
    enum etcd_conf_op op;
    uint64_t id;
    struct etcd_member member; /* the caller's to finish, also on failure */
};
bool etcd_conf_change_read(struct bytes from, struct etcd_conf_change *ret);

/* As etcd would have applied it, with the same revision.
 *   ST_INVALID  it cannot be done here in the same way
 *   and those of store_apply()                                               */
enum status etcd_entry_apply(const struct etcd_entry *e, struct store *s,
                             bool auth, struct fault *reterr) MUST_USE;

#endif
