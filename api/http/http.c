/* The endpoints of HTTP/1.1: /health, /livez, /readyz, /version, /metrics;
 * gateway.c has those below /v3/, web_page.c those below /ui/.
 *
 * A probe that has to read waits for kv; one read serves one probe.  It
 * stops waiting if the member becomes unready meanwhile.
 */

#include <stdio.h>
#include <stdlib.h>

#include "api/internal.h"
#include "lib/base/json.h"
#include "lib/base/text.h"

#define JSON       "application/json"
#define TEXT       "text/plain; charset=utf-8"
#define RECHECK_NS INT64_C(50000000)

struct probe {
    struct api_page page;
    struct api *api;
    struct grpc_http_request *request; /* NULL: it has gone */
    struct kv_range range;
    struct loop_timer *recheck; /* of the only linearizable read */
    const char *unready;        /* why the read was canceled, or NULL */
    bool verbose, live;
    uint32_t wanted, failed; /* bits: checks */
    bool alarm_nospace, alarm_corrupt;
    const char *reasons[8];
    size_t reading; /* of the checks */
};

/* --- answers --- */

static void answer(struct grpc_http_request *r, int status, const char *type,
                   const char *text)
{
    if (status != 200) {
        grpc_http_add_field(r, "x-content-type-options", bytes_of("nosniff"));
    }
    grpc_http_answer(r, status, type, bytes_of(text));
}

static void answer_version(struct api *a, struct grpc_http_request *r)
{
    char text[256];
    const bool decided = api_status(a)->leader != 0;
    (void)snprintf(text, sizeof text,
                   "{\"etcdserver\":\"%s\",\"etcdcluster\":\"%s\","
                   "\"storage\":\"%s\"}",
                   a->options.server_version,
                   decided ? a->options.cluster_version : "not_decided",
                   decided ? a->options.cluster_version : "unknown");
    answer(r, 200, JSON, text);
}

static void answer_metrics(struct api *a, struct grpc_http_request *r)
{
    struct buf b = {0};
    api_metrics(a, &b);
    grpc_http_answer(r, 200, "text/plain; version=0.0.4; charset=utf-8",
                     buf_bytes(&b));
    buf_fini(&b);
}

/* --- queries --- */

/* The next "name=value" of a query; false at its end. */
static bool next_pair(struct bytes *query, struct bytes *ret_name,
                      struct bytes *ret_value)
{
    if (query->size == 0) {
        return false;
    }
    const uint8_t *amp = memchr(query->data, '&', query->size);
    struct bytes pair = *query;
    if (amp != NULL) {
        pair.size = (size_t)(amp - query->data);
    }
    *query = bytes_after(*query, amp != NULL ? pair.size + 1 : pair.size);
    const uint8_t *equals =
        pair.size > 0 ? memchr(pair.data, '=', pair.size) : NULL;
    *ret_name = pair;
    *ret_value = BYTES_NONE;
    if (equals != NULL) {
        ret_name->size = (size_t)(equals - pair.data);
        *ret_value = bytes_after(pair, ret_name->size + 1);
    }
    return true;
}

static bool is_text(struct bytes b, const char *text)
{
    return bytes_equal(b, bytes_of(text));
}

/* --- alarms --- */

static void note_alarms(struct probe *p)
{
    struct api *a = p->api;
    if (a->admin == NULL) {
        return;
    }
    struct admin_status s;
    admin_status(a->admin, &s);
    for (size_t i = 0; i < s.alarms_count; i++) {
        p->alarm_nospace |= s.alarms[i].type == ADMIN_ALARM_NOSPACE;
        p->alarm_corrupt |= s.alarms[i].type == ADMIN_ALARM_CORRUPT;
    }
}

/* Why clients should use another member; NULL: no reason. */
static const char *why_unready(struct api *a, bool serializable)
{
    const struct kv_status *s = api_status(a);
    if (s->damaged) {
        return KV_DAMAGED_TEXT;
    }
    if (s->no_state) {
        return "this member is not ready: it has not received the cluster's "
               "data yet";
    }
    if (s->not_joined && !serializable) { /* not the cluster's data */
        return KV_NOT_JOINED_TEXT;
    }
    if (s->disk_stalled && !serializable) {
        return KV_DISK_STALLED_TEXT;
    }
    return s->behind && !serializable
               ? "this member is not ready: it is far behind the leader; wait "
                 "until the member has caught up"
               : NULL;
}

/* --- /health --- */

static void probe_free(struct probe *p)
{
    loop_timer_free(p->recheck);
    free(p);
}

