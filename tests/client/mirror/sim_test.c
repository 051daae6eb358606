/* A client and its mirror under the faults of sim.h: the workload and checks.
 *
 * SEED is the first seed and CLIENT_SEEDS their number.  To repeat a failure:
 *     SEED=N CLIENT_SEEDS=1 build/tests/client/mirror/client_sim
 */

#include <inttypes.h>
#include <signal.h>
#include <unistd.h>

#include "client/client.h"
#include "client/mirror/mirror.h"
#include "sim.h"
#include "tests/support/test.h"

#define SEEDS       100
#define CALLERS     4
#define FAULTS_MS   30000
#define RECOVERY_MS 60000 /* enough for a ping, a handshake and a back-off */
#define LATE_MS     250   /* the mirror looks at deadlines every 200 ms */
#define FIRST_WRITE 2

struct sim sim;

enum operation {
    READ,
    READ_SERIALIZABLE,
    PUT,
    MOVE,
    KEEPALIVE,
    READ_DIRECTLY, /* these two go to the client, not to the mirror */
    PUT_DIRECTLY,
    OPERATIONS
};

struct caller {
    struct loop_timer *timer;
    enum operation operation;
    bool is_busy, is_submitting;
    int64_t began_ns;
    size_t first_state; /* the index in sim.timeline when the call began */
    unsigned restores;  /* the restores that the client could know of by then */
    uint32_t value;
    struct kv_op op;
    enum status status;
    union {
        struct kv_call call;
        struct kv_range range;
        struct kv_txn txn;
        struct kv_lease lease;
    };
};

struct world {
    struct client *client;
    struct mirror *mirror;
    struct kv_keys mirrored;
    size_t keys_count; /* in there */
    int64_t request_ms;
    struct loop_timer *others, *faults;
    bool is_running, is_loaded, reads_all;
    unsigned restores; /* before the client's last connection */
    struct caller callers[CALLERS];

    uint32_t writes;
    bool is_refused[SIM_WRITES_MAX]; /* ended with ST_NO_LEADER */

    /* A watch of the mirror, with the keys as a mount would show them. */
    struct kv_watch mount;
    int64_t mount_next;
    struct kv_item shown[SIM_KEYS];
    /* A watch of the client. */
    struct kv_watch watch;
    int64_t watch_next;
};

static struct world w;
static uint64_t succeeded[OPERATIONS]; /* under faults, in all runs */

static const struct kv_keys everything = {{(const uint8_t *)"", 1},
                                          {(const uint8_t *)"", 1}};

void sim_check(bool holds, const char *format, ...)
{
    if (holds) {
        return;
    }
    va_list arguments;
    va_start(arguments, format);
    (void)fprintf(stderr,
                  "seed %" PRIu64 " at %" PRId64 " ms FAILED: ", sim.seed,
                  sim.now_ns / MS);
    (void)vfprintf(stderr, format, arguments);
    (void)fputc('\n', stderr);
    va_end(arguments);
    fail();
}

/* --- checks of reads --- */

static bool is_same(const struct kv_item *a, const struct kv_item *b)
{
    return bytes_equal(a->key, b->key) && a->mod_revision == b->mod_revision &&
           a->create_revision == b->create_revision &&
           a->version == b->version && a->value_sum == b->value_sum;
}

static bool is_result_of(const struct kv_range *r, const struct sim_state *s)
{
    size_t count = 0;
    /* Without progress notifications, the header has the last event's
     * revision. */
    if (sim.denies_all || r->call.any_revision
            ? s->revision < r->call.header.revision
            : s->revision != r->call.header.revision) {
        return false;
    }
    for (size_t i = 0; i < SIM_KEYS; i++) {
        const struct kv_item item = sim_item(s, i);
        if (item.mod_revision == 0 || !keys_contain(&r->spec.keys, item.key)) {
            continue;
        }
        if (count == r->result.items_count) {
            return false;
        }
        const struct kv_item *got = &r->result.items[count++];
        if (!is_same(got, &item) ||
            (!r->spec.keys_only && !bytes_equal(got->value, item.value))) {
            return false;
        }
    }
    return count == r->result.items_count;
}

static void check_linearizable(const struct caller *c)
{
    bool found = false;
    for (size_t i = c->first_state; !found && i < sim.timeline_count; i++) {
        found = is_result_of(&c->range, sim.timeline[i]);
    }
    sim_check(found, "a read returned no state that the cluster had meanwhile");
}

