/* Polls the members as `keelfs top` does, and translates each response into the
 * fields of a report (admin/status/report.h) for the usual diagnosis. */

#include "cmd/status/api_overview.h"

#include <inttypes.h>
#include <math.h>
#include <stdio.h>

#include "admin/status/recheck.h"
#include "admin/status/witness_report.h"
#include "client/error.h"
#include "client/message.h"
#include "cmd/ctl/metrics_page.h"
#include "cmd/ctl/rounds.h"
#include "cmd/ctl/rpc.h"
#include "cmd/status/endpoints.h"
#include "cmd/status/health_pages.h"
#include "lib/net/peer/peer_address.h"
#include "lib/pki/fields.h"
#include "lib/proto/extension.h"
#include "lib/proto/wire.h"

/* Returns NULL unless the member itself has responded. */
static const struct round_result *response_of(const Etcdserverpb__Member *m)
{
    const struct round_result *p = round_result_of(m);
    return p != NULL && p->status != NULL &&
                   p->status->header->cluster_id ==
                       round_members()->header->cluster_id
               ? p
               : NULL;
}

/* etcd lists a frozen peer as connected, but a running one has responded to the
 * read behind the last look's /health. keelfs closes such connections itself,
 * and its idle members can be silent for a whole heartbeat interval. */
static bool is_frozen_etcd(const struct machine_row *m,
                           const struct overview *before)
{
    const bool is_etcd = before != NULL && before->kind == CLUSTER_ETCD;
    for (size_t i = 0; is_etcd && i < before->machines_count; i++) {
        if (strcmp(before->machines[i].id, m->id) == 0) {
            return before->machines[i].heard_bytes == m->heard_bytes;
        }
    }
    return false;
}

/* Reads the other members' connections to `to` from their metrics. Returns the
 * state that those suggest, for a member whose client URL this machine cannot
 * use. */
static enum machine_state read_links(struct overview *o,
                                     const struct overview *before,
                                     uint64_t to_id, struct machine_row *to)
{
    const Etcdserverpb__MemberListResponse *all = round_members();
    enum machine_state state = MACHINE_UNKNOWN;
    bool counts_heartbeats = false; /* two followers exchange none */
    char remote[32], sender[32], local[32];
    (void)snprintf(remote, sizeof remote, "Remote=\"%s\"", to->id);
    (void)snprintf(sender, sizeof sender, "From=\"%s\"", to->id);
    for (size_t i = 0; i < all->n_members; i++) {
        const Etcdserverpb__Member *from = all->members[i];
        const struct round_result *p = response_of(from);
        const struct bytes page = p != NULL ? buf_bytes(&p->page) : BYTES_NONE;
        const double links =
            page_number(page, "etcd_network_active_peers", remote);
        if (!isnan(links) && state != MACHINE_UP) {
            state = links > 0 ? MACHINE_UP : MACHINE_DOWN;
        }
        /* Behind a load balancer, the page may be another member's. */
        (void)snprintf(local, sizeof local, "Local=\"%" PRIx64 "\"", from->id);
        const bool is_own_page =
            !isnan(page_number(page, "etcd_network_active_peers", local));
        /* etcd lists a peer only once it has been connected. */
        const bool is_connected = links > 0;
        if (p == NULL || !is_own_page || from->id == to_id) {
            continue;
        }
        const double bytes =
            page_number(page, "etcd_network_peer_received_bytes_total", sender);
        to->heard_bytes += bytes > 0 && bytes < 1e18 ? (uint64_t)bytes : 0;
        counts_heartbeats |= bytes > 0 && (p->status->leader == from->id ||
                                           p->status->leader == to_id);
        if (!is_connected) {
            overview_add_unconnected(
                o, to, overview_text(&o->arena, bytes_of(from->name)));
        }
    }
    return counts_heartbeats && is_frozen_etcd(to, before) ? MACHINE_DOWN
                                                           : state;
}

/* A member's warning has the form "warning: problem; fix" or "warning: problem:
 * fix", and an error has the form "problem. Fix". */
static void add_text(struct overview *o, enum severity severity,
                     const char *name, struct bytes line)
{
    const struct bytes prefix = bytes_of("warning: ");
    if (bytes_starts_with(line, prefix)) {
        line = bytes_after(line, prefix.size);
    }
    const char *text = overview_text(&o->arena, line);
    const char *end = strstr(text, severity == SEVERITY_WARNING ? "; " : ". ");
    end = end != NULL ? end : strstr(text, ": ");
    overview_add_problem(o, severity, "member_unhealthy", "%s: %.*s\n%s", name,
                         end != NULL ? (int)(end - text) : (int)line.size, text,
                         end != NULL ? end + 2 : "journalctl -u keelfs");
}

