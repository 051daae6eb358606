/* How soon the client leaves a member, and how often it retries. */

#include <sys/syscall.h>
#include <unistd.h>

#include "fake.h"
#include "lib/base/must.h"
#include "rig.h"

static struct rig rig;
static struct fake fakes[2];
static const struct kv_range_spec one = {
    .keys = {{(const uint8_t *)"k", 1}, {NULL, 0}}};

static unsigned dials;

/* Replaces the C library's function, to count the client's connections. */
int counted_connect(int fd, const void *to, unsigned size) __asm__("connect");
int counted_connect(int fd, const void *to, unsigned size)
{
    dials++;
    return (int)syscall(SYS_connect, fd, to, size);
}

/* Returns the member that the client uses. The timeout is a mount's. */
static struct fake *begin(size_t count)
{
    const char *endpoints[] = {fakes[0].address, fakes[1].address};
    rig_begin(&rig);
    fake_begin(&fakes[0], rig.loop);
    fake_begin(&fakes[1], rig.loop);
    rig_connect(&rig, endpoints, count,
                &(struct client_options){.request_ms = 5000});
    EXPECT_INT(rig_range(&rig, &one, NULL, 0), ST_OK);
    return &fakes[fakes[0].ranges == 0];
}

static void end(void)
{
    rig_disconnect(&rig);
    fake_end(&fakes[0]);
    fake_end(&fakes[1]);
    rig_end(&rig);
}

static void no_leader(struct fake *f, struct grpc_call *c, struct bytes message)
{
    (void)message;
    fake_reply(f, c, BYTES_NONE);
}

/* A member loses its leader within 2 s of being cut off. */
TEST(failover, an_idle_client_leaves_a_member_without_a_leader_in_a_second)
{
    begin(2)->on_status = no_leader;
    rig_for_ms(&rig, 1300);
    EXPECT_INT(rig.ups, 2);
    end();
}

TEST(failover, an_idle_client_leaves_a_silent_member_in_two_seconds)
{
    begin(2)->on_status = fake_hold;
    rig_for_ms(&rig, 2000);
    EXPECT_INT(rig.ups, 2);
    end();
}

static void freeze(struct fake *f, bool is_frozen)
{
    f->on_status = f->on_range = f->on_txn = is_frozen ? fake_hold : NULL;
}

static int64_t read_ms(void)
{
    const int64_t began_ns = loop_now_ns();
    EXPECT_INT(rig_range(&rig, &one, NULL, 0), ST_OK);
    return (loop_now_ns() - began_ns) / 1000000;
}

TEST(failover, a_read_leaves_a_frozen_member_within_a_second)
{
    freeze(begin(2), true);
    EXPECT(read_ms() < 1000);
    end();
}

TEST(failover, the_connection_that_found_a_member_is_kept)
{
    freeze(begin(2), true);
    dials = 0;
    (void)read_ms();
    EXPECT_INT(dials, 1);
    end();
}

TEST(failover, a_slow_member_that_responds_gets_one_connection)
{
    struct fake *old = begin(2);
    fakes[0].on_members = fakes[1].on_members = fake_hold;
    dials = 0;
    fake_break(old);
    rig_for_ms(&rig, 2000);
    EXPECT_INT(dials, 1);
    end();
}

TEST(failover, members_that_pause_in_turn_do_not_keep_the_client_moving)
{
    size_t at = (size_t)(begin(2) - fakes);
    for (int i = 0; i < 5; i++, at = !at) {
        freeze(&fakes[at], true);
        EXPECT((read_ms() < 1000) == (i < 3));
        freeze(&fakes[at], false);
    }
    rig_for_ms(&rig, 20000);
    freeze(&fakes[at], true);
    EXPECT(read_ms() < 1000);
    end();
}

static void ignore(struct kv_call *call)
{
    (void)call;
}

/* Returns the number of connections 1.5 s after the request. */
static unsigned connections_after(const struct kv_op *op)
{
    struct kv_txn txn = {.call = {.done = ignore},
                         .spec = {.success = op, .success_count = 1}};
    kv_txn(rig.kv, &txn);
    rig_for_ms(&rig, 1500);
    const unsigned count = rig.ups;
    end();
    return count;
}

