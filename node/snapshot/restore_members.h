/* The members of a restored cluster: those given, or else the snapshot's.
 *
 * Of the snapshot's members, learners and those that never started are left
 * out: every member of a new cluster votes, and needs a name. */
#ifndef NODE_SNAPSHOT_RESTORE_MEMBERS_H
#define NODE_SNAPSHOT_RESTORE_MEMBERS_H

#include "node/bootstrap/identity.h"
#include "node/snapshot/restore.h"

/* A zeroed one is empty. */
struct restore_members {
    struct {
        struct buf name, peer_urls; /* end in NUL */
    } found[IDENTITY_MEMBERS_MAX];
    size_t count;
    struct buf list; /* "name=url,…" of `found` */

    const char *name, *cluster; /* as chosen */
};
void restore_members_fini(struct restore_members *m);

/* From the store's record, which may be empty, or from etcd's file.
 * ST_CORRUPT */
enum status restore_members_of_record(struct restore_members *m,
                                      struct bytes record,
                                      struct fault *reterr) MUST_USE;
enum status restore_members_of_db(struct restore_members *m,
                                  const struct etcd_db *db,
                                  struct fault *reterr) MUST_USE;

/* Sets name and cluster.  If the options select none of the snapshot's members
 * and give no name but "default", the result is etcd's default single node.
 *   ST_INVALID  the snapshot has no member of that name, or several */
enum status restore_members_choose(struct restore_members *m,
                                   const struct restore_options *o,
                                   struct fault *reterr) MUST_USE;

#endif
