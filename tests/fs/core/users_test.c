/* user= and usermap=: as which user requests are sent, and what the store
 * refuses. The store has the user root, and the user web, who may read and
 * write below /team/web/ and read /etc/motd. */

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/must.h"
#include "lib/kv/auth.h"
#include "tests/fs/rig.h"

#define WEB    1007
#define NOBODY 1008

static struct rig r;

static struct {
    struct auth auth;
    bool enabled, is_gone; /* web */
    uint64_t revision;
    size_t questions;
} store;

static const struct auth_permission permissions[] = {
    {AUTH_READ, {{(const uint8_t *)"/etc/motd", 9}, {NULL, 0}}},
    {AUTH_READWRITE,
     {{(const uint8_t *)"/team/web/", 10},
      {(const uint8_t *)"/team/web0", 10}}},
};

static enum status allows(struct auth *a, const struct kv_caller *caller,
                          enum auth_access access, const struct kv_keys *keys)
{
    (void)a;
    if (!store.enabled || caller == NULL) {
        return ST_OK;
    }
    if (caller->auth_revision == 0) {
        return ST_USER_EMPTY;
    }
    if (caller->auth_revision < store.revision) {
        return ST_AUTH_OLD_REVISION;
    }
    if (bytes_equal(caller->user, bytes_of("root"))) {
        return ST_OK;
    }
    for (size_t i = 0; i < count_of(permissions) && !store.is_gone; i++) {
        const struct auth_permission *p = &permissions[i];
        const bool inside =
            keys_single(&p->keys)
                ? keys_single(keys) && bytes_equal(keys->key, p->keys.key)
                : bytes_compare(keys->key, p->keys.key) >= 0 &&
                      bytes_compare(keys->key, p->keys.end) < 0 &&
                      !keys_unbounded(keys) &&
                      bytes_compare(keys->end, p->keys.end) <= 0;
        if (inside && (p->access == access || p->access == AUTH_READWRITE)) {
            return ST_OK;
        }
    }
    return ST_DENIED;
}

static void facts(struct auth *a, struct bytes user, struct auth_facts *ret)
{
    (void)a;
    *ret = (struct auth_facts){.enabled = store.enabled,
                               .revision = store.revision,
                               .is_known = user.size > 0,
                               .is_root = bytes_equal(user, bytes_of("root"))};
}

/* The results are filled in at once; `done` is called later. */
static void submit(struct auth *a, struct auth_call *call)
{
    static const struct bytes roles[] = {{(const uint8_t *)"app", 3}};
    (void)a;
    store.questions++;
    call->result = (struct auth_result){.revision = store.revision};
    if (call->spec.op == AUTH_USER_GET) {
        EXPECT_BYTES(call->spec.user, bytes_of("web"));
        call->result.names = roles;
        call->result.names_count = store.is_gone ? 0 : 1;
    } else {
        EXPECT_INT(call->spec.op, AUTH_ROLE_GET);
        EXPECT_BYTES(call->spec.role, roles[0]);
        call->result.permissions = permissions;
        call->result.permissions_count = count_of(permissions);
    }
    fake_kv_queue(&r.kv, &call->call);
}

static enum status judge(struct fake_kv *f, const struct kv_caller *caller,
                         const struct kv_txn_spec *t)
{
    enum status st = ST_OK;
    for (size_t i = 0; i < t->compares_count && st == ST_OK; i++) {
        st = allows(NULL, caller, AUTH_READ, &t->compares[i].keys);
    }
    for (size_t i = 0; i < t->success_count + t->failure_count && st == ST_OK;
         i++) {
        const struct kv_op *op = i < t->success_count
                                     ? &t->success[i]
                                     : &t->failure[i - t->success_count];
        const struct kv_keys key = {.key = op->put.key};
        st = op->type == KV_OP_RANGE
                 ? allows(NULL, caller, AUTH_READ, &op->range.keys)
             : op->type == KV_OP_PUT ? allows(NULL, caller, AUTH_WRITE, &key)
             : op->type == KV_OP_DELETE_RANGE
                 ? allows(NULL, caller, AUTH_WRITE, &op->delete_range.keys)
             : op->type == KV_OP_TXN ? judge(f, caller, op->txn)
                                     : ST_DENIED;
    }
    return st;
}

static const char *map_path(void)
{
    static char path[300];
    if (path[0] == 0) {
        (void)snprintf(path, sizeof path, "%s/users", test_directory());
    }
    return path;
}

static void write_map(const char *text)
{
    char other[310];
    (void)snprintf(other, sizeof other, "%s.new", map_path());
    FILE *f = fopen(other, "we");
    EXPECT(f != NULL && fputs(text, f) >= 0 && fclose(f) == 0);
    EXPECT_INT(rename(other, map_path()), 0);
}