/* The API shows a witness only in the metrics, which lack its address and the
 * reason for a refusal. */
static void read_witness(struct bytes page, struct buf *report)
{
    const double grants = page_number(page, "keelfs_witness_would_grant", NULL);
    if (page_number(page, "keelfs_witness_used", NULL) > 0) {
        fields_set(report, WITNESS_ADDRESS, "(address unknown)");
        fields_set_number(report, WITNESS_IS_USED, 1);
        fields_set(report, WITNESS_VERDICT,
                   grants > 0 ? VERDICT_GRANTED : VERDICT_PENDING);
        fields_set_number(report, WITNESS_LEADS_ALONE,
                          page_number(page, "keelfs_leads_alone", NULL) > 0);
    }
}

static void read_response(struct overview *o, const struct round_result *p,
                          struct machine_row *m)
{
    struct message_status s;
    scoped_buf report = {0};
    (void)!message_read_status(p->encoded, &s); /* it was decoded before */
    const struct kv_status *kv = &s.facts;
    const char *advice =
        kv->history.near_quota ? kv_quota_warning(&kv->history) : "";
    o->kind = kv->plain ? CLUSTER_ETCD : CLUSTER_MANUAL;
    struct wire_reader r = wire_reader_of(p->encoded);
    struct bytes version;
    if (!wire_next_bytes(&r, EXTENSION_RELEASE, &version)) {
        version = bytes_of(kv->plain ? p->status->version : "");
    }
    m->version = overview_text(&o->arena, version);
    m->contact_s = 0;
    /* etcd's quota limits the size of its file. */
    m->used_bytes = kv->plain ? p->status->dbsize : p->status->dbsizeinuse;
    const bool is_behind = wire_number(p->encoded, EXTENSION_CATCHING_UP) != 0;
    m->state = kv->leader == 0 ? MACHINE_NO_LEADER
               : is_behind     ? MACHINE_BEHIND
                               : MACHINE_UP;
    m->role = kv->leader == p->member ? "leader" : m->role;
    fields_set_number(&report, "has_leader", kv->leader != 0);
    fields_set_number(&report, "no_space", s.no_space);
    if (p->status->raftappliedindex > 0) { /* etcd has it from 3.4 on */
        fields_set_number(&report, "applied",
                          (int64_t)p->status->raftappliedindex);
    }
    fields_set_number(&report, "awaited",
                      (int64_t)wire_number(p->encoded, EXTENSION_AWAITED));
    fields_set(&report, "pages_at", p->endpoint);
    fields_set_number(&report, "has_metrics", !isnan(p->quota));
    fields_set_number(&report, "quota",
                      p->quota > 0 && p->quota < 1e18 ? (int64_t)p->quota
                                                      : p->status->dbsizequota);
    fields_set(&report, "quota_warning", advice);
    read_witness(buf_bytes(&p->page), &report);
    m->report = (struct buf){
        .data = (uint8_t *)overview_text(&o->arena, buf_bytes(&report)),
        .size = report.size};
    r = wire_reader_of(p->encoded);
    for (struct bytes line; wire_next_bytes(&r, EXTENSION_WARNING, &line);) {
        if (!bytes_equal(line, bytes_of(advice))) {
            add_text(o, SEVERITY_WARNING, m->name, line);
        }
    }
    for (size_t i = 0; i < p->status->n_errors; i++) {
        const struct bytes line = bytes_of(p->status->errors[i]);
        const enum member_error kind = member_error_of(line);
        m->state = kind == MEMBER_ERROR_DAMAGED   ? MACHINE_DAMAGED
                   : kind == MEMBER_ERROR_STALLED ? MACHINE_STALLED
                                                  : m->state;
        if (kind == MEMBER_ERROR_NOT_JOINED) {
            add_text(o, SEVERITY_CRITICAL, m->name, line);
        }
    }
}

/* Every member lists the alarms of all members. */
static bool is_corrupt(uint64_t id)
{
    const Etcdserverpb__MemberListResponse *all = round_members();
    char alarm[64];
    (void)snprintf(alarm, sizeof alarm, "memberID:%" PRIu64 " alarm:CORRUPT",
                   id);
    for (size_t i = 0; i < all->n_members; i++) {
        const struct round_result *p = response_of(all->members[i]);
        if (p != NULL && memmem(p->encoded.data, p->encoded.size, alarm,
                                strlen(alarm)) != NULL) {
            return true;
        }
    }
    return false;
}