static void recheck(void *arg)
{
    struct probe *p = arg;
    p->unready = why_unready(p->api, false);
    if (p->unready != NULL) {
        kv_cancel(p->api->kv, &p->range.call);
    } else {
        loop_timer_at(p->recheck, loop_now_ns() + RECHECK_NS);
    }
}

/* A line for each warning, or no field. */
static void add_warnings(struct api *a, bool good, struct buf *to)
{
    struct buf lines = {0};
    const char *quota =
        good ? kv_quota_warning(&api_fresh_status(a)->history) : NULL;
    if (quota != NULL) {
        buf_printf(&lines, "%s\n", quota);
    }
    if (a->options.warnings != NULL) {
        a->options.warnings(a->options.slow_arg, &lines);
    }
    if (lines.size > 0) {
        buf_puts(to, ",\"warning\":");
        json_put_text(to, (struct bytes){lines.data, lines.size - 1});
    }
    buf_fini(&lines);
}

static void answer_health(struct probe *p, const char *reason)
{
    struct buf text = {0};
    struct api *a = p->api;
    const bool good = reason[0] == '\0';
    a->counts.health_success += good;
    a->counts.health_failures += !good;
    buf_printf(&text, "{\"health\":\"%s\",\"reason\":\"%s\"",
               good ? "true" : "false", reason);
    add_warnings(a, good, &text);
    buf_puts(&text, good ? "}" : "}\n");
    buf_append_byte(&text, 0);
    struct grpc_http_request *r = p->request;
    probe_free(p);
    answer(r, good ? 200 : 503, TEXT, (const char *)text.data);
    buf_fini(&text);
}

static void health_read(struct kv_call *call)
{
    struct probe *p = container_of(call, struct probe, range.call);
    p->api->held--;
    if (p->request == NULL) {
        probe_free(p);
        return;
    }
    char reason[160] = "";
    if (call->status != ST_OK) {
        (void)snprintf(reason, sizeof reason, "RANGE ERROR:%s",
                       status_text(call->status));
    }
    answer_health(p, p->unready != NULL ? p->unready : reason);
}

static void read_health_key(struct probe *p, bool serializable,
                            void (*done)(struct kv_call *))
{
    p->range =
        (struct kv_range){.call.done = done,
                          .spec = {.keys = {bytes_of("health"), BYTES_NONE},
                                   .limit = 1,
                                   .serializable = serializable}};
    if (!serializable) { /* it may wait for this member's disk */
        p->recheck = loop_timer_new(p->api->loop, recheck, p);
        loop_timer_at(p->recheck, loop_now_ns() + RECHECK_NS);
    }
    p->api->held++;
    kv_range(p->api->kv, &p->range);
}

static void begin_health(struct probe *p, struct bytes query)
{
    bool serializable = false;
    bool no_nospace = false;
    bool no_corrupt = false;
    struct bytes name, value;
    while (next_pair(&query, &name, &value)) {
        serializable |= is_text(name, "serializable") && is_text(value, "true");
        no_nospace |= is_text(name, "exclude") && is_text(value, "NOSPACE");
        no_corrupt |= is_text(name, "exclude") && is_text(value, "CORRUPT");
    }
    note_alarms(p);
    if (p->alarm_nospace && !no_nospace) {
        answer_health(p, "ALARM NOSPACE");
    } else if (p->alarm_corrupt && !no_corrupt) {
        answer_health(p, "ALARM CORRUPT");
    } else if (!serializable && api_status(p->api)->leader == 0) {
        answer_health(p, "RAFT NO LEADER");
    } else if (why_unready(p->api, serializable) != NULL) {
        answer_health(p, why_unready(p->api, serializable));
    } else {
        read_health_key(p, serializable, health_read);
    }
}

/* --- /livez and /readyz --- */

enum check_kind {
    CHECK_CORRUPTION,
    CHECK_SERIALIZABLE,
    CHECK_LINEARIZABLE,
    CHECK_LEARNER
};

struct check {
    const char *name;
    enum check_kind kind;
    bool live, ready;
};

static const struct check checks[] = {
    {"data_corruption", CHECK_CORRUPTION, false, true},
    {"serializable_read", CHECK_SERIALIZABLE, true, true},
    {"linearizable_read", CHECK_LINEARIZABLE, false, true},
    {"non_learner", CHECK_LEARNER, false, true},
};

