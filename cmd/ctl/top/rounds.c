/* A place is asked for its status, then for its page of metrics:
 *
 *   ASKING --status--> READING --page--> OVER
 *      '---- refused, lost, too late -----^
 */

#include "cmd/ctl/top/rounds.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define LIMIT_MS 5000 /* told to servers; a round is over sooner */

/* What is read from the page. */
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
    const char *label; /* that has to be there; NULL: any */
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

enum place_state { PLACE_ASKING, PLACE_READING, PLACE_OVER };

struct place {
    struct round_place seen;
    enum place_state state;
    char *endpoint;
    bool given, listed;
    struct channel channel;
    struct channel_call call;
    bool refused;
    int64_t asked_ns;
    struct page *page;
    double counters[COUNTERS]; /* of the last page; NAN */
    int64_t read_ns;
    char why[800];
};

static struct {
    struct place **places;
    size_t count;
    Etcdserverpb__MemberListResponse *members;
    struct channel_call call; /* for the next list of them */
    bool refused;             /* that call, for its token */
    bool *over;
} rounds;

static void look(void)
{
    bool all = true;
    for (size_t i = 0; i < rounds.count; i++) {
        all = all && rounds.places[i]->state == PLACE_OVER;
    }
    if (all && rounds.over != NULL) {
        *rounds.over = true;
    }
}

static void finish(struct place *p, const char *why)
{
    p->state = PLACE_OVER;
    if (why != NULL) {
        (void)snprintf(p->why, sizeof p->why, "%s", why);
    }
    look();
}

/* --- the page --- */

static void read_page(struct bytes page, double *ret)
{
    for (size_t i = 0; i < COUNTERS; i++) {
        ret[i] = page_number(page, rows[i].name, rows[i].label);
    }
}

/* NAN too when it began anew. */
static double more(const double *now, const double *before, enum counter c)
{
    return now[c] >= before[c] ? now[c] - before[c] : NAN;
}

static void set_figures(struct place *p, const double *now)
{
    static const enum counter rates[] = {[ROUND_PUTS] = PUTS,
                                         [ROUND_GETS] = GETS,
                                         [ROUND_TXNS] = TXNS,
                                         [ROUND_EVENTS] = EVENTS};
    const int64_t now_ns = loop_now_ns();
    const double passed_s = (double)(now_ns - p->read_ns) / 1e9;
    double *ret = p->seen.figures;
    for (size_t i = 0; i < count_of(rates); i++) {
        ret[i] = more(now, p->counters, rates[i]) / passed_s;
    }
    /* Of none there is no mean: 0 / 0. */
    ret[ROUND_CALL_S] =
        more(now, p->counters, CALLS_S) / more(now, p->counters, CALLS);
    ret[ROUND_FSYNC_S] =
        more(now, p->counters, FSYNCS_S) / more(now, p->counters, FSYNCS);
    p->seen.quota = now[QUOTA];
    memcpy(p->counters, now, sizeof p->counters);
    p->read_ns = now_ns;
}

static void page_came(void *arg, struct bytes page, const char *why)
{
    struct place *p = arg;
    double now[COUNTERS];
    p->page = NULL;
    read_page(page, now);
    set_figures(p, now);
    (void)why; /* a member need not show it */
    finish(p, NULL);
}

/* --- the status --- */

static void status_ended(struct channel_call *call)
{
    struct place *p = container_of(call, struct place, call);
    if (call->code != GRPC_OK) {
        p->refused = session_token_is_old(call->code, bytes_of(call->why));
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
        read_page(BYTES_NONE, p->counters); /* were another one's */
    }
    p->seen.why = NULL;
    p->seen.member = p->seen.status->header->member_id;
    p->seen.took_s = (double)(loop_now_ns() - p->asked_ns) / 1e9;
    p->state = PLACE_READING;
    p->page = session_page(p->endpoint, "/metrics", LIMIT_MS, page_came, p);
}

static void ask_status(struct place *p)
{
    p->asked_ns = loop_now_ns();
    p->call.done = status_ended;
    channel_ask(&p->channel, &p->call, "/etcdserverpb.Maintenance/Status",
                LIMIT_MS, BYTES_NONE);
}

/* --- the connection --- */

static void came_up(struct channel *ch)
{
    struct place *p = container_of(ch, struct place, channel);
    channel_accept(ch);
    if (p->state == PLACE_ASKING) {
        ask_status(p);
    }
}

static void went_down(struct channel *ch, enum status st, const char *why)
{
    struct place *p = container_of(ch, struct place, channel);
    (void)st;
    (void)snprintf(p->why, sizeof p->why, "%s", why);
    if (p->state == PLACE_ASKING) {
        finish(p, NULL);
    }
}

static void ask(struct place *p)
{
    page_drop(p->page);
    p->page = NULL;
    grpc_client_cancel(&p->call.call);
    if (p->seen.status != NULL) {
        protobuf_c_message_free_unpacked(
            (ProtobufCMessage *)(uintptr_t)p->seen.status, NULL);
    }
    p->seen.status = NULL;
    p->seen.why = p->why;
    p->state = PLACE_ASKING;
    p->refused = false;
    channel_connect(&p->channel);
    if (channel_is_ready(&p->channel)) {
        (void)snprintf(p->why, sizeof p->why, "no response");
        ask_status(p);
    }
}

/* --- who is there --- */