static bool has_expired(const struct round_result *p)
{
    return p != NULL && p->lacks_tls && p->why != NULL &&
           strstr(p->why, "expired") != NULL;
}

/* Explains a member that has not responded, but is not known to be down. `p` is
 * its failed endpoint, or NULL. */
static void add_unchecked(struct overview *o, const struct round_result *p,
                          const struct machine_row *m)
{
    if (has_expired(p)) {
        overview_add_problem(o, SEVERITY_WARNING, "certificate_refused",
                             "no TLS connection to %s: %s\nrenew the "
                             "certificate, or correct the clock",
                             m->name, m->failure);
    } else if (m->state == MACHINE_UNKNOWN) {
        overview_add_problem(o, SEVERITY_WARNING, "member_unchecked",
                             "%s may be down, and was not checked at '%s': "
                             "%s\nif it runs, add its address to --endpoints, "
                             "or correct its --advertise-client-urls",
                             m->name, m->address, m->failure);
    } else if (p != NULL && endpoints_include(p)) {
        overview_add_problem(
            o, SEVERITY_WARNING, "endpoint_failed",
            "this machine cannot use %s at %s: %s\n%s", m->name, p->endpoint,
            m->failure,
            p->lacks_tls
                ? "correct its certificate, or this command's TLS flags"
                : "wait if it is starting, or restart it if it hangs; "
                  "otherwise allow connections from this machine to that port");
    } else {
        overview_add_problem(o, SEVERITY_NOTE, "member_unchecked",
                             "%s is up, but this machine cannot check it at %s",
                             m->name, m->address);
    }
}

static void add_member(struct overview *o, const struct overview *before,
                       const Etcdserverpb__Member *from)
{
    const struct round_result *p = round_result_of(from);
    struct machine_row *m = overview_add_machine(o, &(struct buf){0});
    char id[24];
    (void)snprintf(id, sizeof id, "%" PRIx64, from->id);
    m->id = overview_text(&o->arena, bytes_of(id));
    m->name = overview_text(&o->arena,
                            bytes_of(from->name[0] != '\0' ? from->name : id));
    m->address = overview_text(
        &o->arena, bytes_of(from->n_clienturls > 0 ? from->clienturls[0] : ""));
    m->is_member = true;
    m->is_self = false;
    m->is_voter = !from->islearner;
    m->role = m->is_voter ? "member" : "learner";
    m->peer_address = overview_text(
        &o->arena, bytes_of(from->n_peerurls > 0 ? from->peerurls[0] : ""));
    const enum machine_state heard = read_links(o, before, from->id, m);
    if (response_of(from) != NULL) {
        read_response(o, p, m);
    } else {
        m->failure = p != NULL && p->why != NULL
                         ? overview_text(&o->arena, bytes_of(p->why))
                         : "it is not at its advertised client URL";
        m->state = from->name[0] != '\0' ? heard : MACHINE_NOT_STARTED;
    }
    if (m->state == MACHINE_DOWN && has_expired(p)) {
        m->state = MACHINE_UNKNOWN; /* the members may refuse it too */
    }
    if (m->report.size == 0 && m->state <= MACHINE_UNKNOWN) {
        add_unchecked(o, p, m);
    }
    m->state = is_corrupt(from->id) ? MACHINE_CORRUPT : m->state;
}

static void explain_login(void)
{
    const int code = session_connection()->login.code;
    if (code == GRPC_DEADLINE_EXCEEDED || code == GRPC_UNAVAILABLE) {
        ctl_warn("the quorum may be lost: a login with a password needs one, "
                 "but a client certificate does not");
    }
}

/* Unlike a request, this does not wait for a server to start. */
static void expect_server(int64_t timeout_ms)
{
    struct channel *ch = session_connection();
    for (channel_connect(ch); ch->state == CHANNEL_OPENING;) {
        session_wait_for_streams(NULL, timeout_ms);
    }
    if (!channel_is_ready(ch) && !session_lacks_tls()) {
        ctl_fail(CTL_ERROR, "cannot connect to %s", session_endpoint(0));
    }
}

