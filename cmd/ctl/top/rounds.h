/* All members asked at once, round after round: who does not answer holds up
 * nobody.
 *
 * Known are the addresses of the command line and those that the cluster lists
 * for its members; two of them may lead to the same one.  There is one set of
 * rounds in the process; its session has begun.
 */
#ifndef CMD_CTL_TOP_ROUNDS_H
#define CMD_CTL_TOP_ROUNDS_H

#include "cmd/ctl/session.h"

/* In a second since the round before, or the mean of it. NAN: not known. */
enum round_figure {
    ROUND_PUTS,
    ROUND_GETS,
    ROUND_TXNS,
    ROUND_EVENTS,  /* sent to watches */
    ROUND_CALL_S,  /* of the service KV */
    ROUND_FSYNC_S, /* of the log */
    ROUND_FIGURES
};

/* What came back from one address. */
struct round_place {
    const char *endpoint;
    const char *why; /* there is no answer; NULL: there is */
    const Etcdserverpb__StatusResponse *status; /* of this round; NULL: none */
    uint64_t member; /* that answered there last; 0: nobody yet */
    double took_s;
    double figures[ROUND_FIGURES];
    double quota; /* bytes */
};

void rounds_begin(Etcdserverpb__MemberListResponse *members);
/* *ret_over becomes true when everybody has answered or failed.  What the last
 * round gave is gone. */
void round_ask(bool *ret_over);
/* Some know the user's token no more; when there is another one they are asked
 * again, and nobody else is. */
bool round_is_refused(void);
void round_ask_again(bool *ret_over);
/* No more answers are waited for. */
void round_end(void);

/* Until the next round. */
const Etcdserverpb__MemberListResponse *round_members(void);
/* Where a member answered; where it should have; NULL: it has no address. */
const struct round_place *round_place_of(const Etcdserverpb__Member *m);
/* To some member that answered in this round; NULL: there is none. */
struct channel *round_channel(void);

#endif
