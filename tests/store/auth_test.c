/* Users, roles and permissions in the store: etcd's rules, and the checks made
 * when a command is applied. */

#include "rig.h"
#include "store/auth.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "lib/base/codec.h"
#include "lib/base/must.h"
#include "lib/base/prng.h"
#include "lib/kv/author.h"
#include "lib/kv/locks.h"
#include "store/auth_state.h"
#include "store/internal.h"

static enum status apply(struct rig *r, const struct buf *command)
{
    write_sized(&r->log, buf_bytes(command));
    EXPECT_INT(store_apply(r->store, r->index++, 1, buf_bytes(command),
                           &r->outcome, &r->fault),
               ST_OK);
    return r->outcome.status;
}

static struct kv_caller caller_of(const struct rig *r, const char *user)
{
    struct auth_facts facts;
    store_auth_facts(r->store, bytes_of(user), &facts);
    return (struct kv_caller){bytes_of(user), facts.revision};
}

static const struct store_stamp stamp = {.ticket = 1, .member = 7};

/* Names beginning with '-' are nobody's. `by` NULL: the member itself. */
static enum status change(struct rig *r, const char *by, struct auth_spec spec)
{
    struct buf command = {0};
    if (store_auth_enabled(r->store)) {
        const struct kv_caller caller =
            by == NULL ? (struct kv_caller){0} : caller_of(r, by);
        store_encode_caller(by == NULL ? NULL : &caller, &command);
    }
    store_encode_auth(&stamp, &spec, 0, &command);
    const enum status st = apply(r, &command);
    buf_fini(&command);
    return st;
}

static enum status op(struct rig *r, enum auth_op what, const char *user,
                      const char *role)
{
    return change(r, NULL,
                  (struct auth_spec){.op = what,
                                     .user = bytes_of(user),
                                     .role = bytes_of(role),
                                     .secret = bytes_of("$2b$hash")});
}

/* The end "+" selects all keys with that prefix, and ">" all keys from that key
 * on. */
static struct kv_keys keys_of(const char *key, const char *end)
{
    static char last[64];
    struct kv_keys k = {.key = bytes_of(key)};
    if (strcmp(end, "+") == 0) {
        (void)snprintf(last, sizeof last, "%s", key);
        last[strlen(key) - 1]++;
        k.end = bytes_of(last);
    } else if (strcmp(end, ">") == 0) {
        k.end = (struct bytes){(const uint8_t *)"", 1};
    } else {
        k.end = bytes_of(end);
    }
    return k;
}

static enum status grant(struct rig *r, const char *role,
                         enum auth_access access, const char *key,
                         const char *end)
{
    return change(
        r, NULL,
        (struct auth_spec){.op = AUTH_ROLE_GRANT,
                           .role = bytes_of(role),
                           .permission = {access, keys_of(key, end)}});
}

static enum status may(struct rig *r, const char *user, enum auth_access access,
                       const char *key, const char *end)
{
    const struct kv_caller caller = caller_of(r, user);
    const struct kv_keys keys = keys_of(key, end);
    return store_allows(r->store, &caller, access, &keys);
}

/* Creates root, and alice with the role app, and enables authentication. */
static void begin(struct rig *r)
{
    rig_begin(r);
    EXPECT_INT(op(r, AUTH_ENABLE, "", ""), ST_NO_ROOT_USER);
    EXPECT_INT(op(r, AUTH_USER_ADD, "root", ""), ST_OK);
    EXPECT_INT(op(r, AUTH_ENABLE, "", ""), ST_NO_ROOT_ROLE);
    EXPECT_INT(op(r, AUTH_USER_GRANT, "root", "root"), ST_OK);
    EXPECT_INT(op(r, AUTH_USER_ADD, "alice", ""), ST_OK);
    EXPECT_INT(op(r, AUTH_ROLE_ADD, "", "app"), ST_OK);
    EXPECT_INT(op(r, AUTH_USER_GRANT, "alice", "app"), ST_OK);
    EXPECT_INT(op(r, AUTH_ENABLE, "", ""), ST_OK);
    EXPECT(store_auth_enabled(r->store));
}

static uint64_t revision(const struct rig *r)
{
    return caller_of(r, "").auth_revision;
}

/* Danger: a tool gets a different error than from etcd, and reacts
 * differently. */
