#include "admin/status/witness_problems.h"

#include <inttypes.h>
#include <stdio.h>
#include <time.h>

#include "admin/status/witness_report.h"
#include "lib/base/text.h"
#include "lib/pki/fields.h"

#define note(o, ...)     overview_add_problem(o, SEVERITY_NOTE, __VA_ARGS__)
#define warning(o, ...)  overview_add_problem(o, SEVERITY_WARNING, __VA_ARGS__)
#define critical(o, ...) overview_add_problem(o, SEVERITY_CRITICAL, __VA_ARGS__)

#define NEW_WITNESS                                                            \
    "run 'keelfs witness init' on a third machine, and then on a member the "  \
    "command that it prints"
/* `keelfs recover` is not named, because the other member may still write. */
#define IF_IT_IS_LOST "if its disk is lost, read the manual's WITNESS.md"

/* The two voters of a cluster that uses its witness. */
struct pair {
    struct machine_row *first, *second;
};

static bool has_report(const struct machine_row *m)
{
    return m->report.size > 0;
}

static bool says(const struct machine_row *m, const char *field)
{
    return fields_number(&m->report, field) != 0;
}

static bool has_verdict(const struct machine_row *m, const char *verdict)
{
    return fields_has(&m->report, WITNESS_VERDICT, verdict);
}

/* Returns the report of the member that has applied the most, or an empty one.
 * A member that lags may still name a witness that was replaced. */
static const struct buf *newest_report(const struct overview *o)
{
    static const struct buf none = {0};
    const struct buf *best = &none;
    for (size_t i = 0; i < o->machines_count; i++) {
        const struct buf *r = &o->machines[i].report;
        if (r->size > 0 &&
            (best == &none ||
             fields_number(r, "applied") > fields_number(best, "applied"))) {
            best = r;
        }
    }
    return best;
}

/* Returns false unless the cluster uses a witness. If only one of the two
 * voters has sent a report, that one is the first. */
static bool find_pair(const struct overview *o, struct pair *ret)
{
    struct machine_row *voters[2];
    size_t count = 0;
    for (size_t i = 0; i < o->machines_count; i++) {
        if (o->machines[i].is_voter && count++ < count_of(voters)) {
            voters[count - 1] = &o->machines[i];
        }
    }
    if (count != 2 || !fields_number(newest_report(o), WITNESS_IS_USED)) {
        return false;
    }
    *ret = has_report(voters[0]) ? (struct pair){voters[0], voters[1]}
                                 : (struct pair){voters[1], voters[0]};
    return true;
}

const char *witness_address(const struct overview *o)
{
    const char *address = fields_get(newest_report(o), WITNESS_ADDRESS);
    return address[0] != '\0' ? address : NULL;
}

const struct machine_row *witness_lone_leader(const struct overview *o)
{
    for (size_t i = 0; i < o->machines_count; i++) {
        if (says(&o->machines[i], WITNESS_LEADS_ALONE)) {
            return &o->machines[i];
        }
    }
    return NULL;
}

const char *witness_state_text(const struct overview *o)
{
    struct pair p;
    if (witness_lone_leader(o) != NULL) {
        return "in use";
    }
    if (!find_pair(o, &p)) {
        return o->voters == 2 ? "not ready" : "unused";
    }
    const bool grants_either = has_verdict(p.first, VERDICT_GRANTED) &&
                               has_verdict(p.second, VERDICT_GRANTED);
    return grants_either && o->state == CLUSTER_QUORUM ? "ready" : "not ready";
}

void witness_correct_states(struct overview *o)
{
    struct pair p;
    if (find_pair(o, &p) && p.second->state == MACHINE_DOWN &&
        says(p.first, WITNESS_HEARS_OTHER) && !says(p.first, "has_leader")) {
        p.second->state = MACHINE_UNREACHABLE;
    }
}

/* --- no leader --- */

