/* What one user's transactions may do to another's directories, locks and
 * leases, and that logs of format 3 replay by their own rules. */

#include "rig.h"

#include <inttypes.h>
#include <stdio.h>

#include "lib/base/codec.h"
#include "lib/base/must.h"
#include "lib/base/prng.h"
#include "lib/base/text.h"
#include "lib/kv/author.h"
#include "lib/kv/locks.h"
#include "lib/kv/prefix.h"
#include "store/auth.h"

#define STEM   "cluster.example.org/ns/payments-production/sa/settlement-worker-"
#define NUMBER (KV_CHOSEN_NUMBER_MIN + 12345)
#define OPS(...)                                                               \
    (&(struct kv_txn_spec){.success = (struct kv_op[]){__VA_ARGS__},           \
                           .success_count =                                    \
                               count_of(((struct kv_op[]){__VA_ARGS__}))})

static struct arena memory;

static struct kv_caller caller_of(const struct rig *r, const char *user)
{
    struct auth_facts facts;
    store_auth_facts(r->store, bytes_of(user), &facts);
    return (struct kv_caller){bytes_of(user), facts.revision};
}

/* user NULL: the member itself. */
static struct buf command_by(const struct rig *r, const char *user)
{
    struct buf command = {0};
    const struct kv_caller caller = caller_of(r, user != NULL ? user : "");
    store_encode_caller(user != NULL ? &caller : NULL, &command);
    return command;
}

static enum status apply(struct rig *r, struct buf command)
{
    write_sized(&r->log, buf_bytes(&command));
    for (bool done = false; !done;) {
        EXPECT_INT(store_apply_step(r->store, r->index, 1, buf_bytes(&command),
                                    &done, &r->outcome, &r->fault),
                   ST_OK);
    }
    r->index++;
    buf_fini(&command);
    return r->outcome.status;
}

static enum status txn(struct rig *r, const char *user,
                       const struct kv_txn_spec *spec)
{
    const struct store_stamp stamp = {.format = r->format,
                                      .time_ns = r->time_ns += 1000};
    struct buf command = command_by(r, user);
    struct kv_author author = {.size = 0};
    kv_author_add(&author, KV_AUTHOR_MEMBER, bytes_of("n1"));
    kv_author_add(&author, KV_AUTHOR_USER, bytes_of(user != NULL ? user : ""));
    store_encode_txn(&stamp, spec, &command);
    store_encode_author(&stamp, kv_author_bytes(&author), &command);
    return apply(r, command);
}

enum use { FOR_KEYS, FOR_LOCKS };

static void grant(struct rig *r, const char *user, int64_t id, int64_t ttl_s,
                  enum use use)
{
    const struct store_stamp stamp = {.format = r->format};
    struct buf command = command_by(r, user);
    store_encode_lease_grant(&stamp, id, ttl_s, &command);
    if (use == FOR_LOCKS) {
        store_encode_for_locks(&stamp, &command);
    }
    EXPECT_INT(apply(r, command), ST_OK);
}

static enum status revoke_as(struct rig *r, const char *user, int64_t id)
{
    struct buf command = command_by(r, user);
    store_encode_lease_revoke(&(struct store_stamp){.format = r->format}, id, 0,
                              &command);
    return apply(r, command);
}

static void change(struct rig *r, struct auth_spec spec)
{
    struct buf command = command_by(r, NULL);
    spec.secret = bytes_of("$2b$hash");
    store_encode_auth(&(struct store_stamp){.format = r->format}, &spec, 0,
                      &command);
    EXPECT_INT(apply(r, command), ST_OK);
}

/* Each user has a role of its own name. */
static void permit(struct rig *r, const char *user, enum auth_access access,
                   const char *prefix)
{
    const struct kv_keys keys = {bytes_of(prefix),
                                 prefix_end(&memory, bytes_of(prefix))};
    change(r, (struct auth_spec){.op = AUTH_ROLE_GRANT,
                                 .role = bytes_of(user),
                                 .permission = {access, keys}});
}