TEST(auth, changes_are_refused_as_etcd_refuses_them)
{
    struct rig r;
    begin(&r);
    const uint64_t before = revision(&r);
    EXPECT_INT(op(&r, AUTH_USER_ADD, "", ""), ST_USER_EMPTY);
    EXPECT_INT(op(&r, AUTH_USER_ADD, "alice", ""), ST_USER_EXISTS);
    EXPECT_INT(op(&r, AUTH_USER_DELETE, "root", ""), ST_AUTH_MANAGEMENT);
    EXPECT_INT(op(&r, AUTH_USER_DELETE, "bob", ""), ST_USER_NOT_FOUND);
    EXPECT_INT(op(&r, AUTH_USER_PASSWORD, "bob", ""), ST_USER_NOT_FOUND);
    EXPECT_INT(op(&r, AUTH_USER_GRANT, "bob", "app"), ST_USER_NOT_FOUND);
    EXPECT_INT(op(&r, AUTH_USER_GRANT, "alice", "x"), ST_ROLE_NOT_FOUND);
    EXPECT_INT(op(&r, AUTH_USER_REVOKE, "root", "root"), ST_AUTH_MANAGEMENT);
    EXPECT_INT(op(&r, AUTH_USER_REVOKE, "bob", "app"), ST_USER_NOT_FOUND);
    EXPECT_INT(op(&r, AUTH_USER_REVOKE, "alice", "x"), ST_ROLE_NOT_GRANTED);
    EXPECT_INT(op(&r, AUTH_ROLE_ADD, "", ""), ST_ROLE_EMPTY);
    EXPECT_INT(op(&r, AUTH_ROLE_ADD, "", "app"), ST_ROLE_EXISTS);
    EXPECT_INT(op(&r, AUTH_ROLE_DELETE, "", "root"), ST_AUTH_MANAGEMENT);
    EXPECT_INT(op(&r, AUTH_ROLE_DELETE, "", "x"), ST_ROLE_NOT_FOUND);
    EXPECT_INT(grant(&r, "x", AUTH_READ, "k", ""), ST_ROLE_NOT_FOUND);
    EXPECT_INT(grant(&r, "app", AUTH_READ, "k", "a"), ST_AUTH_MANAGEMENT);
    EXPECT_INT(op(&r, AUTH_ROLE_REVOKE, "", "app"), ST_PERMISSION_NOT_GRANTED);
    /* A request without effect does not advance the auth revision. */
    EXPECT_INT(op(&r, AUTH_ENABLE, "", ""), ST_OK);
    EXPECT_INT(op(&r, AUTH_USER_GRANT, "alice", "app"), ST_OK);
    EXPECT_INT(revision(&r), before);
    EXPECT_INT(op(&r, AUTH_DISABLE, "", ""), ST_OK);
    EXPECT_INT(revision(&r), before + 1);
    EXPECT_INT(op(&r, AUTH_USER_DELETE, "root", ""), ST_OK);
    EXPECT_INT(store_revision(r.store), 1); /* no key has changed */
    rig_end(&r);
}

/* Danger: a script that keeps adding the same users fills the memory of all
 * members. */
TEST(auth, what_is_refused_or_changes_nothing_takes_no_memory)
{
    struct rig r;
    begin(&r);
    const uint64_t before = r.store->auth->arena.size_bytes;
    for (int i = 0; i < 1000; i++) {
        EXPECT_INT(op(&r, AUTH_USER_ADD, "alice", ""), ST_USER_EXISTS);
        EXPECT_INT(op(&r, AUTH_USER_GRANT, "alice", "app"), ST_OK);
    }
    EXPECT_INT(r.store->auth->arena.size_bytes, before);
    rig_end(&r);
}