static void answer_checks(struct probe *p)
{
    struct buf b = {0};
    const bool good = p->failed == 0;
    for (size_t i = 0; i < count_of(checks) && (p->verbose || !good); i++) {
        const uint32_t bit = 1u << i;
        if ((p->failed & bit) != 0) {
            buf_printf(&b, "[-]%s failed: %s\n", checks[i].name, p->reasons[i]);
        } else if ((p->wanted & bit) != 0) {
            buf_printf(&b, "[+]%s ok\n", checks[i].name);
        }
    }
    if (good) {
        buf_printf(&b, "ok\n");
    }
    struct grpc_http_request *r = p->request;
    probe_free(p);
    grpc_http_add_field(r, "x-content-type-options", bytes_of("nosniff"));
    grpc_http_answer(r, good ? 200 : 503, TEXT, buf_bytes(&b));
    buf_fini(&b);
}

static void fail_check(struct probe *p, size_t index, const char *why)
{
    p->failed |= 1u << index;
    p->reasons[index] = why;
}

static void next_check(struct probe *p);

static void check_read(struct kv_call *call)
{
    struct probe *p = container_of(call, struct probe, range.call);
    p->api->held--;
    if (p->request == NULL) {
        probe_free(p);
        return;
    }
    if (p->unready != NULL) {
        fail_check(p, p->reading, p->unready);
    } else if (call->status != ST_OK) {
        fail_check(p, p->reading, status_text(call->status));
    }
    p->reading++;
    next_check(p);
}

/* False: the check is over without a read.  A member that waits for its first
 * snapshot is live: a restart would only begin the transfer again. */
static bool begin_read_check(struct probe *p)
{
    const bool serializable = checks[p->reading].kind == CHECK_SERIALIZABLE;
    const char *why = why_unready(p->api, serializable);
    if (why == NULL) {
        read_health_key(p, serializable, check_read);
    } else if (!p->live) {
        fail_check(p, p->reading, why);
    }
    return why == NULL;
}

static void next_check(struct probe *p)
{
    for (; p->reading < count_of(checks); p->reading++) {
        if ((p->wanted & 1u << p->reading) == 0) {
            continue;
        }
        switch (checks[p->reading].kind) {
        case CHECK_CORRUPTION:
            if (p->alarm_corrupt) {
                fail_check(p, p->reading, "alarm activated: CORRUPT");
            }
            break;
        case CHECK_SERIALIZABLE:
        case CHECK_LINEARIZABLE:
            if (begin_read_check(p)) {
                return;
            }
            break;
        case CHECK_LEARNER:
            (void)api_status(p->api);
            if (p->api->is_learner) {
                fail_check(p, p->reading, "member is a learner");
            }
            break;
        }
    }
    answer_checks(p);
}

static uint32_t checks_of(bool live, struct bytes name)
{
    uint32_t wanted = 0;
    for (size_t i = 0; i < count_of(checks); i++) {
        if ((live ? checks[i].live : checks[i].ready) &&
            (name.size == 0 || is_text(name, checks[i].name))) {
            wanted |= 1u << i;
        }
    }
    return wanted;
}

static void begin_checks(struct probe *p, bool live, struct bytes name,
                         struct bytes query)
{
    struct bytes key, value;
    p->live = live;
    p->wanted = checks_of(live, name);
    if (p->wanted == 0) {
        struct grpc_http_request *r = p->request;
        probe_free(p);
        answer(r, 404, TEXT, "404 page not found\n");
        return;
    }
    while (next_pair(&query, &key, &value)) {
        p->verbose |= is_text(key, "verbose");
        if (is_text(key, "exclude") && value.size > 0) {
            p->wanted &= ~checks_of(live, value);
        }
    }
    note_alarms(p);
    next_check(p);
}

/* --- requests --- */

static void probe_gone(struct api_page *page)
{
    struct probe *p = container_of(page, struct probe, page);
    p->request = NULL; /* freed when the read is done */
    kv_cancel(p->api->kv, &p->range.call);
}

static struct probe *probe_new(struct api *a, struct grpc_http_request *r)
{
    struct probe *p = xcalloc(1, sizeof *p);
    p->page.gone = probe_gone;
    p->api = a;
    p->request = r;
    grpc_http_set_state(r, &p->page);
    return p;
}

/* "http://host" before the path is what proxies are sent. */
static struct bytes without_host(struct bytes target)
{
    static const char *const schemes[] = {"http://", "https://"};
    for (size_t i = 0; i < count_of(schemes); i++) {
        const struct bytes scheme = bytes_of(schemes[i]);
        if (!bytes_starts_with(target, scheme)) {
            continue;
        }
        const struct bytes rest = bytes_after(target, scheme.size);
        const uint8_t *slash =
            rest.size > 0 ? memchr(rest.data, '/', rest.size) : NULL;
        return slash != NULL ? bytes_after(rest, (size_t)(slash - rest.data))
                             : bytes_of("/");
    }
    return target;
}

