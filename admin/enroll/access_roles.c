/* The roles of mount-only machines and of issued credentials. A role is derived
 * from a description of the access, in these fields:
 *
 *   kind              "mount" if the prefixes may be written
 *   prefix, prefixes  the mounted prefix, and a list of further ones
 *   agents, name      the services whose agents run on the machine `name`
 *   deploys           the services that may be deployed */

#include "admin/enroll/agent.h"
#include "lib/base/comma_list.h"
#include "lib/base/text.h"
#include "lib/kv/prefix.h"
#include "store/auth_state.h"

struct permissions {
    struct arena arena;
    struct auth_permission *list;
    size_t count, capacity;
};

static struct auth_permission *find(struct auth_permission *list, size_t count,
                                    const struct kv_keys *keys)
{
    for (size_t i = 0; i < count; i++) {
        if (bytes_equal(list[i].keys.key, keys->key) &&
            bytes_equal(list[i].keys.end, keys->end)) {
            return &list[i];
        }
    }
    return NULL;
}

/* Adds a key, or a prefix if it ends with a slash. A role has one permission
 * for each range, so the greater access wins. */
static void add(struct permissions *p, struct bytes text,
                enum auth_access access)
{
    static const uint8_t zero[1];
    const struct bytes key = {(const uint8_t *)arena_text(&p->arena, text),
                              text.size};
    struct kv_keys keys = {.key = key};
    if (bytes_equal(key, bytes_of("/"))) {
        /* A mount of "/" also shows keys that do not begin with a slash. */
        keys = (struct kv_keys){{zero, 1}, {zero, 1}};
    } else if (key.data[key.size - 1] == '/') {
        keys.end = prefix_end(&p->arena, key);
    }
    struct auth_permission *same = find(p->list, p->count, &keys);
    if (same == NULL) {
        p->list = arena_grow(&p->arena, p->list, p->count, &p->capacity,
                             sizeof *p->list);
        p->list[p->count++] = (struct auth_permission){access, keys};
    } else if (access == AUTH_READWRITE) {
        same->access = access;
    }
}

/* Adds /deploy/SERVICE/`rest` for each service in the list. */
static void add_services(struct permissions *p, const char *list,
                         const char *rest, enum auth_access access)
{
    scoped_buf key = {0};
    size_t size;
    for (const char *name; (name = comma_list_next(&list, &size)) != NULL;) {
        buf_clear(&key);
        buf_printf(&key, "/deploy/%.*s/%s", (int)size, name, rest);
        add(p, buf_bytes(&key), access);
    }
}

static void derive(const struct buf *access, struct permissions *ret)
{
    const enum auth_access mounts =
        fields_has(access, "kind", "mount") ? AUTH_READWRITE : AUTH_READ;
    scoped_buf text = {0};
    buf_printf(&text, "%s,%s", fields_get(access, "prefix"),
               fields_get(access, "prefixes"));
    /* A prefix can begin with a blank, which comma_list_next() would drop. */
    char *rest = arena_text(&ret->arena, buf_bytes(&text));
    for (const char *prefix; (prefix = strsep(&rest, ",")) != NULL;) {
        if (prefix[0] != '\0') {
            add(ret, bytes_of(prefix), mounts);
        }
    }
    buf_clear(&text);
    buf_printf(&text, "machines/%s", fields_get(access, "name"));
    add_services(ret, fields_get(access, "agents"), "", AUTH_READ);
    add_services(ret, fields_get(access, "agents"), buf_text(&text),
                 AUTH_READWRITE);
    add_services(ret, fields_get(access, "deploys"), "", AUTH_READWRITE);
}

bool access_allows_writing(const struct buf *access, struct bytes key)
{
    struct permissions p = {0};
    bool allows = false;
    derive(access, &p);
    for (size_t i = 0; i < p.count; i++) {
        allows |= p.list[i].access == AUTH_READWRITE &&
                  keys_contain(&p.list[i].keys, key);
    }
    arena_fini(&p.arena);
    return allows;
}

size_t access_size(const struct buf *access)
{
    struct permissions p = {0};
    scoped_buf encoded = {0};
    derive(access, &p);
    auth_write_role(&(struct auth_role){.permissions = p.list,
                                        .permissions_count = p.count},
                    &encoded);
    arena_fini(&p.arena);
    return encoded.size;
}

