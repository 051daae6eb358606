#include "fs/core/access/users.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "fs/core/access/permissions.h"
#include "fs/core/access/usermap_file.h"
#include "fs/core/call.h"
#include "fs/core/links.h"
#include "fs/core/path.h"
#include "lib/base/must.h"

/* The interval between checks of the usermap file for changes. */
#define CHECK_NS  1000000000LL
#define KEY_SHOWN 200

struct user {
    struct list link;
    struct buf name;
    struct fs_permissions permissions;
};

struct fs_users {
    struct auth *auth;
    struct buf all; /* the option user=; empty if it is not set */
    struct list known;

    struct fs_usermap_file *file; /* NULL without the option usermap= */
    struct fs_usermap map;
    int64_t checked_ns;
    /* The error in the usermap file, or "" if it is valid. */
    struct fault trouble;

    size_t refusals;
    char refusal[KEY_SHOWN * 4 + 400];
};

/* --- rereading the usermap file --- */

static void check_map(struct fs *fs)
{
    struct fs_users *us = fs->users;
    if (us->file != NULL && fs->now_ns - us->checked_ns >= CHECK_NS) {
        us->checked_ns = fs->now_ns;
        fs_usermap_file_check(us->file, &us->map, &us->trouble);
    }
}

/* --- mapping local users to users of the store --- */

static struct user *known(struct fs_users *us, struct bytes name)
{
    list_each (at, &us->known) {
        struct user *u = container_of(at, struct user, link);
        if (bytes_equal(buf_bytes(&u->name), name)) {
            return u;
        }
    }
    struct user *u = xcalloc(1, sizeof *u);
    buf_append(&u->name, name);
    fs_permissions_init(&u->permissions);
    list_push(&us->known, &u->link);
    return u;
}

/* Returns NULL if the uid maps to no store user. */
static struct user *user_of(struct fs *fs, uint32_t uid)
{
    struct fs_users *us = fs->users;
    struct bytes name;
    check_map(fs);
    if (!fs_usermap_find(&us->map, uid, &name)) {
        name = buf_bytes(&us->all);
    }
    return name.size > 0 ? known(us, name) : NULL;
}

/* Fills in the caller for a store request. `revision` is that of the roles; if
 * they change while the request is in flight, the store rejects it with
 * ST_AUTH_OLD_REVISION. */
static const struct kv_caller *
caller_of(const struct user *u, uint64_t revision, struct kv_caller *ret)
{
    *ret =
        (struct kv_caller){.user = u == NULL ? BYTES_NONE : buf_bytes(&u->name),
                           .auth_revision = u == NULL ? 0 : revision};
    return ret;
}

static struct auth_facts facts_of(const struct fs *fs, const struct user *u)
{
    struct auth_facts facts;
    auth_facts(fs->users->auth, u == NULL ? BYTES_NONE : buf_bytes(&u->name),
               &facts);
    return facts;
}

const struct kv_caller *fs_users_caller(struct fs *fs, uint32_t uid,
                                        struct kv_caller *ret)
{
    if (fs->users == NULL) {
        return NULL;
    }
    const struct user *u = user_of(fs, uid);
    return caller_of(u, facts_of(fs, u).revision, ret);
}

/* --- recording missing permissions for the log --- */

static void note(struct fs_users *us, struct bytes user,
                 enum auth_access access, const struct kv_keys *keys)
{
    char key[KEY_SHOWN * 4 + 1];
    size_t used = 0;
    for (size_t i = 0; i < keys->key.size && i < KEY_SHOWN; i++) {
        const uint8_t byte = keys->key.data[i];
        const bool plain = byte >= 32 && byte != 127 && byte != '\\';
        used += (size_t)snprintf(key + used, sizeof key - used,
                                 plain ? "%c" : "\\x%02x", byte);
    }
    key[used] = 0;
    us->refusals++;
    const struct bytes name = user.size > 0 ? user : bytes_of("-");
    (void)snprintf(
        us->refusal, sizeof us->refusal, "user '%.*s' lacks %s for %s'%s'",
        name.size < 200 ? (int)name.size : 200, (const char *)name.data,
        access == AUTH_READ ? "READ" : "WRITE",
        keys_single(keys) ? "" : "the keys from ", key);
}

static bool lacks(struct fs_users *us, const struct kv_caller *caller,
                  enum auth_access access, struct kv_keys keys)
{
    const enum status st = auth_allows(us->auth, caller, access, &keys);
    if (st == ST_DENIED || st == ST_USER_EMPTY) {
        note(us, caller->user, access, &keys);
        return true;
    }
    return false;
}

