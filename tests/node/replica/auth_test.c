/* Permission checks in a replica, including writes that are in flight when
 * authentication is enabled. */

#include "lib/base/codec.h"
#include "node/replica/replica_internal.h"
#include "tests/node/rig.h"

#include "lib/base/must.h"
#include "node/replica/pending.h"
#include "store/auth.h"

struct asked {
    struct auth_call auth;
    struct rig *rig;
};

static void asked_done(struct kv_call *call)
{
    struct asked *a = container_of(call, struct asked, auth.call);
    rig_say(a->rig, "auth %s", status_name(call->status));
}

static void ask(struct rig *r, struct asked *a, enum auth_op op,
                const char *user, const char *role)
{
    *a = (struct asked){.rig = r,
                        .auth = {.call = {.done = asked_done},
                                 .spec = {.op = op,
                                          .user = bytes_of(user),
                                          .role = bytes_of(role),
                                          .secret = bytes_of("$2b$")}}};
    replica_auth(r->replica, &a->auth);
}

static void change(struct rig *r, enum auth_op op, const char *user,
                   const char *role)
{
    struct asked a;
    ask(r, &a, op, user, role);
    rig_settle(r);
    EXPECT_TEXT(rig_trace(r), "auth OK\n");
}

/* Sets up users so that authentication can be enabled. alice has no
 * permissions. */
static void begin(struct rig *r)
{
    rig_start(r);
    rig_settle(r);
    (void)rig_trace(r);
    change(r, AUTH_USER_ADD, "root", "");
    change(r, AUTH_USER_GRANT, "root", "root");
    change(r, AUTH_USER_ADD, "alice", "");
}

static uint64_t revision(const struct rig *r)
{
    struct auth_facts facts;
    store_auth_facts(r->store, BYTES_NONE, &facts);
    return facts.revision;
}

/* Danger: a write of the mount that was proposed before authentication began,
 * and applied after it, is refused or made twice. */
TEST(auth, what_was_on_its_way_is_made_again_in_its_own_name)
{
    struct rig r = {0};
    struct asked enable;
    struct rig_put put, after;
    begin(&r);
    ask(&r, &enable, AUTH_ENABLE, "", "");
    rig_put(&r, &put, "a", "1");
    rig_settle(&r);
    EXPECT_TEXT(rig_trace(&r), "auth OK\nput a OK @2\n");
    EXPECT_INT(put.calls, 1);
    rig_put(&r, &after, "a", "2");
    rig_settle(&r);
    EXPECT_TEXT(rig_trace(&r), "put a OK @3\n");
    rig_end(&r);
}

/* Danger: the write is proposed again after a later one, and overwrites it. */
TEST(auth, what_was_on_its_way_keeps_its_place)
{
    struct rig r = {0};
    struct asked enable;
    struct rig_put first, second;
    struct rig_get get;
    begin(&r);
    ask(&r, &enable, AUTH_ENABLE, "", "");
    rig_turn(&r);
    rig_put(&r, &first, "a", "1");
    rig_turn(&r);
    rig_save_one(&r);
    EXPECT(store_auth_enabled(r.store));
    rig_put(&r, &second, "a", "2");
    rig_settle(&r);
    EXPECT_TEXT(rig_trace(&r), "auth OK\nput a OK @2\nput a OK @3\n");
    rig_get(&r, &get, "a", false);
    rig_settle(&r);
    EXPECT_TEXT(rig_trace(&r), "get a OK '2'\n");
    rig_end(&r);
}

/* Danger: an anonymous client's write that is in flight bypasses the check. */
TEST(auth, a_client_that_was_on_its_way_is_checked_then)
{
    struct rig r = {0};
    struct asked enable;
    struct rig_put put;
    struct rig_get get;
    const struct kv_caller nobody = {.auth_revision = 0};
    begin(&r);
    const struct kv_caller alice = {bytes_of("alice"), revision(&r)};
    ask(&r, &enable, AUTH_ENABLE, "", "");
    rig_put(&r, &put, "a", "1");
    put.txn.call.caller = &nobody; /* it is read in the next loop iteration */
    rig_settle(&r);
    EXPECT_TEXT(rig_trace(&r), "auth OK\nput a USER_EMPTY @0\n");
    rig_get(&r, &get, "a", false);
    get.range.call.caller = &alice;
    rig_settle(&r);
    EXPECT_TEXT(rig_trace(&r), "get a DENIED ''\n");
    rig_get(&r, &get, "a", true);
    get.range.call.caller = &nobody;
    rig_settle(&r);
    EXPECT_TEXT(rig_trace(&r), "get a USER_EMPTY ''\n");
    EXPECT_INT(store_revision(r.store), 1);
    rig_end(&r);
}