/* Only `here` has sent a report. `away` may be writing behind a cut. */
static void explain_absence(struct overview *o, const struct machine_row *here,
                            const struct machine_row *away)
{
    const int64_t revision = fields_number(&here->report, WITNESS_REVISION);
    if (says(here, WITNESS_HEARS_OTHER)) {
        critical(o, "no_quorum",
                 "%s works alone, and %s is cut off from it\nrepair the link "
                 "between them; do not recover; if %s has only just failed, "
                 "the witness notices that within half a minute",
                 away->name, here->name, away->name);
    } else if (has_verdict(here, VERDICT_OTHER_WAS_ALONE)) {
        critical(o, "no_quorum",
                 "no quorum: %s has worked alone, at least to revision %" PRId64
                 ", and %s may lack its writes\nstart %s, or repair its "
                 "network; " IF_IT_IS_LOST,
                 away->name, revision, here->name, away->name);
    } else if (says(here, WITNESS_LOST_ENTRIES)) {
        critical(o, "no_quorum",
                 "no quorum: %s cannot continue alone, because its WAL was "
                 "damaged\nstart %s, or repair its network; " IF_IT_IS_LOST,
                 here->name, away->name);
    } else if (has_verdict(here, VERDICT_LOG_IS_OLD)) {
        critical(o, "no_quorum",
                 "no quorum: the cluster has reached at least revision %" PRId64
                 ", and %s lacks some of that, as after a restore of its "
                 "disk\nstart %s, or repair its network; " IF_IT_IS_LOST,
                 revision, here->name, away->name);
    } else if (has_verdict(here, VERDICT_GRANTED)) {
        critical(o, "no_quorum",
                 "no quorum: %s has not taken over, although the witness would "
                 "let it\nif this lasts, start %s, which is needed to finish a "
                 "change of members or to repair a store; " IF_IT_IS_LOST,
                 here->name, away->name);
    } else {
        critical(o, "no_quorum",
                 "no quorum here: %s may be working alone, and the witness "
                 "cannot tell\nrun 'keelfs status' on %s, or start it; also "
                 "repair the witness as shown below; do not recover",
                 away->name, away->name);
    }
}

/* `keelfs recover` insists on the member with the newer data. */
static const char *name_of_newer(const struct machine_row *preferred,
                                 const struct machine_row *other)
{
    return fields_number(&other->report, "applied") >
                   fields_number(&preferred->report, "applied")
               ? other->name
               : preferred->name;
}

/* Both members run, but only the damaged WAL had what was written alone. */
static bool explain_lost_entries(struct overview *o,
                                 const struct machine_row *damaged,
                                 const struct machine_row *other)
{
    if (!says(damaged, WITNESS_LOST_ENTRIES) ||
        !has_verdict(other, VERDICT_OTHER_WAS_ALONE)) {
        return false;
    }
    critical(o, "no_quorum",
             "no quorum: the WAL of %s was damaged, and has lost writes that "
             "%s made alone\ncheck its disk; to continue without those writes, "
             "on %s: keelfs recover",
             damaged->name, damaged->name, name_of_newer(damaged, other));
    return true;
}

static bool lacks_writes(const struct machine_row *m)
{
    return has_verdict(m, VERDICT_LOG_IS_OLD) ||
           has_verdict(m, VERDICT_OTHER_WAS_ALONE);
}

/* Both members run, and neither campaigns, because each lacks committed
 * entries. */
static bool explain_old_copies(struct overview *o, struct pair p)
{
    if (!lacks_writes(p.first) || !lacks_writes(p.second)) {
        return false;
    }
    critical(o, "no_quorum",
             "no quorum: the cluster has reached at least revision %" PRId64
             ", but neither member has all of it, as after a restore of a "
             "disk\nput the current disk back if it still exists; to continue "
             "without those writes, on %s: keelfs recover",
             fields_number(&p.first->report, WITNESS_REVISION),
             name_of_newer(p.first, p.second));
    return true;
}

bool witness_explains_outage(struct overview *o)
{
    struct pair p;
    if (o->state != CLUSTER_NO_QUORUM || !find_pair(o, &p)) {
        return false;
    }
    if (!has_report(p.second)) {
        explain_absence(o, p.first, p.second);
        return true;
    }
    return explain_lost_entries(o, p.first, p.second) ||
           explain_lost_entries(o, p.second, p.first) ||
           explain_old_copies(o, p);
}

/* --- the witness would not let a member continue --- */

static const struct refusal {
    const char *verdict, *code;
    const char *reason; /* follows "the witness" */
    const char *fix;
} refusals[] = {
    {VERDICT_UNREACHABLE, "witness_unreachable", "is unreachable",
     "on its machine: systemctl start keelfs-witness; allow TCP connections "
     "from the members to its port; if it or its files are gone for "
     "good, " NEW_WITNESS},
    {VERDICT_STARTING, "witness_starting", "has only just started",
     "wait five seconds"},
    {VERDICT_COPIED, "member_copied", "is connected to a copy of that member",
     "switch the copy off; a restored virtual machine must not run beside its "
     "original"},
    {VERDICT_RETIRED, "witness_retired", "was retired",
     "if the other member was recovered, run 'keelfs leave --force' here, and "
     "join it; otherwise " NEW_WITNESS},
    {VERDICT_UNKNOWN_MEMBER, "witness_refuses", "does not know the key",
     "it may have been restored, or serve another cluster; " NEW_WITNESS},
    {VERDICT_OTHER_WAS_ALONE, "witness_refuses",
     "does not know that it has caught up",
     "wait ten seconds; if this lasts, " NEW_WITNESS},
    {VERDICT_LOG_IS_OLD, "witness_refuses", "knows of writes that it lacks",
     "wait ten seconds; if this lasts, both members' disks were restored, and "
     "those writes are lost; then " NEW_WITNESS},
    /* The last row stands for any other verdict too. */
    {VERDICT_PENDING, "witness_unconfirmed", "has not confirmed it",
     "wait a few seconds; if this lasts, run 'keelfs status' on a member"},
};

