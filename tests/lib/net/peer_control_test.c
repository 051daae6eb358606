/* The control connection, whose frames overtake a backlog of messages. */

#include "tests/lib/net/peer_rig.h"

#define MS INT64_C(1000000)

struct pair {
    struct peer_rig rig;
    struct member a, b; /* a sends to b */
    int64_t until_ns;
};

static void begin_receiver(struct pair *p, bool offers_control, uint16_t port)
{
    struct peer_hub_options o = member_options(2);
    o.offers_control = offers_control;
    member_begin(&p->b, &p->rig, &o, port);
    p->b.quiet = true;
}

static void pair_begin(struct pair *p, bool offers_control)
{
    rig_begin(&p->rig);
    struct peer_hub_options o = member_options(1);
    o.heartbeat_ms = 20;
    o.silent_ms = 2000;
    member_begin(&p->a, &p->rig, &o, 0);
    p->a.no_failures = true;
    begin_receiver(p, offers_control, 0);
    member_knows(&p->a, &p->b);
    if (offers_control) {
        member_until(&p->a, "connected 2 control\n");
    }
    member_until_connected(&p->a, 2);
}

static void pair_end(struct pair *p)
{
    member_end(&p->a);
    member_end(&p->b);
    rig_end(&p->rig);
}

static struct peer_link *link_of(const struct pair *p, enum peer_stream stream)
{
    return &peer_find(p->a.hub, 2)->links[stream];
}

static bool is_past(void *at_ns)
{
    return loop_now_ns() >= *(const int64_t *)at_ns;
}

static void pass(struct pair *p, int64_t ms)
{
    p->until_ns = peer_ms_from_now(ms);
    EXPECT(rig_run_ticking(&p->rig, is_past, &p->until_ns));
}

static bool has_no_backlog(void *pair)
{
    return !peer_flow_has_backlog(&link_of(pair, PEER_MESSAGES)->flow);
}

static void send_large(struct pair *p)
{
    static uint8_t large[4 << 20];
    EXPECT(member_send(&p->a, 2, PEER_MESSAGES,
                       (struct bytes){large, sizeof large}));
}

static void send_control(struct pair *p)
{
    EXPECT(member_send(&p->a, 2, PEER_CONTROL, bytes_of("beat")));
}

TEST(peer, a_control_frame_overtakes_a_large_message)
{
    struct pair p;
    pair_begin(&p, true);
    send_large(&p);
    send_control(&p);
    EXPECT(peer_hub_backlog(p.a.hub, 2) >= 4 << 20);
    member_until_count(&p.b, PEER_CONTROL, 1);
    EXPECT_INT(p.b.messages[PEER_MESSAGES], 0);
    member_until_count(&p.b, PEER_MESSAGES, 1);

    EXPECT(rig_run_ticking(&p.rig, has_no_backlog, &p));
    send_control(&p);
    member_until_count(&p.b, PEER_MESSAGES, 2);
    EXPECT_INT(p.b.messages[PEER_CONTROL], 1);
    pair_end(&p);
}

/* 0.10.0 would log each attempt as a malformed handshake. */
TEST(peer, a_peer_that_offers_no_control_connection_gets_none)
{
    struct pair p;
    pair_begin(&p, false);
    send_large(&p);
    send_control(&p);
    member_until_count(&p.b, PEER_MESSAGES, 2);
    EXPECT_INT(member_stats(&p.a, 2, PEER_CONTROL).attempts, 0);
    pair_end(&p);
}

TEST(peer, the_offer_of_a_control_connection_ends_with_its_process)
{
    struct pair p;
    pair_begin(&p, true);
    const uint16_t port = p.b.port;
    member_end(&p.b);
    member_until(&p.a, "lost 2 messages");
    member_until(&p.a, "lost 2 control");
    begin_receiver(&p, false, port);
    member_until_connected(&p.a, 2);
    pass(&p, 100);
    EXPECT_INT(member_stats(&p.a, 2, PEER_CONTROL).connects, 1);

    member_end(&p.b);
    begin_receiver(&p, true, port);
    member_until(&p.a, "connected 2 control\n");
    pair_end(&p);
}

