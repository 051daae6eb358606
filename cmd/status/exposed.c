/* See exposed.h. */

#include "cmd/status/exposed.h"

#include <string.h>

#include "cmd/ctl/rpc.h"
#include "cmd/discovery/top_entries.h"
#include "lib/base/omap.h"
#include "lib/base/quote.h"
#include "lib/base/text.h"
#include "lib/kv/prefix.h"
#include "lib/kv/role_keys.h"

struct search {
    struct service *service;
    struct bytes prefix;
    struct arena arena;
    struct omap found;
};

/* Adds the directory if all users can enter it, and read a role's key there. */
static enum status check_directory(struct search *s, struct bytes directory,
                                   struct fault *reterr)
{
    scoped_arena arena = {};
    const size_t top_size = top_directory_of(directory).size;
    struct role_path path = {};
    if (!bytes_starts_with(directory, s->prefix) &&
        !bytes_starts_with(s->prefix, directory)) {
        return ST_OK;
    }
    for (size_t size = top_size; size <= directory.size; size++) {
        const struct kv_range_spec spec = {.keys.key = {directory.data, size},
                                           .keys_only = true};
        struct response r;
        struct fs_record record;
        if (directory.data[size - 1] != '/') {
            continue;
        }
        const enum status st =
            service_read(s->service, spec, &arena, &r, reterr);
        if (st != ST_OK) {
            return st;
        }
        (void)fs_record_read(r.count > 0 ? r.items[0].attrs : BYTES_NONE,
                             &record); /* else it is empty */
        if (size == top_size && (record.given & FS_GIVEN_MODE) == 0) {
            return ST_OK; /* a closed entry, or a registry */
        }
        role_path_enter(&path, size, &record);
    }
    if (!path.is_restricted && !role_path_closes(&path)) {
        struct omap_node *n = arena_get_zeroed(&s->arena, sizeof *n);
        n->key = arena_copy(&s->arena, directory);
        (void)omap_insert(&s->found, n); /* or another role has it too */
    }
    return ST_OK;
}

/* Checks each top directory that has a key in the range. */
static enum status check_top_directories(struct search *s, struct kv_keys keys,
                                         struct fault *reterr)
{
    scoped_buf from = {};
    buf_append(&from, keys.key.size > 0 && keys.key.data[0] != '\0'
                          ? keys.key
                          : bytes_of("\1")); /* behind the reserved keys */
    while (keys_contain(&keys, buf_bytes(&from))) {
        scoped_arena arena = {};
        const struct kv_range_spec spec = {.keys = {buf_bytes(&from), keys.end},
                                           .limit = 1,
                                           .count_bounded = true,
                                           .keys_only = true};
        struct response r;
        enum status st = service_read(s->service, spec, &arena, &r, reterr);
        if (st != ST_OK || r.count == 0) {
            return st;
        }
        const struct bytes top = top_directory_of(r.items[0].key);
        st = top.size > 0 ? check_directory(s, top, reterr) : ST_OK;
        if (st != ST_OK) {
            return st;
        }
        buf_clear(&from);
        if (top.size > 0) {
            buf_append(&from, prefix_end(&arena, top));
        } else {
            buf_append(&from, r.items[0].key);
            buf_append_byte(&from, 0);
        }
    }
    return ST_OK;
}

/* Checks the deepest directory that holds all of the keys. */
static enum status check_keys(struct search *s, struct kv_keys keys,
                              struct fault *reterr)
{
    scoped_arena arena = {};
    const size_t top_size = top_directory_of(keys.key).size;
    const bool is_unbounded = keys.end.size == 1 && keys.end.data[0] == '\0';
    for (size_t size = keys.key.size;
         top_size > 0 && size >= top_size && !is_unbounded; size--) {
        const struct bytes directory = {keys.key.data, size};
        if (directory.data[size - 1] == '/' &&
            bytes_compare(keys.end, prefix_end(&arena, directory)) <= 0) {
            return check_directory(s, directory, reterr);
        }
    }
    return keys_single(&keys) ? ST_OK : check_top_directories(s, keys, reterr);
}

static enum status check_role(struct search *s, char *name,
                              struct fault *reterr)
{
    const Etcdserverpb__AuthRoleGetResponse *role = RPC(role_get, .role = name);
    enum status st = ST_OK;
    for (size_t i = 0; i < role->n_perm && st == ST_OK; i++) {
        const Authpb__Permission *p = role->perm[i];
        const struct kv_keys keys = {{p->key.data, p->key.len},
                                     {p->range_end.data, p->range_end.len}};
        if (p->permtype != AUTHPB__PERMISSION__TYPE__READ && p->key.len > 0) {
            st = check_keys(s, keys, reterr);
        }
    }
    return st;
}

enum status exposed_list(struct service *c, const struct args *a,
                         struct bytes prefix, struct buf *to,
                         struct fault *reterr)
{
    struct search s = {.service = c, .prefix = prefix};
    enum status st = ST_OK;
    session_begin(a);
    const Etcdserverpb__AuthRoleListResponse *all = RPC(role_list, 0);
    for (size_t i = 0; i < all->n_roles && st == ST_OK; i++) {
        if (strcmp(all->roles[i], "root") != 0) {
            st = check_role(&s, all->roles[i], reterr);
        }
    }
    for (struct omap_node *n = omap_first(&s.found); n != NULL;
         n = omap_next(n)) {
        quote_put(to, n->key, QUOTE_NAME);
        buf_puts(to, "\n");
    }
    arena_fini(&s.arena);
    return st;
}