TEST(auth, ranges_that_touch_are_one)
{
    struct rig r;
    begin(&r);
    EXPECT_INT(may(&r, "alice", AUTH_READ, "b", ""), ST_DENIED);
    EXPECT_INT(grant(&r, "app", AUTH_READ, "b", "d"), ST_OK);
    EXPECT_INT(grant(&r, "app", AUTH_READWRITE, "d", "f"), ST_OK);
    EXPECT_INT(grant(&r, "app", AUTH_WRITE, "c", ""), ST_OK);
    EXPECT_INT(may(&r, "alice", AUTH_READ, "b", "f"), ST_OK);
    EXPECT_INT(may(&r, "alice", AUTH_READ, "b", "f1"), ST_DENIED);
    EXPECT_INT(may(&r, "alice", AUTH_READ, "a", "c"), ST_DENIED);
    EXPECT_INT(may(&r, "alice", AUTH_READ, "f", ""), ST_DENIED);
    EXPECT_INT(may(&r, "alice", AUTH_READ, "b", ">"), ST_DENIED);
    EXPECT_INT(may(&r, "alice", AUTH_WRITE, "c", ""), ST_OK);
    EXPECT_INT(may(&r, "alice", AUTH_WRITE, "c1", ""), ST_DENIED);
    EXPECT_INT(may(&r, "alice", AUTH_READWRITE, "d", "f"), ST_OK);
    EXPECT_INT(may(&r, "alice", AUTH_READWRITE, "c", "f"), ST_DENIED);
    /* Granting the same range again replaces its permission. */
    EXPECT_INT(grant(&r, "app", AUTH_WRITE, "b", "d"), ST_OK);
    EXPECT_INT(may(&r, "alice", AUTH_READ, "b", ""), ST_DENIED);
    EXPECT_INT(may(&r, "alice", AUTH_WRITE, "b", "f"), ST_OK);
    /* A second role adds its permissions, including an open-ended range. */
    EXPECT_INT(op(&r, AUTH_ROLE_ADD, "", "rest"), ST_OK);
    EXPECT_INT(grant(&r, "rest", AUTH_READ, "f", ">"), ST_OK);
    EXPECT_INT(op(&r, AUTH_USER_GRANT, "alice", "rest"), ST_OK);
    EXPECT_INT(may(&r, "alice", AUTH_READ, "d", ">"), ST_OK);
    EXPECT_INT(op(&r, AUTH_ROLE_DELETE, "", "rest"), ST_OK);
    EXPECT_INT(may(&r, "alice", AUTH_READ, "d", ">"), ST_DENIED);
    EXPECT_INT(may(&r, "root", AUTH_READWRITE, "a", ">"), ST_OK);
    EXPECT_INT(may(&r, "bob", AUTH_READ, "b", ""), ST_DENIED);
    rig_end(&r);
}

static enum status txn(struct rig *r, const struct kv_caller *caller,
                       const struct kv_txn_spec *spec)
{
    struct buf command = {0};
    store_encode_caller(caller, &command);
    store_encode_txn(&stamp, spec, &command);
    const enum status st = apply(r, &command);
    buf_fini(&command);
    return st;
}

/* Danger: a transaction proposed before a role was revoked, or before
 * authentication was enabled, takes effect afterwards. */
TEST(auth, what_was_allowed_is_checked_again_when_it_is_applied)
{
    struct rig r;
    const struct kv_op put = {.type = KV_OP_PUT, .put.key = bytes_of("k")};
    const struct kv_txn_spec spec = {.success = &put, .success_count = 1};
    begin(&r);
    struct kv_caller alice = caller_of(&r, "alice");
    const struct kv_caller nobody = {BYTES_NONE, 0};
    EXPECT_INT(txn(&r, &alice, &spec), ST_DENIED);
    EXPECT_INT(txn(&r, &nobody, &spec), ST_USER_EMPTY);
    EXPECT_INT(txn(&r, &nobody, &(struct kv_txn_spec){.success = NULL}), ST_OK);
    EXPECT_INT(rig_op(&r, &put), ST_AUTH_OLD_REVISION); /* without a caller */
    EXPECT_INT(grant(&r, "app", AUTH_WRITE, "k", ""), ST_OK);
    EXPECT_INT(txn(&r, &alice, &spec), ST_AUTH_OLD_REVISION);
    EXPECT_INT(store_revision(r.store), 1);
    alice = caller_of(&r, "alice");
    EXPECT_INT(txn(&r, &alice, &spec), ST_OK);
    EXPECT_INT(txn(&r, NULL, &spec), ST_OK);
    EXPECT_INT(store_revision(r.store), 3);
    rig_end(&r);
}

/* Danger: a user who may write one key deletes other users' keys by revoking
 * their lease. */
TEST(auth, a_lease_is_given_and_revoked_by_who_may_write_all_its_keys)
{
    struct rig r;
    struct kv_op put = {.type = KV_OP_PUT,
                        .put = {.key = bytes_of("theirs"), .lease = 9}};
    const struct kv_txn_spec spec = {.success = &put, .success_count = 1};
    const struct kv_op inner = {.type = KV_OP_TXN, .txn = &spec};
    const struct kv_txn_spec nested = {.failure = &inner, .failure_count = 1};
    rig_begin(&r);
    EXPECT_INT(rig_grant(&r, 9, 60), ST_OK);
    rig_end(&r);
    begin(&r);
    EXPECT_INT(op(&r, AUTH_DISABLE, "", ""), ST_OK);
    EXPECT_INT(rig_grant(&r, 9, 60), ST_OK);
    EXPECT_INT(op(&r, AUTH_ENABLE, "", ""), ST_OK);
    EXPECT_INT(grant(&r, "app", AUTH_READWRITE, "mine", ""), ST_OK);
    const struct kv_caller alice = caller_of(&r, "alice");
    EXPECT_INT(store_allows_lease(r.store, &alice, AUTH_WRITE, 9), ST_OK);
    EXPECT_INT(txn(&r, NULL, &spec), ST_OK);
    EXPECT_INT(store_allows_lease(r.store, &alice, AUTH_WRITE, 9), ST_DENIED);
    EXPECT_INT(store_allows_lease(r.store, &alice, AUTH_READ, 9), ST_DENIED);
    put.put.key = bytes_of("mine");
    EXPECT_INT(txn(&r, &alice, &spec), ST_DENIED);
    EXPECT_INT(txn(&r, &alice, &nested), ST_DENIED);
    put.put.lease = 0;
    EXPECT_INT(txn(&r, &alice, &nested), ST_OK);
    rig_end(&r);
}

