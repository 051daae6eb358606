/* Polls all members concurrently, in rounds, so that a member that does not
 * respond delays no other.
 *
 * The endpoints come from the command line and from the cluster's member list;
 * two of them may lead to the same member. The state is global. Call
 * session_begin() first. */
#ifndef CMD_CTL_ROUNDS_H
#define CMD_CTL_ROUNDS_H

#include "cmd/ctl/session.h"

/* Rates per second and mean durations since the previous round. NAN means
 * unknown. */
enum round_metric {
    ROUND_PUTS,
    ROUND_GETS,
    ROUND_TXNS,
    ROUND_EVENTS,  /* events sent to watchers */
    ROUND_CALL_S,  /* mean duration of a KV call */
    ROUND_FSYNC_S, /* mean duration of a WAL sync */
    ROUND_METRICS
};

/* The results from one endpoint. */
struct round_result {
    const char *endpoint;
    const char *why; /* why the endpoint did not respond; NULL if it did */
    bool lacks_tls;  /* `why` is a mismatch of the TLS settings */
    /* This round's status; NULL without a response. */
    const Etcdserverpb__StatusResponse *status;
    struct bytes encoded; /* that status, with keelfs's extensions */
    struct buf page;      /* the last /metrics, followed by a NUL */
    uint64_t member;      /* the member that last responded; 0 if none has */
    double took_s;
    double metrics[ROUND_METRICS];
    double quota; /* the member's quota, in bytes */
};

void rounds_begin(Etcdserverpb__MemberListResponse *members);
/* Starts a round, and frees the previous round's results. *ret_over becomes
 * true when every endpoint has responded or failed. */
void round_start(bool *ret_over);
/* Returns true if a member has refused the user's token as stale. After a new
 * login, round_retry() polls only those members again. */
bool round_is_refused(void);
void round_retry(bool *ret_over);
/* Stops waiting for responses. */
void round_end(void);

/* Leaves /metrics out of the rounds. On a slow link, one member's page would
 * delay the other members' responses. */
void rounds_defer_metrics(void);
/* Then reads the pages after round_end(). Returns false if it has abandoned a
 * page, which it does not request again. */
bool round_read_metrics(int64_t timeout_ms);

/* Returns the cluster's member list, which is valid until the next round. */
const Etcdserverpb__MemberListResponse *round_members(void);
/* Returns the result of the endpoint at which the member responded or, if it
 * did not, of an endpoint that failed. Returns NULL if the member has no
 * endpoint. */
const struct round_result *round_result_of(const Etcdserverpb__Member *m);
/* Returns the result of session_endpoint(i). */
const struct round_result *round_result_at(size_t i);
/* Returns a channel to a member that responded in this round, or NULL. */
struct channel *round_channel(void);

#endif