/* Snapshots need the bulk connection. */
TEST(peer, a_limit_of_two_connections_excludes_the_control_connection)
{
    struct pair p;
    pair_begin(&p, true);
    const uint16_t port = p.b.port;
    member_end(&p.b);
    member_until(&p.a, "lost 2 bulk");
    member_until(&p.a, "lost 2 control");
    loop_timer_at(link_of(&p, PEER_BULK)->timer, peer_ms_from_now(100000));
    begin_receiver(&p, true, port);
    member_until(&p.a, "connected 2 messages\n");
    pass(&p, 100);
    EXPECT(!member_stats(&p.a, 2, PEER_CONTROL).connected);
    peer_link_hurry(link_of(&p, PEER_BULK));
    member_until(&p.a, "connected 2 control\n");
    pair_end(&p);
}

TEST(peer, nothing_overtakes_a_choked_backlog)
{
    struct pair p;
    pair_begin(&p, true);
    send_large(&p);
    link_of(&p, PEER_MESSAGES)->flow.flowed_ns = loop_now_ns() - 6000 * MS;
    send_control(&p);
    member_until_count(&p.b, PEER_MESSAGES, 2);
    EXPECT_INT(p.b.messages[PEER_CONTROL], 0);
    pair_end(&p);
}

static bool has_pinged_often(void *pair)
{
    return link_of(pair, PEER_MESSAGES)->ping >= 60;
}

TEST(peer, an_unused_control_connection_stays_with_few_heartbeats)
{
    struct pair p;
    pair_begin(&p, true);
    EXPECT(rig_run_ticking(&p.rig, has_pinged_often, &p));
    const uint64_t pings = link_of(&p, PEER_CONTROL)->ping;
    EXPECT(pings >= 2 && pings < 30);
    EXPECT_TEXT(p.a.trace, "");
    pair_end(&p);
}

/* --- when a backlog is choked --- */

/* Measures an endless backlog that moves at that rate, four times a second.
 * Returns the time at the end. */
static int64_t flow_for(struct peer_flow *f, int64_t now_ns, int seconds,
                        uint64_t mbit)
{
    for (int i = 0; i < 4 * seconds; i++) {
        now_ns += 250 * MS;
        peer_flow_measure(f, mbit * 125000 / 4, 10 << 20, now_ns);
    }
    return now_ns;
}

TEST(flow, a_backlog_is_choked_after_five_slow_seconds)
{
    struct peer_flow f = {0};
    peer_flow_reconnect(&f, MS);
    int64_t now_ns = flow_for(&f, MS, 60, 3);
    EXPECT(!peer_flow_is_choked(&f, now_ns));
    now_ns = flow_for(&f, now_ns, 4, 2);
    EXPECT(!peer_flow_is_choked(&f, now_ns));
    now_ns = flow_for(&f, now_ns, 2, 2);
    EXPECT(peer_flow_is_choked(&f, now_ns));
    peer_flow_measure(&f, 10 << 20, 0, now_ns);
    EXPECT(!peer_flow_is_choked(&f, now_ns));
}

/* On a path that loses large packets, each connection dies after a second. */
TEST(flow, a_new_connection_does_not_clear_a_backlog)
{
    struct peer_flow f = {0};
    int64_t now_ns = MS;
    for (int i = 0; i < 6; i++) {
        peer_flow_reconnect(&f, now_ns);
        now_ns = flow_for(&f, now_ns, 1, 0);
    }
    EXPECT(peer_flow_is_choked(&f, now_ns));
}

TEST(flow, an_idle_distant_link_is_not_choked)
{
    struct peer_flow f = {0};
    int64_t now_ns = MS;
    peer_flow_reconnect(&f, now_ns);
    for (int i = 0; i < 100; i++) {
        now_ns += 250 * MS;
        peer_flow_measure(&f, 100, 160, now_ns); /* 400 ms of heartbeats */
    }
    EXPECT(!peer_flow_has_backlog(&f));
    EXPECT(!peer_flow_is_choked(&f, now_ns));
}