/* The check skips permitted ranges, and must not skip a key next to one. */
TEST(auth, one_forbidden_key_among_permitted_ranges_denies_a_lease)
{
    static const char *const permitted[] = {"b", "c", "czz", "f", "x", "zz"};
    static const char *const forbidden[] = {"a", "d", "e", "f\1", "r", "wz"};
    struct rig r;
    struct kv_op put = {.type = KV_OP_PUT, .put.lease = 9};
    const struct kv_txn_spec spec = {.success = &put, .success_count = 1};
    begin(&r);
    EXPECT_INT(op(&r, AUTH_DISABLE, "", ""), ST_OK);
    EXPECT_INT(rig_grant(&r, 9, 60), ST_OK);
    EXPECT_INT(rig_grant(&r, 10, 60), ST_OK);
    EXPECT_INT(op(&r, AUTH_ENABLE, "", ""), ST_OK);
    EXPECT_INT(grant(&r, "app", AUTH_READWRITE, "b", "d"), ST_OK);
    EXPECT_INT(grant(&r, "app", AUTH_READWRITE, "f", ""), ST_OK);
    EXPECT_INT(grant(&r, "app", AUTH_READ, "r", ""), ST_OK);
    EXPECT_INT(grant(&r, "app", AUTH_READWRITE, "x", ">"), ST_OK);
    const struct kv_caller alice = caller_of(&r, "alice");
    for (size_t i = 0; i < count_of(permitted); i++) {
        put.put.key = bytes_of(permitted[i]);
        EXPECT_INT(txn(&r, &alice, &spec), ST_OK);
    }
    for (size_t i = 0; i < 2 * count_of(forbidden); i++) {
        const char *key = forbidden[i / 2];
        put.put = (struct kv_put){.key = bytes_of(key), .lease = 9};
        EXPECT_INT(txn(&r, NULL, &spec), ST_OK);
        if (i % 2 == 1) {
            rig_flush(&r);
        }
        EXPECT_INT(store_allows_lease(r.store, &alice, AUTH_WRITE, 9),
                   ST_DENIED);
        EXPECT_INT(store_allows_lease(r.store, &alice, AUTH_READ, 9),
                   *key == 'r' ? ST_OK : ST_DENIED);
        put.put.lease = 10;
        EXPECT_INT(txn(&r, NULL, &spec), ST_OK);
        EXPECT_INT(store_allows_lease(r.store, &alice, AUTH_WRITE, 9), ST_OK);
    }
    rig_end(&r);
}

/* Danger: a restart, a flush or a snapshot loses users or roles, or members
 * with different users have the same hash. */
TEST(auth, users_are_kept_and_hashed)
{
    struct rig r;
    uint32_t with_permission, without, again;
    begin(&r);
    EXPECT_INT(store_hash(r.store, &without, &r.fault), ST_OK);
    EXPECT_INT(grant(&r, "app", AUTH_READ, "b", "d"), ST_OK);
    EXPECT_INT(store_hash(r.store, &with_permission, &r.fault), ST_OK);
    EXPECT(with_permission != without);
    for (int flushed = 0; flushed < 2; flushed++) {
        rig_restart(&r);
        EXPECT(store_auth_enabled(r.store));
        EXPECT_INT(may(&r, "alice", AUTH_READ, "b", "d"), ST_OK);
        EXPECT_INT(may(&r, "alice", AUTH_READ, "b", "e"), ST_DENIED);
        EXPECT_INT(store_hash(r.store, &again, &r.fault), ST_OK);
        EXPECT_INT(again, with_permission);
        rig_flush(&r);
    }
    rig_end(&r);
}

static enum status login(struct rig *r, const char *user, uint64_t checked)
{
    struct buf command = {0};
    const struct auth_spec spec = {
        .op = AUTH_LOGIN, .user = bytes_of(user), .token = bytes_of("digest")};
    store_encode_caller(&(struct kv_caller){0}, &command);
    store_encode_auth(&stamp, &spec, checked, &command);
    const enum status st = apply(r, &command);
    EXPECT_INT(r->outcome.login_token.size, st == ST_OK ? 6 : 0);
    buf_fini(&command);
    return st;
}