static void begin(const char *more)
{
    static const struct auth_ops ops = {
        .submit = submit, .facts = facts, .allows = allows};
    char options[400];
    store.auth.ops = &ops;
    store.enabled = true;
    store.is_gone = false;
    store.revision = 5;
    store.questions = 0;
    write_map("0 root\n1007 web\n* -\n");
    (void)snprintf(options, sizeof options, "usermap=%s%s", map_path(), more);
    rig_begin_as(&r, options, &store.auth);
    r.kv.judge = judge;
    (void)fake_put(&r.kv, "/etc/motd", "hello");
    (void)fake_put(&r.kv, "/etc/shadow", "secret");
    (void)fake_put(&r.kv, "/team/sql/password", "secret");
    (void)fake_put(&r.kv, "/team/web/color", "green");
    rig_run(&r);
}

static const char *refusal(void)
{
    size_t count;
    return fs_refused(r.fs, &count);
}

static uint64_t node_of(uint64_t parent, const char *name)
{
    struct fuse_entry_out e = {0};
    EXPECT_INT(rig_lookup(&r, parent, name, &e), 0);
    return e.nodeid;
}

/* The mount must not reveal what the API refuses. */
TEST(users, a_user_reaches_permitted_keys_and_sees_nothing_else)
{
    struct fuse_attr attr;
    uint64_t h;
    begin(",fmode=666,dmode=777");
    const uint64_t shadow = rig_walk(&r, "etc/shadow"); /* by root */
    r.uid = WEB;
    EXPECT_INT(rig_getattr(&r, FUSE_ROOT_ID, &attr), 0);
    EXPECT_TEXT(rig_list(&r, FUSE_ROOT_ID, 4096, false), "errno 13");
    const uint64_t team = node_of(FUSE_ROOT_ID, "team");
    EXPECT_TEXT(rig_list(&r, team, 4096, false), "errno 13");
    EXPECT_INT(rig_lookup(&r, team, "sql", NULL), EACCES);
    EXPECT_INT(rig_lookup(&r, team, "nothing", NULL), EACCES);
    EXPECT_TEXT(refusal(), "user 'web' lacks READ for '/team/nothing'");
    const uint64_t web = node_of(team, "web");
    EXPECT_TEXT(rig_list(&r, web, 4096, false), "./ ../ color");
    EXPECT_INT(rig_lookup(&r, web, "nothing", NULL), ENOENT);
    const uint64_t etc = node_of(FUSE_ROOT_ID, "etc");
    EXPECT_INT(rig_open(&r, node_of(etc, "motd"), O_RDONLY, &h), 0);
    EXPECT_TEXT(rig_read_text(&r, 0, h), "hello");
    EXPECT_INT(rig_release(&r, 0, h), 0);
    EXPECT_INT(rig_open(&r, node_of(etc, "motd"), O_RDWR, &h), EACCES);
    EXPECT_TEXT(refusal(), "user 'web' lacks WRITE for '/etc/motd'");
    /* The same for an inode whose number is already known. */
    EXPECT_INT(rig_getattr(&r, shadow, &attr), EACCES);
    EXPECT_INT(rig_open(&r, shadow, O_RDONLY, &h), EACCES);
    EXPECT_INT(rig_truncate(&r, shadow, 0, 0), EACCES);
    EXPECT_INT(rig_unlink(&r, etc, "shadow"), EACCES);
    EXPECT_TEXT(rig_value(&r, "/etc/shadow"), "secret");
    EXPECT_INT(store.questions, 2); /* for the user, and for its one role */
    rig_end(&r);
}

TEST(users, an_unmapped_user_has_no_access)
{
    struct fuse_attr attr;
    begin("");
    r.uid = NOBODY;
    EXPECT_INT(rig_getattr(&r, FUSE_ROOT_ID, &attr), EACCES);
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "etc", NULL), EACCES);
    EXPECT_TEXT(refusal(), "user '-' lacks READ for '/etc'");
    store.enabled = false; /* then no request is sent */
    EXPECT_INT(rig_getattr(&r, FUSE_ROOT_ID, &attr), 0);
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "etc", NULL), 0);
    EXPECT_INT(store.questions, 0);
    rig_end(&r);
}

/* A delayed publication must not be sent as the member, which may do
 * anything. */
