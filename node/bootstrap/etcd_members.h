/* Reconstructs the member list of a stopped etcd member.
 *
 * etcd logs a membership change before it validates it, so its WAL also has the
 * changes that it refused. Its database shows the outcome of the changes that
 * it has applied. The later ones are validated here by etcd's rules. */
#ifndef NODE_BOOTSTRAP_ETCD_MEMBERS_H
#define NODE_BOOTSTRAP_ETCD_MEMBERS_H

#include "store/etcd/db.h"
#include "store/etcd/log.h"

/* What etcd's database records about members. */
struct etcd_stored_members {
    uint64_t index; /* it has at least the entries up to this one */
    struct etcd_member *members;
    size_t count, capacity;
    uint64_t *removed;
    size_t removed_count, removed_capacity;
};

/* Call etcd_stored_members_fini() even after a failure. */
enum status etcd_stored_members_read(const struct etcd_db *db,
                                     struct etcd_stored_members *ret,
                                     struct fault *reterr) MUST_USE;
void etcd_stored_members_fini(struct etcd_stored_members *s);

/* Returns the members as of the WAL's last entry. `self` is the ID of the
 * member that wrote the files. The caller frees the members and the array. */
struct etcd_member *etcd_members_replay(struct etcd_log_members log,
                                        const struct etcd_stored_members *db,
                                        uint64_t self, size_t *ret_count);

#endif
