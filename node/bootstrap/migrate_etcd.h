/* Migrates the data directory of a stopped etcd member (3.4 to 3.6): its keys
 * with their revisions, its leases, alarms and IDs. etcd's files in DIR/member
 * are only read.
 *
 * In a cluster, only the member with the most up-to-date log converts its
 * files, so that no acknowledged write is lost. To find that member, all voters
 * exchange their last log positions. The others join it as learners under their
 * old IDs, and are promoted once they have its snapshot (promote.c). If a
 * member is gone for good, start one of the others with --force-new-cluster.
 *
 * The migration blocks until the other voters have been started too. */
#ifndef NODE_BOOTSTRAP_MIGRATE_ETCD_H
#define NODE_BOOTSTRAP_MIGRATE_ETCD_H

#include "lib/base/buf.h"
#include "node/bootstrap/etcd_origin.h"
#include "node/node.h"

struct takeover {
    /* True if another member converted its files, and this one must join it. */
    bool joins;
    bool is_repeated; /* the data of an earlier migration was discarded */
    /* The values of initial_cluster and advertise_peer_urls with which this
     * member joins, NUL-terminated. */
    struct buf others, own;
};
void takeover_fini(struct takeover *t); /* accepts a zeroed struct */

/* Migrates if the directory has an etcd member whose data keelfs lacks. A
 * member that joins must save *origin once it has a store.
 *   ST_BUSY     etcd is running in the directory
 *   ST_INVALID  etcd's data has something that keelfs cannot store, or both
 *               etcd and keelfs have accepted writes since the migration
 *   ST_CORRUPT, ST_NO_SPACE, ST_IO */
enum status takeover_run(const struct node_options *o,
                         const struct data_dir *dir, struct etcd_origin *origin,
                         struct takeover *ret, struct fault *reterr) MUST_USE;

/* For a running member: if the request is from one that is migrating, writes
 * what precedes join_answer()'s response. Fails if this member must stop,
 * because the sender's etcd has newer data. was_ready: it has had a leader. */
enum status takeover_answer(struct etcd_origin *o, struct bytes request,
                            const struct membership *m, bool was_ready,
                            struct buf *to, struct fault *reterr) MUST_USE;

/* The first byte of the request that asks a member that is migrating from etcd
 * for its last log position. */
#define TAKEOVER_QUESTION 2u

#endif