/* Danger: a login stays valid after its password was changed or its user
 * deleted. */
TEST(auth, a_login_counts_as_long_as_its_password)
{
    struct rig r;
    struct auth_facts first, facts;
    begin(&r);
    store_auth_facts(r.store, bytes_of("alice"), &first);
    EXPECT_INT(login(&r, "alice", first.revision), ST_OK);
    EXPECT_INT(login(&r, "alice", first.revision - 1), ST_AUTH_OLD_REVISION);
    EXPECT_INT(login(&r, "bob", first.revision), ST_AUTH_FAILED);
    EXPECT_INT(grant(&r, "app", AUTH_READ, "b", "d"), ST_OK);
    store_auth_facts(r.store, bytes_of("alice"), &facts);
    EXPECT_INT(facts.since, first.since);
    EXPECT_INT(op(&r, AUTH_USER_PASSWORD, "alice", ""), ST_OK);
    store_auth_facts(r.store, bytes_of("alice"), &facts);
    EXPECT(facts.since > first.since);
    first = facts;
    EXPECT_INT(op(&r, AUTH_USER_DELETE, "alice", ""), ST_OK);
    store_auth_facts(r.store, bytes_of("alice"), &facts);
    EXPECT(!facts.is_known);
    EXPECT_INT(op(&r, AUTH_USER_ADD, "alice", ""), ST_OK);
    store_auth_facts(r.store, bytes_of("alice"), &facts);
    EXPECT(facts.since > first.since);
    first = facts;
    EXPECT_INT(op(&r, AUTH_DISABLE, "", ""), ST_OK);
    EXPECT_INT(login(&r, "alice", revision(&r)), ST_AUTH_NOT_ENABLED);
    EXPECT_INT(op(&r, AUTH_ENABLE, "", ""), ST_OK);
    store_auth_facts(r.store, bytes_of("alice"), &facts);
    EXPECT(facts.since > first.since);
    rig_end(&r);
}

/* Users may read their own record and their own roles, and nothing else. */
TEST(auth, who_is_told_of_users_and_roles)
{
    struct rig r;
    struct auth_result result;
    begin(&r);
    const struct kv_caller alice = caller_of(&r, "alice");
    const struct kv_caller bob = caller_of(&r, "bob");
    const struct kv_caller root = caller_of(&r, "root");
    for (int i = AUTH_ENABLE; i < AUTH_OPS_COUNT; i++) {
        const bool own = i == AUTH_USER_GET || i == AUTH_ROLE_GET;
        const struct auth_spec spec = {.op = (enum auth_op)i,
                                       .user = bytes_of("alice"),
                                       .role = bytes_of("app")};
        const enum status refused = i == AUTH_LOGIN ? ST_OK : ST_DENIED;
        EXPECT_INT(store_allows_auth(r.store, &root, &spec), ST_OK);
        EXPECT_INT(store_allows_auth(r.store, &alice, &spec),
                   own ? ST_OK : refused);
        EXPECT_INT(store_allows_auth(r.store, &bob, &spec),
                   i == AUTH_LOGIN ? ST_OK : ST_USER_NOT_FOUND);
    }
    const struct auth_spec ask = {.op = AUTH_ROLE_GET,
                                  .role = bytes_of("root")};
    EXPECT_INT(store_auth_ask(r.store, &ask, &alice, r.results, &result),
               ST_DENIED);
    EXPECT_INT(
        store_auth_ask(r.store, &ask, &root, r.results, &result),
        ST_ROLE_NOT_FOUND); /* a user may have a role that does not exist */
    rig_end(&r);
}

/* Danger: a corrupt or malicious record is read in part. */
TEST(auth, a_record_is_read_whole_or_not_at_all)
{
    struct rig r;
    begin(&r);
    EXPECT_INT(grant(&r, "app", AUTH_READ, "b", "d"), ST_OK);
    struct buf record = {0};
    buf_append(&record, store_record(r.store, "auth"));
    for (size_t size = 1; size < record.size; size++) {
        EXPECT(!store_auth_is_valid((struct bytes){record.data, size}));
    }
    EXPECT(store_auth_is_valid(buf_bytes(&record)));
    buf_append_byte(&record, 0);
    EXPECT(!store_auth_is_valid(buf_bytes(&record)));
    buf_fini(&record);
    rig_end(&r);
}