static bool op_lacks(struct fs_users *us, const struct kv_caller *by,
                     const struct kv_op *op);

static bool txn_lacks(struct fs_users *us, const struct kv_caller *by,
                      const struct kv_txn_spec *t)
{
    for (size_t i = 0; i < t->compares_count; i++) {
        if (lacks(us, by, AUTH_READ, t->compares[i].keys)) {
            return true;
        }
    }
    for (size_t i = 0; i < t->success_count; i++) {
        if (op_lacks(us, by, &t->success[i])) {
            return true;
        }
    }
    for (size_t i = 0; i < t->failure_count; i++) {
        if (op_lacks(us, by, &t->failure[i])) {
            return true;
        }
    }
    return false;
}

static bool op_lacks(struct fs_users *us, const struct kv_caller *by,
                     const struct kv_op *op)
{
    switch (op->type) {
    case KV_OP_RANGE:
        return lacks(us, by, AUTH_READ, op->range.keys);
    case KV_OP_PUT:
        return lacks(us, by, AUTH_WRITE, (struct kv_keys){.key = op->put.key});
    case KV_OP_DELETE_RANGE:
        return lacks(us, by, AUTH_WRITE, op->delete_range.keys);
    case KV_OP_TXN:
        return txn_lacks(us, by, op->txn);
    case KV_OP_MOVE:
        return lacks(us, by, AUTH_READ,
                     (struct kv_keys){.key = op->move.from}) ||
               lacks(us, by, AUTH_WRITE,
                     (struct kv_keys){.key = op->move.from}) ||
               lacks(us, by, AUTH_WRITE, (struct kv_keys){.key = op->move.to});
    }
    return false;
}

bool fs_users_lack(struct fs *fs, const struct kv_caller *caller,
                   const struct kv_txn_spec *txn)
{
    return caller != NULL && txn_lacks(fs->users, caller, txn);
}

const char *fs_refused(const struct fs *fs, size_t *ret_count)
{
    *ret_count = fs->users != NULL ? fs->users->refusals : 0;
    return fs->users != NULL ? fs->users->refusal : "";
}

const char *fs_usermap_trouble(const struct fs *fs)
{
    return fs->users != NULL && fs->users->trouble.text[0] != 0
               ? fs->users->trouble.text
               : NULL;
}

/* --- authorization --- */

bool fs_users_may(const struct fs_asker *who, enum auth_access access,
                  const struct kv_keys *keys)
{
    struct fs *fs = fuse_req_userdata(who->req);
    struct kv_caller caller;
    if (fs->users == NULL || fs->hooks->is_replay(fs, who->req)) {
        return true;
    }
    (void)fs_users_caller(fs, who->uid, &caller);
    return !lacks(fs->users, &caller, access, *keys);
}

bool fs_users_may_list(const struct fs_asker *who, struct bytes directory)
{
    scoped_buf end = {.size = 0};
    fs_path_end(directory, &end);
    const struct kv_keys keys = {directory, buf_bytes(&end)};
    return fs_users_may(who, AUTH_READ, &keys);
}

bool fs_users_may_use(const struct fs_node *n, const struct fs_asker *who,
                      int want)
{
    const struct kv_keys key = {.key = fs_node_key(n)};
    if (n->directory) {
        return (want & R_OK) == 0 || fs_users_may_list(who, key.key);
    }
    return ((want & R_OK) == 0 || fs_users_may(who, AUTH_READ, &key)) &&
           ((want & W_OK) == 0 || fs_users_may(who, AUTH_WRITE, &key));
}

void fs_users_select_name(struct fs *fs, struct fs_node *inode,
                          uint64_t name_id, uint32_t uid,
                          enum auth_access access)
{
    struct kv_caller caller;
    fs_links_select_id(fs, inode, name_id);
    if (inode->link == NULL || fs_users_caller(fs, uid, &caller) == NULL) {
        return;
    }
    struct fs_node *n = inode;
    do {
        const struct kv_keys key = {.key = fs_node_key(n)};
        if (auth_allows(fs->users->auth, &caller, access, &key) == ST_OK) {
            (void)fs_links_select(fs, n);
            return;
        }
        n = fs_links_next(n);
    } while (n != inode);
}

/* If the request only reads names (keys_only ranges), returns the number of its
 * ranges and puts them in `ret`. Returns 0 for any other request. */
