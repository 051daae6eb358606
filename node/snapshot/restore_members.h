/* Chooses the members of a restored cluster: those in the options, or else the
 * snapshot's.
 *
 * The snapshot's learners and members that never started are left out, because
 * every member of a new cluster votes and needs a name. */
#ifndef NODE_SNAPSHOT_RESTORE_MEMBERS_H
#define NODE_SNAPSHOT_RESTORE_MEMBERS_H

#include "node/bootstrap/identity.h"
#include "node/snapshot/restore.h"

/* A zeroed struct is empty. */
struct restore_members {
    struct {
        struct buf name, peer_urls; /* NUL-terminated */
    } found[IDENTITY_MEMBERS_MAX];
    size_t count;
    struct buf list; /* the members in `found`, as "name=url,…" */

    const char *name, *cluster; /* set by restore_members_choose() */
};
void restore_members_fini(struct restore_members *m);

/* These read the members from the store's membership record, which may be
 * empty, or from etcd's database. They may return ST_CORRUPT. */
enum status restore_members_of_record(struct restore_members *m,
                                      struct bytes record,
                                      struct fault *reterr) MUST_USE;
enum status restore_members_of_db(struct restore_members *m,
                                  const struct etcd_db *db,
                                  struct fault *reterr) MUST_USE;

/* Sets m->name and m->cluster. If the options select none of the snapshot's
 * members, and the name is unset or "default", the result is etcd's default
 * single-node cluster.
 *   ST_INVALID  no member has the given name, or two members share a name */
enum status restore_members_choose(struct restore_members *m,
                                   const struct restore_options *o,
                                   struct fault *reterr) MUST_USE;

#endif
