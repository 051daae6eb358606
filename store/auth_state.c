/* Encodes, decodes and searches the `auth` record (store/FORMAT.md). */

#include "store/auth_state.h"

#include <stdlib.h>

#include "lib/base/codec.h"
#include "lib/base/must.h"
#include "store/internal.h"

#define RECORD        "auth"
#define RECORD_FORMAT 1

/* --- finding users and roles by name --- */

typedef struct bytes name_at(const void *list, size_t i);

static size_t find(const void *list, size_t count, name_at *name_of,
                   struct bytes name, bool *ret_found)
{
    size_t from = 0, to = count;
    while (from < to) {
        const size_t middle = from + (to - from) / 2;
        if (bytes_compare(name_of(list, middle), name) < 0) {
            from = middle + 1;
        } else {
            to = middle;
        }
    }
    *ret_found = from < count && bytes_equal(name_of(list, from), name);
    return from;
}

static struct bytes name_of_user(const void *list, size_t i)
{
    return ((const struct auth_user *)list)[i].name;
}

static struct bytes name_of_role(const void *list, size_t i)
{
    return ((const struct auth_role *)list)[i].name;
}

static struct bytes name_itself(const void *list, size_t i)
{
    return ((const struct bytes *)list)[i];
}

size_t auth_find_user(const struct auth_state *a, struct bytes name,
                      bool *ret_found)
{
    return find(a->users, a->users_count, name_of_user, name, ret_found);
}

size_t auth_find_role(const struct auth_state *a, struct bytes name,
                      bool *ret_found)
{
    return find(a->roles, a->roles_count, name_of_role, name, ret_found);
}

size_t auth_find_name(const struct bytes *list, size_t count, struct bytes name,
                      bool *ret_found)
{
    return find(list, count, name_itself, name, ret_found);
}

bool auth_has_role(const struct auth_user *u, struct bytes role)
{
    bool found;
    (void)auth_find_name(u->roles, u->roles_count, role, &found);
    return found;
}

/* --- decoding the `auth` record --- */

/* Reads an element count. Fails if the remaining bytes cannot hold that many
 * elements of size_min bytes each. */
static size_t read_count(struct reader *r, size_t size_min)
{
    const uint64_t count = read_varint(r);
    if (count > r->left.size / size_min) {
        r->failed = true;
        return 0;
    }
    return (size_t)count;
}

/* Returns false if the name is empty, or does not sort after `before`. */
static bool read_name(struct reader *r, struct bytes before, struct bytes *ret)
{
    *ret = read_sized(r);
    return reader_ok(r) && ret->size > 0 && bytes_compare(before, *ret) < 0;
}

static bool read_role(struct reader *r, struct arena *arena,
                      struct bytes before, struct auth_role *ret)
{
    if (!read_name(r, before, &ret->name)) {
        return false;
    }
    const size_t count = read_count(r, 3);
    struct auth_permission *list =
        arena_get_zeroed(arena, count * sizeof *list);
    for (size_t i = 0; i < count && reader_ok(r); i++) {
        const uint8_t access = read_u8(r);
        list[i].access = (enum auth_access)access;
        list[i].keys.key = read_sized(r);
        list[i].keys.end = read_sized(r);
        if (access > AUTH_READWRITE) {
            return false;
        }
    }
    ret->permissions = list;
    ret->permissions_count = count;
    return reader_ok(r);
}

static bool read_user(struct reader *r, struct arena *arena,
                      struct bytes before, struct auth_user *ret)
{
    if (!read_name(r, before, &ret->name)) {
        return false;
    }
    const uint8_t flags = read_u8(r);
    ret->no_password = flags == 1;
    ret->secret = read_sized(r);
    ret->since = read_varint(r);
    const size_t count = read_count(r, 2);
    struct bytes *roles = arena_get_zeroed(arena, count * sizeof *roles);
    struct bytes last = BYTES_NONE;
    for (size_t i = 0; i < count; i++) {
        if (!read_name(r, last, &roles[i])) {
            return false;
        }
        last = roles[i];
    }
    ret->roles = roles;
    ret->roles_count = count;
    return reader_ok(r) && flags <= 1;
}

bool auth_state_read(struct bytes record, struct auth_state *ret)
{
    *ret = (struct auth_state){.revision = 1};
    if (record.size == 0) {
        return true;
    }
    struct reader r = reader_of(arena_copy(&ret->arena, record));
    const uint8_t format = read_u8(&r);
    const uint8_t enabled = read_u8(&r);
    ret->enabled = enabled == 1;
    ret->revision = read_varint(&r);
    ret->ended = read_varint(&r);
    ret->roles_count = read_count(&r, 3);
    struct auth_role *roles =
        arena_get_zeroed(&ret->arena, ret->roles_count * sizeof *roles);
    struct bytes last = BYTES_NONE;
    for (size_t i = 0; i < ret->roles_count; i++) {
        if (!read_role(&r, &ret->arena, last, &roles[i])) {
            return false;
        }
        last = roles[i].name;
    }
    ret->roles = roles;
    ret->users_count = read_count(&r, 5);
    ret->users =
        arena_get_zeroed(&ret->arena, ret->users_count * sizeof *ret->users);
    last = BYTES_NONE;
    for (size_t i = 0; i < ret->users_count; i++) {
        if (!read_user(&r, &ret->arena, last, &ret->users[i])) {
            return false;
        }
        last = ret->users[i].name;
    }
    return reader_done(&r) && format == RECORD_FORMAT && enabled <= 1 &&
           ret->revision > 0;
}

bool store_auth_is_valid(struct bytes record)
{
    struct auth_state a;
    const bool valid = auth_state_read(record, &a);
    arena_fini(&a.arena);
    return valid;
}

/* --- encoding the `auth` record --- */

void auth_state_write(const struct auth_state *a, struct buf *to)
{
    write_u8(to, RECORD_FORMAT);
    write_u8(to, a->enabled);
    write_varint(to, a->revision);
    write_varint(to, a->ended);
    write_varint(to, a->roles_count);
    for (size_t i = 0; i < a->roles_count; i++) {
        const struct auth_role *role = &a->roles[i];
        write_sized(to, role->name);
        write_varint(to, role->permissions_count);
        for (size_t j = 0; j < role->permissions_count; j++) {
            write_u8(to, (uint8_t)role->permissions[j].access);
            write_sized(to, role->permissions[j].keys.key);
            write_sized(to, role->permissions[j].keys.end);
        }
    }
    write_varint(to, a->users_count);
    for (size_t i = 0; i < a->users_count; i++) {
        const struct auth_user *user = &a->users[i];
        write_sized(to, user->name);
        write_u8(to, user->no_password);
        write_sized(to, user->secret);
        write_varint(to, user->since);
        write_varint(to, user->roles_count);
        for (size_t j = 0; j < user->roles_count; j++) {
            write_sized(to, user->roles[j]);
        }
    }
}

void auth_state_free(struct auth_state *a)
{
    if (a != NULL) {
        arena_fini(&a->arena);
        free(a);
    }
}

/* --- loading the store's users and roles --- */

enum status auth_load(struct store *s, struct fault *reterr)
{
    struct auth_state *a = xcalloc(1, sizeof *a);
    if (!auth_state_read(store_record(s, RECORD), a)) {
        auth_state_free(a);
        return fault_set(
            reterr, ST_CORRUPT,
            "the store is damaged: its users and roles cannot be read; replace "
            "this member, or restore a backup if no member is intact");
    }
    auth_state_free(s->auth);
    s->auth = a;
    return ST_OK;
}
