/* What the client concludes about the cluster from the status of a member. */

#include "fake.h"
#include "lib/proto/extension.h"
#include "lib/proto/wire.h"
#include "rig.h"

static const struct kv_range_spec one = {
    .keys = {{(const uint8_t *)"k", 1}, {NULL, 0}}};

/* As a proxy does. With etcd's text, only the status would be denied. */
static void deny(struct fake *f, struct grpc_call *c, struct bytes message)
{
    (void)f;
    (void)message;
    grpc_finish(c, GRPC_PERMISSION_DENIED, "proxy: permission denied");
}

static void no_leader(struct fake *f, struct grpc_call *c, struct bytes message)
{
    (void)message;
    fake_reply(f, c, BYTES_NONE);
}

static void begin(struct rig *rig, struct fake *fake, fake_answer *on_status)
{
    const char *endpoint = fake->address;
    rig_begin(rig);
    fake_begin(fake, rig->loop);
    fake->on_status = on_status;
    rig_connect(rig, &endpoint, 1, NULL);
}

static void end(struct rig *rig, struct fake *fake)
{
    rig_disconnect(rig);
    fake_end(fake);
    rig_end(rig);
}

TEST(reach, a_cluster_that_is_down_has_not_refused)
{
    struct rig rig;
    struct fake fake;
    begin(&rig, &fake, no_leader);
    EXPECT_INT(client_reach(rig.client, NULL), CLIENT_CONNECTING);
    EXPECT_INT(rig_range(&rig, &one, NULL, 0), ST_OK);
    EXPECT_INT(client_reach(rig.client, NULL), CLIENT_NO_QUORUM);
    fake_break(&fake);
    rig_for_ms(&rig, 1000);
    EXPECT_INT(rig_range(&rig, &one, NULL, 0), ST_NO_LEADER);
    EXPECT_INT(client_reach(rig.client, NULL), CLIENT_UNREACHABLE);
    end(&rig, &fake);
}

/* Otherwise an outage would open a cache to a client that was locked out. */
TEST(reach, a_refusal_lasts_until_a_member_accepts_the_client)
{
    struct rig rig;
    struct fake fake;
    const char *why;
    begin(&rig, &fake, deny);
    EXPECT_INT(rig_range(&rig, &one, NULL, 0), ST_DENIED);
    fake_break(&fake);
    EXPECT_INT(rig_put_status(&rig, "k", "v"), ST_DENIED);
    EXPECT_INT(client_reach(rig.client, &why), CLIENT_REFUSED_PERMISSION);
    EXPECT_INT(strstr(why, "permission denied") != NULL, true);
    fake.on_status = NULL;
    fake_restart(&fake);
    EXPECT_INT(rig_range(&rig, &one, NULL, 0), ST_OK);
    EXPECT_INT(client_reach(rig.client, NULL), CLIENT_CONNECTED);
    EXPECT_INT(fake.txns, 0);
    end(&rig, &fake);
}

/* A request has less time than one endpoint that hangs would cost. */
TEST(reach, endpoints_that_hang_are_skipped_together)
{
    fake_answer *const answers[] = {fake_hold, fake_hold, no_leader, fake_hold,
                                    NULL};
    for (uint64_t seed = 0; seed < 8; seed++) {
        struct rig rig;
        struct fake fakes[5];
        const char *endpoints[5];
        rig_begin(&rig);
        for (size_t i = 0; i < 5; i++) {
            fake_begin(&fakes[i], rig.loop);
            fakes[i].on_status = answers[i];
            endpoints[i] = fakes[i].address;
        }
        rig_connect(&rig, endpoints, 5,
                    &(struct client_options){.seed = seed, .request_ms = 2000});
        EXPECT_INT(rig_range(&rig, &one, NULL, 0), ST_OK);
        /* A member without a leader is used only if it comes first. */
        EXPECT_INT(fakes[4].ranges, rig.downs > 0 || fakes[2].ranges == 0);
        rig_disconnect(&rig);
        for (size_t i = 0; i < 5; i++) {
            fake_end(&fakes[i]);
        }
        rig_end(&rig);
    }
}

/* Otherwise a fleet that reconnects would log in twice. */
TEST(reach, a_slow_member_that_responds_is_not_skipped)
{
    struct rig rig;
    struct fake fakes[2];
    const char *endpoints[] = {fakes[0].address, fakes[1].address};
    rig_begin(&rig);
    for (size_t i = 0; i < 2; i++) {
        fake_begin(&fakes[i], rig.loop);
        fakes[i].on_members = fake_hold;
    }
    rig_connect(&rig, endpoints, 2, NULL);
    rig_for_ms(&rig, 2000);
    EXPECT_INT(rig.downs, 0);
    EXPECT_INT((fakes[0].held != NULL) + (fakes[1].held != NULL), 1);
    rig_disconnect(&rig);
    fake_end(&fakes[0]);
    fake_end(&fakes[1]);
    rig_end(&rig);
}

static void keelfs_status(struct fake *f, struct grpc_call *c,
                          struct bytes message)
{
    struct buf b = {0};
    (void)message;
    wire_add_number(&b, 4, 1);
    wire_add_number(&b, EXTENSION, 1);
    fake_reply(f, c, buf_bytes(&b));
    buf_fini(&b);
}

/* As etcd's grpc-proxy lists itself: a name, and no ID. */
static void proxy_members(struct fake *f, struct grpc_call *c,
                          struct bytes message)
{
    struct buf b = {0};
    const size_t member = wire_begin(&b, 2);
    (void)message;
    wire_add_text(&b, 2, "proxy");
    wire_end(&b, member);
    fake_reply(f, c, buf_bytes(&b));
    buf_fini(&b);
}

TEST(reach, extensions_are_not_used_through_a_proxy)
{
    for (int is_proxy = 0; is_proxy < 2; is_proxy++) {
        struct rig rig;
        struct fake fake;
        struct kv_status status;
        begin(&rig, &fake, keelfs_status);
        fake.on_members = is_proxy ? proxy_members : NULL;
        EXPECT_INT(rig_range(&rig, &one, NULL, 0), ST_OK);
        kv_status(rig.kv, &status);
        EXPECT_INT(status.plain, is_proxy);
        end(&rig, &fake);
    }
}

/* The last status is from before the election, and the next is not due yet. */
TEST(reach, writes_are_accepted_once_a_linearizable_read_has_succeeded)
{
    for (int i = 0; i < 4; i++) {
        struct rig rig;
        struct fake fake;
        struct kv_status status;
        struct kv_range_spec spec = one;
        spec.serializable = i % 2;
        spec.grouped = i / 2;
        spec.keys.end = spec.grouped ? bytes_of("l") : BYTES_NONE;
        begin(&rig, &fake, no_leader);
        EXPECT_INT(rig_range(&rig, &spec, NULL, 0), ST_OK);
        kv_status(rig.kv, &status);
        EXPECT_INT(status.writable, !spec.serializable);
        rig_for_ms(&rig, 1000); /* the leader is lost again */
        kv_status(rig.kv, &status);
        EXPECT(!status.writable);
        end(&rig, &fake);
    }
}