/* `keelfs status || keelfs join` must join a client of other machines. */
static void expect_local_endpoint(void)
{
    char text[CHANNEL_ADDRESS_SIZE];
    struct peer_address address;
    union peer_socket_address at;
    struct fault unused;
    for (size_t i = 0; i < session_endpoints(); i++) {
        channel_address(session_endpoint(i), false, text);
        if (peer_address_parse(text, &address, &unused) == ST_OK &&
            peer_address_lookup(session_loop(), &address, &at, &unused) ==
                ST_OK &&
            !peer_address_is_missing(&at)) {
            return;
        }
    }
    ctl_fail(CTL_ERROR, "ETCDCTL_ENDPOINTS does not name this machine");
}

/* Asks all members once. `before` is the look before this one, or NULL. */
static void look(const struct args *a, int64_t timeout_ms,
                 const struct overview *before, struct overview *ret)
{
    bool is_over, has_leader = false;
    *ret = (struct overview){.kind = CLUSTER_MANUAL, .began_ns = loop_now_ns()};
    round_start(&is_over);
    session_wait(&is_over, timeout_ms);
    round_end();
    /* The rest of an abandoned page may still fill a slow link. */
    const int64_t health_ms =
        round_read_metrics(timeout_ms) ? timeout_ms : 4 * timeout_ms;
    const Etcdserverpb__MemberListResponse *list = round_members();
    ret->machines =
        arena_new(&ret->arena, list->n_members + 1, sizeof *ret->machines);
    const char *why = "the member list is empty";
    for (size_t i = 0; i < list->n_members; i++) {
        add_member(ret, before, list->members[i]);
        has_leader |= fields_number(&ret->machines[i].report, "has_leader");
        why = why != NULL && ret->machines[i].report.size == 0
                  ? ret->machines[i].failure
                  : NULL;
    }
    if (ret->kind == CLUSTER_ETCD && !args_typed(a, "endpoints")) {
        why = "the server is etcd, which is checked only with --endpoints";
    }
    if (why != NULL) {
        ctl_fail(CTL_ERROR, "%s", why);
    }
    recheck_compare(ret, before);
    ret->state = overview_count_voters(ret, has_leader);
    endpoints_diagnose(ret);
    overview_diagnose(ret);
    /* A lost quorum or an alarm fails every health check. */
    if (overview_severity(ret) < SEVERITY_CRITICAL) {
        health_pages_check(ret, health_ms);
    }
}

void api_overview_collect(const struct args *a, int64_t timeout_ms,
                          struct overview *ret)
{
    const bool is_given = args_given(a, "endpoints");
    const char *why;
    *ret =
        (struct overview){.kind = CLUSTER_MANUAL, .state = CLUSTER_UNREACHABLE};
    session_begin(a);
    ctl_on_failure(explain_login);
    if (is_given && !args_typed(a, "endpoints")) {
        expect_local_endpoint();
    }
    if (!is_given && !args_given(a, "dial-timeout")) {
        expect_server(timeout_ms);
    }
    Etcdserverpb__MemberListResponse *list = RPC_TRY(&why, member_list, 0);
    /* A member that hangs still accepts the connection. */
    const bool hangs = session_error().code == GRPC_DEADLINE_EXCEEDED;
    for (size_t i = session_connection()->endpoint, left = session_endpoints();
         hangs && list == NULL && left > 1; left--) {
        session_use(++i % session_endpoints());
        list = RPC_TRY(&why, member_list, 0);
    }
    if (list == NULL && is_given && session_error().missed_deadline &&
        !session_lacks_tls()) {
        overview_clear_totals(ret);
        overview_add_problem(
            ret, SEVERITY_CRITICAL, "unreachable",
            "no member responds at %s: %s\nstart the members, check the "
            "network, or give other members in --endpoints",
            args_text(a, "endpoints"), why);
        return;
    }
    if (list == NULL) {
        ctl_fail(CTL_ERROR, "%s", why);
    }
    rounds_begin(list);
    rounds_defer_metrics();
    look(a, timeout_ms, NULL, ret);
    for (int64_t ms; (ms = recheck_pause_ms(ret)) > 0;) {
        struct overview before = *ret;
        session_wait(&(bool){false}, ms);
        look(a, timeout_ms, &before, ret);
        overview_fini(&before);
    }
    overview_add_problem(
        ret, SEVERITY_NOTE, "partly_checked",
        "asked cluster %" PRIx64 " at %s; not checked: free disk space, "
        "backups, clocks, mounts and deployments",
        round_members()->header->cluster_id, session_current_endpoint());
}