TEST(users, a_delayed_publication_is_sent_as_the_writer)
{
    uint64_t node, h;
    begin(",publish_idle=100ms,dmode=777");
    r.uid = WEB;
    const uint64_t team = node_of(FUSE_ROOT_ID, "team");
    const uint64_t web = node_of(team, "web");
    EXPECT_INT(rig_create(&r, web, "new", O_WRONLY, &node, &h), 0);
    EXPECT_INT(rig_write(&r, node, h, 0, "one\n", 0), 0);
    r.uid = 0;
    rig_pass(&r, 200);
    EXPECT_TEXT(rig_value(&r, "/team/web/new"), "one\n");
    r.uid = WEB;
    EXPECT_INT(rig_write(&r, node, h, 4, "two\n", 0), 0);
    store.is_gone = true;
    store.revision++;
    r.uid = 0;
    rig_pass(&r, 200);
    EXPECT_TEXT(rig_value(&r, "/team/web/new"), "one\n");
    EXPECT_TEXT(refusal(), "user 'web' lacks READ for '/team/web/new'");
    r.uid = WEB;
    EXPECT_INT(rig_flush(&r, node, h), EACCES);
    EXPECT_INT(rig_release(&r, node, h), 0);
    /* Nor is a file created where only the member could create it. */
    store.is_gone = false;
    store.revision++;
    EXPECT_INT(rig_create(&r, team, "other", O_WRONLY, &node, &h), EACCES);
    EXPECT_INT(rig_create(&r, team, "other", O_WRONLY | O_EXCL, &node, &h),
               EACCES);
    EXPECT_INT(rig_mkdir(&r, team, "other", NULL), EACCES);
    EXPECT_INT(rig_mkdir(&r, web, "below", NULL), 0);
    EXPECT_TEXT(rig_value(&r, "/team/other"), "-");
    rig_end(&r);
}

/* The transaction also compares lock records, which no user may read. */
TEST(users, a_write_under_a_lock_is_authorized_too)
{
    uint64_t h;
    begin(",fmode=666,dmode=777");
    r.uid = WEB;
    const uint64_t node = rig_walk(&r, "team/web/color");
    EXPECT_INT(rig_open(&r, node, O_RDWR, &h), 0);
    const struct fuse_lk_in lock = {
        .fh = h,
        .owner = 1,
        .lk = {.end = INT64_MAX, .type = F_WRLCK, .pid = r.pid}};
    EXPECT_INT(
        rig_call(&r, FUSE_SETLK, node, &lock, sizeof lock, NULL, 0)->error, 0);
    EXPECT_INT(rig_write(&r, node, h, 0, "white", 0), 0);
    EXPECT_INT(rig_fsync(&r, node, h), 0);
    EXPECT_TEXT(rig_value(&r, "/team/web/color"), "white");
    EXPECT_INT(rig_write(&r, node, h, 0, "black", 0), 0);
    store.is_gone = true;
    store.revision++;
    EXPECT_INT(rig_fsync(&r, node, h), EACCES);
    EXPECT_TEXT(rig_value(&r, "/team/web/color"), "white");
    EXPECT_INT(rig_release(&r, node, h), 0);
    rig_end(&r);
}

/* A user who may not read a key must not see its past or future values. */
TEST(users, the_history_and_the_log_need_the_same_permissions)
{
    char now[32];
    uint64_t h;
    begin("");
    (void)snprintf(now, sizeof now, "%lld",
                   (long long)r.kv.status.header.revision);
    r.uid = WEB;
    const uint64_t control = node_of(FUSE_ROOT_ID, ".keelfs");
    const uint64_t past = node_of(node_of(control, "at"), now);
    const uint64_t team = node_of(past, "team");
    const uint64_t web = node_of(team, "web");
    const struct fuse_open_in in = {.flags = 0};
    const struct rig_reply *reply =
        rig_call(&r, FUSE_OPENDIR, web, &in, sizeof in, NULL, 0);
    EXPECT_INT(reply->error, 0);
    const struct fuse_release_in done = {
        .fh = ((const struct fuse_open_out *)(const void *)reply->body)->fh};
    EXPECT_INT(
        rig_call(&r, FUSE_RELEASEDIR, web, &done, sizeof done, NULL, 0)->error,
        0);
    EXPECT_TEXT(rig_list(&r, team, 4096, false), "errno 13");
    EXPECT_INT(rig_lookup(&r, team, "sql", NULL), EACCES);
    EXPECT_INT(rig_open(&r, node_of(control, "locks"), O_RDONLY, &h), EACCES);
    EXPECT_INT(rig_open(&r, node_of(control, "status"), O_RDONLY, &h), 0);
    EXPECT_INT(rig_release(&r, node_of(control, "status"), h), 0);
    const uint64_t log = node_of(control, "log");
    write_map("0 web\n"); /* whom modes do not restrict */
    rig_pass(&r, 1100);
    r.uid = 0;
    EXPECT_INT(rig_open(&r, node_of(log, "%all"), O_RDONLY, &h), EACCES);
    EXPECT_TEXT(refusal(), "user 'web' lacks READ for the keys from '/'");
    const uint64_t own = node_of(node_of(node_of(log, "team"), "web"), "color");
    EXPECT_INT(rig_open(&r, own, O_RDONLY, &h), 0);
    (void)fake_put(&r.kv, "/team/web/color", "red");
    EXPECT(strstr(rig_read_text(&r, own, h), "\"red\"") != NULL);
    /* The same for a file that was permitted when it was opened. */
    store.is_gone = true;
    store.revision++;
    (void)fake_put(&r.kv, "/team/web/color", "secret");
    EXPECT_TEXT(rig_read_text(&r, own, h), "errno 13");
    EXPECT_INT(rig_release(&r, own, h), 0);
    rig_end(&r);
}

