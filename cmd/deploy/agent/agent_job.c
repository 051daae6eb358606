/* Installs a release, and rolls it back. */

#include <stdio.h>

#include "cmd/deploy/agent/agent_private.h"
#include "cmd/deploy/agent/elected.h"
#include "cmd/deploy/agent/inspection.h"
#include "cmd/deploy/agent/switchover.h"
#include "lib/base/log.h"
#include "lib/base/text.h"

/* When a machine installs the last successfully deployed release to catch up,
 * the `health` command must pass this many times before the installation is
 * final. */
#define STABLE_PASSES 3

/* The pauses between attempts to finish a rollback. */
#define ROLLBACK_MIN_NS (2 * SECOND_NS)
#define ROLLBACK_MAX_NS (300 * SECOND_NS)

/* Runs the `reload` command. Nothing but its timeout interrupts it. */
static enum status reload(struct agent *a, struct fault *reterr)
{
    return agent_run_command(
        a,
        (struct command){.name = "reload",
                         .text = a->settings.reload,
                         .release = a->installation.linked},
        NULL, reterr);
}

static void begin_job(struct agent *a, enum cause cause)
{
    const struct orders *o = &a->contact.orders;
    struct job *job = &a->job;
    *job = (struct job){.cause = cause};
    memcpy(job->attempt,
           cause == FOR_TRIAL ? o->trial.attempt : o->stable_attempt,
           sizeof job->attempt);
    memcpy(job->release, cause == FOR_TRIAL ? o->trial.release : o->stable,
           sizeof job->release);
    memcpy(job->stable_attempt, o->stable_attempt, sizeof job->stable_attempt);
    if (cause == FOR_STABLE && !agent_has_failed(a, cause, job->attempt)) {
        a->retry = (struct backoff){0};
    }
    a->installation.record.failures[cause] = (struct failure){.error = ""};
}

/* Checks for local edits when the machine is asked to install the release that
 * it already runs. If the files were edited, they are saved as a separate
 * release, which the service runs until the deployment switches this
 * machine. */
static enum status notice_changes(struct agent *a, const struct release *files,
                                  struct fault *reterr)
{
    struct installation *i = &a->installation;
    struct failure *f = &i->record.failures[FOR_STABLE];
    const enum status st = installation_keep_changes(i, files, reterr);
    if (!equal(a->job.release, i->record.confirmed)) {
        memcpy(f->attempt, a->job.stable_attempt, sizeof f->attempt);
        (void)snprintf(f->error, sizeof f->error,
                       "the files of release %.8s " CHANGED_TEXT,
                       a->job.release);
        log_warn("%s", f->error);
        agent_save(a);
    }
    return st;
}

/* Downloads a release's archive into the state directory. */
static enum status fetch(struct agent *a, const char *release,
                         struct fault *reterr)
{
    scoped_arena arena = {0};
    struct release files = {0};
    struct bytes archive;
    enum status st = service_download(&a->contact.service, release, &arena,
                                      &archive, reterr);
    if (st == ST_OK) {
        st = release_unpack(archive, &files, reterr);
    } else if (st != ST_NOT_FOUND && st != ST_INVALID) {
        log_warn("%s", reterr->text);
        agent_wait(a, loop_now_ns() + SECOND_NS);
        st = ST_CANCELED; /* the job will be retried */
    }
    release_fini(&files);
    if (st == ST_OK) {
        st = inspection_store(&a->installation, release, archive,
                              a->checked.release, reterr);
    }
    return st;
}

void agent_fetch_installed(struct agent *a)
{
    const char *release = a->installation.linked;
    struct fault why;
    if (!equal(release, RELEASE_ORIGINAL) && !equal(release, a->requested) &&
        (inspection_has_archive(&a->installation, release) ||
         fetch(a, release, &why) != ST_CANCELED)) {
        memcpy(a->requested, release, sizeof a->requested);
    }
}

/* Unpacks the release for `install: link`. */
static enum status unpack(struct agent *a, const struct plan *plan,
                          struct fault *reterr)
{
    struct installation *i = &a->installation;
    const char *release = a->job.release;
    struct release files;
    /* In two cases, use the release's files that are on disk instead of
     * unpacking them again. One is that the release has already passed the
     * `check` command. The other follows a failed switch, which can leave the
     * target of the service's symbolic link different from the confirmed (last
     * good) release: neither of those two is unpacked again. */
    if (equal(release, i->record.confirmed) != equal(release, i->linked) ||
        equal(release, a->checked.release)) {
        return ST_OK;
    }
    enum status st = plan_result(plan, &files, reterr);
    if (st == ST_OK && equal(release, i->linked)) {
        st = notice_changes(a, &files, reterr);
    }
    if (st == ST_OK && !equal(release, i->linked)) {
        st =
            installation_unpack(i, release, &files, a->checked.release, reterr);
    }
    release_fini(&files);
    return st;
}

