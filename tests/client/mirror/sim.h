/* A deterministic simulation of client/ and lib/net/grpc/grpc_client.c on
 * virtual time.
 *
 *   sim_loop.c     replaces lib/net/loop.c
 *   sim_network.c  replaces lib/net/grpc/grpc_dial.c: connections to HTTP/2
 * servers sim_server.c   the part of etcd's API that a mount uses sim_store.c
 * a model of the cluster's keys, with every state it ever had sim_faults.c
 * hangs, closed connections, restores and the like sim_test.c     the workload
 * and the checks
 */
#ifndef TESTS_CLIENT_MIRROR_SIM_H
#define TESTS_CLIENT_MIRROR_SIM_H

#include <nghttp2/nghttp2.h>

#include "lib/base/arena.h"
#include "lib/base/prng.h"
#include "lib/kv/kv.h"
#include "lib/net/grpc/grpc_dial.h"

#define MS INT64_C(1000000) /* in nanoseconds */

#define SIM_KEYS 24 /* more than the first page of a load */
/* The number of keys mirrored by seeds that do not mirror all of them. */
#define SIM_KEYS_OF_PART  20
#define SIM_ENDPOINTS_MAX 3
#define SIM_THIN_BYTES_S  8000
#define SIM_STATES_MAX    16384
#define SIM_WRITES_MAX    4096
#define SIM_WATCHERS_MAX  8

struct sim_version {
    int64_t create_revision, mod_revision; /* 0: the key does not exist */
    int64_t version, mtime_ns;
    uint64_t ino;
    uint32_t value; /* the number of a write; 0 and 1 are another client's */
};

struct sim_state {
    struct sim_version keys[SIM_KEYS];
    int64_t revision;
    unsigned lost_in; /* the number of the restore that lost it; 0: none */
};

/* Each fault lasts until the given time. */
struct sim_endpoint {
    int64_t hangs_ns;      /* no byte moves */
    int64_t stalls_ns;     /* it answers pings, but no request */
    int64_t refuses_ns;    /* it refuses new connections */
    int64_t leaderless_ns; /* it answers "no leader" */
};

struct grpc_conn {
    struct list link, dirty;
    struct grpc_conn_options options;
    struct grpc_client *client;
    struct sim_endpoint *endpoint;
    nghttp2_session *session; /* the server's; NULL: not accepted */
    struct list streams;
    unsigned restores; /* sim.restores when it was accepted */
    struct buf to_server, to_client;
    struct loop_timer *timer, *server_timer, *client_timer;
    bool is_down; /* on the client's side */
    bool is_dead; /* on the server's side */
    bool is_deaf; /* nothing from the client arrives */
    bool has_eof; /* EOF follows the bytes in to_client */
    bool was_heard, was_pinged;
    int64_t received_ns;
};

enum sim_method {
    SIM_RANGE,
    SIM_TXN,
    SIM_WATCH,
    SIM_KEEPALIVE,
    SIM_STATUS,
    SIM_MEMBERS,
    SIM_AUTHENTICATE,
    SIM_MOUNT_RANGE,
    SIM_BEATS,
    SIM_METHODS
};

struct sim_stream {
    struct list link; /* in its connection's list, until both sides are done */
    struct list all_link;
    struct grpc_conn *conn;
    int32_t id;
    enum sim_method method;
    uint32_t token;
    struct loop_timer *timer;
    struct buf in, delayed, out;
    int code; /* the gRPC status; -1 while the call is open */
    const char *text;
    bool is_late, has_headers, has_end, is_closed;
    struct {
        int64_t id, next; /* `next` is 0 in an unused slot */
        bool is_part, is_feed, no_values;
    } watchers[SIM_WATCHERS_MAX];
    int64_t watcher_ids;
    bool wants_progress;
    int64_t beat_period_ns, beat_due_ns; /* 0: no beats were requested */
    uint64_t beat_hash;                  /* of the last status */
};

struct sim {
    uint64_t seed, digest;
    struct prng random;
    int64_t now_ns;

    /* The features that this seed selected. */
    bool is_etcd, has_user, has_restores, has_compactions, has_garbage;
    bool denies_all;     /* a watch of all keys is denied */
    size_t native_count; /* this many endpoints, from the first, run 0.3.0 */
    bool has_faults;     /* faults are being injected now */
    size_t endpoints_count;

