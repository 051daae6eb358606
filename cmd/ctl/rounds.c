/* In each round, an endpoint is asked for its status and then for its metrics:
 *
 * STATUS --response--> METRICS --page--> DONE
 *
 * An endpoint that refuses the request or loses its connection goes straight to
 * DONE. After rounds_defer_metrics(), so does one that responds. */

#include "cmd/ctl/rounds.h"

#include "cmd/ctl/metrics_page.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define LIMIT_MS 5000 /* request timeout; a round ends sooner */

/* The counters that are read from /metrics. */
enum counter {
    PUTS,
    GETS,
    TXNS,
    EVENTS,
    CALLS_S,
    CALLS,
    FSYNCS_S,
    FSYNCS,
    QUOTA,
    COUNTERS
};

static const struct {
    const char *name;
    const char *label; /* required label; NULL matches any */
} rows[] = {
    [PUTS] = {"etcd_mvcc_put_total", NULL},
    [GETS] = {"etcd_mvcc_range_total", NULL},
    [TXNS] = {"etcd_mvcc_txn_total", NULL},
    [EVENTS] = {"etcd_debugging_mvcc_events_total", NULL},
    [CALLS_S] = {"grpc_server_handling_seconds_sum", "\"etcdserverpb.KV\""},
    [CALLS] = {"grpc_server_handling_seconds_count", "\"etcdserverpb.KV\""},
    [FSYNCS_S] = {"etcd_disk_wal_fsync_duration_seconds_sum", NULL},
    [FSYNCS] = {"etcd_disk_wal_fsync_duration_seconds_count", NULL},
    [QUOTA] = {"etcd_server_quota_backend_bytes", NULL},
};

enum target_state { TARGET_STATUS, TARGET_METRICS, TARGET_DONE };

struct target {
    struct round_result seen;
    enum target_state state;
    char *endpoint;
    bool configured, listed;
    struct channel channel;
    struct channel_call call;
    bool refused;
    int64_t requested_ns;
    struct http_fetch *page;
    bool is_page_slow;         /* round_read_metrics() has given up on it */
    double counters[COUNTERS]; /* from the last page; NAN if absent */
    int64_t read_ns;
    char why[800];
};

static struct {
    struct target **targets;
    size_t count;
    Etcdserverpb__MemberListResponse *members;
    struct channel_call call; /* refreshes the member list */
    bool refused;             /* `call` was refused for a stale token */
    bool defers_metrics;
    bool *over;
} rounds;

static void check_done(void)
{
    bool all = true;
    for (size_t i = 0; i < rounds.count; i++) {
        all = all && rounds.targets[i]->state == TARGET_DONE;
    }
    if (all && rounds.over != NULL) {
        *rounds.over = true;
    }
}

static void finish(struct target *p, const char *why)
{
    p->state = TARGET_DONE;
    if (why != NULL) {
        p->seen.lacks_tls = false;
        (void)snprintf(p->why, sizeof p->why, "%s", why);
    }
    check_done();
}

/* --- computing rates from /metrics --- */

static void read_page(struct bytes page, double *ret)
{
    for (size_t i = 0; i < COUNTERS; i++) {
        ret[i] = page_number(page, rows[i].name, rows[i].label);
    }
}

/* Returns the counter's increase, or NAN if it was reset or is absent. */
static double increase(const double *now, const double *before, enum counter c)
{
    return now[c] >= before[c] ? now[c] - before[c] : NAN;
}

static void update_metrics(struct target *p, const double *now)
{
    static const enum counter rates[] = {[ROUND_PUTS] = PUTS,
                                         [ROUND_GETS] = GETS,
                                         [ROUND_TXNS] = TXNS,
                                         [ROUND_EVENTS] = EVENTS};
    const int64_t now_ns = loop_now_ns();
    const double passed_s = (double)(now_ns - p->read_ns) / 1e9;
    double *ret = p->seen.metrics;
    for (size_t i = 0; i < count_of(rates); i++) {
        ret[i] = increase(now, p->counters, rates[i]) / passed_s;
    }
    /* Without any calls, the mean is 0 / 0, which is NAN. */
    ret[ROUND_CALL_S] =
        increase(now, p->counters, CALLS_S) / increase(now, p->counters, CALLS);
    ret[ROUND_FSYNC_S] = increase(now, p->counters, FSYNCS_S) /
                         increase(now, p->counters, FSYNCS);
    p->seen.quota = now[QUOTA];
    memcpy(p->counters, now, sizeof p->counters);
    p->read_ns = now_ns;
}

static void on_metrics(void *arg, struct bytes page, const char *why)
{
    struct target *p = arg;
    double now[COUNTERS];
    p->page = NULL;
    buf_clear(&p->seen.page);
    buf_append(&p->seen.page, page);
    buf_append_byte(&p->seen.page, 0);
    read_page(page, now);
    update_metrics(p, now);
    (void)why; /* a member need not serve /metrics */
    finish(p, NULL);
}

