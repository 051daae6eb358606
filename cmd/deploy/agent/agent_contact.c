#include "cmd/deploy/agent/agent_contact.h"

#include <inttypes.h>
#include <stdio.h>

#include "lib/base/log.h"

#define PROBE_MS     5000
#define REQUEST_MS   5000
#define RETRY_MIN_MS 1000
#define RETRY_MAX_MS 4000
/* How often the client requests its member's status. The client's default
 * request timeout must be at least five times this, or client/stall.c shortens
 * the interval. */
#define STATUS_MS 60000

static void wake(struct contact *c)
{
    loop_stop(c->service.loop);
}

static void retry_later(struct contact *c)
{
    loop_timer_at(c->retry_timer,
                  backoff_next(&c->backoff, loop_now_ns(), RETRY_MIN_MS * MS_NS,
                               RETRY_MAX_MS * MS_NS));
}

/* Returns whether the call succeeded, and otherwise schedules a retry. */
static bool note_result(struct contact *c, const struct kv_call *call)
{
    const bool is_write = call == &c->write.call;
    if (call->status != ST_OK && !c->is_closing) {
        if (call->status != c->logged[is_write]) {
            log_warn("cannot %s /deploy/%s/%s%s: %s; the agent keeps trying",
                     is_write ? "write" : "read", c->service.name,
                     is_write ? "machines/" : "", is_write ? c->machine : "",
                     status_text(call->status));
        }
        retry_later(c);
    }
    c->logged[is_write] = call->status;
    wake(c);
    return call->status == ST_OK;
}

/* --- reading and watching the keys `stable` and `trial` --- */

static void accept_orders(struct contact *c, const struct kv_txn *read)
{
    const struct kv_range_result *stable = &read->result.results[0].range;
    const struct kv_range_result *trial = &read->result.results[1].range;
    struct orders o = {.revision = read->call.header.revision};
    if (stable->items_count == 1 &&
        stable_parse(stable->items[0].value, o.stable)) {
        (void)snprintf(o.stable_attempt, sizeof o.stable_attempt,
                       "%.8s%08" PRIx32, o.stable,
                       (uint32_t)stable->items[0].mod_revision);
    }
    /* Ignore a key `trial` that has no lease: the key would never expire, so
     * its deployment would never end. */
    if (trial->items_count == 1 && trial->items[0].lease != 0 &&
        trial_parse(trial->items[0].value, &o.trial)) {
        o.is_named = record_has_word(o.trial.machines, c->machine);
    } else {
        o.trial = (struct trial){0};
    }
    if (!record_has_word(o.trial.witnesses, c->machine)) {
        ports_end_test(&c->ports);
        c->tested = 0;
    } else if (c->tested != o.trial.step ||
               strcmp(o.trial.attempt, c->orders.trial.attempt) != 0) {
        ports_test(&c->ports, c->service.loop, o.trial.ports);
        c->tested = o.trial.step;
    }
    o.trial.machines = o.trial.witnesses = o.trial.ports = BYTES_NONE;
    c->orders = o;
}

static void start_read(struct contact *c, struct kv_txn *txn, struct kv *kv,
                       void (*done)(struct kv_call *call))
{
    *txn = (struct kv_txn){
        .call = {.timeout_ms = REQUEST_MS, .done = done},
        .spec = {.success = c->reads, .success_count = count_of(c->reads)}};
    kv_txn(kv, txn);
}

static void reread(struct contact *c);

static void on_events(struct kv_watch *watch, const struct kv_event *events,
                      size_t count, struct kv_header header)
{
    (void)events, (void)count, (void)header;
    reread(container_of(watch, struct contact, watch));
}

static void on_watch_end(struct kv_watch *watch, enum status why,
                         int64_t compact_revision)
{
    struct contact *c = container_of(watch, struct contact, watch);
    (void)why, (void)compact_revision;
    c->is_watching = false;
    c->is_stale = true;
    /* A machine that loses its access also loses its report. */
    c->is_unsent = c->report.size > 0;
    retry_later(c);
}

static void read_done(struct kv_call *call)
{
    struct contact *c = container_of(call, struct contact, read.call);
    c->is_reading = false;
    if (!note_result(c, call) || c->is_closing) {
        c->is_stale = true;
        return;
    }
    /* Ignore a response that is older than what contact_probe() has already
     * read over its own connection, except after a reconnection: the cluster
     * may then have been restored to an older revision. */
    if (c->has_gap || call->header.revision >= c->orders.revision) {
        accept_orders(c, &c->read);
    }
    if (c->has_gap && c->is_watching) {
        kv_unwatch(c->service.kv, &c->watch);
    }
    if (c->has_gap || !c->is_watching) {
        c->watch = (struct kv_watch){
            .keys = {c->reads[0].range.keys.key, c->watch.keys.end},
            .start_revision = call->header.revision + 1,
            .no_values = true,
            .on_events = on_events,
            .on_end = on_watch_end};
        kv_watch(c->service.kv, &c->watch);
    }
    c->is_watching = true;
    c->has_gap = false;
    if (c->is_stale) {
        reread(c);
    }
}

static void reread(struct contact *c)
{
    c->is_stale = c->is_reading;
    if (!c->is_reading && !c->is_closing) {
        c->is_reading = true;
        start_read(c, &c->read, c->service.kv, read_done);
    }
}

/* --- testing that a new connection reaches the cluster --- */

