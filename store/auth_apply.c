/* Applies changes of users and roles.
 *
 * A change is made to a shallow copy of the current state; modified arrays are
 * allocated in the copy's arena. The copy is then encoded as the `auth` record,
 * and the state is reloaded from that record. */

#include "lib/base/must.h"
#include "lib/kv/auth_limits.h"
#include "store/auth_state.h"
#include "store/command.h"
#include "store/internal.h"

/* array_with() returns a copy of the array with one element inserted, and
 * array_without() a copy with one element removed. */
static void *array_with(struct arena *a, const void *list, size_t count,
                        size_t size, size_t at, const void *element)
{
    uint8_t *to = arena_get(a, (count + 1) * size);
    if (at > 0) {
        memcpy(to, list, at * size);
    }
    memcpy(to + at * size, element, size);
    if (at < count) {
        memcpy(to + (at + 1) * size, (const uint8_t *)list + at * size,
               (count - at) * size);
    }
    return to;
}

static void *array_without(struct arena *a, const void *list, size_t count,
                           size_t size, size_t at)
{
    uint8_t *to = arena_get(a, count * size);
    memcpy(to, list, at * size);
    memcpy(to + at * size, (const uint8_t *)list + (at + 1) * size,
           (count - at - 1) * size);
    return to;
}

/* --- adding, changing and deleting users --- */

static enum status user_add(struct auth_state *a, const struct auth_spec *c)
{
    bool found;
    const size_t at = auth_find_user(a, c->user, &found);
    if (c->user.size == 0) {
        return ST_USER_EMPTY;
    }
    if (found) {
        return ST_USER_EXISTS;
    }
    const struct auth_user user = {.name = c->user,
                                   .secret =
                                       c->no_password ? BYTES_NONE : c->secret,
                                   .no_password = c->no_password,
                                   .since = a->revision + 1};
    a->users =
        array_with(&a->arena, a->users, a->users_count, sizeof user, at, &user);
    a->users_count++;
    return ST_OK;
}

static enum status user_delete(struct auth_state *a, const struct auth_spec *c)
{
    bool found;
    const size_t at = auth_find_user(a, c->user, &found);
    if (a->enabled && bytes_equal(c->user, bytes_of(AUTH_ROOT))) {
        return ST_AUTH_MANAGEMENT;
    }
    if (!found) {
        return ST_USER_NOT_FOUND;
    }
    a->users = array_without(&a->arena, a->users, a->users_count,
                             sizeof *a->users, at);
    a->users_count--;
    return ST_OK;
}

static enum status user_password(struct auth_state *a,
                                 const struct auth_spec *c)
{
    bool found;
    const size_t at = auth_find_user(a, c->user, &found);
    if (!found) {
        return ST_USER_NOT_FOUND;
    }
    struct auth_user *user = &a->users[at];
    user->since = a->revision + 1;
    if (!user->no_password) {
        user->secret = c->secret;
    }
    return ST_OK;
}

/* Sets *ret_same if the user already had the role. */
static enum status user_grant(struct auth_state *a, const struct auth_spec *c,
                              bool *ret_same)
{
    bool found;
    const size_t at = auth_find_user(a, c->user, &found);
    if (!found) {
        return ST_USER_NOT_FOUND;
    }
    (void)auth_find_role(a, c->role, &found);
    if (!found && !bytes_equal(c->role, bytes_of(AUTH_ROOT))) {
        return ST_ROLE_NOT_FOUND;
    }
    struct auth_user *user = &a->users[at];
    const size_t place =
        auth_find_name(user->roles, user->roles_count, c->role, ret_same);
    if (!*ret_same) {
        user->roles = array_with(&a->arena, user->roles, user->roles_count,
                                 sizeof c->role, place, &c->role);
        user->roles_count++;
    }
    return ST_OK;
}

/* Returns false if the user did not have the role. */
static bool remove_role(struct auth_state *a, struct auth_user *user,
                        struct bytes role)
{
    bool found;
    const size_t at =
        auth_find_name(user->roles, user->roles_count, role, &found);
    if (found) {
        user->roles = array_without(&a->arena, user->roles, user->roles_count,
                                    sizeof role, at);
        user->roles_count--;
    }
    return found;
}

static enum status user_revoke(struct auth_state *a, const struct auth_spec *c)
{
    bool found;
    const size_t at = auth_find_user(a, c->user, &found);
    if (a->enabled && bytes_equal(c->user, bytes_of(AUTH_ROOT)) &&
        bytes_equal(c->role, bytes_of(AUTH_ROOT))) {
        return ST_AUTH_MANAGEMENT;
    }
    if (!found) {
        return ST_USER_NOT_FOUND;
    }
    return remove_role(a, &a->users[at], c->role) ? ST_OK : ST_ROLE_NOT_GRANTED;
}