static enum status add_in_format(struct rig *r, uint8_t format, int number)
{
    static const uint8_t secret[(size_t)1 << 19];
    char name[16];
    scoped_buf command = {0};
    (void)snprintf(name, sizeof name, "u%d", number);
    store_encode_auth(&(struct store_stamp){.format = format},
                      &(struct auth_spec){.op = AUTH_USER_ADD,
                                          .user = bytes_of(name),
                                          .secret = {secret, sizeof secret}},
                      0, &command);
    return apply(r, &command);
}

/* Danger: a replay accepts a user that 0.10.0 refused. */
TEST(auth, an_entry_has_the_size_limit_of_its_own_format)
{
    struct rig r;
    rig_begin(&r);
    EXPECT_INT(add_in_format(&r, 7, 1), ST_OK);
    EXPECT_INT(add_in_format(&r, 7, 2), ST_TOO_LARGE);
    EXPECT_INT(add_in_format(&r, 8, 2), ST_OK);
    EXPECT_INT(add_in_format(&r, 7, 3), ST_TOO_LARGE);
    for (int i = 3; i < 16; i++) {
        EXPECT_INT(add_in_format(&r, 8, i), ST_OK);
    }
    EXPECT_INT(add_in_format(&r, 8, 16), ST_TOO_LARGE);
    rig_end(&r);
}

static void note_name(void *names, const struct auth_user *user)
{
    buf_append(names, user->name);
}

static void expect_same_users(struct rig *r, const struct auth_state *wanted)
{
    const struct auth_state *got = store_users(r->store);
    scoped_buf found = {0}, named = {0};
    auth_index_find(got, (struct bytes){(const uint8_t *)"name=a", 7},
                    note_name, &found);
    for (size_t i = 0; i < wanted->users_count; i++) {
        const struct auth_user *u = &wanted->users[i];
        if (bytes_starts_with(u->secret,
                              (struct bytes){(const uint8_t *)"name=a", 7})) {
            buf_append(&named, u->name);
        }
        bool may_read = false;
        for (size_t j = 0; j < wanted->roles_count; j++) {
            may_read |= auth_has_role(u, wanted->roles[j].name) &&
                        wanted->roles[j].permissions_count > 0;
        }
        const struct kv_caller caller = {u->name, got->revision};
        EXPECT_INT(store_allows(r->store, &caller, AUTH_READ,
                                &(struct kv_keys){.key = bytes_of("k")}),
                   may_read || auth_is_root(u) ? ST_OK : ST_DENIED);
    }
    EXPECT_TEXT(buf_text(&found), buf_text(&named));
}

/* Danger: the size, the index or a user's cached rights miss a change, so that
 * members differ by when they last decoded the record. */
TEST(auth, changes_in_place_agree_with_the_encoded_record)
{
    static const enum auth_op ops[] = {
        AUTH_USER_ADD,    AUTH_USER_DELETE, AUTH_USER_PASSWORD, AUTH_USER_GRANT,
        AUTH_USER_GRANT,  AUTH_USER_REVOKE, AUTH_ROLE_ADD,      AUTH_ROLE_ADD,
        AUTH_ROLE_DELETE, AUTH_ROLE_GRANT,  AUTH_ROLE_REVOKE};
    static const char secrets[][2000] = {"name=a", "name=ab", "name=a\0name=a",
                                         ""};
    struct prng prng;
    struct rig r;
    prng_init(&prng, 1);
    begin(&r);
    for (int i = 0; i < 4000; i++) {
        char user[32], role[8];
        (void)snprintf(user, sizeof user, AUTH_MACHINE_PREFIX "%d",
                       (int)prng_below(&prng, 6));
        (void)snprintf(role, sizeof role, "r%d", (int)prng_below(&prng, 3));
        const char *secret = secrets[prng_below(&prng, count_of(secrets))];
        (void)change(&r, NULL,
                     (struct auth_spec){
                         .op = ops[prng_below(&prng, count_of(ops))],
                         .user = bytes_of(user),
                         .role = bytes_of(role),
                         .secret = {(const uint8_t *)secret, sizeof secrets[0]},
                         .permission = {AUTH_READ, {.key = bytes_of("k")}}});
        struct auth_state decoded;
        const struct bytes record = store_record(r.store, "auth");
        EXPECT_INT(store_users(r.store)->size_bytes, record.size);
        EXPECT(auth_state_read(record, &decoded));
        expect_same_users(&r, &decoded);
        arena_fini(&decoded.arena);
    }
    EXPECT(store_users(r.store)->arena.asked_bytes < 400 << 10);
    rig_end(&r);
}

/* `compared`: a key or a range; an empty key: nothing. */
static enum status alice_may_compare(struct rig *r, struct kv_keys compared,
                                     struct kv_op op)
{
    const struct kv_caller alice = caller_of(r, "alice");
    const struct kv_compare unchanged = {.keys = compared,
                                         .target = KV_COMPARE_MOD};
    return store_allows_txn(
        r->store, &alice,
        &(struct kv_txn_spec){.compares = &unchanged,
                              .compares_count = compared.key.size > 0,
                              .success = &op,
                              .success_count = 1});
}

