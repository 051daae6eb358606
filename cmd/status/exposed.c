/* See exposed.h. */

#include "cmd/status/exposed.h"

#include <stdlib.h>
#include <string.h>

#include "cmd/ctl/rpc.h"
#include "cmd/discovery/top_entries.h"
#include "lib/base/omap.h"
#include "lib/base/quote.h"
#include "lib/base/text.h"
#include "lib/kv/prefix.h"
#include "lib/kv/role_keys.h"

#define ROLE_GET "/etcdserverpb.Auth/RoleGet"
#define BATCH    64 /* requests that share a round trip */

/* A directory that a role can write, or one above it. */
struct directory {
    struct omap_node node;
    bool is_writable;
    struct bytes attrs; /* of its marker, once that has been read */
};

struct search {
    struct service *service;
    struct bytes prefix;
    struct arena arena;
    struct omap directories;
};

static struct directory *directory_at(struct omap_node *n)
{
    return container_of(n, struct directory, node);
}

/* --- which directories the roles can write --- */

static void add_writable(struct search *s, struct bytes directory)
{
    if (!bytes_starts_with(directory, s->prefix) &&
        !bytes_starts_with(s->prefix, directory)) {
        return;
    }
    for (size_t size = top_directory_of(directory).size; size <= directory.size;
         size++) {
        const struct bytes name = {directory.data, size};
        if (name.data[size - 1] != '/') {
            continue;
        }
        struct omap_node *n = omap_find(&s->directories, name);
        if (n == NULL) {
            struct directory *d = arena_get_zeroed(&s->arena, sizeof *d);
            n = &d->node;
            n->key = arena_copy(&s->arena, name);
            (void)omap_insert(&s->directories, n);
        }
        directory_at(n)->is_writable |= size == directory.size;
    }
}

/* Adds each top directory that has a key in the range. */
static enum status add_top_directories(struct search *s, struct kv_keys keys,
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
        const enum status st =
            service_read(s->service, spec, &arena, &r, reterr);
        if (st != ST_OK || r.count == 0) {
            return st;
        }
        const struct bytes top = top_directory_of(r.items[0].key);
        buf_clear(&from);
        if (top.size > 0) {
            add_writable(s, top);
            buf_append(&from, prefix_end(&arena, top));
        } else {
            buf_append(&from, r.items[0].key);
            buf_append_byte(&from, 0);
        }
    }
    return ST_OK;
}

/* Adds the deepest directory that holds all of the keys. */
static enum status add_keys(struct search *s, struct kv_keys keys,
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
            add_writable(s, directory);
            return ST_OK;
        }
    }
    return keys_single(&keys) ? ST_OK : add_top_directories(s, keys, reterr);
}

static enum status add_role(struct search *s,
                            const Etcdserverpb__AuthRoleGetResponse *role,
                            struct fault *reterr)
{
    enum status st = ST_OK;
    for (size_t i = 0; i < role->n_perm && st == ST_OK; i++) {
        const Authpb__Permission *p = role->perm[i];
        const struct kv_keys keys = {{p->key.data, p->key.len},
                                     {p->range_end.data, p->range_end.len}};
        if (p->permtype != AUTHPB__PERMISSION__TYPE__READ && p->key.len > 0) {
            st = add_keys(s, keys, reterr);
        }
    }
    return st;
}

/* Takes at most BATCH names. */
static enum status add_roles(struct search *s, char **names, size_t count,
                             struct fault *reterr)
{
    Etcdserverpb__AuthRoleGetRequest requests[BATCH];
    const Etcdserverpb__AuthRoleGetResponse *roles[BATCH];
    struct channel_call *calls = xcalloc(count, sizeof *calls);
    for (size_t i = 0; i < count; i++) {
        etcdserverpb__auth_role_get_request__init(&requests[i]);
        requests[i].role = names[i];
        session_start(&calls[i], ROLE_GET, s->service->timeout_ms,
                      &requests[i].base);
    }
    for (size_t i = 0; i < count; i++) {
        const char *why;
        roles[i] = session_finish(
            &calls[i], ROLE_GET, &requests[i].base,
            &etcdserverpb__auth_role_get_response__descriptor, &why);
    }
    free(calls);
    enum status st = ST_OK;
    for (size_t i = 0; i < count && st == ST_OK; i++) {
        if (strcmp(names[i], "root") != 0) {
            /* An ordinary request logs in again, or reports the failure. */
            st = add_role(s,
                          roles[i] != NULL ? roles[i]
                                           : RPC(role_get, .role = names[i]),
                          reterr);
        }
    }
    return st;
}

/* --- which of them are open --- */

static enum status read_markers(struct search *s, struct fault *reterr)
{
    for (struct omap_node *n = omap_first(&s->directories); n != NULL;) {
        struct directory *batch[BATCH];
        struct kv_range_spec specs[BATCH];
        struct response r[BATCH];
        size_t count = 0;
        for (; n != NULL && count < BATCH; n = omap_next(n), count++) {
            batch[count] = directory_at(n);
            specs[count] =
                (struct kv_range_spec){.keys.key = n->key, .keys_only = true};
        }
        const enum status st =
            service_read_each(s->service, specs, count, &s->arena, r, reterr);
        if (st != ST_OK) {
            return st;
        }
        for (size_t i = 0; i < count; i++) {
            batch[i]->attrs = r[i].count > 0 ? r[i].items[0].attrs : BYTES_NONE;
        }
    }
    return ST_OK;
}

/* Whether all users can enter the directory, and read a role's key there. */
static bool is_open(const struct search *s, struct bytes directory)
{
    const size_t top_size = top_directory_of(directory).size;
    struct role_path path = {};
    for (size_t size = top_size; size <= directory.size; size++) {
        const struct bytes name = {directory.data, size};
        struct fs_record record;
        if (name.data[size - 1] != '/') {
            continue;
        }
        (void)fs_record_read(
            directory_at(omap_find(&s->directories, name))->attrs,
            &record); /* else it is empty */
        if (size == top_size && (record.given & FS_GIVEN_MODE) == 0) {
            return false; /* a closed entry, or a registry */
        }
        role_path_enter(&path, size, &record);
    }
    return !path.is_restricted && !role_path_closes(&path);
}

enum status exposed_list(struct service *c, const struct args *a,
                         struct bytes prefix, struct buf *to,
                         struct fault *reterr)
{
    struct search s = {.service = c, .prefix = prefix};
    enum status st = ST_OK;
    session_begin(a);
    const Etcdserverpb__AuthRoleListResponse *all = RPC(role_list, 0);
    for (size_t i = 0; i < all->n_roles && st == ST_OK; i += BATCH) {
        const size_t left = all->n_roles - i;
        st = add_roles(&s, all->roles + i, left < BATCH ? left : BATCH, reterr);
    }
    st = st == ST_OK ? read_markers(&s, reterr) : st;
    for (struct omap_node *n = omap_first(&s.directories);
         n != NULL && st == ST_OK; n = omap_next(n)) {
        if (directory_at(n)->is_writable && is_open(&s, n->key)) {
            quote_put(to, n->key, QUOTE_NAME);
            buf_puts(to, "\n");
        }
    }
    arena_fini(&s.arena);
    return st;
}
