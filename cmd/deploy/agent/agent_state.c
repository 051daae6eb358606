/* The agent's state, how it is reported, and waiting for it to change. */

#include <errno.h>
#include <stdio.h>
#include <unistd.h>

#include "cmd/deploy/agent/agent_private.h"
#include "lib/base/log.h"
#include "lib/base/text.h"

/* A machine rolls back a release that it is still testing if no new connection
 * to the cluster succeeds for this long. */
#define CONTACT_S 20

bool agent_is_stopping(const struct agent *a)
{
    return a->contact.service.is_stopping;
}

bool agent_has_failed(const struct agent *a, enum cause cause,
                      const char *attempt)
{
    return equal(a->installation.record.failures[cause].attempt, attempt);
}

bool agent_has_trial(const struct agent *a)
{
    return a->joins_trials && a->contact.orders.trial.attempt[0] != '\0';
}

bool agent_lacks_stable(const struct agent *a)
{
    const char *stable = a->contact.orders.stable;
    return stable[0] != '\0' &&
           !equal(stable, a->installation.record.confirmed);
}

/* --- waiting and reporting --- */

static void describe(const struct agent *a, struct report *r)
{
    const struct orders *o = &a->contact.orders;
    const struct failure *failures = a->installation.record.failures;
    const char *attempt = "", *error = "";
    *r = (struct report){.is_recovering =
                             a->recovery_ns != 0 && !agent_is_stopping(a)};
    if (agent_has_trial(a)) {
        attempt = o->trial.attempt;
        r->state = agent_has_failed(a, FOR_TRIAL, attempt) ? REPORT_FAILED
                   : a->job.switched_ns != 0 && equal(a->job.attempt, attempt)
                       ? REPORT_RUNNING
                   : equal(a->checked.attempt, attempt) ? REPORT_CHECKED
                                                        : REPORT_CHECKING;
        error = r->state == REPORT_FAILED ? failures[FOR_TRIAL].error : "";
    } else if (a->job.switched_ns != 0) {
        attempt = a->job.attempt;
        r->state = REPORT_RUNNING;
    } else if (!agent_lacks_stable(a)) {
        error = failures[FOR_TRIAL].error;
        r->state = REPORT_IDLE;
    } else if (agent_has_failed(a, FOR_STABLE, o->stable_attempt)) {
        error = failures[FOR_STABLE].error;
        r->state = REPORT_FAILED;
    } else {
        r->state = REPORT_CHECKING;
    }
    if (r->state == REPORT_CHECKED) {
        memcpy(r->plan, a->findings.plan, sizeof r->plan);
        memcpy(r->ports, a->findings.ports, sizeof r->ports);
        r->is_member = a->findings.is_member;
    }
    if (a->contact.ports.pending == 0) {
        r->tested = a->contact.tested;
        memcpy(r->answers, a->contact.ports.answers, sizeof r->answers);
    }
    memcpy(r->drift, a->drift.text, sizeof r->drift);
    memcpy(r->unhealthy, a->installation.record.unhealthy, sizeof r->unhealthy);
    (void)snprintf(r->install, sizeof r->install, "%s",
                   a->settings.installs_files ? "files" : "link");
    r->step = r->state == REPORT_RUNNING ? a->job.step : 0;
    memcpy(r->release, a->installation.linked, sizeof r->release);
    memcpy(r->confirmed, a->installation.record.confirmed, sizeof r->confirmed);
    (void)snprintf(r->attempt, sizeof r->attempt, "%s", attempt);
    (void)snprintf(r->error, sizeof r->error, "%s", error);
}

const char *agent_describe_unit(struct unit_status *s, struct buf *to)
{
    const struct agent *a = container_of(s, struct agent, status);
    const struct local_record *record = &a->installation.record;
    const char *directory = a->settings.directory;
    if (agent_has_trial(a) || a->job.switched_ns != 0) {
        buf_puts(to, "Deploying");
    } else if (!equal(record->confirmed, RELEASE_ORIGINAL) &&
               access(directory, F_OK) != 0 && errno == ENOENT) {
        buf_printf(to, UNIT_FAILING "%s" UNIT_REDEPLOY, directory);
    } else if (agent_lacks_stable(a) &&
               agent_has_failed(a, FOR_STABLE,
                                a->contact.orders.stable_attempt)) {
        buf_puts(to, UNIT_FAILING "the stable release is not installed");
    } else if (record->unhealthy[0] != '\0') {
        buf_puts(to, UNIT_FAILING UNIT_UNHEALTHY);
    }
    return contact_error(&a->contact);
}

void agent_send_report(struct agent *a)
{
    struct report report;
    if (a->settings.reports && a->contact.orders.revision != 0) {
        describe(a, &report);
        contact_report(&a->contact, &report);
    }
}

/* Returns the time at which the machine rolls back the release that it is
 * testing, unless a new connection to the cluster succeeds first. */
static int64_t contact_deadline_ns(const struct agent *a)
{
    const int64_t reached_ns = a->contact.reached_ns;
    return (reached_ns > a->job.switched_ns ? reached_ns : a->job.switched_ns) +
           CONTACT_S * SECOND_NS;
}

void agent_wait(struct agent *a, int64_t until_ns)
{
    const int64_t deadline_ns = contact_deadline_ns(a);
    agent_send_report(a);
    service_wait(&a->contact.service, a->job.switched_ns != 0 &&
                                              deadline_ns < until_ns &&
                                              deadline_ns > loop_now_ns()
                                          ? deadline_ns
                                          : until_ns);
}

enum status agent_check_job(const struct agent *a, struct fault *reterr)
{
    const struct job *job = &a->job;
    if (job->cause == FOR_TRIAL &&
        !equal(a->contact.orders.trial.attempt, job->attempt)) {
        return fault_set(reterr, ST_CANCELED, "the trial has ended");
    }
    if (agent_is_stopping(a)) {
        return fault_set(reterr,
                         job->cause == FOR_TRIAL ? ST_STOPPED : ST_CANCELED,
                         "the agent was stopped during the trial");
    }
    if (job->switched_ns != 0 && loop_now_ns() >= contact_deadline_ns(a)) {
        return fault_set(reterr, ST_TIMEOUT,
                         "no new connection to the cluster succeeded for %d s",
                         CONTACT_S);
    }
    return ST_OK;
}

enum status agent_run_command(struct agent *a, struct command command,
                              enum status (*check_end)(const struct agent *a,
                                                       struct fault *reterr),
                              struct fault *reterr)
{
    const int64_t until_ns = loop_now_ns() + a->settings.timeout_ms * MS_NS;
    if (command.text[0] == '\0') {
        return ST_OK;
    }
    enum status st = command_start(&command, a->contact.service.loop, reterr);
    if (st != ST_OK) {
        return st;
    }
    while (!command_has_ended(&command) && loop_now_ns() < until_ns &&
           (check_end == NULL || (st = check_end(a, reterr)) == ST_OK)) {
        agent_wait(a, until_ns);
    }
    const enum status result =
        command_finish(&command, st == ST_OK ? reterr : NULL);
    return st == ST_OK ? result : st;
}

void agent_save(struct agent *a)
{
    struct fault why;
    if (installation_save(&a->installation, &a->installation.record, &why) !=
        ST_OK) {
        log_warn("%s", why.text);
    }
}

enum status agent_check_stop(const struct agent *a, struct fault *reterr)
{
    return agent_is_stopping(a) ? fault_set(reterr, ST_CANCELED, "%s", "")
                                : ST_OK;
}