enum status access_apply(struct agent *a, const char *user, const char *role,
                         const struct buf *access)
{
    struct permissions wanted = {0};
    struct auth_permission *had = NULL;
    struct auth_spec step = {.op = AUTH_ROLE_ADD, .role = bytes_of(role)};
    size_t count = 0;
    derive(access, &wanted);
    enum status st =
        registry_permissions(a->registry, role, &wanted.arena, &had, &count);
    if (st == ST_ROLE_NOT_FOUND) {
        st = registry_ensure(a->registry, &step);
    }
    /* Grant before revoking, so that keys which stay accessible never fail. */
    step.op = AUTH_ROLE_GRANT;
    for (size_t i = 0; st == ST_OK && i < wanted.count; i++) {
        step.permission = wanted.list[i];
        const struct auth_permission *same =
            find(had, count, &step.permission.keys);
        if (same == NULL || same->access != step.permission.access) {
            st = registry_ensure(a->registry, &step);
        }
    }
    step.op = AUTH_ROLE_REVOKE;
    for (size_t i = 0; st == ST_OK && i < count; i++) {
        step.permission = had[i];
        if (find(wanted.list, wanted.count, &had[i].keys) == NULL) {
            st = registry_ensure(a->registry, &step);
        }
    }
    arena_fini(&wanted.arena);
    step = (struct auth_spec){
        .op = AUTH_USER_GRANT, .user = bytes_of(user), .role = bytes_of(role)};
    return st == ST_OK ? registry_ensure(a->registry, &step) : st;
}

enum status access_sync(struct agent *a, const char *id, struct buf *ret_record)
{
    char name[RECORD_NAME_SIZE];
    scoped_buf applied = {0};
    enum status st;
    (void)record_name(RECORD_MACHINE, id, name);
    /* Another member may change the record and the role at the same time. The
     * last one to finish has applied the record that remains. */
    while ((st = registry_get(a->registry, RECORD_MACHINE, id, ret_record,
                              NULL)) == ST_OK &&
           !bytes_equal(buf_bytes(ret_record), buf_bytes(&applied))) {
        buf_clear(&applied);
        buf_append(&applied, buf_bytes(ret_record));
        st = access_apply(a, name, name, &applied);
        if (st != ST_OK) {
            break;
        }
    }
    if (st == ST_USER_NOT_FOUND) { /* do not leave the role behind */
        st = registry_ensure(a->registry,
                             &(struct auth_spec){.op = AUTH_ROLE_DELETE,
                                                 .role = bytes_of(name)});
        return st == ST_OK ? ST_NOT_FOUND : st;
    }
    return st;
}

/* A certificate names only its user. So creating a deleted user again would
 * revive the certificates that the deletion has revoked. */
static enum status create_user(struct agent *a, const char *user,
                               struct fault *reterr)
{
    scoped_buf record = {0};
    const enum status st =
        registry_get(a->registry, RECORD_CLIENT, user, &record, NULL);
    const bool revives = st == ST_OK && clients_has_valid_cert(a, &record);
    if (revives) {
        return fault_set(reterr, ST_INVALID,
                         "the user '%s' was deleted, and its old certificates "
                         "would work again: choose a new user name, or allow "
                         "that with 'keelfs user add %s --no-password'",
                         user, user);
    }
    return st == ST_OK || st == ST_NOT_FOUND
               ? registry_ensure(a->registry,
                                 &(struct auth_spec){.op = AUTH_USER_ADD,
                                                     .user = bytes_of(user),
                                                     .no_password = true})
               : st;
}

enum status operation_grant(struct agent *a, struct operation *op)
{
    const char *user = fields_get(&op->request, "user");
    char role[RECORD_NAME_SIZE];
    scoped_buf roles = {0};
    if (!pki_is_name(user) ||
        bytes_starts_with(bytes_of(user), bytes_of(RECORD_ANY))) {
        return fault_set(
            &op->why, ST_INVALID,
            "choose another user name: names that begin with '" RECORD_ANY
            "' are reserved for keelfs");
    }
    (void)record_name(RECORD_CLIENT, user, role);
    enum status st = registry_roles(a->registry, user, &roles);
    if (st == ST_USER_NOT_FOUND) {
        st = create_user(a, user, &op->why);
    }
    registry_each (other, &roles) {
        if (st == ST_OK && strcmp(other, role) != 0) {
            st = fault_set(&op->why, ST_INVALID,
                           "the user '%s' has the role '%s', so its "
                           "certificate would allow more than was requested: "
                           "choose a new user name",
                           user, other);
        }
    }
    return st == ST_OK ? access_apply(a, user, role, &op->request) : st;
}