static bool replaces_keys(const struct agent *a)
{
    return a->job.cause == FOR_TRIAL && a->contact.orders.trial.replaces_keys;
}

/* Settles what a plan depends on besides the archives: whether the release is
 * older than the installed one, and whether a new path becomes a file. */
static enum status classify(struct agent *a, struct fault *reterr)
{
    struct installation *i = &a->installation;
    struct service *c = &a->contact.service;
    const char *const releases[] = {a->job.release, i->linked};
    int64_t uploaded[] = {INT64_MAX, 0};
    bool was_stable = false;
    scoped_arena arena = {0};
    enum status st = ST_OK;
    for (size_t n = 0; n < 2 && st == ST_OK; n++) {
        const struct kv_range_spec spec = {
            .keys.key = service_key(c, &arena, "releases/", releases[n]),
            .keys_only = true};
        struct response r;
        st = service_read(c, spec, &arena, &r, reterr);
        if (st == ST_OK && r.count > 0) {
            uploaded[n] = r.items[0].create_revision;
            was_stable |= n == 0 && r.items[0].version > 1;
        }
    }
    if (st != ST_OK) {
        agent_wait(a, loop_now_ns() + SECOND_NS);
        return ST_CANCELED; /* the job will be retried */
    }
    i->next_is_older = a->settings.installs_files && uploaded[0] <= uploaded[1];
    a->job.goes_back = was_stable && uploaded[0] < uploaded[1];
    return inspection_reshape(i, a->job.release, reterr);
}

/* Only a trial can ask the deployer to allow more readers, so a machine that
 * follows the stable release accepts its modes. */
static enum status check_secrets(const struct agent *a, const struct plan *plan,
                                 struct fault *reterr)
{
    const bool is_trial = a->job.cause == FOR_TRIAL;
    enum status st = ST_OK;
    if (a->job.goes_back) {
        return ST_OK;
    }
    if (!a->settings.installs_files && !replaces_keys(a) &&
        (is_trial || !equal(a->job.release, a->installation.linked))) {
        st = plan_check_own_files(plan, reterr);
    }
    if (st == ST_OK && is_trial && !a->contact.orders.trial.opens_private) {
        st = plan_check_readers(plan, reterr);
    }
    return st;
}

/* Finds out what the release changes, and returns the path of its files for
 * the `check` command. */
static enum status prepare(struct agent *a, char ret[PATH_MAX],
                           struct fault *reterr)
{
    struct installation *i = &a->installation;
    struct plan plan;
    enum status st = inspection_plan(i, a->job.release, &plan, reterr);
    if (st == ST_OK && a->job.cause == FOR_TRIAL) {
        plan_describe(&plan, a->findings.plan, sizeof a->findings.plan);
    }
    if (st == ST_OK && !a->settings.installs_files) {
        st = check_secrets(a, &plan, reterr);
        st = st == ST_OK ? unpack(a, &plan, reterr) : st;
        (void)installation_path(i, a->job.release, ret);
    } else if (st == ST_OK) {
        st = plan_check(&plan, replaces_keys(a), reterr);
        st = st == ST_OK ? check_secrets(a, &plan, reterr) : st;
        st = st == ST_OK ? switchover_verify(i, &plan, reterr) : st;
        if (st == ST_OK && a->settings.check[0] != '\0') {
            st = switchover_preview(i, &plan, ret, reterr);
        }
    }
    plan_fini(&plan);
    return st;
}