/* --- adding, changing and deleting roles --- */

static void set_role(struct auth_state *a, size_t at,
                     const struct auth_role *role)
{
    const struct auth_role *shorter =
        array_without(&a->arena, a->roles, a->roles_count, sizeof *role, at);
    a->roles = array_with(&a->arena, shorter, a->roles_count - 1, sizeof *role,
                          at, role);
}

static enum status role_add(struct auth_state *a, const struct auth_spec *c)
{
    bool found;
    const size_t at = auth_find_role(a, c->role, &found);
    if (c->role.size == 0) {
        return ST_ROLE_EMPTY;
    }
    if (found) {
        return ST_ROLE_EXISTS;
    }
    const struct auth_role role = {.name = c->role};
    a->roles =
        array_with(&a->arena, a->roles, a->roles_count, sizeof role, at, &role);
    a->roles_count++;
    return ST_OK;
}

static enum status role_delete(struct auth_state *a, const struct auth_spec *c)
{
    bool found;
    const size_t at = auth_find_role(a, c->role, &found);
    if (a->enabled && bytes_equal(c->role, bytes_of(AUTH_ROOT))) {
        return ST_AUTH_MANAGEMENT;
    }
    if (!found) {
        return ST_ROLE_NOT_FOUND;
    }
    a->roles = array_without(&a->arena, a->roles, a->roles_count,
                             sizeof *a->roles, at);
    a->roles_count--;
    for (size_t i = 0; i < a->users_count; i++) {
        (void)remove_role(a, &a->users[i], c->role);
    }
    return ST_OK;
}

static int compare_keys(const struct kv_keys *a, const struct kv_keys *b)
{
    const int order = bytes_compare(a->key, b->key);
    return order != 0 ? order : bytes_compare(a->end, b->end);
}

/* Returns the index of the permission for exactly these keys, or the index at
 * which to insert it. */
static size_t find_permission(const struct auth_role *role,
                              const struct kv_keys *keys, bool *ret_found)
{
    size_t at = 0;
    while (at < role->permissions_count &&
           compare_keys(&role->permissions[at].keys, keys) < 0) {
        at++;
    }
    *ret_found = at < role->permissions_count &&
                 compare_keys(&role->permissions[at].keys, keys) == 0;
    return at;
}

/* Whether the range can contain a key, as a permission's range must. */
static bool has_keys(const struct kv_keys *k)
{
    return k->key.size > 0 && (keys_single(k) || keys_unbounded(k) ||
                               bytes_compare(k->key, k->end) < 0);
}

static enum status role_grant(struct auth_state *a, const struct auth_spec *c)
{
    const struct auth_permission *p = &c->permission;
    bool found;
    if (!has_keys(&p->keys)) {
        return ST_AUTH_MANAGEMENT;
    }
    const size_t at = auth_find_role(a, c->role, &found);
    if (!found) {
        return ST_ROLE_NOT_FOUND;
    }
    struct auth_role role = a->roles[at];
    const size_t place = find_permission(&role, &p->keys, &found);
    if (found) {
        role.permissions =
            array_without(&a->arena, role.permissions, role.permissions_count--,
                          sizeof *p, place);
    }
    role.permissions =
        array_with(&a->arena, role.permissions, role.permissions_count++,
                   sizeof *p, place, p);
    set_role(a, at, &role);
    return ST_OK;
}

static enum status role_revoke(struct auth_state *a, const struct auth_spec *c)
{
    bool found;
    const size_t at = auth_find_role(a, c->role, &found);
    if (!found) {
        return ST_ROLE_NOT_FOUND;
    }
    struct auth_role role = a->roles[at];
    const size_t place = find_permission(&role, &c->permission.keys, &found);
    if (!found) {
        return ST_PERMISSION_NOT_GRANTED;
    }
    role.permissions =
        array_without(&a->arena, role.permissions, role.permissions_count--,
                      sizeof c->permission, place);
    set_role(a, at, &role);
    return ST_OK;
}

/* --- enabling authentication, and applying auth commands --- */

static enum status enable(struct auth_state *a)
{
    bool found;
    const size_t at = auth_find_user(a, bytes_of(AUTH_ROOT), &found);
    if (!found) {
        return ST_NO_ROOT_USER;
    }
    if (!auth_is_root(&a->users[at])) {
        return ST_NO_ROOT_ROLE;
    }
    a->enabled = true;
    return ST_OK;
}

