/* Decides when the cluster is unreachable: either every endpoint has failed, or
 * linearizable reads have been tried for MIRROR_UNREACHABLE_MS without
 * success. */

#include "client/cache/internal.h"
#include "client/client.h"
#include "lib/base/clock.h"

#define TICK_NS (250 * MS_NS)
#define IDLE_NS (5000 * MS_NS)
/* The timeout of a probe. The client switches endpoints after a timeout, so
 * this leaves time to try a second one within MIRROR_UNREACHABLE_MS. */
#define PROBE_MS 2000

/* Marks the cluster as reachable again, but only once the connected member
 * reports a leader, so that writes work too. */
static void end_staleness(struct cache *c)
{
    if (client_reach(c->mirror->options.client, NULL) == CLIENT_CONNECTED) {
        c->gate.unreachable_since_ns = 0;
        cache_log(c, false, "the cluster is reachable");
    }
}

void cache_on_response(struct mirror_gate *gate, enum status st)
{
    struct cache *c = container_of(gate, struct cache, gate);
    if (st == ST_DENIED || st == ST_USER_EMPTY || st == ST_AUTH_FAILED) {
        cache_refuse(c);
    } else if (st == ST_OK) {
        c->unanswered_ns = 0;
        c->contact_ns = clock_ns(CLOCK_REALTIME);
        if (gate->unreachable_since_ns != 0) {
            end_staleness(c);
        }
    }
}

static void probed(struct kv_call *call)
{
    struct cache *c = container_of(call, struct cache, probe.call);
    c->is_probing = false;
    c->gate.is_refused &= call->status != ST_OK;
    cache_on_response(&c->gate, call->status);
}

/* Sends a linearizable read to test the cluster. It covers the mirror's whole
 * key range, so it also checks the user's permission. */
static void probe(struct cache *c, int64_t now_ns)
{
    const struct mirror *m = c->mirror;
    c->probe =
        (struct kv_range){.call = {.done = probed, .timeout_ms = PROBE_MS},
                          .spec = {.keys = m->options.keys[0],
                                   .limit = 1,
                                   .keys_only = !m->plain,
                                   .count_only = m->plain,
                                   .count_bounded = true}};
    c->is_probing = true;
    c->probed_ns = now_ns;
    c->unanswered_ns = c->unanswered_ns != 0 ? c->unanswered_ns : now_ns;
    kv_range(m->remote, &c->probe);
}

void cache_check_contact(void *cache)
{
    struct cache *c = cache;
    struct mirror *m = c->mirror;
    if (m->state == MIRROR_STOPPED) {
        return;
    }
    const int64_t now_ns = loop_now_ns();
    const enum client_reach reach = client_reach(m->options.client, NULL);
    const bool is_calm = reach == CLIENT_CONNECTED && c->unanswered_ns == 0 &&
                         c->gate.unreachable_since_ns == 0 &&
                         !c->gate.is_refused && list_is_empty(&m->requests);
    /* A long gap between ticks means that this process was suspended. Exclude
     * that time from the MIRROR_UNREACHABLE_MS timeout. */
    if (c->unanswered_ns != 0 && now_ns - c->ticked_ns > 4 * TICK_NS) {
        c->unanswered_ns += now_ns - c->ticked_ns;
    }
    c->ticked_ns = now_ns;
    if (!c->is_probing && (!is_calm || now_ns - c->probed_ns >= IDLE_NS)) {
        probe(c, now_ns);
    }
    if (client_is_refused(m->options.client)) {
        c->gate.unreachable_since_ns = 0;
    } else if (c->gate.unreachable_since_ns == 0 && !c->gate.is_refused &&
               (reach == CLIENT_UNREACHABLE ||
                (c->unanswered_ns != 0 &&
                 now_ns - c->unanswered_ns >= MIRROR_UNREACHABLE_MS * MS_NS))) {
        c->gate.unreachable_since_ns = c->contact_ns;
        if (cache_has_state(c)) {
            cache_log(
                c, true,
                "the cluster is unreachable: this mount is read-only for now, "
                "and serves the last known state of the files (revision %lld)",
                (long long)m->revision);
        }
        mirror_schedule(m);
    }
    /* Each tick also makes the event loop run cache_advance(). */
    loop_timer_at(c->timer, now_ns + TICK_NS);
}
