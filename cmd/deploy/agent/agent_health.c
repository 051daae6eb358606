/* Tests the service's health. */

#include "cmd/deploy/agent/agent_private.h"
#include "lib/base/log.h"

/* The longest pause between the tests of an unhealthy service. */
#define RETEST_NS (5 * SECOND_NS)
/* Between deployments, a service counts as unhealthy once it has failed for so
 * long. It has more time while it or its machine is starting or stopping. */
#define FAILING_NS  (3 * SECOND_NS)
#define CHANGING_NS (120 * SECOND_NS)

bool health_is_defined(const struct agent *a)
{
    return a->settings.health[0] != '\0' || a->settings.units[0] != '\0';
}

enum status health_run(struct agent *a,
                       enum status (*check_end)(const struct agent *a,
                                                struct fault *reterr),
                       struct fault *reterr)
{
    const struct command health = {.name = "health",
                                   .text = a->settings.health,
                                   .release = a->installation.linked};
    const bool is_watching = !agent_has_trial(a) && a->job.switched_ns == 0;
    const bool skips_units =
        a->settings.units[0] == '\0' ||
        (is_watching && unit_health_is_unchanged(&a->units));
    const enum status st =
        skips_units ? ST_OK
                    : unit_health_check(&a->units, a->settings.units, reterr);
    return st == ST_OK ? agent_run_command(a, health, check_end, reterr) : st;
}

bool health_is_watched(const struct agent *a)
{
    return health_is_defined(a) && a->settings.keeps_testing &&
           !equal(a->installation.record.confirmed, RELEASE_ORIGINAL);
}

void health_schedule(struct agent *a)
{
    const int64_t interval_ns = a->settings.interval_ms * MS_NS;
    const int64_t retest_ns = interval_ns < RETEST_NS ? interval_ns : RETEST_NS;
    a->failing_ns = a->recovery_ns = 0;
    a->health_due_ns = a->installation.record.unhealthy[0] != '\0'
                           ? loop_now_ns() + retest_ns
                       : health_is_watched(a) ? loop_now_ns() + interval_ns
                                              : NEVER_NS;
}

/* Whether a failure may still be a restart of the service, or a reboot. */
static bool may_be_transient(const struct agent *a, enum status st)
{
    const int64_t failed_ns = loop_now_ns() - a->failing_ns;
    return failed_ns < FAILING_NS ||
           (failed_ns < CHANGING_NS &&
            (st == ST_BUSY || systemctl_system_is_changing()));
}

void health_test(struct agent *a,
                 enum status (*check_end)(const struct agent *a,
                                          struct fault *reterr))
{
    char *unhealthy = a->installation.record.unhealthy;
    const bool was_healthy = unhealthy[0] == '\0',
               was_recovering = a->recovery_ns != 0;
    const bool is_routine =
        check_end == agent_check_stop && was_healthy && !was_recovering;
    struct fault why = {""};
    a->failing_ns = a->failing_ns != 0 ? a->failing_ns : loop_now_ns();
    const enum status st = health_run(a, check_end, &why);
    const int64_t now_ns = loop_now_ns();
    if (st != ST_OK &&
        (now_ns < a->recovery_ns || check_end(a, NULL) != ST_OK ||
         (is_routine && may_be_transient(a, st)))) {
        a->health_due_ns = now_ns + HEALTH_NS;
        return;
    }
    /* Keep the first error, so that a retest causes no write. */
    if (was_healthy != (st == ST_OK) || (was_recovering && st != ST_OK)) {
        record_printable(bytes_of(why.text), unhealthy, REPORT_HEALTH_SIZE);
        log_line(st == ST_OK ? LOG_INFO : LOG_WARN, "the service is %s%s",
                 st == ST_OK ? "healthy again" : "unhealthy: ", why.text);
        agent_save(a);
    }
    health_schedule(a);
}
