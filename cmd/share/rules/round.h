/* One round of a share: it reads both sides, asks rules.c for a plan, and
 * carries that out. round.c begins with its phases. All I/O goes through
 * `struct share_world`, so that a simulation can run this code, and stop it
 * between any two steps. */
#ifndef CMD_SHARE_RULES_ROUND_H
#define CMD_SHARE_RULES_ROUND_H

#include "cmd/share/rules/parts.h"

enum claim_result { CLAIM_WON, CLAIM_LOST, CLAIM_REFUSED };

struct load_request {
    int64_t grace_ns;
    bool restarts;
    bool may_abandon; /* with OUTCOME_TRYING, once a local file has changed */
};

/* A function that returns false has failed, and the world keeps the reason. */
struct share_world {
    /* These update the ledger and the facts. read_local() sets the time. */
    bool (*read_local)(struct share_world *w);
    bool (*read_shared)(struct share_world *w);
    bool (*read_service)(struct share_world *w);
    /* Makes the versions durable that read_local() has found. */
    bool (*sync_local)(struct share_world *w);
    bool (*save)(struct share_world *w);

    /* Until commit(), an installation is taken back, even after a crash.
     * take_back() does nothing if there is no such installation. */
    bool (*install)(struct share_world *w, struct steps *steps);
    bool (*commit)(struct share_world *w);
    bool (*take_back)(struct share_world *w);
    /* It is no trial if the files have only been put back. */
    bool (*check)(struct share_world *w, bool is_trial);
    /* Reloads the service and watches it. OUTCOME_NONE: it does not run. */
    enum outcome (*load)(struct share_world *w, struct load_request request);

    /* After CLAIM_REFUSED, the facts have the reason. */
    enum claim_result (*claim)(struct share_world *w, const struct verdict *v);
    void (*release)(struct share_world *w, const struct verdict *v);
    /* Stores this machine's record, or with NULL removes it. */
    void (*store_record)(struct share_world *w,
                         const struct machine_record *record);
    /* Carries out all steps of the part, or none. */
    enum part_result (*publish)(struct share_world *w, const struct part *part);

    struct ledger ledger;
    struct memory memory;
    struct facts facts;
    struct decision decision; /* the last one */
    int64_t backoff_ns;       /* of publishing; 0 unless that has failed */
};

enum round_result {
    ROUND_DECIDED, /* nothing is due before an event, or decision.retry_ns */
    ROUND_WORKED,  /* run another one at once */
    ROUND_FAILED   /* run another one after a pause */
};
enum round_result round_run(struct share_world *w);

#endif