/* A serializable read may be stale, but must not come from a history that the
 * mount could know to be lost. */
static void check_serializable(const struct caller *c)
{
    struct kv_status status;
    bool found = false;
    kv_status(client_kv(w.client), &status);
    for (size_t i = sim.timeline_count; !found && i > 0; i--) {
        const struct sim_state *s = sim.timeline[i - 1];
        found =
            (s->lost_in == 0 || s->lost_in > c->restores || !status.writable) &&
            is_result_of(&c->range, s);
    }
    sim_check(found, "a serializable read returned no state of this history");
}

static void check_shown(const struct kv_range *r)
{
    size_t count = 0;
    for (size_t i = 0; i < SIM_KEYS; i++) {
        if (w.shown[i].mod_revision != 0 &&
            keys_contain(&r->spec.keys, sim_key(i))) {
            sim_check(count < r->result.items_count &&
                          is_same(&r->result.items[count], &w.shown[i]),
                      "a read differs from the events before it");
            count++;
        }
    }
    sim_check(count == r->result.items_count,
              "a read has a key that no event announced");
}

/* --- checks of watches --- */

/* Checks that these are exactly the next events of the first keys_count
 * keys. */
static void check_events(const char *whose, int64_t *next, size_t keys_count,
                         const struct kv_event *events, size_t count)
{
    for (size_t at = 0; at < count; (*next)++) {
        struct kv_event expected[SIM_KEYS];
        sim_check(*next <= sim.revision, "the %s misses or repeats an event",
                  whose);
        const size_t expected_count = sim_store_events(*next, expected);
        for (size_t i = 0; i < expected_count; i++) {
            const struct kv_event *e = &expected[i];
            if (sim_key_index(e->item.key) < keys_count) {
                sim_check(at < count && events[at].type == e->type &&
                              is_same(&events[at].item, &e->item),
                          "the %s misses or repeats an event", whose);
                at++;
            }
        }
    }
}

static void on_mount_events(struct kv_watch *watch,
                            const struct kv_event *events, size_t count,
                            struct kv_header header)
{
    (void)watch;
    (void)header;
    if (sim.has_garbage) {
        return;
    }
    if (w.is_loaded && !sim.has_restores && !sim.has_compactions) {
        check_events("mirror's watch", &w.mount_next, w.keys_count, events,
                     count);
    }
    for (size_t i = 0; i < count; i++) {
        const size_t index = sim_key_index(events[i].item.key);
        sim_check(index < w.keys_count, "an event of a key outside the mirror");
        sim_check(events[i].item.mod_revision > w.shown[index].mod_revision,
                  "an event is not newer than the version that it replaces");
        w.shown[index] = events[i].type == KV_EVENT_PUT ? events[i].item
                                                        : (struct kv_item){0};
        w.shown[index].key = sim_key(index);
    }
}

static void on_watch_events(struct kv_watch *watch,
                            const struct kv_event *events, size_t count,
                            struct kv_header header)
{
    (void)watch;
    (void)header;
    if (sim.has_garbage || sim.restores > 0) {
        return;
    }
    check_events("client's watch", &w.watch_next, SIM_KEYS, events, count);
    for (size_t i = 0; i < count * CALLERS; i++) {
        const struct caller *c = &w.callers[i % CALLERS];
        sim_check(!c->is_busy || c->operation != PUT_DIRECTLY ||
                      !bytes_equal(events[i / CALLERS].item.value,
                                   sim_value(&c->value)),
                  "an event came before the response to its write");
    }
}

static void on_watch_end(struct kv_watch *watch, enum status why,
                         int64_t compact_revision)
{
    if (why == ST_COMPACTED && !sim.has_garbage) {
        watch->start_revision = w.watch_next = compact_revision;
        kv_watch(client_kv(w.client), watch);
    }
}

static void on_state(void *arg, enum status st)
{
    struct kv_status status;
    (void)arg;
    if (st == ST_OK && !w.is_loaded) {
        kv_status(mirror_kv(w.mirror), &status);
        w.is_loaded = true;
        w.mount_next = status.header.revision + 1;
    }
}

static void on_connection(void *arg, bool up, const char *endpoint,
                          const char *why)
{
    (void)arg;
    (void)endpoint;
    (void)why;
    w.restores = up ? sim.newest->restores : w.restores;
}

/* --- callers --- */