/* Sets *ret_same if nothing changed, and *ret_counts if the change increments
 * the auth revision. As in etcd, enabling authentication does not increment
 * it. */
static enum status change(struct auth_state *a, const struct auth_spec *c,
                          bool *ret_same, bool *ret_counts)
{
    *ret_counts = true;
    switch (c->op) {
    case AUTH_ENABLE:
        *ret_same = a->enabled;
        *ret_counts = false;
        return a->enabled ? ST_OK : enable(a);
    case AUTH_DISABLE:
        *ret_same = !a->enabled;
        a->enabled = false;
        a->ended = a->revision + 1;
        return ST_OK;
    case AUTH_USER_ADD:
        return user_add(a, c);
    case AUTH_USER_DELETE:
        return user_delete(a, c);
    case AUTH_USER_PASSWORD:
        return user_password(a, c);
    case AUTH_USER_GRANT:
        return user_grant(a, c, ret_same);
    case AUTH_USER_REVOKE:
        return user_revoke(a, c);
    case AUTH_ROLE_ADD:
        return role_add(a, c);
    case AUTH_ROLE_DELETE:
        return role_delete(a, c);
    case AUTH_ROLE_GRANT:
        return role_grant(a, c);
    case AUTH_ROLE_REVOKE:
        return role_revoke(a, c);
    case AUTH_LOGIN:
    case AUTH_STATUS:
    case AUTH_USER_GET:
    case AUTH_USER_LIST:
    case AUTH_ROLE_GET:
    case AUTH_ROLE_LIST:
        break;
    }
    return ST_INVALID;
}

/* Applies a login. It changes no replicated state: each member keeps the token
 * in memory, and decides when it expires. */
static enum status login(const struct store *s, const struct command *c,
                         struct store_outcome *ret)
{
    struct bytes secret;
    const enum status st = store_auth_secret(s, c->auth.user, &secret);
    if (st != ST_OK) {
        return st;
    }
    if (c->auth_checked != s->auth->revision) {
        return ST_AUTH_OLD_REVISION;
    }
    ret->login_user = c->auth.user;
    ret->login_token = c->auth.token;
    return ST_OK;
}

/* Clients cannot add anything to the reserve. They can still delete, and change
 * a password, while it is in use. */
static size_t size_limit(const struct command *c)
{
    enum { BCRYPT_SIZE = 60 };
    const enum auth_op op = c->auth.op;
    const bool adds = op == AUTH_USER_ADD || op == AUTH_USER_GRANT ||
                      op == AUTH_ROLE_ADD || op == AUTH_ROLE_GRANT ||
                      c->auth.secret.size > BCRYPT_SIZE;
    return c->format >= AUTH_RESERVE_FORMAT &&
                   (c->by == COMMAND_BY_MEMBER || !adds)
               ? AUTH_BYTES_MAX + AUTH_RESERVE_BYTES
               : AUTH_BYTES_MAX;
}

/* Stores `next` as the `auth` record, and reloads the store's state from it. */
static enum status save_state(struct store *s, const struct auth_state *next,
                              size_t size_max, struct store_outcome *ret,
                              struct fault *reterr)
{
    struct buf record = {0};
    enum status st = ST_OK;
    auth_state_write(next, &record);
    if (record.size > size_max) {
        ret->status = ST_TOO_LARGE;
    } else {
        st = store_set_record(s, "auth", buf_bytes(&record), reterr);
    }
    buf_fini(&record);
    return st == ST_OK && ret->status == ST_OK ? auth_load(s, reterr) : st;
}

enum status auth_apply(struct store *s, const struct command *c,
                       struct store_outcome *ret, struct fault *reterr)
{
    if (c->auth.op == AUTH_LOGIN) {
        ret->status = login(s, c, ret);
        return ST_OK;
    }
    struct auth_state next = *s->auth;
    next.arena = (struct arena){0};
    /* Copy the users, because their fields are changed in place. */
    next.users = arena_get(&next.arena, next.users_count * sizeof *next.users);
    if (next.users_count > 0) {
        memcpy(next.users, s->auth->users,
               next.users_count * sizeof *next.users);
    }
    bool same = false, counts = false;
    enum status st = ST_OK;
    ret->status = change(&next, &c->auth, &same, &counts);
    if (ret->status == ST_OK && !same) {
        next.revision += counts;
        st = save_state(s, &next, size_limit(c), ret, reterr);
    }
    arena_fini(&next.arena);
    return st;
}