static void split(struct bytes target, struct bytes *ret_path,
                  struct bytes *ret_query)
{
    target = without_host(target);
    const uint8_t *mark =
        target.size > 0 ? memchr(target.data, '?', target.size) : NULL;
    *ret_path = target;
    *ret_query = BYTES_NONE;
    if (mark != NULL) {
        ret_path->size = (size_t)(mark - target.data);
        *ret_query = bytes_after(target, ret_path->size + 1);
    }
}

/* "/livez" or "/livez/NAME". */
static bool is_checks(struct bytes path, const char *endpoint,
                      struct bytes *ret_name)
{
    const struct bytes prefix = bytes_of(endpoint);
    if (!bytes_starts_with(path, prefix)) {
        return false;
    }
    *ret_name = bytes_after(path, prefix.size);
    if (ret_name->size > 0 && ret_name->data[0] == '/') {
        *ret_name = bytes_after(*ret_name, 1);
        return true;
    }
    return ret_name->size == 0;
}

static void route(struct api *a, struct grpc_http_request *r,
                  struct bytes method, struct bytes path, struct bytes query)
{
    struct bytes name = BYTES_NONE;
    const bool health = is_text(path, "/health");
    const bool version = is_text(path, "/version");
    const bool live = is_checks(path, "/livez", &name);
    const bool ready = !live && is_checks(path, "/readyz", &name);
    if (is_text(path, "/metrics")) {
        answer_metrics(a, r); /* whatever the method */
    } else if (!health && !version && !live && !ready) {
        answer(r, 404, TEXT, "404 page not found\n");
    } else if (!is_text(method, "GET")) {
        grpc_http_add_field(r, "allow", bytes_of("GET"));
        answer(r, 405, TEXT, "Method Not Allowed\n");
    } else if (version) {
        answer_version(a, r);
    } else if (health) {
        begin_health(probe_new(a, r), query);
    } else {
        begin_checks(probe_new(a, r), live, name, query);
    }
}

/* guarded: not for metrics alone. */
static void take(struct api *a, struct grpc_http_request *r,
                 struct bytes method, struct bytes target, struct bytes body,
                 bool guarded)
{
    struct bytes path, query;
    struct buf plain = {0};
    grpc_http_set_state(r, NULL);
    split(target, &path, &query);
    if (is_text(path, "*")) { /* the server as a whole */
        if (is_text(method, "OPTIONS")) {
            grpc_http_answer(r, 200, NULL, BYTES_NONE);
        } else if (!guarded || api_http_admit(a, r, method)) {
            grpc_http_answer(r, 400, NULL, BYTES_NONE);
        }
        return;
    }
    if (api_http_decode(r, path, &plain) &&
        (!guarded || api_http_admit(a, r, method)) &&
        api_http_is_straight(r, buf_bytes(&plain), query) &&
        !(guarded && (api_gateway(a, r, method, buf_bytes(&plain), body) ||
                      api_page(a, r, method, buf_bytes(&plain))))) {
        route(a, r, method, buf_bytes(&plain), query);
    }
    buf_fini(&plain);
}

static void on_request(void *arg, struct grpc_http_request *r,
                       struct bytes method, struct bytes target,
                       struct bytes body)
{
    take(arg, r, method, target, body, true);
}

/* At the places for metrics alone anybody may ask. */
static void on_metrics_request(void *arg, struct grpc_http_request *r,
                               struct bytes method, struct bytes target,
                               struct bytes body)
{
    take(arg, r, method, target, body, false);
}

static void on_gone(void *arg, struct grpc_http_request *r)
{
    (void)arg;
    struct api_page *p = grpc_http_state(r);
    if (p != NULL) {
        p->gone(p);
    }
}

static void on_writable(void *arg, struct grpc_http_request *r)
{
    (void)arg;
    struct api_page *p = grpc_http_state(r);
    p->writable(p);
}

static bool streams_body(void *arg, struct bytes method, struct bytes target)
{
    struct bytes path, query;
    split(target, &path, &query);
    return api_gateway_streams(arg, method, path);
}

static void on_body(void *arg, struct grpc_http_request *r)
{
    (void)arg;
    struct api_page *p = grpc_http_state(r);
    p->readable(p);
}

void api_http_init(struct api *a, bool metrics_only, struct grpc_http *ret)
{
    *ret = (struct grpc_http){
        .on_request = metrics_only ? on_metrics_request : on_request,
        .on_gone = on_gone,
        .on_writable = on_writable,
        .arg = a,
        .streams_body = metrics_only ? NULL : streams_body,
        .on_body = on_body};
}