/* Returns NULL if the witness would grant the member, or if another problem
 * already says why it would not. */
static const struct refusal *refusal_of(const struct overview *o,
                                        const struct machine_row *m)
{
    const struct refusal *r = refusals;
    if (has_verdict(m, VERDICT_GRANTED) ||
        (!has_report(m) && m->state != MACHINE_UP)) {
        return NULL;
    }
    while (r + 1 < refusals + count_of(refusals) &&
           !has_verdict(m, r->verdict)) {
        r++;
    }
    const bool is_in_step = o->state == CLUSTER_QUORUM &&
                            witness_lone_leader(o) == NULL &&
                            m->state == MACHINE_UP;
    /* A member that has not caught up is expected to lack writes. */
    return lacks_writes(m) && !is_in_step ? NULL : r;
}

/* `also` is a second member with the same refusal, or NULL. */
static void add_refusal(struct overview *o, const struct refusal *r,
                        const struct machine_row *m,
                        const struct machine_row *also)
{
    if (r != NULL) {
        const bool leads_alone = also == NULL && says(m, WITNESS_LEADS_ALONE);
        warning(o, r->code, "%s%s%s could not %s alone: the witness %s %s\n%s",
                m->name, also != NULL ? " or " : "",
                also != NULL ? also->name : "",
                leads_alone ? "restart" : "continue", witness_address(o),
                r->reason, r->fix);
    }
}

static void add_lone_leader(struct overview *o, const struct machine_row *m,
                            const struct machine_row *other)
{
    const time_t since = fields_number(&m->report, WITNESS_ALONE_SINCE);
    const int64_t shared = fields_number(&m->report, WITNESS_SHARED_REVISION);
    char when[64] = "", revision[48] = "";
    struct tm utc;
    if (since > 0 && gmtime_r(&since, &utc) != NULL) {
        (void)strftime(when, sizeof when, " since %Y-%m-%d %H:%M UTC", &utc);
    }
    if (shared > 0) {
        (void)snprintf(revision, sizeof revision, " after revision %" PRId64,
                       shared);
    }
    const bool is_back =
        other->state == MACHINE_UP || other->state == MACHINE_BEHIND;
    if (is_back) {
        warning(o, "works_alone",
                "%s works alone%s, and acknowledges writes that are only on "
                "its disk\nwait until %s has kept up for some seconds; until "
                "then, only %s can continue the cluster",
                m->name, when, other->name, m->name);
    } else {
        warning(o, "works_alone",
                "%s works alone%s: writes%s are only on its disk\nbring %s "
                "back, or replace it; until then, only %s can continue the "
                "cluster",
                m->name, when, revision, other->name, m->name);
    }
}

static void add_unused(struct overview *o)
{
    const char *address = witness_address(o);
    if (o->voters == 2) {
        warning(o, "witness_unconfirmed",
                "the witness %s is not in use yet, so writes stop if either "
                "member fails\nif this lasts, start both members, which are "
                "needed to finish a change of members",
                address);
    } else if (o->voters < 2) {
        note(o, "witness_unused",
             "the witness %s is unused until a second member joins\non a "
             "member: keelfs token create",
             address);
    } else {
        note(o, "witness_unused",
             "the witness %s is unused while there are more than two voting "
             "members\nif they are to stay, on a member: keelfs witness remove",
             address);
    }
}

void witness_diagnose(struct overview *o)
{
    struct pair p;
    if (witness_address(o) == NULL) {
        return;
    }
    if (!find_pair(o, &p)) {
        add_unused(o);
        return;
    }
    const struct machine_row *leader = witness_lone_leader(o);
    if (leader != NULL) {
        add_lone_leader(o, leader, leader == p.first ? p.second : p.first);
    }
    const struct refusal *first = refusal_of(o, p.first),
                         *second = refusal_of(o, p.second);
    if (first == second) {
        add_refusal(o, first, p.first, p.second);
    } else {
        add_refusal(o, first, p.first, NULL);
        add_refusal(o, second, p.second, NULL);
    }
}
