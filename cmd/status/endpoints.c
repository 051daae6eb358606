#include "cmd/status/endpoints.h"

#include <inttypes.h>
#include <math.h>
#include <stdio.h>

#include "cmd/ctl/metrics_page.h"

bool endpoints_include(const struct round_result *p)
{
    for (size_t i = 0; i < session_endpoints(); i++) {
        if (round_result_at(i) == p) {
            return true;
        }
    }
    return false;
}

static bool belongs_to_member(const struct round_result *p)
{
    const Etcdserverpb__MemberListResponse *all = round_members();
    for (size_t i = 0; i < all->n_members; i++) {
        if (round_result_of(all->members[i]) == p ||
            (p->status != NULL && p->member == all->members[i]->id)) {
            return true;
        }
    }
    return false;
}

/* Returns NAN if the metrics are not the responding member's, as behind a
 * proxy. */
static double start_time(const struct round_result *p)
{
    char label[40];
    const struct bytes page = buf_bytes(&p->page);
    (void)snprintf(label, sizeof label, "server_id=\"%" PRIx64 "\"", p->member);
    return page_number(page, "etcd_server_id", label) > 0
               ? page_number(page, "process_start_time_seconds", NULL)
               : NAN;
}

/* IDs follow from the flags, so separate servers with default flags have the
 * same ones. */
static bool are_separate(const struct round_result *a,
                         const struct round_result *b)
{
    const bool are_twins =
        a->member == b->member && islessgreater(start_time(a), start_time(b));
    return are_twins ||
           a->status->header->cluster_id != b->status->header->cluster_id;
}

static bool have_two_leaders(const struct round_result *a,
                             const struct round_result *b)
{
    return a->status->leader != 0 && b->status->leader != 0 &&
           a->status->leader != b->status->leader;
}

/* Reports the first two endpoints that disagree. Returns false if none do. */
static bool diagnose_split(struct overview *o)
{
    for (size_t i = 0; i < session_endpoints(); i++) {
        const struct round_result *b = round_result_at(i);
        for (size_t k = 0; b->status != NULL && k < i; k++) {
            const struct round_result *a = round_result_at(k);
            if (a->status != NULL && are_separate(a, b)) {
                overview_add_problem(
                    o, SEVERITY_CRITICAL, "second_cluster",
                    "%s and %s belong to separate clusters\ncorrect "
                    "--endpoints; if they should be one cluster, stop the "
                    "servers of the side that you give up, move their data "
                    "away, and add them with 'keelfs member add'",
                    a->endpoint, b->endpoint);
                return true;
            }
            if (a->status != NULL && have_two_leaders(a, b)) {
                overview_add_problem(
                    o, SEVERITY_CRITICAL, "second_leader",
                    "%s and %s have different leaders, so their data may "
                    "differ\nif this lasts, as after --force-new-cluster, stop "
                    "the servers of the side that you give up, move their data "
                    "away, and replace them with 'keelfs member remove' and "
                    "'keelfs member add'",
                    a->endpoint, b->endpoint);
                return true;
            }
        }
    }
    return false;
}

void endpoints_diagnose(struct overview *o)
{
    const bool is_split = diagnose_split(o);
    for (size_t i = 0; i < session_endpoints(); i++) {
        const struct round_result *p = round_result_at(i);
        if (belongs_to_member(p) || (is_split && p->status != NULL)) {
            continue;
        }
        const char *why = p->status != NULL
                              ? "its server is not a member of the cluster"
                              : overview_text(&o->arena, bytes_of(p->why));
        overview_add_problem(
            o, SEVERITY_WARNING, "endpoint_failed",
            "this machine cannot use the endpoint %s: %s\nstart its server, "
            "allow connections to it, or correct --endpoints",
            p->endpoint, why);
    }
}