static struct kv *store_of(const struct caller *c)
{
    return c->operation >= READ_DIRECTLY ? client_kv(w.client)
                                         : mirror_kv(w.mirror);
}

static void check_result(const struct caller *c)
{
    const bool is_put = c->operation == PUT || c->operation == PUT_DIRECTLY;
    if (c->status != ST_OK) {
        w.is_refused[c->value] = is_put && c->status == ST_NO_LEADER;
    } else if (is_put) {
        sim_check(sim.applied[c->value] == 1, "write %u succeeded unapplied",
                  c->value);
    } else if (c->operation == READ_SERIALIZABLE) {
        check_serializable(c);
        check_shown(&c->range);
    } else if (c->operation == READ) {
        check_linearizable(c);
        check_shown(&c->range);
    } else if (c->operation == READ_DIRECTLY) {
        check_linearizable(c);
    }
}

static void done(struct kv_call *call)
{
    struct caller *c = container_of(call, struct caller, call);
    sim_check(c->is_busy && !c->is_submitting,
              "a request ended twice, or inside its caller's call");
    sim_check(sim.now_ns - c->began_ns <=
                  (w.request_ms + LATE_MS) * MS * (1 + call->progress),
              "a request outlasted its timeout");
    c->is_busy = false;
    c->status = call->status;
    succeeded[c->operation] += c->status == ST_OK && sim.has_faults;
    sim.digest = sim.digest * 31 + c->status;
    if (!sim.has_garbage) {
        check_result(c);
    }
    /* Longer bursts make calls meet within one lease. */
    const bool pauses = sim_one_in(sim.has_leases ? 6 : 2);
    loop_timer_at(c->timer, sim.now_ns + sim_below(pauses ? 600 * MS : 5 * MS));
}

static size_t some_key(void)
{
    return (size_t)sim_below(sim_one_in(3) ? SIM_KEYS_OF_PART : 3);
}

static void submit_read(struct caller *c)
{
    c->range = (struct kv_range){
        .call = {.done = done},
        .spec = {.keys = w.mirrored,
                 .keys_only = !w.reads_all && sim_one_in(2),
                 .serializable = c->operation == READ_SERIALIZABLE}};
    if (!w.reads_all && (sim_one_in(3) || (sim.has_leases && !sim_one_in(4)))) {
        c->range.spec.keys = (struct kv_keys){.key = sim_key(some_key())};
        c->range.call.any_revision = sim.has_leases;
    }
    kv_range(store_of(c), &c->range);
}

static void submit_write(struct caller *c)
{
    const size_t key = some_key();
    if (c->operation == MOVE) {
        c->op = (struct kv_op){
            .type = KV_OP_MOVE,
            .move = {.from = sim_key(key),
                     .to = sim_key((key + 1) % SIM_KEYS_OF_PART)}};
    } else {
        must(w.writes < SIM_WRITES_MAX);
        c->value = w.writes++;
        c->op = (struct kv_op){
            .type = KV_OP_PUT,
            .put = {.key = sim_key(key), .value = sim_value(&c->value)}};
    }
    c->txn = (struct kv_txn){.call = {.done = done},
                             .spec = {.success = &c->op, .success_count = 1}};
    kv_txn(store_of(c), &c->txn);
}

static void submit(struct caller *c, enum operation operation)
{
    c->operation = operation;
    c->value = 0;
    c->began_ns = sim.now_ns;
    c->first_state = sim.timeline_count - 1;
    c->restores = w.restores;
    c->is_busy = c->is_submitting = true;
    if (operation == KEEPALIVE) {
        c->lease = (struct kv_lease){.call = {.done = done},
                                     .op = KV_LEASE_KEEPALIVE,
                                     .id = 1 + sim_below(2)};
        kv_lease(store_of(c), &c->lease);
    } else if (operation == READ || operation == READ_SERIALIZABLE ||
               operation == READ_DIRECTLY) {
        submit_read(c);
    } else {
        submit_write(c);
    }
    c->is_submitting = false;
}

static void act(void *arg)
{
    struct caller *c = arg;
    if (c->is_busy) { /* a signal interrupts it */
        c->is_submitting = true;
        kv_cancel(store_of(c), &c->call);
        c->is_submitting = false;
    } else if (w.is_running) {
        submit(c, sim.has_leases && sim_one_in(2)
                      ? READ
                      : (enum operation)sim_below(OPERATIONS));
        if (sim_one_in(sim.has_leases ? 8 : 20)) {
            sim_wake(c->timer, sim_latency());
        }
    }
}