static void request_metrics(struct target *p, int64_t limit_ms)
{
    p->state = TARGET_METRICS;
    p->page = session_page(p->endpoint, "/metrics", limit_ms, on_metrics, p);
}

/* --- requesting a member's status --- */

static void status_ended(struct channel_call *call)
{
    struct target *p = container_of(call, struct target, call);
    if (call->code != GRPC_OK) {
        p->refused = session_token_is_stale(call->code, bytes_of(call->why));
        finish(p, call->why);
        return;
    }
    p->seen.status = session_unpack(&etcdserverpb__status_response__descriptor,
                                    buf_bytes(&call->reply));
    if (p->seen.status == NULL) {
        finish(p, "cannot decode the server's response");
        return;
    }
    if (p->seen.member != p->seen.status->header->member_id) {
        /* Another member now answers at this endpoint: reset the counters. */
        read_page(BYTES_NONE, p->counters);
    }
    p->seen.why = NULL;
    p->seen.encoded = buf_bytes(&call->reply);
    p->seen.member = p->seen.status->header->member_id;
    p->seen.took_s = (double)(loop_now_ns() - p->requested_ns) / 1e9;
    if (rounds.defers_metrics) {
        finish(p, NULL);
    } else {
        request_metrics(p, LIMIT_MS);
    }
}

static void request_status(struct target *p)
{
    p->requested_ns = loop_now_ns();
    p->call.done = status_ended;
    channel_ask(&p->channel, &p->call, "/etcdserverpb.Maintenance/Status",
                LIMIT_MS, BYTES_NONE);
}

/* --- connecting to an endpoint --- */

static void on_up(struct channel *ch)
{
    struct target *p = container_of(ch, struct target, channel);
    channel_accept(ch);
    if (p->state == TARGET_STATUS) {
        request_status(p);
    }
}

static void on_down(struct channel *ch, enum status st, const char *why)
{
    struct target *p = container_of(ch, struct target, channel);
    (void)st;
    p->seen.lacks_tls = channel_tls_failure(ch).cause != TLS_CAUSE_NONE;
    (void)snprintf(p->why, sizeof p->why, "%s", why);
    if (p->state == TARGET_STATUS) {
        finish(p, NULL);
    }
}

static void poll_target(struct target *p)
{
    http_fetch_cancel(p->page);
    p->page = NULL;
    grpc_client_cancel(&p->call.call);
    if (p->seen.status != NULL) {
        protobuf_c_message_free_unpacked(
            (ProtobufCMessage *)(uintptr_t)p->seen.status, NULL);
    }
    p->seen.status = NULL;
    p->seen.why = p->why;
    p->state = TARGET_STATUS;
    p->refused = false;
    channel_connect(&p->channel);
    if (channel_is_ready(&p->channel)) {
        (void)snprintf(p->why, sizeof p->why, "no response");
        p->seen.lacks_tls = false;
        request_status(p);
    }
}

/* --- the set of endpoints --- */

static const char *without_scheme(const char *endpoint)
{
    static const char http[] = "http://";
    return endpoint + (strncmp(endpoint, http, sizeof http - 1) == 0
                           ? sizeof http - 1
                           : 0);
}

static struct target *target_at(const char *endpoint)
{
    for (size_t i = 0; i < rounds.count; i++) {
        if (strcmp(without_scheme(rounds.targets[i]->endpoint),
                   without_scheme(endpoint)) == 0) {
            return rounds.targets[i];
        }
    }
    struct target *p = xcalloc(1, sizeof *p);
    p->endpoint = strdup(endpoint);
    p->channel = (struct channel){.endpoints = &p->endpoint,
                                  .endpoints_count = 1,
                                  .on_up = on_up,
                                  .on_down = on_down};
    session_channel(&p->channel);
    p->seen.endpoint = p->endpoint;
    p->seen.why = p->why;
    p->state = TARGET_DONE;
    (void)snprintf(p->why, sizeof p->why, "no response");
    read_page(BYTES_NONE, p->counters);
    memcpy(p->seen.metrics, p->counters, sizeof p->seen.metrics);
    rounds.targets = (struct target **)xrealloc(
        (void *)rounds.targets, (rounds.count + 1) * sizeof rounds.targets[0]);
    rounds.targets[rounds.count++] = p;
    return p;
}

/* Drops the endpoints that are neither configured nor listed by the cluster,
 * and at which no member responds. */
static void drop_unlisted(void)
{
    size_t kept = 0;
    for (size_t i = 0; i < rounds.count; i++) {
        struct target *p = rounds.targets[i];
        if (p->configured || p->listed || p->channel.conn != NULL ||
            p->seen.status != NULL) {
            rounds.targets[kept++] = p;
            continue;
        }
        http_fetch_cancel(p->page);
        channel_end(&p->channel);
        buf_fini(&p->call.reply);
        buf_fini(&p->seen.page);
        free(p->endpoint);
        free(p);
    }
    rounds.count = kept;
}