static enum status check(struct agent *a, struct fault *reterr)
{
    struct installation *i = &a->installation;
    const char *release = a->job.release;
    char path[PATH_MAX] = "";
    log_info("checking release %.8s", release);
    agent_send_report(a);
    if (!agent_has_trial(a) || a->job.cause == FOR_TRIAL) {
        a->checked = (struct trial){0};
    }
    enum status st = installation_verify(i, reterr);
    if (st == ST_OK) {
        agent_fetch_installed(a);
        st = fetch(a, release, reterr);
    }
    st = st == ST_OK ? classify(a, reterr) : st;
    st = st == ST_OK ? prepare(a, path, reterr) : st;
    const struct command command = {.name = "check",
                                    .text = a->settings.check,
                                    .release = release,
                                    .candidate = path,
                                    .directory = a->settings.directory};
    if (st == ST_OK && command.text[0] != '\0' && !command_may_mount()) {
        log_warn(
            "the agent may not create a mount namespace, so `check` runs "
            "inside the new release, and absolute paths lead to the old one");
    }
    st = st == ST_OK ? agent_run_command(a, command, agent_check_job, reterr)
                     : st;
    switchover_end_preview(i);
    return st;
}

static void note_failure(struct local_record *record, const struct job *job,
                         const char *error)
{
    struct failure *f = &record->failures[job->cause];
    memcpy(f->attempt, job->attempt, sizeof f->attempt);
    record_printable(bytes_of(error), f->error, sizeof f->error);
}

/* Switches to the release that is being installed, and reloads the service.
 * Before the switch, it records the installation on disk as failed, so that an
 * agent that crashes from here on rolls back when it restarts (invariant cmd-D3
 * in README.md). */
static enum status go_live(struct agent *a, struct fault *reterr)
{
    struct installation *i = &a->installation;
    struct local_record after_crash = i->record;
    bool has_switched;
    note_failure(&after_crash, &a->job, RESTARTED_TEXT);
    const enum status st =
        switchover_forward(i, a->job.release, replaces_keys(a), after_crash,
                           &has_switched, reterr);
    if (st != ST_OK) {
        return st;
    }
    if (has_switched) {
        log_info("switched to release %.8s", a->job.release);
    }
    a->rollback = (struct backoff){0};
    a->job.switched_ns = loop_now_ns();
    contact_probe(&a->contact);
    /* Deploying the installed release again revives an unhealthy service. */
    i->record.needs_reload |= has_switched || i->record.unhealthy[0] != '\0';
    return i->record.needs_reload ? reload(a, reterr) : ST_OK;
}

/* Runs the `health` command repeatedly until this installation of a release
 * ends. The agent acknowledges a step of the deployment only after two checks
 * have succeeded in order: the `health` command, and a read over a new
 * connection to the cluster. Both must have begun after the agent learned of
 * the step (invariant cmd-D2 in README.md). */
static enum status supervise(struct agent *a, struct fault *reterr)
{
    const int64_t started_ns = loop_now_ns() + a->settings.grace_ms * MS_NS;
    struct job *job = &a->job;
    /* A service needs a moment to act on a reload. */
    int64_t due_ns = loop_now_ns() + (health_is_defined(a) ? HEALTH_NS : 0);
    int64_t healthy_ns = NEVER_NS;
    uint64_t passes = 0, healthy_step = 0;
    enum status st;
    while ((st = agent_check_job(a, reterr)) == ST_OK) {
        const uint64_t step =
            job->cause == FOR_TRIAL
                ? a->contact.orders.trial.step
                : !health_is_defined(a) || passes + 1 >= STABLE_PASSES;
        if (a->contact.reached_ns >= healthy_ns) {
            job->step = healthy_step;
        }
        if (job->cause == FOR_STABLE && job->step != 0) {
            break;
        }
        const bool is_asked =
            job->cause == FOR_TRIAL && passes > 0 && step != healthy_step;
        if (loop_now_ns() < due_ns && !is_asked) {
            agent_wait(a, due_ns);
            continue;
        }
        const bool may_fail = passes == 0 && loop_now_ns() < started_ns;
        st = health_run(a, agent_check_job, reterr);
        due_ns = loop_now_ns() + HEALTH_NS;
        if (st == ST_OK &&
            (st = elected_check(a->contact.service.name, a->settings.health,
                                &a->units.daemons, job->switched_ns, reterr)) !=
                ST_OK) {
            break;
        }
        if (st != ST_OK && may_fail) {
            continue; /* the service may still be starting */
        }
        if (st != ST_OK) {
            break;
        }
        passes++;
        if (step != healthy_step) {
            healthy_step = step;
            healthy_ns = loop_now_ns();
            contact_probe(&a->contact);
        }
    }
    return st;
}

static bool is_committed(const struct agent *a)
{
    const struct orders *o = &a->contact.orders;
    return a->job.step != 0 && equal(o->stable, a->job.release) &&
           !equal(o->stable_attempt, a->job.stable_attempt);
}