static void others_write(void *arg)
{
    (void)arg;
    if (w.is_running) {
        if (sim_store_leased_ns(0) <= sim.now_ns) {
            sim_store_change();
        }
        sim_wake(w.others, sim_below(600 * MS));
    }
}

/* Faults also come while no byte moves. */
static void idle_fault(void *arg)
{
    (void)arg;
    if (w.is_running) {
        sim_fault(sim.newest);
        sim_wake(w.faults, sim_below(6000 * MS));
    }
}

/* --- a run --- */

static void begin_cluster(uint64_t seed)
{
    memset(&sim, 0, sizeof sim);
    sim.seed = seed;
    prng_init(&sim.random, seed);
    sim.is_etcd = sim_one_in(2);
    sim.has_user = sim_one_in(4);
    sim.has_restores = sim_one_in(2);
    sim.has_compactions = sim_one_in(3);
    sim.has_garbage = sim_one_in(5);
    sim.has_faults = true;
    sim.endpoints_count = 1 + (size_t)sim_below(SIM_ENDPOINTS_MAX);
    sim.native_count = sim.is_etcd ? 0 : (size_t)sim_below(5);
    sim.beats_count = seed % 4;
    sim.has_leases =
        sim.native_count > 0 && !sim.has_restores && !sim.has_garbage;
    list_init(&sim.conns);
    list_init(&sim.streams);
    sim_loop_begin();
    sim_store_begin();
}

static void begin_mount(void)
{
    static const char *const endpoints[] = {"0", "1", "2"};
    struct fault fault;
    w = (struct world){.mirrored = everything,
                       .keys_count = SIM_KEYS,
                       .request_ms = sim_one_in(2) ? 1500 : 7000,
                       .writes = FIRST_WRITE,
                       .is_running = true};
    if (sim_one_in(2)) {
        sim.denies_all = sim_one_in(2);
        w.keys_count = SIM_KEYS_OF_PART;
        w.mirrored = (struct kv_keys){sim_key(0), sim_key(SIM_KEYS_OF_PART)};
    }
    const struct client_options client = {.endpoints = endpoints,
                                          .endpoints_count =
                                              sim.endpoints_count,
                                          .user = sim.has_user ? "user" : NULL,
                                          .request_ms = w.request_ms,
                                          .seed = sim.seed,
                                          .on_connection = on_connection};
    must(client_new(sim_loop(), &client, &w.client, &fault) == ST_OK);
    const struct mirror_options mirror = {
        .keys = &w.mirrored,
        .keys_count = 1,
        .client = w.client,
        .lease_root = sim.has_leases ? bytes_of("/") : BYTES_NONE,
        .request_ms = w.request_ms,
        .on_state = on_state};
    w.mirror = mirror_new(sim_loop(), client_kv(w.client), &mirror);
    w.mount = (struct kv_watch){
        .keys = everything, .first = true, .on_events = on_mount_events};
    kv_watch(mirror_kv(w.mirror), &w.mount);
    w.watch_next = sim.revision + 1;
    w.watch = (struct kv_watch){.keys = {sim_key(0), everything.end},
                                .start_revision = w.watch_next,
                                .on_events = on_watch_events,
                                .on_end = on_watch_end};
    kv_watch(client_kv(w.client), &w.watch);
}

static void begin_load(void)
{
    for (size_t i = 0; i < CALLERS; i++) {
        w.callers[i].timer = loop_timer_new(sim_loop(), act, &w.callers[i]);
        sim_wake(w.callers[i].timer, sim_below(100 * MS));
    }
    w.others = loop_timer_new(sim_loop(), others_write, NULL);
    w.faults = loop_timer_new(sim_loop(), idle_fault, NULL);
    sim_wake(w.others, 0);
    sim_wake(w.faults, 100 * MS);
}

/* Once the faults end, the watches catch up without the help of a request, and
 * then every kind of request succeeds. */