static void probe_done(struct kv_call *call)
{
    struct contact *c = container_of(call, struct contact, probe.call);
    if (call->status == ST_OK) {
        c->reached_ns = c->probe_ns;
        if (call->header.revision > c->orders.revision) {
            accept_orders(c, &c->probe);
            /* This probe's new connection returned a newer revision than the
             * agent's long-lived connection has seen. The long-lived connection
             * may be hanging, so test it with a read. */
            reread(c);
        }
        wake(c);
    }
}

void contact_stop_probing(struct contact *c)
{
    loop_timer_clear(c->probe_timer);
    client_free(c->probe_client);
    c->probe_client = NULL;
}

void contact_probe(struct contact *c)
{
    contact_stop_probing(c);
    c->probe_ns = loop_now_ns();
    loop_timer_at(c->probe_timer, c->probe_ns + PROBE_MS * MS_NS);
    c->probe_client = service_new_client(&c->service);
    if (c->probe_client != NULL) {
        start_read(c, &c->probe, client_kv(c->probe_client), probe_done);
    }
}

static void probe_again(void *arg)
{
    contact_probe(arg);
}

/* --- writing this machine's state to the store --- */

static void send_report(struct contact *c);

static void write_done(struct kv_call *call)
{
    struct contact *c = container_of(call, struct contact, write.call);
    c->is_writing = false;
    if (note_result(c, call)) {
        send_report(c);
    } else {
        c->is_unsent = true;
    }
}

/* Writes the report, with at most one write in flight. The transaction changes
 * nothing if the store already has this report, as after most reconnections. */
static void send_report(struct contact *c)
{
    if (!c->is_unsent || c->is_writing || c->is_closing) {
        return;
    }
    c->is_unsent = false;
    c->is_writing = true;
    buf_clear(&c->sent);
    buf_append(&c->sent, buf_bytes(&c->report));
    c->is_stored = (struct kv_compare){.keys.key = c->report_key,
                                       .target = KV_COMPARE_VALUE,
                                       .value = buf_bytes(&c->sent)};
    c->put =
        service_private_put(&c->service, c->report_key, buf_bytes(&c->sent));
    c->write =
        (struct kv_txn){.call = {.timeout_ms = REQUEST_MS, .done = write_done},
                        .spec = {&c->is_stored, 1, NULL, 0, &c->put, 1}};
    kv_txn(c->service.kv, &c->write);
}

void contact_report(struct contact *c, const struct report *report)
{
    scoped_buf text = {0};
    report_write(report, &text);
    if (!bytes_equal(buf_bytes(&text), buf_bytes(&c->report))) {
        buf_clear(&c->report);
        buf_append(&c->report, buf_bytes(&text));
        c->is_unsent = true;
        send_report(c);
    }
}

bool contact_has_reported(const struct contact *c)
{
    return !c->is_unsent && !c->is_writing;
}

const char *contact_error(const struct contact *c)
{
    const enum status st = c->logged[0] != ST_OK ? c->logged[0] : c->logged[1];
    return st != ST_OK ? status_text(st) : "";
}

/* --- connecting and reconnecting --- */

static void retry(void *arg)
{
    struct contact *c = arg;
    if (c->is_stale) {
        reread(c);
    }
    send_report(c);
}

/* Called after a reconnection. The cluster may have been restored from a
 * snapshot meanwhile, so read the keys and write the report again. */
static void on_gap(void *arg)
{
    struct contact *c = arg;
    c->has_gap = c->is_stale = true;
    c->is_unsent = c->report.size > 0;
    loop_timer_at(c->retry_timer, 0);
}

static void on_connection(void *arg, bool up, const char *endpoint,
                          const char *why)
{
    struct contact *c = arg;
    if (up) {
        log_info("connected to %s", endpoint);
    } else if (!c->is_outage_logged) {
        log_warn("no connection to %s: %s", endpoint, why);
        c->is_stale = true;
        loop_timer_at(c->retry_timer, 0);
    }
    c->is_outage_logged = !up;
}

void contact_open(struct contact *c, const struct args *a, const char *machine)
{
    struct service *service = &c->service;
    *c = (struct contact){.machine = machine};
    service_open(service, a, a->words[0],
                 (struct client_options){.request_ms = 5 * STATUS_MS,
                                         .status_ms = STATUS_MS,
                                         .on_connection = on_connection,
                                         .arg = c});
    c->retry_timer = loop_timer_new(service->loop, retry, c);
    c->probe_timer = loop_timer_new(service->loop, probe_again, c);
    c->report_key = service_key(service, &c->arena, "machines/", machine);
    for (size_t i = 0; i < count_of(c->reads); i++) {
        c->reads[i] = (struct kv_op){
            .type = KV_OP_RANGE,
            .range.keys.key = service_key(service, &c->arena, "",
                                          i == 0 ? "stable" : "trial")};
    }
    /* The watch covers the key range from `stable` to `trial`. That excludes
     * the keys under machines/ and releases/, which sort earlier. */
    c->watch.keys.end = service_key(service, &c->arena, "", "trial\1");
    client_on_gap(service->client, on_gap, c);
    reread(c);
}

void contact_close(struct contact *c)
{
    c->is_closing = true;
    contact_stop_probing(c);
    if (c->is_watching) {
        kv_unwatch(c->service.kv, &c->watch);
    }
    ports_end_test(&c->ports);
    /* Free the client first, because its callbacks use the timers. */
    client_free(c->service.client);
    c->service.client = NULL;
    loop_timer_free(c->retry_timer);
    loop_timer_free(c->probe_timer);
    service_close(&c->service);
    buf_fini(&c->report);
    buf_fini(&c->sent);
    arena_fini(&c->arena);
}
