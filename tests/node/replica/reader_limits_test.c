/* What a read-only user can add to the store. */

#include "tests/node/rig.h"

#include <inttypes.h>

#include "lib/base/text.h"
#include "lib/kv/locks.h"
#include "node/replica/reader_limits.h"

#define NS_PER_S INT64_C(1000000000)

/* The test calls the limits directly, so that it controls the time. */
struct site {
    struct rig rig;
    struct reader_limits limits;
    struct kv_caller reader, other;
    uint64_t index;
    int64_t now_ns;
};

static void apply(struct site *s, struct buf *command)
{
    struct store_outcome outcome;
    struct fault fault;
    EXPECT_INT(store_apply(s->rig.store, ++s->index, 1000, buf_bytes(command),
                           &outcome, &fault),
               ST_OK);
    EXPECT_INT(outcome.status, ST_OK);
    buf_fini(command);
}

static const struct store_stamp stamp = {.format = STORE_FORMAT_MAX};

static struct buf own_command(void)
{
    struct buf command = {0};
    store_encode_caller(NULL, &command);
    return command;
}

static void begin(struct site *s)
{
    static const struct {
        enum auth_op op;
        const char *user;
    } changes[] = {{AUTH_USER_ADD, "root"},
                   {AUTH_USER_GRANT, "root"},
                   {AUTH_USER_ADD, "reader"},
                   {AUTH_USER_ADD, "other"},
                   {AUTH_ENABLE, ""}};
    *s = (struct site){.reader.user = bytes_of("reader"),
                       .other.user = bytes_of("other")};
    rig_start(&s->rig);
    rig_settle(&s->rig);
    s->index = store_applied_index(s->rig.store);
    for (size_t i = 0; i < count_of(changes); i++) {
        struct buf command = own_command();
        store_encode_auth(&stamp,
                          &(struct auth_spec){.op = changes[i].op,
                                              .user = bytes_of(changes[i].user),
                                              .role = bytes_of("root"),
                                              .secret = bytes_of("$2b$")},
                          0, &command);
        apply(s, &command);
    }
}

static void end(struct site *s)
{
    reader_limits_fini(&s->limits);
    rig_end(&s->rig);
}

static enum status grant(struct site *s, const struct kv_caller *by, int64_t id)
{
    const enum status st =
        reader_limits_grant(&s->limits, s->rig.store, by, id, s->now_ns);
    if (st == ST_OK) {
        struct buf command = own_command();
        store_encode_lease_grant(&stamp, id, KV_LOCK_TTL_S, &command);
        apply(s, &command);
    }
    return st;
}

static void revoke_lease(struct site *s, int64_t id)
{
    struct buf command = own_command();
    store_encode_lease_revoke(&stamp, id, 0, &command);
    apply(s, &command);
}

/* A record that counts as 1 KiB, under lease 1. */
static enum status put_record(struct site *s, uint64_t file)
{
    static const uint8_t value[1024] = {0};
    struct buf key = {0};
    buf_append(&key, KV_LOCKS_PREFIX);
    buf_printf(&key, "%016" PRIx64 "/%016x", file, 1);
    const struct kv_op put = {
        .type = KV_OP_PUT,
        .put = {.key = buf_bytes(&key),
                .value = {value, sizeof value - key.size - KV_READER_OVERHEAD},
                .lease = 1}};
    const struct kv_txn_spec inner = {.success = &put, .success_count = 1};
    const struct kv_op nested = {.type = KV_OP_TXN, .txn = &inner};
    const struct kv_txn txn = {
        .call.caller = &s->reader,
        .spec = {.failure = &nested, .failure_count = 1}};
    const enum status st =
        reader_limits_txn(&s->limits, s->rig.store, &txn, 100, s->now_ns);
    if (st == ST_OK) {
        struct buf command = own_command();
        store_encode_txn(&stamp, &inner, &command);
        apply(s, &command);
    }
    buf_fini(&key);
    return st;
}

TEST(reader_limits, writes_beyond_the_burst_go_at_the_rate)
{
    struct site s;
    size_t accepted = 0;
    begin(&s);
    EXPECT_INT(grant(&s, &s.reader, 1), ST_OK);
    for (; s.now_ns < 10 * NS_PER_S; s.now_ns += NS_PER_S / 1000) {
        const enum status st = put_record(&s, 1);
        EXPECT(st == ST_OK || st == ST_TOO_MANY);
        accepted += st == ST_OK ? 1 : 0;
    }
    const size_t expected =
        (KV_READER_BURST_BYTES + 10 * KV_READER_BYTES_PER_S) / 1024;
    EXPECT(accepted + 1 >= expected && accepted <= expected + 1);
    EXPECT_INT(grant(&s, &s.other, 2), ST_OK);
    end(&s);
}

