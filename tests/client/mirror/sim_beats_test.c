/* An idle client beside members that send beats, without random faults. */

#include "client/client.h"
#include "sim.h"
#include "tests/support/test.h"

static struct client *client;
static struct kv_watch watch;

static void ignore_events(struct kv_watch *w, const struct kv_event *events,
                          size_t count, struct kv_header header)
{
    (void)w, (void)events, (void)count, (void)header;
}

static void ignore_end(struct kv_watch *w, enum status why, int64_t revision)
{
    (void)w, (void)why, (void)revision;
}

/* Connects to one of the members. The counts of calls then begin at 0. */
static void begin_with(size_t members_count, size_t beats_count,
                       int64_t request_ms)
{
    static const char *const endpoints[] = {"0", "1", "2"};
    struct fault fault;
    memset(&sim, 0, sizeof sim);
    sim.seed = test_seed();
    prng_init(&sim.random, sim.seed);
    sim.endpoints_count = sim.native_count = members_count;
    sim.beats_count = beats_count;
    list_init(&sim.conns);
    list_init(&sim.streams);
    sim_loop_begin();
    sim_store_begin();
    const struct client_options options = {.endpoints = endpoints,
                                           .endpoints_count = members_count,
                                           .request_ms = request_ms};
    must(client_new(sim_loop(), &options, &client, &fault) == ST_OK);
    watch = (struct kv_watch){.keys = {sim_key(0), {(const uint8_t *)"", 1}},
                              .on_events = ignore_events,
                              .on_end = ignore_end};
    kv_watch(client_kv(client), &watch);
    sim_run_for(5000 * MS);
    memset(sim.calls, 0, sizeof sim.calls);
}

static void begin(size_t beats_count)
{
    begin_with(3, beats_count, 5000);
}

static void end(void)
{
    client_free(client);
    sim_server_end();
    sim_network_end();
    sim_loop_end();
    arena_fini(&sim.memory);
}

/* Returns the connection that the client has open, which must be only one. */
static struct grpc_conn *connection(void)
{
    struct grpc_conn *found = NULL;
    list_each (at, &sim.conns) {
        struct grpc_conn *c = container_of(at, struct grpc_conn, link);
        EXPECT(c->is_down || found == NULL);
        found = c->is_down ? found : c;
    }
    must(found != NULL);
    return found;
}

/* The simulated network can delay a beat by more than 300 ms, but seldom. */
#define RARE_POLLS 3

TEST(beats, an_idle_client_polls_only_a_member_without_beats)
{
    begin(3);
    sim_run_for(60000 * MS);
    EXPECT(sim.calls[SIM_STATUS] <= RARE_POLLS);
    EXPECT_INT(sim.calls[SIM_MEMBERS] + sim.calls[SIM_BEATS], 0);
    end();

    begin(0);
    sim_run_for(60000 * MS);
    EXPECT(sim.calls[SIM_STATUS] >= 50);
    EXPECT_INT(sim.calls[SIM_BEATS], 0);
    end();
}

TEST(beats, other_members_are_dialed_after_1600_ms_of_silence)
{
    begin(3);
    const struct grpc_conn *frozen = connection();
    const struct grpc_conn *newest = sim.newest;
    frozen->endpoint->hangs_ns = INT64_MAX;
    sim_run_for(frozen->received_ns + 1590 * MS - sim.now_ns);
    EXPECT(sim.newest == newest);
    sim_run_for(20 * MS);
    EXPECT(sim.newest != newest);
    sim_run_for(2000 * MS);
    EXPECT(connection()->endpoint != frozen->endpoint);
    end();
}

static void ignore_result(struct kv_call *call)
{
    (void)call;
}

static void begin_with_slack(uint64_t slack_ms)
{
    begin(3);
    sim.slack_ms = slack_ms;
    sim_run_for(2000 * MS);
}

TEST(beats, a_member_that_is_late_within_its_slack_keeps_its_client)
{
    begin_with_slack(1000);
    const struct grpc_conn *newest = sim.newest;
    struct kv_range range = {.call = {.done = ignore_result, .status = ST_IO},
                             .spec.keys.key = sim_key(0)};
    connection()->endpoint->hangs_ns = sim.now_ns + 1000 * MS;
    kv_range(client_kv(client), &range);
    sim_run_for(3000 * MS);
    EXPECT_INT(range.call.status, ST_OK);
    EXPECT(sim.newest == newest);
    end();
}

TEST(beats, no_slack_delays_the_search_by_more_than_a_second)
{
    begin_with_slack(UINT64_MAX);
    const struct grpc_conn *frozen = connection();
    const struct grpc_conn *newest = sim.newest;
    frozen->endpoint->hangs_ns = INT64_MAX;
    sim_run_for(frozen->received_ns + 2590 * MS - sim.now_ns);
    EXPECT(sim.newest == newest);
    sim_run_for(20 * MS);
    EXPECT(sim.newest != newest);
    end();
}

TEST(beats, a_read_at_a_deaf_member_is_retried_in_time_despite_its_slack)
{
    begin_with_slack(1000);
    struct kv_range range = {.call = {.done = ignore_result, .status = ST_IO},
                             .spec.keys.key = sim_key(0)};
    connection()->is_deaf = true;
    kv_range(client_kv(client), &range);
    for (int i = 0; i < 25; i++) {
        sim_store_change();
        sim_run_for(200 * MS);
    }
    EXPECT_INT(range.call.status, ST_OK);
    end();
}