static void add_user(struct rig *r, const char *user, enum auth_access access,
                     const char *prefix)
{
    static const enum auth_op ops[] = {AUTH_USER_ADD, AUTH_ROLE_ADD,
                                       AUTH_USER_GRANT};
    for (size_t i = 0; i < count_of(ops); i++) {
        change(r, (struct auth_spec){.op = ops[i],
                                     .user = bytes_of(user),
                                     .role = bytes_of(user)});
    }
    permit(r, user, access, prefix);
}

static void begin(struct rig *r, uint8_t format)
{
    rig_begin(r);
    r->format = format;
    add_user(r, "root", AUTH_READWRITE, "/");
    add_user(r, "writer", AUTH_READWRITE, "/t/a/");
    add_user(r, "reader", AUTH_READ, "/t/");
    add_user(r, STEM "a", AUTH_READ, "/t/");
    add_user(r, STEM "b", AUTH_READ, "/t/");
    change(r, (struct auth_spec){.op = AUTH_ENABLE});
}

static void end(struct rig *r)
{
    const uint32_t hash = rig_hash(r);
    rig_restart(r);
    EXPECT_INT(rig_hash(r), hash);
    rig_end(r);
    arena_fini(&memory);
}

static struct kv_op put(const char *key, int64_t lease)
{
    return (struct kv_op){.type = KV_OP_PUT,
                          .put = {.key = bytes_of(key), .lease = lease}};
}

static struct kv_op del(const char *key)
{
    return (struct kv_op){.type = KV_OP_DELETE_RANGE,
                          .delete_range.keys.key = bytes_of(key)};
}

static struct kv_op move(const char *from, const char *to, const char *along)
{
    return (struct kv_op){.type = KV_OP_MOVE,
                          .move = {bytes_of(from), bytes_of(to),
                                   .along = (uint32_t)strlen(along)}};
}

static struct kv_op exchange(const char *from, const char *to,
                             const char *along)
{
    struct kv_op op = move(from, to, along);
    op.move.exchange = true;
    return op;
}

/* A put whose attributes are an inode number and the mode 0100. */
static struct kv_op put_number(const char *key, uint64_t number)
{
    struct buf field = {0}, attrs = {0};
    write_varint(&field, number);
    buf_append(&attrs, bytes_of("\1\1"));
    write_sized(&attrs, buf_bytes(&field));
    buf_append(&attrs, bytes_of("\2\1\100"));
    struct kv_op op = put(key, 0);
    op.put.set_attrs = true;
    op.put.attrs = arena_copy(&memory, buf_bytes(&attrs));
    buf_fini(&field);
    buf_fini(&attrs);
    return op;
}

static uint64_t number_of(struct rig *r, const char *key)
{
    struct kv_item item;
    EXPECT(store_peek(r->store, bytes_of(key), &item));
    return kv_lock_file_number(item.ino, item.attrs);
}

static struct kv_op lock(uint64_t file, int64_t lease, const char *record)
{
    struct buf key = {0};
    buf_append(&key, KV_LOCKS_PREFIX);
    buf_printf(&key, "%016" PRIx64 "/%016" PRIx64, file, (uint64_t)lease);
    struct kv_op op = put("", lease);
    op.put.key = arena_copy(&memory, buf_bytes(&key));
    op.put.value = bytes_of(record);
    buf_fini(&key);
    return op;
}

/* --- moves --- */

static void put_tree(struct rig *r)
{
    EXPECT_INT(txn(r, NULL,
                   OPS(put("/t/a/f", 0), put("/t/a/x/f", 0), put("/t/a/x/g", 0),
                       put("/t/a/y/f", 0), put("/t/b/f", 0), put("/u/a/f", 0))),
               ST_OK);
}