static const char *without_scheme(const char *endpoint)
{
    static const char http[] = "http://";
    return endpoint + (strncmp(endpoint, http, sizeof http - 1) == 0
                           ? sizeof http - 1
                           : 0);
}

static struct place *place_at(const char *endpoint)
{
    for (size_t i = 0; i < rounds.count; i++) {
        if (strcmp(without_scheme(rounds.places[i]->endpoint),
                   without_scheme(endpoint)) == 0) {
            return rounds.places[i];
        }
    }
    struct place *p = xcalloc(1, sizeof *p);
    p->endpoint = strdup(endpoint);
    p->channel = (struct channel){.endpoints = &p->endpoint,
                                  .endpoints_count = 1,
                                  .on_up = came_up,
                                  .on_down = went_down};
    session_channel(&p->channel);
    p->seen.endpoint = p->endpoint;
    p->seen.why = p->why;
    p->state = PLACE_OVER;
    (void)snprintf(p->why, sizeof p->why, "no response");
    read_page(BYTES_NONE, p->counters);
    memcpy(p->seen.figures, p->counters, sizeof p->seen.figures);
    rounds.places = (struct place **)xrealloc(
        (void *)rounds.places, (rounds.count + 1) * sizeof rounds.places[0]);
    rounds.places[rounds.count++] = p;
    return p;
}

/* Nobody says any more that a member is there, and nobody is. */
static void drop_unlisted(void)
{
    size_t kept = 0;
    for (size_t i = 0; i < rounds.count; i++) {
        struct place *p = rounds.places[i];
        if (p->given || p->listed || p->channel.conn != NULL ||
            p->seen.status != NULL) {
            rounds.places[kept++] = p;
            continue;
        }
        page_drop(p->page);
        channel_end(&p->channel);
        buf_fini(&p->call.reply);
        free(p->endpoint);
        free(p);
    }
    rounds.count = kept;
}

static void take_members(const Etcdserverpb__MemberListResponse *r)
{
    for (size_t i = 0; i < rounds.count; i++) {
        rounds.places[i]->listed = false;
    }
    for (size_t i = 0; i < r->n_members; i++) {
        for (size_t u = 0; u < r->members[i]->n_clienturls; u++) {
            place_at(r->members[i]->clienturls[u])->listed = true;
        }
    }
}

static void members_ended(struct channel_call *call)
{
    rounds.refused = session_token_is_old(call->code, bytes_of(call->why));
    Etcdserverpb__MemberListResponse *r =
        call->code != GRPC_OK
            ? NULL
            : session_unpack(&etcdserverpb__member_list_response__descriptor,
                             buf_bytes(&call->reply));
    if (r != NULL && r->n_members > 0) {
        protobuf_c_message_free_unpacked(&rounds.members->base, NULL);
        rounds.members = r;
        take_members(r);
    }
}

static void ask_members(void)
{
    struct channel *ch = round_channel();
    if (ch != NULL && rounds.call.call.client == NULL) {
        rounds.call.done = members_ended;
        channel_ask(ch, &rounds.call, "/etcdserverpb.Cluster/MemberList",
                    LIMIT_MS, BYTES_NONE);
    }
}

/* --- for the owner --- */

void rounds_begin(Etcdserverpb__MemberListResponse *members)
{
    rounds.members = members;
    for (size_t i = 0; i < session_endpoints(); i++) {
        place_at(session_endpoint(i))->given = true;
    }
    take_members(members);
}

static void ask_places(bool only_refused, bool *ret_over)
{
    rounds.over = NULL; /* until all have been asked */
    for (size_t i = 0; i < rounds.count; i++) {
        if (!only_refused || rounds.places[i]->refused) {
            ask(rounds.places[i]);
        }
    }
    rounds.over = ret_over;
    *ret_over = false;
    look();
}

void round_ask(bool *ret_over)
{
    ask_members();
    drop_unlisted();
    ask_places(false, ret_over);
}

bool round_is_refused(void)
{
    bool any = rounds.refused;
    for (size_t i = 0; i < rounds.count; i++) {
        any = any || rounds.places[i]->refused;
    }
    return any;
}

void round_ask_again(bool *ret_over)
{
    rounds.refused = false;
    ask_places(true, ret_over);
}

void round_end(void)
{
    rounds.over = NULL;
}

const Etcdserverpb__MemberListResponse *round_members(void)
{
    return rounds.members;
}

const struct round_place *round_place_of(const Etcdserverpb__Member *m)
{
    const struct round_place *found = NULL;
    for (size_t i = 0; i < rounds.count; i++) {
        const struct place *p = rounds.places[i];
        bool is_its = p->seen.member == m->id;
        if (is_its && p->seen.status != NULL) {
            return &p->seen;
        }
        for (size_t u = 0; u < m->n_clienturls && p->seen.member == 0; u++) {
            is_its = is_its || strcmp(without_scheme(m->clienturls[u]),
                                      without_scheme(p->endpoint)) == 0;
        }
        if (is_its && (found == NULL || session_lacks_tls(p->why))) {
            found = &p->seen;
        }
    }
    return found;
}

struct channel *round_channel(void)
{
    for (size_t i = 0; i < rounds.count; i++) {
        struct place *p = rounds.places[i];
        if (p->seen.status != NULL && channel_is_ready(&p->channel)) {
            return &p->channel;
        }
    }
    return NULL;
}
