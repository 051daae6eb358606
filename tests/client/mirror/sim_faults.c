/* Injects faults into endpoints, connections and the cluster. */

#include "sim.h"

/* Returns a fault's end time, which may come before the next retry or after
 * every timeout. */
static int64_t some_time_on(void)
{
    static const int64_t limits_ms[] = {50, 600, 4000, 20000};
    return sim.now_ns + sim_below(limits_ms[sim_below(4)] * MS);
}

static void close_all(const struct sim_endpoint *e, bool is_silent)
{
    list_each (at, &sim.conns) {
        struct grpc_conn *c = container_of(at, struct grpc_conn, link);
        if (e == NULL || c->endpoint == e) {
            sim_conn_kill(c, is_silent);
        }
    }
}

/* The cluster goes back to a backup, and other clients write to it, before the
 * mount can notice.  It usually keeps its ID. */
static void restore(void)
{
    const bool has_proxy = sim_one_in(4);
    list_each (at, &sim.conns) {
        struct grpc_conn *c = container_of(at, struct grpc_conn, link);
        if (!has_proxy || c->is_dead || c->is_down ||
            !sim_server_fail_streams(c)) {
            sim_conn_kill(c, sim_one_in(8));
        }
    }
    const int64_t oldest = sim.compact_revision > 2 ? sim.compact_revision : 2;
    const int64_t lost = sim_below(sim_one_in(4) ? 40 : 5);
    sim_store_restore(sim.revision - lost > oldest ? sim.revision - lost
                                                   : oldest,
                      sim_one_in(10) ? 50 : 0);
    sim.cluster_id += sim_one_in(8);
    for (int64_t n = sim_below(lost + 4); n > 0; n--) {
        sim_store_change();
    }
}

static void compact(void)
{
    const int64_t revision = sim.revision - sim_below(4);
    if (revision > sim.compact_revision) {
        sim.compact_revision = revision;
    }
}

static void go_away(struct grpc_conn *c)
{
    if (c->session != NULL && !c->is_dead) {
        must(nghttp2_submit_goaway(
                 c->session, NGHTTP2_FLAG_NONE,
                 nghttp2_session_get_last_proc_stream_id(c->session),
                 NGHTTP2_NO_ERROR, NULL, 0) == 0);
        sim_conn_send(c);
    }
}

void sim_fault(struct grpc_conn *c)
{
    struct sim_endpoint *e = c->endpoint;
    switch (sim_below(12)) {
    case 0:
        e->hangs_ns = some_time_on();
        break;
    case 1:
        e->stalls_ns = some_time_on();
        break;
    case 2:
        e->refuses_ns = some_time_on();
        close_all(e, sim_one_in(4));
        break;
    case 3:
        e->leaderless_ns = some_time_on();
        sim_server_notify();
        break;
    case 4:
        go_away(c);
        break;
    case 5:
        sim.token++;
        break;
    case 6:
        if (sim.has_compactions) {
            compact();
        }
        break;
    case 7:
    case 8:
        sim_conn_kill(c, false);
        break;
    default:
        if (sim.has_restores) {
            restore();
        }
        break;
    }
}

void sim_maybe_fault(struct grpc_conn *c)
{
    if (sim.has_faults && !c->is_down && sim_one_in(60)) {
        sim_fault(c);
    }
}

void sim_maybe_garble(struct buf *b, int64_t one_in)
{
    if (!sim.has_garbage || !sim.has_faults || !sim_one_in(one_in)) {
        return;
    }
    const size_t at = (size_t)sim_below((int64_t)b->size);
    if (sim_one_in(8)) {
        b->size = at;
    } else {
        b->data[at] ^= (uint8_t)(1 << sim_below(8));
    }
}

void sim_heal(void)
{
    sim.has_faults = false;
    memset(sim.endpoints, 0, sizeof sim.endpoints);
    if (sim.has_garbage) { /* replace any garbage that the mirror has accepted
                            */
        close_all(NULL, false);
        sim_store_restore(sim.revision, 1000);
    }
    if (sim.endpoints_count > 1) {
        struct sim_endpoint *e = sim.newest->endpoint;
        int64_t *const faults[] = {&e->hangs_ns, &e->stalls_ns,
                                   &e->leaderless_ns, &e->refuses_ns};
        *faults[sim_below(4)] = INT64_MAX;
    }
    sim_store_change();
}
