/* How the trial of a share's files has ended (trial.h). */
#ifndef LIB_KV_TRIAL_OUTCOME_H
#define LIB_KV_TRIAL_OUTCOME_H

#include "lib/base/buf.h"
#include "lib/kv/trial.h"

/* A share's ledger stores these numbers. */
enum outcome {
    OUTCOME_NONE, /* the machine cannot tell, so another one should try */
    OUTCOME_TRYING,
    OUTCOME_GOOD,
    OUTCOME_CHECK_FAILED,
    OUTCOME_RELOAD_FAILED,
    OUTCOME_STOPPED,
    OUTCOME_TIMED_OUT,
    OUTCOMES
};

static inline bool outcome_is_bad(enum outcome o)
{
    return o >= OUTCOME_CHECK_FAILED;
}

/* Returns the word that stands for the outcome in the attributes. */
static inline const char *outcome_code(enum outcome o)
{
    static const char *const codes[] = {[OUTCOME_NONE] = "none",
                                        [OUTCOME_TRYING] = KV_TRIAL_CLAIM,
                                        [OUTCOME_GOOD] = "good",
                                        [OUTCOME_CHECK_FAILED] = "check-failed",
                                        [OUTCOME_RELOAD_FAILED] =
                                            "reload-failed",
                                        [OUTCOME_STOPPED] = "stopped",
                                        [OUTCOME_TIMED_OUT] = "timed-out"};
    return codes[o];
}

/* Leaves *ret as it is if the code is unknown. */
static inline bool outcome_parse(struct bytes code, enum outcome *ret)
{
    for (enum outcome o = OUTCOME_NONE; o < OUTCOMES; o++) {
        if (bytes_equal(code, bytes_of(outcome_code(o)))) {
            *ret = o;
            return true;
        }
    }
    return false;
}

/* Returns a clause such as "the check has failed". */
static inline const char *outcome_text(enum outcome o)
{
    static const char *const texts[] = {
        [OUTCOME_NONE] = "the trial has no result",
        [OUTCOME_TRYING] = "the trial is in progress",
        [OUTCOME_GOOD] = "the service has survived",
        [OUTCOME_CHECK_FAILED] = "the check has failed",
        [OUTCOME_RELOAD_FAILED] = "the reload has failed",
        [OUTCOME_STOPPED] = "the service has stopped",
        [OUTCOME_TIMED_OUT] = "the reload has not finished"};
    return texts[o];
}

#endif
