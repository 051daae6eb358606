/* The client's polls of the status and the member list. */

#include "client/address_book.h"
#include "fake.h"
#include "lib/proto/member_poll.h"
#include "lib/proto/wire.h"
#include "rig.h"

static const struct kv_range_spec one = {
    .keys = {{(const uint8_t *)"k", 1}, {NULL, 0}}};

struct cluster {
    struct rig rig;
    struct fake fakes[2];
};

static void begin(struct cluster *c, size_t count, fake_answer *on_status,
                  struct client_options options)
{
    const char *endpoints[] = {c->fakes[0].address, c->fakes[1].address};
    rig_begin(&c->rig);
    for (size_t i = 0; i < 2; i++) {
        fake_begin(&c->fakes[i], c->rig.loop);
        c->fakes[i].on_status = on_status;
    }
    rig_connect(&c->rig, endpoints, count, &options);
}

static void end(struct cluster *c)
{
    rig_disconnect(&c->rig);
    fake_end(&c->fakes[0]);
    fake_end(&c->fakes[1]);
    rig_end(&c->rig);
}

static struct kv_status status_after(struct cluster *c, int64_t ms)
{
    struct kv_status status;
    rig_for_ms(&c->rig, ms);
    kv_status(c->rig.kv, &status);
    return status;
}

/* --- a status that is only for root, as in etcd 3.5.30 --- */

static void deny(struct fake *f, struct grpc_call *c, struct bytes message)
{
    (void)f, (void)message;
    grpc_finish(c, GRPC_PERMISSION_DENIED, "etcdserver: permission denied");
}

static void deny_without_leader(struct fake *f, struct grpc_call *c,
                                struct bytes message)
{
    if (grpc_call_metadata(c, "hasleader").size > 0) {
        grpc_finish(c, GRPC_UNAVAILABLE, "etcdserver: no leader");
    } else {
        deny(f, c, message);
    }
}

static void refuse_token(struct fake *f, struct grpc_call *c,
                         struct bytes message)
{
    (void)f, (void)message;
    grpc_finish(c, GRPC_UNAUTHENTICATED, "etcdserver: invalid auth token");
}

static void refuse_as_learner(struct fake *f, struct grpc_call *c,
                              struct bytes message)
{
    (void)f, (void)message;
    grpc_finish(c, GRPC_FAILED_PRECONDITION,
                "etcdserver: rpc not supported for learner");
}

static void refuse_as_full(struct fake *f, struct grpc_call *c,
                           struct bytes message)
{
    (void)f, (void)message;
    grpc_finish(c, GRPC_RESOURCE_EXHAUSTED,
                "etcdserver: mvcc: database space exceeded");
}

TEST(poll, a_member_that_denies_its_status_is_used)
{
    /* etcd 3.5.28 denies the member list too. */
    for (int denies_list = 0; denies_list < 2; denies_list++) {
        struct cluster c;
        begin(&c, 1, deny, (struct client_options){0});
        c.fakes[0].on_members = denies_list ? deny : NULL;
        EXPECT_INT(rig_range(&c.rig, &one, NULL, 0), ST_OK);
        const struct kv_status status = status_after(&c, 12000);
        EXPECT(status.writable && status.plain);
        EXPECT_INT(status.members_count, !denies_list);
        EXPECT(denies_list || status.members[0].is_self);
        EXPECT_INT(client_reach(c.rig.client, NULL), CLIENT_CONNECTED);
        EXPECT_INT(c.rig.ups, 1);
        end(&c);
    }
}