TEST(beats, a_short_timeout_leaves_no_room_for_slack)
{
    begin_with(3, 3, 1000);
    sim.slack_ms = 1000;
    sim_run_for(2000 * MS);
    const struct grpc_conn *newest = sim.newest;
    struct kv_range range = {.call.done = ignore_result,
                             .spec.keys.key = sim_key(0)};
    connection()->endpoint->hangs_ns = INT64_MAX;
    kv_range(client_kv(client), &range);
    sim_run_for(410 * MS); /* two fifths of the timeout, as in 0.10.0 */
    EXPECT(sim.newest != newest);
    end();
}

TEST(beats, a_beat_that_waits_behind_other_data_is_not_late)
{
    begin(3);
    const struct grpc_conn *newest = sim.newest;
    sim.beats_fault = SIM_BEATS_HELD;
    for (int i = 0; i < 100; i++) {
        sim_store_change();
        sim_run_for(200 * MS);
    }
    EXPECT_INT(sim.calls[SIM_STATUS], 0);
    EXPECT(sim.newest == newest);

    /* Without other data, polls take the place of the beats. */
    sim_run_for(15000 * MS);
    EXPECT(sim.calls[SIM_STATUS] >= 10);
    EXPECT(sim.newest == newest);
    end();
}

TEST(beats, a_slow_download_stays_with_its_member)
{
    begin(3);
    const struct grpc_conn *newest = sim.newest;
    struct kv_range range = {.call = {.done = ignore_result, .status = ST_IO},
                             .spec.keys.key = sim_key(0)};
    sim.is_thin = true;
    kv_range(client_kv(client), &range);
    sim_run_for(3000 * MS);
    EXPECT_INT(range.call.status, ST_IO); /* it has not ended */
    sim_run_for(2000 * MS);
    EXPECT_INT(range.call.status, ST_OK);
    EXPECT(sim.newest == newest);
    end();
}

TEST(beats, a_member_that_sends_but_receives_nothing_is_left_in_time)
{
    begin(3);
    struct kv_range range = {.call = {.done = ignore_result, .status = ST_IO},
                             .spec.keys.key = sim_key(0)};
    connection()->is_deaf = true;
    kv_range(client_kv(client), &range);
    for (int i = 0; i < 800; i++) {
        sim_store_change();
        sim_run_for(5 * MS);
    }
    EXPECT_INT(range.call.status, ST_OK);
    end();
}

TEST(beats, an_idle_client_dials_its_only_member_again_if_that_receives_nothing)
{
    begin_with(1, 1, 5000);
    struct kv_range range = {.call = {.done = ignore_result, .status = ST_IO},
                             .spec.keys.key = sim_key(0)};
    connection()->is_deaf = true;
    sim_run_for(30000 * MS);
    kv_range(client_kv(client), &range);
    sim_run_for(1000 * MS);
    EXPECT_INT(range.call.status, ST_OK);
    end();
}

/* Set to make the connection that is in use run out of stream IDs. */
static const struct grpc_conn *exhausted;

#define CHECK "nghttp2_session_check_request_allowed"
int real_check(nghttp2_session *s) __asm__("__real_" CHECK);
int fake_check(nghttp2_session *s) __asm__("__wrap_" CHECK);

int fake_check(nghttp2_session *s)
{
    return (exhausted == NULL || exhausted != sim.newest) && real_check(s);
}

TEST(beats, a_connection_without_stream_ids_is_replaced)
{
    begin(3);
    struct kv_range range = {.call = {.done = ignore_result, .status = ST_IO},
                             .spec.keys.key = sim_key(0)};
    exhausted = sim.newest;
    kv_range(client_kv(client), &range);
    sim_run_for(6000 * MS);
    exhausted = NULL;
    EXPECT_INT(range.call.status, ST_OK);
    end();
}

TEST(beats, a_changed_member_list_is_fetched)
{
    begin(3);
    sim.member_changes++;
    sim_run_for(10000 * MS);
    EXPECT_INT(sim.calls[SIM_MEMBERS], 1);
    end();
}

TEST(beats, the_loss_and_the_return_of_the_leader_are_noticed)
{
    begin(3);
    for (size_t i = 0; i < sim.endpoints_count; i++) {
        sim.endpoints[i].leaderless_ns = sim.now_ns + 3000 * MS;
    }
    sim_run_for(1500 * MS);
    EXPECT_INT(client_reach(client, NULL), CLIENT_NO_QUORUM);
    sim_run_for(3500 * MS);
    EXPECT_INT(client_reach(client, NULL), CLIENT_CONNECTED);
    sim.calls[SIM_STATUS] = 0;
    sim_run_for(20000 * MS);
    EXPECT(sim.calls[SIM_STATUS] <= RARE_POLLS);
    end();
}

TEST(beats, a_stream_that_ends_is_reopened_until_one_is_refused)
{
    begin(3);
    sim.beats_fault = SIM_BEATS_REFUSED;
    sim_run_for(20000 * MS);
    EXPECT_INT(sim.calls[SIM_BEATS], 1);
    EXPECT(sim.calls[SIM_STATUS] >= 15);

    sim.beats_fault = SIM_BEATS_SENT;
    sim_conn_kill(connection(), false);
    sim_run_for(5000 * MS);
    EXPECT_INT(sim.calls[SIM_BEATS], 2);
    end();
}