    size_t beats_count; /* this many native endpoints also send beats */
    uint64_t slack_ms;  /* in their status */
    enum { SIM_BEATS_SENT, SIM_BEATS_HELD, SIM_BEATS_REFUSED } beats_fault;
    bool is_thin; /* the first range takes 4 s to arrive */
    unsigned member_changes;
    unsigned calls[SIM_METHODS]; /* the requests that were served */

    /* Range leases, all of which cover every key. */
    bool has_leases;
    uint64_t holder;   /* of the last lease */
    int64_t leased_ns; /* when the leases of `holder` end */
    int64_t others_ns; /* when all other leases end */

    struct sim_endpoint endpoints[SIM_ENDPOINTS_MAX];
    struct list conns, streams;
    struct grpc_conn *newest; /* the most recently opened connection */
    uint32_t token;           /* the currently valid token */

    uint64_t cluster_id;
    int64_t revision, compact_revision;
    unsigned restores;
    struct sim_state *history[SIM_STATES_MAX]; /* by revision */
    /* The states that the cluster had, in the order of time. */
    struct sim_state *timeline[SIM_STATES_MAX];
    size_t timeline_count;
    unsigned applied[SIM_WRITES_MAX]; /* how often each value was applied */
    struct arena memory;              /* freed at the end of the run */
};

extern struct sim sim;

static inline int64_t sim_below(int64_t bound)
{
    return (int64_t)prng_below(&sim.random, (uint64_t)bound);
}

static inline bool sim_one_in(int64_t count)
{
    return sim_below(count) == 0;
}

/* --- sim_test.c --- */
__attribute__((format(printf, 2, 3))) void sim_check(bool holds,
                                                     const char *format, ...);

/* --- sim_loop.c --- */
struct loop *sim_loop(void);
void sim_loop_begin(void);
void sim_loop_end(void);
void sim_run_for(int64_t ns);
/* Sets the timer, unless it is set. */
void sim_wake(struct loop_timer *t, int64_t delay_ns);

/* --- sim_store.c --- */
struct bytes sim_key(size_t index);
/* Returns SIM_KEYS if the key is not in the model. */
size_t sim_key_index(struct bytes key);
/* Both borrow from their argument. */
struct bytes sim_value(const uint32_t *value);
struct kv_item sim_item(const struct sim_state *s, size_t index);
void sim_store_begin(void);
enum status sim_store_range(const struct kv_range_spec *spec,
                            struct kv_item items[SIM_KEYS],
                            struct kv_range_result *ret);
/* is_checked means that the client had the chance to notice every restore. */
void sim_store_txn(const struct kv_txn_spec *spec, bool is_checked,
                   struct kv_txn_result *ret);
size_t sim_store_events(int64_t revision, struct kv_event events[SIM_KEYS]);
/* Returns the time until which a write of this holder, or of none, waits. */
int64_t sim_store_leased_ns(uint64_t holder);
void sim_store_lease(struct kv_range_lease *lease);
/* A put or a deletion by another client. */
void sim_store_change(void);
/* `bump` acts like --bump-revision with --mark-compacted, unless it is 0. */
void sim_store_restore(int64_t revision, int64_t bump);

/* --- sim_network.c --- */
int64_t sim_latency(void);
/* Sends the pending output of the server's session. */
void sim_conn_send(struct grpc_conn *c);
/* Closes the server's side. With is_silent it sends no EOF, as if its machine
 * had died. */
void sim_conn_kill(struct grpc_conn *c, bool is_silent);
void sim_network_end(void);

/* --- sim_server.c --- */
void sim_server_accept(struct grpc_conn *c);
/* Makes the watch streams check for new events. */
void sim_server_notify(void);
/* Fails the streams, like a proxy that has lost its backend. Does nothing and
 * returns false if the client has no watch stream by which to notice that. */
bool sim_server_fail_streams(struct grpc_conn *c);
void sim_server_end(void);

/* --- sim_faults.c --- */
/* Injects a random fault into this connection or its endpoint. */
void sim_fault(struct grpc_conn *c);
/* Called between any two steps of a connection; occasionally injects a
 * fault. */
void sim_maybe_fault(struct grpc_conn *c);
void sim_maybe_garble(struct buf *b, int64_t one_in);
/* Ends all faults, except that one of several endpoints may stay broken. */
void sim_heal(void);

#endif