static void update_members(const Etcdserverpb__MemberListResponse *r)
{
    for (size_t i = 0; i < rounds.count; i++) {
        rounds.targets[i]->listed = false;
    }
    for (size_t i = 0; i < r->n_members; i++) {
        for (size_t u = 0; u < r->members[i]->n_clienturls; u++) {
            target_at(r->members[i]->clienturls[u])->listed = true;
        }
    }
}

static void members_ended(struct channel_call *call)
{
    rounds.refused = session_token_is_stale(call->code, bytes_of(call->why));
    Etcdserverpb__MemberListResponse *r =
        call->code != GRPC_OK
            ? NULL
            : session_unpack(&etcdserverpb__member_list_response__descriptor,
                             buf_bytes(&call->reply));
    if (r != NULL && r->n_members > 0) {
        protobuf_c_message_free_unpacked(&rounds.members->base, NULL);
        rounds.members = r;
        update_members(r);
    }
}

static void request_members(void)
{
    /* With an address book, the session's channel finds moved members, and
     * never leads to another cluster. */
    struct channel *ch = session_connection()->book != NULL
                             ? session_connection()
                             : round_channel();
    if (ch != NULL && channel_is_ready(ch) && rounds.call.call.client == NULL) {
        rounds.call.done = members_ended;
        channel_ask(ch, &rounds.call, "/etcdserverpb.Cluster/MemberList",
                    LIMIT_MS, BYTES_NONE);
    }
}

/* --- public functions --- */

void rounds_begin(Etcdserverpb__MemberListResponse *members)
{
    rounds.members = members;
    for (size_t i = 0; i < session_endpoints(); i++) {
        target_at(session_endpoint(i))->configured = true;
    }
    update_members(members);
}

static void poll_targets(bool only_refused, bool *ret_over)
{
    /* Do not report completion until all requests are sent. */
    rounds.over = NULL;
    for (size_t i = 0; i < rounds.count; i++) {
        if (!only_refused || rounds.targets[i]->refused) {
            poll_target(rounds.targets[i]);
        }
    }
    rounds.over = ret_over;
    *ret_over = false;
    check_done();
}

void round_start(bool *ret_over)
{
    request_members();
    drop_unlisted();
    poll_targets(false, ret_over);
}

bool round_is_refused(void)
{
    bool any = rounds.refused;
    for (size_t i = 0; i < rounds.count; i++) {
        any = any || rounds.targets[i]->refused;
    }
    return any;
}

void round_retry(bool *ret_over)
{
    rounds.refused = false;
    poll_targets(true, ret_over);
}

void round_end(void)
{
    rounds.over = NULL;
}

void rounds_defer_metrics(void)
{
    rounds.defers_metrics = true;
}

bool round_read_metrics(int64_t timeout_ms)
{
    bool is_over = false;
    for (size_t i = 0; i < rounds.count; i++) {
        struct target *p = rounds.targets[i];
        p->state = TARGET_DONE;
        if (p->seen.status != NULL && !p->is_page_slow) {
            request_metrics(p, 2 * timeout_ms);
        }
    }
    rounds.over = &is_over;
    check_done();
    session_wait(&is_over, timeout_ms);
    rounds.over = NULL;
    for (size_t i = 0; i < rounds.count; i++) {
        struct target *p = rounds.targets[i];
        if (p->page != NULL) {
            http_fetch_cancel(p->page);
            p->is_page_slow = true;
            on_metrics(p, BYTES_NONE, NULL);
        }
    }
    return is_over;
}

const Etcdserverpb__MemberListResponse *round_members(void)
{
    return rounds.members;
}

const struct round_result *round_result_of(const Etcdserverpb__Member *m)
{
    const struct round_result *found = NULL;
    for (size_t i = 0; i < rounds.count; i++) {
        const struct target *p = rounds.targets[i];
        bool is_its = p->seen.member == m->id;
        if (is_its && p->seen.status != NULL) {
            return &p->seen;
        }
        for (size_t u = 0; u < m->n_clienturls && p->seen.member == 0; u++) {
            is_its = is_its || strcmp(without_scheme(m->clienturls[u]),
                                      without_scheme(p->endpoint)) == 0;
        }
        if (is_its && (found == NULL || p->seen.lacks_tls)) {
            found = &p->seen;
        }
    }
    return found;
}

const struct round_result *round_result_at(size_t i)
{
    return &target_at(session_endpoint(i))->seen;
}

struct channel *round_channel(void)
{
    for (size_t i = 0; i < rounds.count; i++) {
        struct target *p = rounds.targets[i];
        if (p->seen.status != NULL && channel_is_ready(&p->channel)) {
            return &p->channel;
        }
    }
    return NULL;
}