static void check_recovery(void)
{
    struct caller *c = &w.callers[0];
    w.is_running = false;
    if (sim.has_leases) { /* sim_heal() writes without waiting */
        sim_run_for((w.request_ms + LATE_MS) * MS);
    }
    sim_heal();
    sim_run_for(RECOVERY_MS * MS);
    for (size_t i = 0; i < CALLERS; i++) {
        sim_check(!w.callers[i].is_busy, "a request never ends");
    }
    for (size_t i = 0; i < w.keys_count && !sim.has_garbage; i++) {
        const struct kv_item item = sim_item(sim.history[sim.revision], i);
        sim_check(item.mod_revision == 0 ? w.shown[i].mod_revision == 0
                                         : is_same(&w.shown[i], &item),
                  "the mirror's watch does not catch up");
    }
    sim_check(sim.restores > 0 || w.watch_next == sim.revision + 1,
              "the client's watch does not catch up");
    for (int operation = 0; operation < OPERATIONS; operation++) {
        submit(c, (enum operation)operation);
        sim_run_for((w.request_ms + LATE_MS) * MS);
        sim_check(!c->is_busy && c->status == ST_OK,
                  "operation %d fails after the faults: %s", operation,
                  status_name(c->status));
    }
}

/* Reading all keys leaves every value in the mirror. */
static void check_without_leader(void)
{
    struct caller *c = &w.callers[0];
    w.reads_all = true;
    submit(c, READ);
    sim_run_for((w.request_ms + LATE_MS) * MS);
    for (size_t i = 0; i < sim.endpoints_count; i++) {
        sim.endpoints[i] = (struct sim_endpoint){.leaderless_ns = INT64_MAX};
    }
    sim_conn_kill(sim.newest, false);
    sim_run_for(sim_below(2000 * MS));
    submit(c, READ_SERIALIZABLE);
    sim_run_for((w.request_ms + LATE_MS) * MS);
    sim_check(!c->is_busy && c->status == ST_OK,
              "a serializable read needs a leader");
}

static void end(void)
{
    mirror_stop(w.mirror);
    client_free(w.client);
    mirror_free(w.mirror);
    for (size_t i = 0; i < CALLERS; i++) {
        sim_check(!w.callers[i].is_busy, "a request outlives the client");
        loop_timer_free(w.callers[i].timer);
    }
    for (uint32_t value = FIRST_WRITE; value < w.writes; value++) {
        sim_check(!w.is_refused[value] || sim.applied[value] == 0,
                  "write %u was reported as not done, and was applied", value);
    }
    loop_timer_free(w.others);
    loop_timer_free(w.faults);
    sim_server_end();
    sim_network_end();
    sim_loop_end();
    arena_fini(&sim.memory);
}

static char crash_text[64];
static size_t crash_text_size;

static void on_crash(int signal)
{
    (void)signal;
    (void)!write(STDERR_FILENO, crash_text, crash_text_size);
}

/* Returns a digest of everything that happened. */
static uint64_t run(uint64_t seed)
{
    crash_text_size =
        (size_t)snprintf(crash_text, sizeof crash_text,
                         "seed %" PRIu64 " FAILED: a crash\n", seed);
    begin_cluster(seed);
    begin_mount();
    begin_load();
    if (sim_one_in(8)) { /* unmounted in the middle of the faults */
        sim_run_for(sim_below(FAULTS_MS * MS));
    } else {
        sim_run_for(FAULTS_MS * MS);
        check_recovery();
        check_without_leader();
    }
    end();
    return sim.digest;
}

TEST(client_sim, a_mount_survives_the_faults_of_its_endpoints)
{
    const struct sigaction once = {.sa_handler = on_crash,
                                   .sa_flags = (int)SA_RESETHAND};
    const char *given = getenv("CLIENT_SEEDS");
    const uint64_t seeds = given != NULL ? strtoull(given, NULL, 10) : SEEDS;
    must(sigaction(SIGABRT, &once, NULL) == 0);
    must(sigaction(SIGSEGV, &once, NULL) == 0);
    for (uint64_t i = 0; i < seeds; i++) {
        (void)run(test_seed() + i);
    }
    /* The checks mean little if the faults let nothing succeed. */
    for (int i = 0; i < OPERATIONS && seeds >= SEEDS; i++) {
        EXPECT(succeeded[i] > 5 * seeds);
    }
}

/* The backup is newer than the copy, and older than a committed write. */
TEST(client_sim, a_write_that_a_restore_has_undone_claims_no_later_revision)
{
    (void)run(48227280);
}

TEST(client_sim, a_seed_repeats_exactly)
{
    const uint64_t digest = run(test_seed());
    EXPECT(run(test_seed() + 1) != digest);
    EXPECT(run(test_seed()) == digest);
}