static enum status alice_may(struct rig *r, struct kv_op op)
{
    return alice_may_compare(r, (struct kv_keys){.key = BYTES_NONE}, op);
}

static void apply_as(struct rig *r, const char *user, struct kv_op op)
{
    const struct kv_caller caller = caller_of(r, user);
    const struct store_stamp at = {.ticket = 1, .member = 7, .format = 3};
    struct kv_author author = {.size = 0};
    struct buf command = {0};
    kv_author_add(&author, KV_AUTHOR_MEMBER, bytes_of("n1"));
    kv_author_add(&author, KV_AUTHOR_USER, caller.user);
    store_encode_caller(&caller, &command);
    store_encode_txn(&at,
                     &(struct kv_txn_spec){.success = &op, .success_count = 1},
                     &command);
    store_encode_author(&at, kv_author_bytes(&author), &command);
    EXPECT_INT(apply(r, &command), ST_OK);
    buf_fini(&command);
}

/* With the author of a write that the member's mount or a client made. */
static void apply_without_user(struct rig *r, enum kv_author_tag tag,
                               struct kv_op op)
{
    const struct store_stamp at = {.format = STORE_FORMAT_MAX};
    struct kv_author author = {.size = 0};
    struct buf command = {0};
    kv_author_add(&author, KV_AUTHOR_MEMBER, bytes_of("n1"));
    kv_author_add(&author, tag, bytes_of("1"));
    store_encode_txn(&at,
                     &(struct kv_txn_spec){.success = &op, .success_count = 1},
                     &command);
    store_encode_author(&at, kv_author_bytes(&author), &command);
    EXPECT_INT(apply(r, &command), ST_OK);
    buf_fini(&command);
}

static struct bytes lock_key(struct rig *r, struct arena *a, const char *name,
                             int64_t lease)
{
    struct kv_item file;
    char text[40];
    EXPECT(store_peek(r->store, bytes_of(name), &file));
    (void)snprintf(text, sizeof text, "%016" PRIx64 "/%016" PRIx64, file.ino,
                   (uint64_t)lease);
    struct buf key = {0};
    buf_append(&key, KV_LOCKS_PREFIX);
    buf_append(&key, bytes_of(text));
    const struct bytes copy = arena_copy(a, buf_bytes(&key));
    buf_fini(&key);
    return copy;
}

static struct kv_op lock_put(struct bytes key, const char *record,
                             int64_t lease)
{
    return (struct kv_op){
        .type = KV_OP_PUT,
        .put = {.key = key, .value = bytes_of(record), .lease = lease}};
}

static struct kv_op lock_delete(struct kv_keys keys)
{
    return (struct kv_op){.type = KV_OP_DELETE_RANGE,
                          .delete_range.keys = keys};
}

TEST(auth, a_client_keeps_a_lock_that_it_took_before_auth_was_enabled)
{
    struct arena a = {0};
    struct rig r;
    begin(&r);
    EXPECT_INT(grant(&r, "app", AUTH_READ, "/app/", "+"), ST_OK);
    EXPECT_INT(op(&r, AUTH_DISABLE, "", ""), ST_OK);
    apply_without_user(&r, KV_AUTHOR_UID, lock_put(bytes_of("/app/f"), "", 0));
    for (int64_t lease = 1; lease <= 2; lease++) {
        EXPECT_INT(rig_grant(&r, lease, 10), ST_OK);
        apply_without_user(
            &r, lease == 1 ? KV_AUTHOR_ADDRESS : KV_AUTHOR_UID,
            lock_put(lock_key(&r, &a, "/app/f", lease), "name /app/f", lease));
    }
    EXPECT_INT(op(&r, AUTH_ENABLE, "", ""), ST_OK);
    const struct kv_caller alice = caller_of(&r, "alice");
    EXPECT_INT(store_allows_lease(r.store, &alice, AUTH_WRITE, 1), ST_OK);
    EXPECT_INT(store_allows_lease(r.store, &alice, AUTH_WRITE, 2), ST_DENIED);
    arena_fini(&a);
    rig_end(&r);
}