TEST(reader_limits, a_large_write_does_not_exceed_the_burst)
{
    struct site s;
    const struct kv_txn txn = {.call.caller = &s.reader};
    size_t accepted = 0;
    begin(&s);
    while (reader_limits_txn(&s.limits, s.rig.store, &txn, 60000, 0) == ST_OK) {
        accepted++;
    }
    EXPECT_INT(accepted, KV_READER_BURST_BYTES / 60000);
    end(&s);
}

TEST(reader_limits, records_are_bounded_and_free_their_share)
{
    struct site s;
    const uint64_t most = KV_READER_HELD_BYTES / 1024;
    begin(&s);
    EXPECT_INT(grant(&s, &s.reader, 1), ST_OK);
    for (uint64_t file = 1; file <= most + 2; file++) {
        s.now_ns += NS_PER_S;
        EXPECT_INT(put_record(&s, file), file <= most ? ST_OK : ST_LOCK_LIMIT);
    }
    EXPECT_INT(put_record(&s, 1), ST_OK); /* it does not grow */
    revoke_lease(&s, 1);
    EXPECT_INT(grant(&s, &s.reader, 1), ST_OK);
    EXPECT_INT(put_record(&s, most + 1), ST_OK);
    end(&s);
}

TEST(reader_limits, leases_are_bounded_for_readers_alone)
{
    struct site s;
    const struct kv_caller root = {.user = bytes_of("root")};
    begin(&s);
    for (int64_t id = 1; id <= KV_READER_LEASES_MAX + 2; id++) {
        s.now_ns += NS_PER_S;
        EXPECT_INT(grant(&s, &s.reader, id),
                   id <= KV_READER_LEASES_MAX ? ST_OK : ST_LOCK_LIMIT);
        EXPECT_INT(grant(&s, &root, -id), ST_OK);
    }
    revoke_lease(&s, 7);
    EXPECT_INT(grant(&s, &s.reader, 5000), ST_OK);
    EXPECT_INT(grant(&s, &s.reader, 5001), ST_LOCK_LIMIT);
    end(&s);
}

TEST(reader_limits, renewals_count_the_leases_from_before_a_restart)
{
    struct site s;
    begin(&s);
    for (int64_t id = 1; id <= KV_READER_LEASES_MAX + 1; id++) {
        s.now_ns += NS_PER_S;
        EXPECT_INT(grant(&s, &s.reader, id), ST_OK);
        if (id == 1) {
            reader_limits_fini(&s.limits);
        }
    }
    for (int64_t id = 1; id <= 2; id++) {
        EXPECT_INT(reader_limits_renew(&s.limits, s.rig.store, &s.reader, id,
                                       s.now_ns),
                   id == 1 ? ST_LOCK_LIMIT : ST_OK);
    }
    end(&s);
}

TEST(reader_limits, only_a_small_unlock_is_free)
{
    struct site s;
    struct buf key = {0};
    begin(&s);
    EXPECT_INT(grant(&s, &s.reader, 1), ST_OK);
    EXPECT_INT(put_record(&s, 1), ST_OK);
    buf_append(&key, KV_LOCKS_PREFIX);
    buf_printf(&key, "%016x/%016x", 1, 1);
    const struct kv_op unlock = {.type = KV_OP_DELETE_RANGE,
                                 .delete_range.keys.key = buf_bytes(&key)};
    const struct kv_txn txn = {
        .call.caller = &s.reader,
        .spec = {.success = &unlock, .success_count = 1}};
    struct store *store = s.rig.store;
    EXPECT_INT(
        reader_limits_txn(&s.limits, store, &txn,
                          KV_READER_BURST_BYTES - 1024 - KV_READER_OVERHEAD, 0),
        ST_OK);
    EXPECT_INT(reader_limits_txn(&s.limits, store, &txn, 60000, 0),
               ST_TOO_MANY);
    EXPECT_INT(reader_limits_txn(&s.limits, store, &txn, 200, 0), ST_OK);
    revoke_lease(&s, 1);
    EXPECT_INT(reader_limits_txn(&s.limits, store, &txn, 200, 0), ST_TOO_MANY);
    buf_fini(&key);
    end(&s);
}