static enum status confirm(struct agent *a, struct fault *reterr)
{
    struct local_record record = {.needs_reload = false};
    memcpy(record.confirmed, a->job.release, sizeof record.confirmed);
    const enum status st = installation_save(&a->installation, &record, reterr);
    if (st == ST_OK) {
        a->installation.record = record;
        a->drift.text[0] = '\0';
        health_schedule(a);
        log_info("confirmed release %.8s", a->job.release);
        if (switchover_finish(&a->installation, reterr) != ST_OK) {
            log_warn("%s", reterr->text);
        }
    }
    return st;
}

void agent_go_back(struct agent *a, struct fault *error)
{
    struct installation *i = &a->installation;
    struct fault why, first = *error;
    enum status st = switchover_back(i, &why);
    const bool has_switched = i->record.needs_reload;
    if (st == ST_OK && has_switched) {
        st = reload(a, &why);
        i->record.needs_reload = st != ST_OK;
    }
    if (i->record.needs_reload) {
        a->health_due_ns = NEVER_NS;
        a->recovery_ns = 0;
        (void)backoff_next(&a->rollback, loop_now_ns(), ROLLBACK_MIN_NS,
                           ROLLBACK_MAX_NS);
        record_printable(bytes_of(why.text), i->record.unhealthy,
                         sizeof i->record.unhealthy);
    } else if (has_switched && health_is_defined(a)) {
        a->health_due_ns = loop_now_ns() + HEALTH_NS;
        a->recovery_ns = loop_now_ns() + a->settings.grace_ms * MS_NS;
    } else if (has_switched) {
        i->record.unhealthy[0] = '\0';
    }
    if (st != ST_OK) {
        log_error("while going back: %s", why.text);
        (void)snprintf(error->text, sizeof error->text,
                       "%.240s%swhile going back: %.240s", first.text,
                       first.text[0] != '\0' ? "; " : "", why.text);
    }
}

static void end_job(struct agent *a, enum status st, struct fault *why)
{
    contact_stop_probing(&a->contact);
    if (st != ST_OK) {
        log_line(st == ST_CANCELED ? LOG_INFO : LOG_WARN, "release %.8s: %s",
                 a->job.release, why->text);
        if (st == ST_CANCELED) {
            why->text[0] = '\0';
        }
        a->job.step = 0;
        agent_go_back(a, why);
        if (why->text[0] != '\0') {
            note_failure(&a->installation.record, &a->job, why->text);
        }
        if (why->text[0] != '\0' && a->job.cause == FOR_STABLE) {
            /* Count from the last retry's due time, which may be long ago. */
            a->retry.due_ns = loop_now_ns();
            (void)backoff_next(&a->retry, a->retry.due_ns, RETRY_MIN_NS,
                               RETRY_MAX_NS);
        }
        agent_save(a);
    }
    a->job.switched_ns = 0;
    a->drift.due_ns = 0;
}

void agent_check_trial(struct agent *a)
{
    const struct trial trial = a->contact.orders.trial;
    struct fault why;
    begin_job(a, FOR_TRIAL);
    enum status st = check(a, &why);
    if (st == ST_OK && health_is_defined(a) &&
        !a->installation.record.needs_reload) {
        a->recovery_ns = 0;
        health_test(a, agent_check_job);
    }
    if (st == ST_OK) {
        ports_describe(a->contact.service.loop, a->settings.ports,
                       a->contact.service.options.endpoints[0], &a->findings);
        a->checked = trial;
    } else if (st == ST_NOT_FOUND) {
        /* The archive may be missing only because `keelfs deploy` has just
         * canceled the deployment. That is not a failure of the release. */
        st = agent_check_job(a, NULL) == ST_CANCELED ? ST_CANCELED : st;
    }
    end_job(a, st, &why);
}

void agent_try_release(struct agent *a, enum cause cause)
{
    struct fault why;
    begin_job(a, cause);
    enum status st = cause == FOR_STABLE ? check(a, &why) : classify(a, &why);
    if (st == ST_OK) {
        st = go_live(a, &why);
    }
    if (st == ST_OK) {
        st = supervise(a, &why);
    }
    if (st == ST_OK || (st == ST_CANCELED && is_committed(a))) {
        st = confirm(a, &why);
    }
    end_job(a, st, &why);
}
