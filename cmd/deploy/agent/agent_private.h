/* What the files of `keelfs agent run` share. */
#ifndef CMD_DEPLOY_AGENT_AGENT_PRIVATE_H
#define CMD_DEPLOY_AGENT_AGENT_PRIVATE_H

#include <string.h>

#include "cmd/deploy/agent/agent_contact.h"
#include "cmd/deploy/agent/drift.h"
#include "cmd/deploy/agent/unit_health.h"
#include "cmd/service/shell_command.h"
#include "cmd/service/unit_status.h"
#include "lib/base/backoff.h"

#define HEALTH_NS SECOND_NS

/* The pauses between attempts to catch up. */
#define RETRY_MIN_NS (10 * SECOND_NS)
#define RETRY_MAX_NS (3600 * SECOND_NS)

/* These errors, in the state file, delay or prevent a retry. */
#define RESTARTED_TEXT "the agent restarted during the trial"
#define CHANGED_TEXT   "were changed on this machine"

/* This machine's attempt to install one release. */
struct job {
    enum cause cause;
    char attempt[ATTEMPT_ID_SIZE], release[RELEASE_ID_SIZE];
    /* Identifies the version of the key `stable` that was current when the job
     * began (orders.stable_attempt). */
    char stable_attempt[ATTEMPT_ID_SIZE];
    /* When the machine switched to the release; 0 if it does not run the
     * release. */
    int64_t switched_ns;
    /* The number of the latest deployment step during which the machine passed
     * its health check and could connect to the cluster. */
    uint64_t step;
    /* The release has been stable, and is older than the installed one. */
    bool goes_back;
};

struct agent {
    struct agent_settings settings;
    struct installation installation;
    struct contact contact;
    struct unit_status status;
    bool joins_trials;
    struct job job;
    /* The deployment whose release has passed the `check` command on this
     * machine; zeroed if there is none. */
    struct trial checked;
    struct report findings; /* that check's plan and ports */
    struct drift drift;
    /* The installed release whose archive was last requested. */
    char requested[RELEASE_ID_SIZE];
    struct backoff retry; /* of the stable release */
    /* When to test the service's health between trials, or NEVER_NS. */
    int64_t health_due_ns;
    int64_t failing_ns; /* since when those tests have failed, or 0 */
    struct unit_health units;
    struct backoff rollback; /* while the record has needs_reload */
    /* Until when it may still be starting after a rollback, or 0. */
    int64_t recovery_ns;
};

static inline bool equal(const char *a, const char *b)
{
    return strcmp(a, b) == 0;
}

/* --- agent_state.c --- */

bool agent_is_stopping(const struct agent *a);
bool agent_has_failed(const struct agent *a, enum cause cause,
                      const char *attempt);
bool agent_has_trial(const struct agent *a);
bool agent_lacks_stable(const struct agent *a);
/* The errors may quote a command's output, which is not for every user. */
const char *agent_describe_unit(struct unit_status *s, struct buf *to);
void agent_send_report(struct agent *a);
void agent_wait(struct agent *a, int64_t until_ns);
/* Returns ST_OK, or the reason why the current installation (a->job) cannot
 * continue. ST_CANCELED means that it was called off, and not that the release
 * is faulty. */
enum status agent_check_job(const struct agent *a,
                            struct fault *reterr) MUST_USE;
/* Runs a command until it exits or times out. If `check_end` is not NULL, the
 * command is also killed as soon as check_end() returns an error. */
enum status agent_run_command(struct agent *a, struct command command,
                              enum status (*check_end)(const struct agent *a,
                                                       struct fault *reterr),
                              struct fault *reterr) MUST_USE;
void agent_save(struct agent *a);
enum status agent_check_stop(const struct agent *a,
                             struct fault *reterr) MUST_USE;

/* --- agent_health.c --- */

bool health_is_defined(const struct agent *a);
/* Checks the units, and runs `health`. While the agent only watches, it asks
 * systemd only after a change. */
enum status health_run(struct agent *a,
                       enum status (*check_end)(const struct agent *a,
                                                struct fault *reterr),
                       struct fault *reterr) MUST_USE;
/* Before the first release, `health` may test something that is not there. */
bool health_is_watched(const struct agent *a);
void health_schedule(struct agent *a);
/* Tests the service's health once, and records a change. */
void health_test(struct agent *a,
                 enum status (*check_end)(const struct agent *a,
                                          struct fault *reterr));

/* --- agent_job.c --- */

/* The installed release's archive is missing if 0.4.0 installed it. */
void agent_fetch_installed(struct agent *a);
/* Rolls back to the confirmed (last good) release. If that fails, the reason is
 * appended to *error, and the rollback stays due. */
void agent_go_back(struct agent *a, struct fault *error);
void agent_check_trial(struct agent *a);
void agent_try_release(struct agent *a, enum cause cause);

#endif
