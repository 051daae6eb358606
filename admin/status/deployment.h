/* The state of a deployed service, for `keelfs deploy --status` and the web
 * page. */
#ifndef ADMIN_STATUS_DEPLOYMENT_H
#define ADMIN_STATUS_DEPLOYMENT_H

#include "admin/deploy/inventory.h"
#include "admin/status/overview.h"

/* A key that names a release. */
struct deployment_pointer {
    const struct kv_item *item; /* NULL if the key is absent */
    char id[RELEASE_ID_SIZE];   /* "" if it is absent or damaged */
};

/* What the cluster's overview says about a machine's agent. An idle agent
 * writes no key, so its report alone does not show that it still runs. */
enum agent_presence {
    AGENT_UNKNOWN,
    AGENT_RUNNING,
    AGENT_FAILING,
    AGENT_STOPPED,
    AGENT_UNREPORTED
};

/* An attempt that has ended without making its release stable. */
struct deployment_failure {
    struct deployment_pointer release;
    char error[REPORT_ERROR_SIZE], message[RELEASE_MESSAGE_SIZE];
};

struct deployment {
    struct deployment_pointer stable, trial;
    /* The last attempt, if it has ended without making its release stable. */
    struct deployment_pointer failed;
    char failure[REPORT_ERROR_SIZE];
    char failed_message[RELEASE_MESSAGE_SIZE];
    /* The failures before that one, the newest first. */
    struct deployment_failure *earlier;
    size_t earlier_count;
    char running_attempt[ATTEMPT_ID_SIZE]; /* that of the trial, or "" */
    size_t machines_on_trial;
    struct stored_release *releases;
    const char **messages; /* by release */
    size_t releases_count;
    struct fleet fleet;
    enum agent_presence *agents; /* by machine */
    struct arena arena;
};

/* Call deployment_fini() even after a failure. */
enum status deployment_read(struct inventory c, struct deployment *ret,
                            struct fault *reterr) MUST_USE;
void deployment_fini(struct deployment *d);
/* The overview must have its groups (service_groups.h). */
void deployment_find_agents(struct deployment *d, const char *service,
                            const struct overview *o);

/* Returns "" for AGENT_UNKNOWN. */
const char *agent_presence_text(enum agent_presence presence);
/* Returns the most important fact about a machine. That is "ok" only if its
 * agent is known to run, and "as last reported" if nothing else is wrong. */
const char *deployment_condition(const struct deployment *d, size_t machine);
/* Whether the condition describes work that the agent may have abandoned, since
 * it is not known to run. */
bool deployment_may_be_outdated(const struct deployment *d, size_t machine);

#endif
