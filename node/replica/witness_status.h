/* What a member knows about its cluster's witness, for operators. */
#ifndef NODE_REPLICA_WITNESS_STATUS_H
#define NODE_REPLICA_WITNESS_STATUS_H

#include "raft/witness.h"

enum witness_contact {
    WITNESS_CONTACT_PENDING, /* it has neither responded nor failed to yet */
    WITNESS_CONTACT_LOST,
    WITNESS_CONTACT_OK
};

struct witness_status {
    uint64_t id; /* 0: the cluster has no witness, and the rest is empty */
    /* Borrowed until the next turn: "host:port", and the pin of its key. */
    const char *address, *key;
    /* Raft uses the witness, which it does only with exactly two voters. If
     * not, members send it no request, and the rest is empty. */
    bool is_active;

    /* This member leads alone. If so, the Unix time since when, and the last
     * revision that the other member is known to have; 0: unknown. */
    bool leads_alone;
    int64_t alone_since_ns, shared_revision;

    enum witness_contact contact;
    /* With WITNESS_CONTACT_OK: what this member would get if it asked now, the
     * witness's record, and the leader that the witness hears, or 0. */
    enum raft_witness_verdict verdict;
    struct raft_witness_record record;
    uint64_t leader;
};

#endif
