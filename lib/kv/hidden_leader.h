/* Some releases of etcd tell only root which member is the leader. */
#ifndef LIB_KV_HIDDEN_LEADER_H
#define LIB_KV_HIDDEN_LEADER_H

#include <stdint.h>

/* As kv_status.leader: there is a leader, but its ID is not known. */
#define KV_LEADER_HIDDEN UINT64_MAX

/* Returns the ID to show for kv_status.leader, which is 0 if none is known. */
static inline uint64_t kv_leader_id(uint64_t leader)
{
    return leader == KV_LEADER_HIDDEN ? 0 : leader;
}

#endif
