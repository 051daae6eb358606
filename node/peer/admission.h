/* Decides whether a peer with this cluster's ID shares this member's history,
 * and if not, which of the two must stop. node/peer/README.md has the rules.
 *
 * Pure, so that the simulator runs it too. */
#ifndef NODE_PEER_ADMISSION_H
#define NODE_PEER_ADMISSION_H

#include "node/peer/directories.h"
#include "node/replica/replica.h"

enum admission {
    ADMISSION_GRANTED,
    ADMISSION_UNDECIDED, /* until this member has applied its log */
    ADMISSION_PEER_REMOVED,
    ADMISSION_PEER_EMPTIED,
    ADMISSION_FOREIGN,     /* the histories differ, and neither member stops */
    ADMISSION_CONTRADICTED /* this member was emptied or reset, and must stop */
};

/* Whether the member has other members, or is joining them. */
bool admission_has_others(const struct replica *r, const struct directories *d);
/* Whether the member opens its peer port at the start. */
bool admission_listens(const struct replica *r, const struct directories *d,
                       bool has_peer_urls);
/* Whether the member is a quorum by itself. */
bool admission_is_sole_voter(const struct replica *r,
                             const struct directories *d);

/* Checks a handshake. */
enum admission admission_check(const struct replica *r, struct directories *d,
                               uint64_t peer,
                               struct peer_directories presented);
/* Whether the message shows a promotion that this member has forgotten. */
bool admission_is_contradicted_by(const struct replica *r,
                                  const struct directories *d,
                                  const struct raft_message *m);
/* Whether to believe that peer's claim that this member was removed. */
bool admission_accepts_removal(const struct replica *r,
                               const struct directories *d, uint64_t peer);

#endif