TEST(failover, a_client_stays_with_a_member_that_is_only_busy)
{
    const struct kv_op get = {.type = KV_OP_RANGE, .range = one};
    begin(2)->on_txn = fake_hold;
    EXPECT_INT(connections_after(&get), 1);
}

TEST(failover, a_client_stays_if_all_members_are_silent)
{
    const struct kv_op get = {.type = KV_OP_RANGE, .range = one};
    freeze(begin(2), true);
    fakes[0].on_status = fakes[1].on_status = fake_hold;
    EXPECT_INT(connections_after(&get), 1);
}

/* At 300 kbit/s, nothing can arrive until the request has been sent. */
TEST(failover, a_client_allows_a_slow_link_time_to_send_a_request)
{
    static const uint8_t key[56000] = {'k'};
    const struct kv_op get = {
        .type = KV_OP_RANGE, .range = {.keys = {{key, sizeof key}, {NULL, 0}}}};
    freeze(begin(2), true);
    EXPECT_INT(connections_after(&get), 1);
    struct kv_op smaller = get;
    smaller.range.keys = (struct kv_keys){{key, sizeof key / 2}, {NULL, 0}};
    freeze(begin(2), true);
    EXPECT_INT(connections_after(&smaller), 2);
}

TEST(failover, a_write_that_cannot_be_retried_outlasts_a_short_silence)
{
    const struct kv_op put = {.type = KV_OP_PUT, .put = {.key = bytes_of("k")}};
    freeze(begin(2), true);
    EXPECT_INT(connections_after(&put), 1);
}

TEST(failover, an_idle_client_stays_if_no_member_has_a_leader)
{
    (void)begin(2);
    fakes[0].on_status = fakes[1].on_status = no_leader;
    rig_for_ms(&rig, 2500);
    EXPECT_INT(rig.ups, 1);
    end();
}

static bool is_written;

static void written(struct kv_call *call)
{
    (void)call;
    is_written = true;
}

TEST(failover, events_do_not_wait_long_for_a_write_to_a_former_member)
{
    static struct rig_watch watch;
    const struct kv_op put = {.type = KV_OP_PUT, .put = {.key = bytes_of("k")}};
    struct kv_txn txn = {.call = {.done = written, .timeout_ms = 60000},
                         .spec = {.success = &put, .success_count = 1}};
    struct fake *old = begin(2), *next = &fakes[old == &fakes[0]];
    rig_watch(&rig, &watch, keys_of("a", "z"), 0);
    old->on_txn = fake_hold;
    old->on_status = no_leader;
    kv_txn(rig.kv, &txn);
    rig_for_ms(&rig, 1300);
    EXPECT_INT(next->starts_count, 1);
    EXPECT(!is_written); /* its response may still come */
    fake_event(next, 0, "k", next->revision + 1);
    rig_for_ms(&rig, 700);
    EXPECT_INT(watch.events, 1);
    EXPECT(is_written);
    EXPECT_INT(txn.call.status, ST_TIMEOUT);
    end();
}

TEST(failover, a_silent_connection_is_replaced_for_a_lease)
{
    struct kv_lease lease = {.op = KV_LEASE_KEEPALIVE, .id = 1};
    (void)begin(1);
    rig_for_ms(&rig, 100);
    lease.call.timeout_ms = 300;
    EXPECT_INT(rig_lease(&rig, &lease), ST_TIMEOUT);
    rig_for_ms(&rig, 200);
    EXPECT_INT(rig.ups, 2);
    end();
}

static unsigned drops;

static void accept_and_drop(struct fake *f, struct grpc_call *c,
                            struct bytes message)
{
    (void)message;
    drops++;
    fake_break(f);
    fake_reply(f, c, BYTES_NONE);
}

/* Such as a load balancer in front of a member that is down. */
TEST(failover, connections_that_do_not_last_are_retried_with_a_backoff)
{
    struct fake *f = begin(1);
    f->on_members = accept_and_drop;
    fake_break(f);
    for (int i = 0; i < 300; i++) {
        rig_for_ms(&rig, 10);
        if (f->server == NULL) {
            fake_restart(f);
        }
    }
    EXPECT(drops > 3 && drops < 12);
    end();
}
