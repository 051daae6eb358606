#include "cmd/status/health_pages.h"

#include "admin/status/witness_problems.h"
#include "cmd/ctl/session.h"
#include "lib/pki/fields.h"

enum verdict { NOT_ASKED, SILENT, UNREADABLE, HEALTHY, UNHEALTHY };

struct batch {
    int64_t limit_ms;
    size_t pending;
    bool is_over;
};

struct request {
    struct batch *batch;
    const char *endpoint;
    struct http_fetch *fetch;
    enum verdict verdict;
};

static void finish(struct request *r)
{
    r->fetch = NULL;
    r->batch->is_over = --r->batch->pending == 0;
}

/* etcd's grpc-proxy has a /health of its own, which always fails once the
 * cluster requires a login. Unlike a member, it has no /version. */
static void on_version(void *arg, struct bytes body, const char *why)
{
    struct request *r = arg;
    (void)why;
    if (bytes_starts_with(body, bytes_of("404 page not found"))) {
        r->verdict = UNREADABLE;
    }
    finish(r);
}

static void on_page(void *arg, struct bytes body, const char *why)
{
    struct request *r = arg;
    const char *text = body.size > 0 ? (const char *)body.data : "";
    (void)why; /* an error without this JSON may be a proxy's */
    r->verdict = strstr(text, "\"health\":\"true\"") != NULL    ? HEALTHY
                 : strstr(text, "\"health\":\"false\"") != NULL ? UNHEALTHY
                                                                : UNREADABLE;
    if (r->verdict == UNHEALTHY) {
        r->fetch = session_page(r->endpoint, "/version", r->batch->limit_ms,
                                on_version, r);
    } else {
        finish(r);
    }
}

/* A member that has just served its metrics is silent only if the read behind
 * /health hangs. */
static bool has_failed(const struct request *r, const struct machine_row *m)
{
    return r->verdict == UNHEALTHY ||
           (r->verdict == SILENT && fields_number(&m->report, "has_metrics"));
}

void health_pages_check(struct overview *o, int64_t timeout_ms)
{
    struct request *all =
        arena_get_zeroed(&o->arena, (o->machines_count + 1) * sizeof *all);
    struct batch batch = {.limit_ms = 2 * timeout_ms};
    size_t failed = 0;
    for (size_t i = 0; i < o->machines_count; i++) {
        const struct machine_row *m = &o->machines[i];
        const char *endpoint = fields_get(&m->report, "pages_at");
        if (m->is_voter && m->state == MACHINE_UP && endpoint[0] != '\0') {
            all[i] = (struct request){
                .batch = &batch, .endpoint = endpoint, .verdict = SILENT};
            all[i].fetch = session_page(endpoint, "/health", batch.limit_ms,
                                        on_page, &all[i]);
            batch.pending++;
        }
    }
    if (batch.pending > 0) {
        session_wait(&batch.is_over, timeout_ms);
    }
    for (size_t i = 0; i < o->machines_count; i++) {
        http_fetch_cancel(all[i].fetch);
        failed += has_failed(&all[i], &o->machines[i]);
    }
    const struct machine_row *lone = witness_lone_leader(o);
    const bool quorum_serves = lone != NULL
                                   ? !has_failed(&all[lone - o->machines], lone)
                                   : 2 * (o->voters_up - failed) > o->voters;
    for (size_t i = 0; i < o->machines_count; i++) {
        const struct machine_row *m = &o->machines[i];
        if (has_failed(&all[i], m)) {
            overview_add_problem(
                o, quorum_serves ? SEVERITY_WARNING : SEVERITY_CRITICAL,
                "member_not_serving",
                "%s knows a leader, but fails its health check\ncheck the "
                "members' disks, and whether their links drop large packets "
                "(MTU); on %s: journalctl -u keelfs",
                m->name, m->name);
        } else if (all[i].verdict == SILENT || all[i].verdict == UNREADABLE) {
            overview_add_problem(o, SEVERITY_NOTE, "health_unchecked",
                                 "cannot read /health of %s", m->name);
        }
    }
}