static void roles_change(struct fake_kv *f)
{
    (void)f;
    store.revision++;
}

/* A change of any user's roles must not fail the requests in flight. */
TEST(users, a_concurrent_change_of_roles_causes_no_error)
{
    begin(",dmode=777");
    r.uid = WEB;
    const uint64_t web = rig_walk(&r, "team/web");
    r.kv.hold = true;
    const struct fuse_mkdir_in in = {.mode = 0755};
    (void)rig_ask(&r, FUSE_MKDIR, web, &in, sizeof in, "d", 2);
    rig_run(&r);
    roles_change(&r.kv);
    r.kv.hold = false;
    rig_run(&r);
    EXPECT(!rig_reply(&r)->there);
    rig_pass(&r, 50);
    EXPECT_INT(rig_reply(&r)->error, 0);
    EXPECT(fake_get(&r.kv, "/team/web/d/") != NULL);
    rig_end(&r);
}

TEST(users, the_map_is_read_again_when_it_changes)
{
    begin("");
    r.uid = NOBODY;
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "etc", NULL), EACCES);
    write_map("1008 root\n");
    rig_pass(&r, 1100);
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "etc", NULL), 0);
    write_map("1008\n"); /* an invalid file: the old map stays */
    rig_pass(&r, 1100);
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "etc", NULL), 0);
    EXPECT(strstr(fs_usermap_trouble(r.fs), "line 1, '1008'") != NULL);
    write_map("1008 -\n");
    rig_pass(&r, 1100);
    EXPECT_INT(rig_lookup(&r, FUSE_ROOT_ID, "etc", NULL), EACCES);
    EXPECT(fs_usermap_trouble(r.fs) == NULL);
    rig_end(&r);
}

TEST(users, user_options_are_refused_without_a_local_store)
{
    struct fs_options o;
    struct fault fault;
    struct fake_kv kv;
    struct fs *fs;
    fs_options_default(&o);
    fake_kv_init(&kv);
    EXPECT_INT(fs_options_parse("user=", &o, &fault), ST_INVALID);
    EXPECT_INT(fs_options_parse("user=web", &o, &fault), ST_OK);
    EXPECT_INT(fs_attach(&kv.kv, dup(0), &o, &fs, &fault), ST_INVALID);
    o.auth = &store.auth;
    EXPECT_INT(fs_options_parse("usermap=/nowhere/map", &o, &fault), ST_OK);
    EXPECT_INT(fs_attach(&kv.kv, dup(0), &o, &fs, &fault), ST_NOT_FOUND);
    fake_kv_fini(&kv);
}

/* Local root, if mapped to another store user, must not act as the member. */
TEST(users, a_transaction_runs_as_its_writer)
{
    uint64_t h;
    begin("");
    write_map("0 web\n");
    rig_pass(&r, 1500);
    const uint64_t txn = node_of(node_of(FUSE_ROOT_ID, ".keelfs"), "txn");
    static const char *const refused[] = {
        "\nget /etc/shadow\n\n\n", "\nget /etc/shadow --keys-only\n\n\n",
        "\nput /etc/motd x\n\n\n", "value(\"/etc/shadow\") = \"a\"\n\n\n\n"};
    for (size_t i = 0; i < count_of(refused); i++) {
        EXPECT_INT(rig_open(&r, txn, O_RDWR, &h), 0);
        EXPECT_INT(rig_write(&r, txn, h, 0, refused[i], 0), 0);
        EXPECT_TEXT(rig_read_text(&r, txn, h), "errno 13");
        EXPECT_TEXT(rig_read_text(&r, txn, h),
                    "etcdserver: permission denied\n");
        EXPECT_INT(rig_release(&r, txn, h), 0);
    }
    EXPECT_TEXT(refusal(), "user 'web' lacks READ for '/etc/shadow'");
    EXPECT_INT(rig_open(&r, txn, O_RDWR, &h), 0);
    EXPECT_INT(rig_write(&r, txn, h, 0, "\nget /etc/motd --keys-only\n\n\n", 0),
               0);
    EXPECT_TEXT(rig_read_text(&r, txn, h), "SUCCESS\n\n/etc/motd\n\n");
    EXPECT_INT(rig_release(&r, txn, h), 0);
    rig_end(&r);
}
