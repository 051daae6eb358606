/* The IDs of the members' data directories.
 *
 * A member whose disk was emptied derives its old member ID from its flags, but
 * has forgotten its votes and the entries that it acknowledged. So each data
 * directory has a random ID, which the member presents in every handshake. The
 * others record it, and from then on refuse that member with any other ID.
 *
 * The record belongs to one directory and is not replicated. A moved directory
 * therefore keeps it, and a restored one starts a new record.
 *
 * Pure: the host stores the record (node/data_dir.h). */
#ifndef NODE_PEER_DIRECTORIES_H
#define NODE_PEER_DIRECTORIES_H

#include "lib/net/peer/peer.h"
#include "node/replica/members/membership.h"

/* A member's list may lag, so it may have met members that it does not list. */
#define DIRECTORIES_MAX (2 * (size_t)MEMBERSHIP_MAX)

struct directories {
    uint64_t cluster_id, member_id; /* of the directory's owner */
    uint64_t own; /* 0: the record was lost, but the WAL was not */
    size_t count;
    struct {
        uint64_t member, id;
    } others[DIRECTORIES_MAX];
    bool is_changed; /* since the host last stored it */
    /* Not stored: a single member's directory from before 0.6.0, whose WAL does
     * not show that it began empty. It counts as deliberate. */
    bool may_be_restored;
};

/* Returns a new record. is_deliberate: the operator has asked for a new history
 * under the old IDs, as with a restore. The directory's ID is then even. */
struct directories directories_new(uint64_t cluster_id, uint64_t member_id,
                                   uint64_t random, bool is_deliberate);
bool directories_are_deliberate(const struct directories *d);
/* Whether the ID does not say how the directory began, as before 0.6.0. */
bool directories_are_untagged(const struct directories *d);

/* Returns what this member presents to that one. */
struct peer_directories directories_for(const struct directories *d,
                                        uint64_t member);

enum directories_verdict {
    DIRECTORIES_MATCH,
    DIRECTORIES_PEER_EMPTIED,
    DIRECTORIES_SELF_EMPTIED
};
/* Checks what that member presents. Unless they match, none of its messages may
 * be delivered. A member that has lost its own ID learns it here. */
enum directories_verdict directories_check(struct directories *d,
                                           uint64_t member,
                                           struct peer_directories presented);

/* Records the directories of the members that have completed their first start,
 * and forgets those of removed members. presented() returns the ID with which a
 * member is connected now, or 0. */
void directories_update(struct directories *d, const struct membership *m,
                        uint64_t (*presented)(void *arg, uint64_t member),
                        void *arg);

/* node/FORMAT.md has the encoding. Reading returns false if it is damaged. */
#define DIRECTORIES_SIZE_MAX (28 + 16 * DIRECTORIES_MAX)
void directories_write(const struct directories *d, struct buf *to);
bool directories_read(struct bytes from, struct directories *ret);

#endif
