#include "admin/status/recheck.h"

#include "admin/status/witness_problems.h"
#include "lib/base/comma_list.h"
#include "lib/base/time_units.h"
#include "lib/net/loop.h"
#include "lib/pki/fields.h"

/* Members that time out make each look slow, so there are fewer looks then. */
#define PATIENCE_NS (3 * SECOND_NS)
/* A member that was heard this recently may be reloading. */
#define RECENT_S 2

/* The problems that an election or a reload can cause for a moment. */
static const char passing_codes[] =
    "member_cut_off,member_behind,member_unreachable,member_not_serving,"
    "link_blocked,address_unusable,endpoint_failed,second_leader,second_"
    "cluster,witness_refuses,witness_unconfirmed";

/* Whether the member lacks a write that another had at the first look. */
static bool lags(const struct overview *o, const struct machine_row *m)
{
    return m->state == MACHINE_UP && !fields_has(&m->report, "applied", "") &&
           fields_number(&m->report, "applied") < o->first_applied;
}

static bool is_absent(const struct machine_row *m)
{
    return m->is_member &&
           (m->state == MACHINE_DOWN || m->state == MACHINE_NOT_STARTED);
}

/* Whether an absent member has sent data to the same members as before. */
static bool keeps_sending(const struct machine_row *m,
                          const struct overview *before)
{
    for (size_t i = 0; i < before->machines_count; i++) {
        const struct machine_row *old = &before->machines[i];
        if (strcmp(old->id, m->id) == 0) {
            return old->report.size == 0 &&
                   strcmp(old->unconnected, m->unconnected) == 0 &&
                   m->heard_bytes > old->heard_bytes;
        }
    }
    return false;
}

/* A leader whose entries do not arrive can remain the leader for seconds. */
static void compare_writes(struct overview *o, int64_t awaited_before)
{
    for (size_t i = 0; i < o->machines_count; i++) {
        const int64_t index = fields_number(&o->machines[i].report, "awaited");
        o->awaited = index > o->awaited ? index : o->awaited;
    }
    o->writes = o->awaited == 0                ? WRITES_COMMIT
                : awaited_before == 0          ? WRITES_PENDING
                : o->awaited == awaited_before ? WRITES_STUCK
                                               : WRITES_COMMIT;
}

void recheck_compare(struct overview *o, const struct overview *before)
{
    if (before != NULL) {
        o->rechecks = before->rechecks + 1;
        o->began_ns = before->began_ns;
        o->first_applied = before->first_applied;
    }
    for (size_t i = 0; i < o->machines_count; i++) {
        struct machine_row *m = &o->machines[i];
        const int64_t applied = fields_number(&m->report, "applied");
        if (before == NULL) {
            o->first_applied =
                applied > o->first_applied ? applied : o->first_applied;
        } else if (lags(o, m)) {
            m->state = MACHINE_BEHIND;
        } else if (is_absent(m) && keeps_sending(m, before)) {
            m->state = MACHINE_UNREACHABLE;
        }
    }
    compare_writes(o, before != NULL ? before->awaited : 0);
}

/* Only the reports of an enrolled cluster have the times of last contact. */
static bool may_be_running(const struct overview *o,
                           const struct machine_row *m)
{
    return o->kind != CLUSTER_ENROLLED ||
           (m->contact_s != OVERVIEW_UNKNOWN && m->contact_s <= RECENT_S);
}

/* Only a second look shows whether etcd's members still hear a silent one. */
static bool is_unconfirmed(const struct overview *o,
                           const struct machine_row *m)
{
    return o->kind == CLUSTER_ETCD && o->rechecks == 0 &&
           m->state == MACHINE_UP && m->report.size == 0;
}

static bool may_change(const struct overview *o)
{
    const bool may_elect =
        2 * o->voters_up > o->voters || witness_address(o) != NULL;
    const bool is_electing = o->state == CLUSTER_NO_QUORUM && may_elect;
    bool found = is_electing || o->writes != WRITES_COMMIT;
    for (size_t i = 0; i < o->machines_count; i++) {
        const struct machine_row *m = &o->machines[i];
        found |= lags(o, m) || is_unconfirmed(o, m) ||
                 (is_absent(m) && may_be_running(o, m));
    }
    for (size_t i = 0; i < o->problems_count; i++) {
        const char *code = o->problems[i].code;
        found |= comma_list_has(passing_codes, code, strlen(code));
    }
    return found;
}

int64_t recheck_pause_ms(const struct overview *o)
{
    static const int64_t pauses_ms[] = {100, 300, 600, 1000};
    const bool has_time =
        o->rechecks == 0 || (o->rechecks < count_of(pauses_ms) &&
                             loop_now_ns() - o->began_ns < PATIENCE_NS);
    return has_time && may_change(o) ? pauses_ms[o->rechecks] : 0;
}