TEST(guards, along_exchanges_two_whole_directories_or_nothing)
{
    struct rig r;
    begin(&r, STORE_GUARDS_FORMAT);
    put_tree(&r);
    const struct kv_op both = exchange("/t/a/x/f", "/t/a/y/f", "/f");
    const struct kv_txn_spec *const invalid[] = {
        OPS(exchange("/t/a/f", "/t/a/x/f", "/f")),
        OPS(move("/t/a/x/g", "/t/a/x/z/g", "/g")),
        OPS(move("/t/a/x/g", "/t/a/y/h", "/g")),
        OPS(move("/t/a/x/g", "/t/a/y/g", "g")),
        OPS(move("/t/a/x/g", "/t/a/y/g", "longer than both keys")),
        OPS(both),
        OPS(both, move("/t/a/x/g", "/t/a/z/g", "/g")),
        OPS(both, move("/t/a/x/none", "/t/a/y/none", "/none")),
        OPS(move("/t/a/x/f", "/t/a/y/f", "/f"),
            move("/t/a/x/g", "/t/a/y/g", "/g")),
        OPS({.type = KV_OP_TXN, .txn = OPS(both)})};
    const int64_t revision = store_revision(r.store);
    for (size_t i = 0; i < count_of(invalid); i++) {
        EXPECT_INT(txn(&r, "root", invalid[i]), ST_INVALID);
        EXPECT_INT(txn(&r, "writer", invalid[i]), ST_INVALID);
    }
    EXPECT_INT(store_revision(r.store), revision);
    EXPECT_INT(txn(&r, "writer", OPS(both, move("/t/a/x/g", "/t/a/y/g", "/g"))),
               ST_OK);
    end(&r);
}

TEST(guards, along_needs_the_rights_to_both_directories)
{
    for (uint8_t format = 3; format <= STORE_GUARDS_FORMAT; format++) {
        struct rig r;
        begin(&r, format);
        put_tree(&r);
        permit(&r, "writer", AUTH_READWRITE, "/u/a/");
        const struct kv_txn_spec *above =
            OPS(exchange("/t/a/f", "/u/a/f", "/a/f"));
        const struct kv_caller writer = caller_of(&r, "writer");
        EXPECT_INT(store_allows_txn(r.store, &writer, above), ST_DENIED);
        EXPECT_INT(txn(&r, "writer", above), format == 3 ? ST_OK : ST_DENIED);
        end(&r);
    }
}

/* --- inode numbers --- */

TEST(guards, a_user_cannot_take_the_inode_number_of_another_file)
{
    struct rig r;
    begin(&r, STORE_GUARDS_FORMAT);
    EXPECT_INT(
        txn(&r, NULL, OPS(put_number("/t/b/f", NUMBER), put("/t/b/plain", 0))),
        ST_OK);
    rig_flush(&r);
    grant(&r, "writer", 1, 10, FOR_LOCKS);
    const uint64_t plain = number_of(&r, "/t/b/plain");
    const uint64_t taken[] = {NUMBER, plain, plain + 100,
                              2 * KV_CHOSEN_NUMBER_MIN};
    for (size_t i = 0; i < count_of(taken); i++) {
        struct kv_item item;
        struct bytes rest = BYTES_NONE;
        EXPECT_INT(txn(&r, "writer", OPS(put_number("/t/a/f", taken[i]))),
                   ST_OK);
        EXPECT(store_peek(r.store, bytes_of("/t/a/f"), &item));
        EXPECT_INT(kv_recorded_number(item.attrs, &rest), 0);
        EXPECT(bytes_equal(rest, bytes_of("\2\1\100")));
        EXPECT_INT(txn(&r, "writer", OPS(lock(taken[i], 1, "name /t/a/f"))),
                   ST_DENIED);
    }
    /* Its own number, and one that is free, but not for two keys. */
    const uint64_t own = number_of(&r, "/t/a/f");
    EXPECT_INT(
        txn(&r, "writer",
            OPS(put_number("/t/a/f", own), put_number("/t/a/g", NUMBER + 1),
                put_number("/t/a/h", NUMBER + 1))),
        ST_OK);
    EXPECT_INT(number_of(&r, "/t/a/f"), own);
    EXPECT_INT(number_of(&r, "/t/a/g"), NUMBER + 1);
    EXPECT(number_of(&r, "/t/a/h") != NUMBER + 1);

    /* A removed file keeps its number while it is locked. */
    grant(&r, NULL, 2, 10, FOR_LOCKS);
    EXPECT_INT(
        txn(&r, NULL, OPS(lock(NUMBER, 2, "name /t/b/f"), del("/t/b/f"))),
        ST_OK);
    EXPECT_INT(txn(&r, "writer", OPS(put_number("/t/a/f", NUMBER))), ST_OK);
    EXPECT_INT(number_of(&r, "/t/a/f"), own);
    end(&r);
}