static size_t ranges_of(const struct fs_call *c,
                        const struct kv_range_spec *ret[count_of(c->success)])
{
    const struct kv_txn_spec *t = &c->txn.spec;
    if (c->verbatim) {
        return 0;
    }
    if (c->request.type == FS_REQUEST_RANGE) {
        ret[0] = &c->range.spec;
        return ret[0]->keys_only ? 1 : 0;
    }
    if (c->request.type != FS_REQUEST_TXN ||
        t->compares_count + t->failure_count > 0 ||
        t->success_count > count_of(c->success)) {
        return 0;
    }
    for (size_t i = 0; i < t->success_count; i++) {
        ret[i] = &t->success[i].range;
        if (t->success[i].type != KV_OP_RANGE || !ret[i]->keys_only) {
            return 0;
        }
    }
    return t->success_count;
}

/* Authorizes a request that reads only names. A range that can return several
 * names needs READ for the whole range. Looking up one name needs at least one
 * permission on that key or on a key below it. */
static bool may_read_names(struct fs_call *c, struct user *u, uint64_t revision,
                           const struct kv_range_spec *const *ranges,
                           size_t count)
{
    struct fs *fs = c->fs;
    struct kv_caller caller;
    bool some = false;
    (void)caller_of(u, revision, &caller);
    for (size_t i = 0; i < count; i++) {
        const struct kv_keys *keys = &ranges[i]->keys;
        const bool many = !keys_single(keys) && ranges[i]->limit != 1;
        if (many && lacks(fs->users, &caller, AUTH_READ, *keys)) {
            fs_reply_errno(c, EACCES);
            return false;
        }
        some = some || many ||
               auth_allows(fs->users->auth, &caller, AUTH_READ, keys) == ST_OK;
    }
    if (some) {
        return true;
    }
    if (u != NULL && u->permissions.revision != revision) {
        fs_permissions_await(&u->permissions, fs->users->auth,
                             buf_bytes(&u->name), revision, c, fs_call_resend);
        return false;
    }
    for (size_t i = 0; i < count && u != NULL; i++) {
        if (fs_permissions_overlap(&u->permissions, &ranges[i]->keys)) {
            return true;
        }
    }
    note(fs->users, caller.user, AUTH_READ, &ranges[0]->keys);
    fs_reply_errno(c, EACCES);
    return false;
}

bool fs_users_judge(struct fs_call *c, struct kv_call *request)
{
    struct fs *fs = c->fs;
    const struct kv_range_spec *ranges[count_of(c->success)];
    request->caller = NULL;
    if (fs->users == NULL || c->inner || fs->hooks->is_replay(fs, c->req)) {
        return true;
    }
    struct user *u = user_of(fs, fs_asker_of(c->req).uid);
    const struct auth_facts facts = facts_of(fs, u);
    const size_t count = ranges_of(c, ranges);
    if (count == 0) {
        request->caller = caller_of(u, facts.revision, &c->request.caller);
        return true;
    }
    return !facts.enabled ||
           may_read_names(c, u, facts.revision, ranges, count);
}

/* --- start and stop --- */

enum status fs_users_begin(struct fs *fs, struct fault *reterr)
{
    const struct fs_options *o = &fs->options;
    if (o->user.size == 0 && o->usermap.size == 0) {
        return ST_OK;
    }
    if (o->auth == NULL) {
        return fault_set(
            reterr, ST_INVALID,
            "the mount options user= and usermap= work only with 'keelfs "
            "server --mount'; with 'keelfs mount', log in with --user instead");
    }
    struct fs_users *us = fs->users = xcalloc(1, sizeof *us);
    us->auth = o->auth;
    us->checked_ns = fs->now_ns;
    list_init(&us->known);
    buf_append(&us->all, o->user);
    return o->usermap.size > 0
               ? fs_usermap_file_open(o->usermap, &us->file, &us->map, reterr)
               : ST_OK;
}

void fs_users_end(struct fs *fs)
{
    if (fs->users == NULL) {
        return;
    }
    list_each (at, &fs->users->known) {
        fs_permissions_detach(
            &container_of(at, struct user, link)->permissions);
    }
}

void fs_users_free(struct fs *fs)
{
    struct fs_users *us = fs->users;
    if (us == NULL) {
        return;
    }
    struct list *at;
    while ((at = list_pop(&us->known)) != NULL) {
        struct user *u = container_of(at, struct user, link);
        fs_permissions_fini(&u->permissions);
        buf_fini(&u->name);
        free(u);
    }
    fs_usermap_file_close(us->file);
    fs_usermap_fini(&us->map);
    buf_fini(&us->all);
    free(us);
    fs->users = NULL;
}
