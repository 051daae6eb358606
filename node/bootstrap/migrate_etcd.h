/* The data directory of a stopped etcd member (3.4 to 3.6) becomes ours: its
 * keys at their revisions, its leases and alarms, its ids.  etcd's files, in
 * DIR/member, are read and left as they are.
 *
 * Of several members that are taken over together one makes its state of its
 * files: the one whose log goes furthest, so that nothing that was acknowledged
 * is lost.  For that all who vote say how far theirs goes.  The others join it
 * with their ids, as learners that are promoted when they have its state
 * (promote.c).  Who was stopped for good is left out by --force-new-cluster on
 * one of them.
 *
 * Blocks, until the others have been started too.
 */
#ifndef NODE_BOOTSTRAP_MIGRATE_ETCD_H
#define NODE_BOOTSTRAP_MIGRATE_ETCD_H

#include "lib/base/buf.h"
#include "node/data_dir.h"
#include "node/node.h"

struct takeover {
    bool joins; /* another one has the state; else the directory is ours, or
                   always was: */
    struct buf others, own; /* as initial_cluster and advertise_peer_urls, with
                               their NULs */
};
void takeover_fini(struct takeover *t); /* a zeroed one is fine */

/* Does nothing where there is no etcd member, or it was taken over before.
 *   ST_BUSY     etcd is running there
 *   ST_INVALID  it has what the state cannot hold
 *   ST_CORRUPT, ST_NO_SPACE, ST_IO */
enum status takeover_run(const struct node_options *o,
                         const struct data_dir *dir, struct takeover *ret,
                         struct fault *reterr) MUST_USE;

/* The others' questions while they wait: how far the log goes. */
#define TAKEOVER_QUESTION 2u

#endif