static enum status lock_unnamed(struct rig *r, const char *user,
                                uint64_t number, int64_t lease)
{
    return txn(r, user, OPS(lock(number, lease, "name /t/a/#unnamed")));
}

TEST(guards, a_writer_locks_an_unused_number_and_then_gives_it_a_key)
{
    struct rig r;
    begin(&r, 3);
    add_user(&r, "other", AUTH_READWRITE, "/t/a/");
    grant(&r, "writer", 1, 10, FOR_LOCKS);
    EXPECT_INT(lock_unnamed(&r, "writer", NUMBER, 1), ST_DENIED);
    r.format = STORE_GUARDS_FORMAT;
    grant(&r, "writer", 2, 10, FOR_LOCKS);
    grant(&r, "reader", 3, 10, FOR_LOCKS);
    grant(&r, "other", 4, 10, FOR_LOCKS);
    EXPECT_INT(lock_unnamed(&r, "writer", NUMBER, 1), ST_DENIED); /* no owner */
    EXPECT_INT(lock_unnamed(&r, "reader", NUMBER, 3), ST_DENIED);
    EXPECT_INT(lock_unnamed(&r, "writer", NUMBER, 9), ST_LEASE_NOT_FOUND);
    EXPECT_INT(lock_unnamed(&r, "writer", NUMBER, 2), ST_OK);
    EXPECT_INT(lock_unnamed(&r, "other", NUMBER, 4), ST_DENIED);
    EXPECT_INT(txn(&r, "other", OPS(put_number("/t/a/g", NUMBER))), ST_OK);
    EXPECT(number_of(&r, "/t/a/g") != NUMBER);
    EXPECT_INT(txn(&r, "writer", OPS(put_number("/t/a/f", NUMBER))), ST_OK);
    EXPECT_INT(number_of(&r, "/t/a/f"), NUMBER);
    end(&r);
}

TEST(guards, a_number_in_use_cannot_be_locked_as_an_unnamed_file)
{
    struct rig r;
    begin(&r, STORE_GUARDS_FORMAT);
    grant(&r, "writer", 1, 10, FOR_LOCKS);
    grant(&r, NULL, 2, 10, FOR_LOCKS);
    EXPECT_INT(txn(&r, NULL,
                   OPS(put_number("/t/b/f", NUMBER),
                       lock(NUMBER + 1, 2, "name /t/b/removed"))),
               ST_OK);
    for (int round = 0; round < 2; round++) { /* a restart discards the set */
        EXPECT_INT(lock_unnamed(&r, "writer", NUMBER, 1), ST_DENIED);
        EXPECT_INT(lock_unnamed(&r, "writer", NUMBER + 1, 1), ST_DENIED);
        rig_flush(&r);
        rig_restart(&r);
    }
    end(&r);
}

/* The set of numbers is in memory, so a member that has restarted must decide
 * as one that has not.  The expected answer comes from looking at every key. */
TEST(guards, numbers_in_use_follow_every_kind_of_change)
{
    static const char *const keys[] = {"/t/a/x/1", "/t/a/x/2", "/t/a/y/1",
                                       "/t/a/y/2", "/t/b/1"};
    struct prng prng;
    struct rig r;
    prng_init(&prng, 44);
    begin(&r, STORE_GUARDS_FORMAT);
    for (int i = 0; i < 1500; i++) {
        const char *key = keys[prng_next(&prng) % count_of(keys)];
        const char *other = keys[prng_next(&prng) % count_of(keys)];
        const uint64_t number = NUMBER + prng_next(&prng) % 4;
        struct kv_op op = move(key, other, "");
        switch (prng_next(&prng) % 8) {
        case 0:
            op = del(key);
            break;
        case 1:
            op.move.keep_target = true;
            break;
        case 2:
            op.move.exchange = true;
            break;
        case 3:
            op = move("/t/a/x/", "/t/a/y/", "");
            op.move.prefix = true;
            break;
        case 4:
            op = put(key, 0);
            break;
        case 5:
            break;
        default:
            op = put_number(key, number);
        }
        const enum status st = txn(&r, "root", OPS(op));
        EXPECT(st == ST_OK || st == ST_KEY_NOT_FOUND);
        bool is_used = false;
        for (size_t k = 0; k < count_of(keys); k++) {
            struct kv_item item;
            is_used |= store_peek(r.store, bytes_of(keys[k]), &item) &&
                       number_of(&r, keys[k]) == number;
        }
        EXPECT_INT(txn(&r, "writer", OPS(put_number("/t/a/new", number))),
                   ST_OK);
        EXPECT_INT(number_of(&r, "/t/a/new") == number, !is_used);
        EXPECT_INT(txn(&r, "writer", OPS(del("/t/a/new"))), ST_OK);
        if (i % 300 == 100) {
            rig_flush(&r);
        } else if (i % 300 == 200) {
            rig_restart(&r);
        }
    }
    end(&r);
}