/* Adds an entry in which the leader itself changes the users. */
static void add_change(struct raft_entries *to, const struct auth_spec *spec,
                       bool named)
{
    const struct store_stamp stamp = {.time_ns = 1, .ticket = 1, .member = 8};
    struct buf command = {0};
    if (named) {
        store_encode_caller(NULL, &command);
    }
    store_encode_auth(&stamp, spec, 0, &command);
    const struct raft_entry e = {.term = 1,
                                 .index = to->count + 1,
                                 .payload =
                                     payload_copy_of(buf_bytes(&command))};
    raft_entries_add(to, &e, 1);
    payload_drop(e.payload);
    buf_fini(&command);
}

/* Danger: a user that the leader has just authorized is refused by this member
 * if the value is large. */
TEST(auth, a_follower_catches_up_before_it_denies_a_large_value)
{
    struct rig r = {.of_three = true, .large_bytes_min = 1000};
    struct rig_put put;
    const struct bytes root = bytes_of("root"), alice = bytes_of("alice");
    static char value[50000];
    memset(value, 'x', sizeof value - 1);
    rig_start(&r);
    rig_settle(&r);
    struct raft_message m = {.type = RAFT_MSG_APPEND, .from = 8, .term = 1};
    add_change(&m.entries,
               &(struct auth_spec){.op = AUTH_USER_ADD, .user = root}, false);
    add_change(
        &m.entries,
        &(struct auth_spec){.op = AUTH_USER_GRANT, .user = root, .role = root},
        false);
    add_change(&m.entries,
               &(struct auth_spec){.op = AUTH_USER_ADD, .user = alice}, false);
    add_change(&m.entries, &(struct auth_spec){.op = AUTH_ENABLE}, false);
    m.commit = m.entries.count;
    rig_hear(&r, m);
    rig_settle(&r);
    EXPECT(store_auth_enabled(r.store));
    (void)rig_sent(&r);
    const struct kv_caller caller = {alice, revision(&r) + 1};
    rig_put(&r, &put, "a", value);
    put.txn.call.caller = &caller;
    rig_turn(&r);
    EXPECT_TEXT(rig_trace(&r), "");
    EXPECT_TEXT(rig_sent(&r), "to 8: MsgReadIndex index 0 commit 0\n");
    /* The entry at the read index makes her root. */
    const struct pending *p = put.txn.call.state;
    struct payload *context = payload_new(16);
    put_u64(context->data, r.life);
    put_u64(context->data + 8, r.replica->read_batch);
    rig_hear(&r, (struct raft_message){.type = RAFT_MSG_READ_INDEX_RESPONSE,
                                       .from = 8,
                                       .term = 1,
                                       .index = 5,
                                       .context = context});
    rig_settle(&r);
    struct raft_message more = {.type = RAFT_MSG_APPEND,
                                .from = 8,
                                .term = 1,
                                .index = 4,
                                .log_term = 1,
                                .commit = 5};
    struct raft_entries list = {.count = 0};
    add_change(
        &list,
        &(struct auth_spec){.op = AUTH_USER_GRANT, .user = alice, .role = root},
        true);
    const struct raft_entry entries[] = {
        {.term = 1, .index = 5, .payload = list.list[0].payload}};
    raft_entries_add(&more.entries, entries, 1);
    raft_entries_fini(&list);
    rig_hear(&r, more);
    rig_settle(&r);
    EXPECT_TEXT(rig_trace(&r), "");
    EXPECT_INT(p->place, PENDING_STAGING);
    rig_end(&r);
}

/* --- many users --- */

/* Adds a user of 400 KiB. */
static void ask_large(struct rig *r, struct asked *a, const char *user,
                      size_t room_bytes)
{
    static const uint8_t secret[400 << 10];
    *a = (struct asked){.rig = r,
                        .auth = {.call = {.done = asked_done},
                                 .spec = {.op = AUTH_USER_ADD,
                                          .user = bytes_of(user),
                                          .secret = {secret, sizeof secret},
                                          .room_bytes = room_bytes}}};
    replica_auth(r->replica, &a->auth);
}

static const char *add_large(struct rig *r, const char *user, size_t room_bytes)
{
    struct asked a;
    ask_large(r, &a, user, room_bytes);
    rig_settle(r);
    return rig_trace(r);
}

TEST(auth, users_may_exceed_1_MiB_but_not_their_limit)
{
    struct rig r = {0};
    begin(&r);
    EXPECT_TEXT(add_large(&r, "a", 1), "auth OK\n");
    EXPECT_TEXT(add_large(&r, "b", 1), "auth OK\n");
    EXPECT_TEXT(add_large(&r, "c", 8 << 20), "auth TOO_LARGE\n");
    EXPECT_TEXT(add_large(&r, "c", 1), "auth OK\n");
    EXPECT_TEXT(add_large(&r, "d", 1), "auth OK\n");
    rig_end(&r);
}