TEST(auth, a_user_changes_only_the_lock_records_of_readable_files)
{
    static const char *const files[] = {"/app/f", "/secret", "/unlocked"};
    struct arena a = {0};
    struct rig r;
    begin(&r);
    EXPECT_INT(grant(&r, "app", AUTH_READ, "/app/", "+"), ST_OK);
    EXPECT_INT(op(&r, AUTH_DISABLE, "", ""), ST_OK);
    for (size_t i = 0; i < count_of(files); i++) { /* revisions 2 to 4 */
        const struct kv_op put = lock_put(bytes_of(files[i]), "", 0);
        EXPECT_INT(rig_op(&r, &put), ST_OK);
        EXPECT_INT(rig_grant(&r, (int64_t)i + 1, 10), ST_OK);
    }
    EXPECT_INT(rig_grant(&r, 4, 10), ST_OK);
    EXPECT_INT(op(&r, AUTH_ENABLE, "", ""), ST_OK);
    const struct bytes own = lock_key(&r, &a, "/app/f", 1),
                       other = lock_key(&r, &a, "/secret", 2),
                       beside = lock_key(&r, &a, "/app/f", 3),
                       late = lock_key(&r, &a, "/app/f", 4);
    const struct kv_op take = lock_put(own, "all\nname /app/f", 1);
    EXPECT_INT(alice_may(&r, take), ST_DENIED); /* as a 0.2.0 member decides */

    apply_as(&r, "root", lock_put(other, "all\nname /secret", 2));
    apply_as(&r, "root", lock_put(beside, "name /app/f", 3));
    apply_as(&r, "alice", take);
    const struct kv_op denied[] = {
        lock_put(own, "name /secret", 1),
        lock_put(own, "no name /app/f", 1),
        lock_put(own, "name /app/f", 0),
        lock_put(own, "name /app/f", 2),
        lock_put(other, "name /app/f", 2),
        lock_put(lock_key(&r, &a, "/secret", 1), "name /app/f", 1),
        lock_put(lock_key(&r, &a, "/unlocked", 1), "name /app/f", 1),
        lock_put(lock_key(&r, &a, "/unlocked", 1), "name /app/none", 1),
        lock_put(lock_key(&r, &a, "/unlocked", 1),
                 "seen 0000000000000004\nname /app/f", 1),
        lock_put(bytes_of("/app/f"), "name /app/f", 1),
        lock_delete((struct kv_keys){.key = other}),
        /* The refusal is the same whether a file is locked or not. */
        lock_delete((struct kv_keys){.key = lock_key(&r, &a, "/unlocked", 2)}),
        lock_delete(KV_LOCKS),
        {.type = KV_OP_RANGE, .range.keys = KV_LOCKS}};
    for (size_t i = 0; i < count_of(denied); i++) {
        EXPECT_INT(alice_may(&r, denied[i]), ST_DENIED);
    }
    uint8_t end[KV_LOCK_FILE_SIZE];
    EXPECT_INT(alice_may_compare(&r, kv_lock_file_keys(own, end), take), ST_OK);
    EXPECT_INT(alice_may_compare(&r, kv_lock_file_keys(other, end), take),
               ST_DENIED);
    EXPECT_INT(alice_may_compare(&r, (struct kv_keys){.key = other}, take),
               ST_DENIED);
    EXPECT_INT(alice_may_compare(&r, KV_LOCKS, take), ST_DENIED);

    /* Another user's lock on a readable file is out of reach too. */
    EXPECT_INT(alice_may(&r, lock_delete((struct kv_keys){.key = beside})),
               ST_DENIED);
    EXPECT_INT(alice_may(&r, lock_put(beside, "name /app/f", 3)), ST_DENIED);

    /* The records keep the old name of a file that is moved out of reach. */
    apply_as(&r, "root",
             (struct kv_op){.type = KV_OP_MOVE,
                            .move = {bytes_of("/app/f"), bytes_of("/moved")}});
    rig_flush(&r);
    EXPECT_INT(alice_may(&r, take), ST_OK);
    EXPECT_INT(alice_may(&r, lock_delete((struct kv_keys){.key = own})), ST_OK);
    EXPECT_INT(alice_may(&r, lock_delete((struct kv_keys){.key = beside})),
               ST_DENIED);
    EXPECT_INT(alice_may(&r, lock_put(late, "name /app/f", 4)), ST_DENIED);
    EXPECT_INT(
        alice_may(&r, lock_put(late, "seen 0000000000000002\nname /app/f", 4)),
        ST_OK);
    const struct kv_caller alice = caller_of(&r, "alice");
    EXPECT_INT(store_allows_lease(r.store, &alice, AUTH_WRITE, 1), ST_OK);
    EXPECT_INT(store_allows_lease(r.store, &alice, AUTH_WRITE, 2), ST_DENIED);
    EXPECT_INT(store_allows_lease(r.store, &alice, AUTH_WRITE, 3), ST_DENIED);
    arena_fini(&a);
    rig_end(&r);
}