/* --- lock records and their leases --- */

TEST(guards, a_lock_record_is_well_formed)
{
    static const char *const malformed[] = {
        "junk\nname /t/b/f",
        "all\nall\nname /t/b/f",
        "member xyz\nname /t/b/f",
        "has flock write 1 0 7fffffffffffffff 1\nname /t/b/f",
        "has flock write 1 0 8000000000000000 1 0\nname /t/b/f",
        "has fcntl read 1 9 8 1 0\nname /t/b/f",
        "waits lease read 1 0 1 1 0\nname /t/b/f",
        "has fcntl read 10000000000000000 0 1 1 0\nname /t/b/f"};
    struct rig r;
    begin(&r, STORE_GUARDS_FORMAT);
    put_tree(&r);
    grant(&r, "reader", 1, 10, FOR_LOCKS);
    const uint64_t file = number_of(&r, "/t/b/f");
    for (size_t i = 0; i < count_of(malformed); i++) {
        EXPECT_INT(txn(&r, "reader", OPS(lock(file, 1, malformed[i]))),
                   ST_DENIED);
    }
    for (size_t size = KV_LOCK_RECORD_MAX - 1; size <= KV_LOCK_RECORD_MAX + 1;
         size++) {
        /* Lines of 25 bytes; those with a longer owner make up the rest. */
        struct buf record = {0};
        const size_t lines = size - strlen("name /t/b/f");
        for (size_t i = 0; i < lines / 25; i++) {
            buf_printf(&record, "has fcntl read %s 0 1 1 0\n",
                       i < lines % 25 ? "11" : "1");
        }
        buf_puts(&record, "name /t/b/f");
        EXPECT_INT(record.size, size);
        EXPECT_INT(txn(&r, "reader", OPS(lock(file, 1, rig_text(&record)))),
                   size <= KV_LOCK_RECORD_MAX ? ST_OK : ST_DENIED);
        buf_fini(&record);
    }
    /* Under another file's name it would survive the loss of the right. */
    EXPECT_INT(txn(&r, "reader", OPS(lock(file, 1, "name /t/a/f"))), ST_DENIED);
    EXPECT_INT(txn(&r, NULL, OPS(move("/t/b/f", "/t/b/g", ""))), ST_OK);
    EXPECT_INT(txn(&r, "reader", OPS(lock(file, 1, "name /t/b/g"))), ST_OK);
    end(&r);
}

TEST(guards, a_lock_record_needs_a_short_lease_of_the_same_user)
{
    struct rig r;
    begin(&r, STORE_GUARDS_FORMAT);
    put_tree(&r);
    grant(&r, "reader", 1, KV_LOCK_TTL_S + 1, FOR_KEYS);
    grant(&r, "writer", 2, KV_LOCK_TTL_S, FOR_KEYS);
    grant(&r, NULL, 3, KV_LOCK_TTL_S, FOR_LOCKS);
    grant(&r, "reader", 4, KV_LOCK_TTL_S, FOR_KEYS); /* a 0.2.0 mount's */
    grant(&r, "reader", 5, 15, FOR_LOCKS); /* raised, with slow elections */
    for (int64_t id = 1; id <= 5; id++) {
        EXPECT_INT(txn(&r, "reader",
                       OPS(lock(number_of(&r, "/t/b/f"), id, "name /t/b/f"))),
                   id < 4 ? ST_DENIED : ST_OK);
    }
    end(&r);
}