TEST(poll, a_denied_status_shows_whether_there_is_a_leader)
{
    struct cluster c;
    begin(&c, 1, deny_without_leader, (struct client_options){0});
    EXPECT(!status_after(&c, 1000).writable);
    EXPECT_INT(client_reach(c.rig.client, NULL), CLIENT_NO_QUORUM);
    c.fakes[0].on_status = deny;
    EXPECT(status_after(&c, 1000).writable);
    c.fakes[0].on_status = deny_without_leader;
    EXPECT(!status_after(&c, 6000).writable);
    c.fakes[0].on_status = refuse_token; /* it has expired in the outage */
    EXPECT(status_after(&c, 1000).writable);
    c.fakes[0].on_status = NULL; /* the user gets the root role */
    EXPECT_INT(status_after(&c, 6000).leader, 22);
    end(&c);
}

TEST(poll, a_member_that_is_cut_off_is_left_although_it_denies_its_status)
{
    struct cluster c;
    begin(&c, 2, deny, (struct client_options){0});
    EXPECT_INT(rig_range(&c.rig, &one, NULL, 0), ST_OK);
    const size_t first = c.fakes[1].ranges;
    c.fakes[first].on_status = deny_without_leader;
    EXPECT(status_after(&c, 5000).writable);
    EXPECT_TEXT(c.rig.endpoint, c.fakes[1 - first].address);
    end(&c);
}

TEST(poll, a_learner_is_skipped_although_it_denies_its_status)
{
    for (size_t learner = 0; learner < 2; learner++) {
        struct cluster c;
        begin(&c, 2, deny, (struct client_options){.seed = 1});
        c.fakes[learner].on_members = refuse_as_learner;
        c.fakes[learner].on_range = refuse_as_learner;
        EXPECT_INT(rig_range(&c.rig, &one, NULL, 0), ST_OK);
        end(&c);
    }
}

TEST(poll, a_denied_status_does_not_end_the_forecast_of_a_full_store)
{
    struct cluster c;
    begin(&c, 1, deny, (struct client_options){0});
    c.fakes[0].on_txn = refuse_as_full;
    EXPECT_INT(rig_put_status(&c.rig, "k", "v"), ST_NO_SPACE);
    rig_for_ms(&c.rig, 6000);
    EXPECT(kv_forecast(c.rig.kv, bytes_of("k")).may_be_full);
    c.fakes[0].on_status = NULL;
    rig_for_ms(&c.rig, 6000);
    EXPECT(!kv_forecast(c.rig.kv, bytes_of("k")).may_be_full);
    end(&c);
}

/* --- the cost of an idle client --- */

static struct {
    unsigned of_channel, of_client, alone;
} lists;

static void count_list(struct fake *f, struct grpc_call *c,
                       struct bytes message)
{
    if (bytes_equal(message, MEMBER_POLL_REQUEST)) {
        lists.of_channel++;
    } else {
        lists.of_client++;
    }
    lists.alone += f->held == NULL;
    fake_reply(f, c, BYTES_NONE);
}

/* Responds to the next status request after a delay. */
static void answer_status(struct rig *rig, struct fake *f)
{
    scoped_buf leader = {0};
    wire_add_number(&leader, 4, 22);
    for (int i = 0; i < 100 && f->held == NULL; i++) {
        rig_for_ms(rig, 50);
    }
    rig_for_ms(rig, 20);
    EXPECT(f->held != NULL);
    fake_reply(f, f->held, buf_bytes(&leader));
    f->held = NULL;
}

TEST(poll, the_member_list_is_requested_with_the_status_at_its_own_rate)
{
    struct cluster c;
    struct address_book book = {.given = c.fakes[0].address};
    begin(&c, 1, NULL,
          (struct client_options){.book = &book, .status_ms = 1000});
    EXPECT_INT(rig_range(&c.rig, &one, NULL, 0), ST_OK);
    c.fakes[0].on_status = fake_hold;
    c.fakes[0].on_members = count_list;
    for (int i = 0; i < 19; i++) {
        answer_status(&c.rig, &c.fakes[0]);
    }
    EXPECT_INT(lists.alone, 0);
    EXPECT_INT(lists.of_channel, 6); /* one in three seconds */
    EXPECT(lists.of_client > 0);
    end(&c);
}