TEST(guards, a_lock_session_belongs_to_its_mount)
{
    struct rig r;
    begin(&r, STORE_GUARDS_FORMAT);
    put_tree(&r);
    const uint64_t file = number_of(&r, "/t/a/f");
    grant(&r, STEM "a", 1, 10, FOR_LOCKS);
    for (int round = 0; round < 2; round++) { /* empty, then with a record */
        static const char *const others[] = {NULL, "root", "writer", STEM "b"};
        for (size_t i = 0; i < count_of(others); i++) {
            EXPECT_INT(txn(&r, others[i], OPS(put("/t/a/g", 1))), ST_DENIED);
            EXPECT_INT(txn(&r, others[i], OPS(lock(file, 1, "name /t/a/f"))),
                       ST_DENIED);
        }
        EXPECT_INT(revoke_as(&r, "writer", 1), ST_DENIED);
        EXPECT_INT(revoke_as(&r, STEM "b", 1), ST_DENIED);
        EXPECT_INT(txn(&r, STEM "a", OPS(lock(file, 1, "name /t/a/f"))), ST_OK);
        rig_flush(&r);
        rig_restart(&r);
    }
    const struct kv_caller owner = caller_of(&r, STEM "a");
    EXPECT_INT(store_allows_lease(r.store, &owner, AUTH_WRITE, 1), ST_OK);
    change(&r, (struct auth_spec){.op = AUTH_USER_DELETE, .user = owner.user});
    const struct kv_caller removed = caller_of(&r, STEM "a");
    EXPECT_INT(store_allows_lease(r.store, &removed, AUTH_WRITE, 1), ST_DENIED);
    EXPECT_INT(revoke_as(&r, "root", 1), ST_OK);

    /* A mount's locks do not move to another user's lease of the same ID. */
    grant(&r, "reader", 1, 10, FOR_KEYS);
    EXPECT_INT(txn(&r, NULL, OPS(lock(file, 1, "name /t/a/f"))), ST_DENIED);

    /* Writers share an ordinary lease, as in etcd. */
    grant(&r, "root", 2, 10, FOR_KEYS);
    EXPECT_INT(revoke_as(&r, "reader", 2), ST_DENIED);
    EXPECT_INT(txn(&r, "writer", OPS(put("/t/a/g", 2))), ST_OK);
    EXPECT_INT(revoke_as(&r, "writer", 2), ST_OK);
    end(&r);
}

TEST(guards, a_lock_from_format_3_is_kept_and_protected)
{
    struct rig r;
    begin(&r, 3);
    put_tree(&r);
    const uint64_t file = number_of(&r, "/t/a/f");
    grant(&r, "reader", 1, 10, FOR_LOCKS);
    grant(&r, STEM "a", 2, 10, FOR_LOCKS);
    grant(&r, "reader", 3, 1000, FOR_KEYS);
    EXPECT_INT(txn(&r, "reader", OPS(lock(file, 1, "name /t/a/f"))), ST_OK);
    EXPECT_INT(txn(&r, STEM "a", OPS(lock(file, 2, "name /t/a/f"))), ST_OK);
    EXPECT_INT(txn(&r, "reader", OPS(lock(file, 3, "junk\nname /t/a/f"))),
               ST_OK);
    EXPECT_INT(txn(&r, NULL, OPS(put("/t/a/g", 3))), ST_OK);
    r.format = STORE_GUARDS_FORMAT;
    EXPECT_INT(txn(&r, "reader", OPS(lock(file, 1, "all\nname /t/a/f"))),
               ST_OK);
    EXPECT_INT(txn(&r, NULL, OPS(put("/t/a/g", 1))), ST_DENIED);
    EXPECT_INT(revoke_as(&r, STEM "b", 2), ST_DENIED);
    EXPECT_INT(revoke_as(&r, "reader", 1), ST_OK);
    end(&r);
}
