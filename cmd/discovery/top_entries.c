#include "cmd/discovery/top_entries.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "client/authentication.h"
#include "lib/kv/attr_record.h"
#include "lib/kv/author.h"
#include "lib/kv/prefix.h"
#include "lib/kv/registry.h"

#define PAGE_KEYS    1000
#define ATTEMPTS_MAX 5

bool top_entries_close(const struct service *c)
{
    struct kv_status facts;
    kv_status(c->kv, &facts);
    return !facts.plain &&
           client_sees_authentication(c->client, c->has_credential);
}

bool item_has_mode(const struct kv_item *item)
{
    struct fs_record record;
    return fs_record_read(item->attrs, &record) &&
           (record.given & FS_GIVEN_MODE) != 0;
}

struct bytes top_directory_of(struct bytes key)
{
    const size_t from = bytes_starts_with(key, bytes_of("/")) ? 1 : 0;
    const uint8_t *slash = memchr(key.data + from, '/', key.size - from);
    return (struct bytes){key.data,
                          slash != NULL ? (size_t)(slash - key.data) + 1 : 0};
}

/* The key of a lock or an election ends in its lease. */
static bool item_is_lock(const struct kv_item *item)
{
    char end[24];
    const size_t size =
        (size_t)snprintf(end, sizeof end, "/%" PRIx64, item->lease);
    return item->lease != 0 && item->key.size >= size &&
           bytes_equal(bytes_after(item->key, item->key.size - size),
                       bytes_of(end));
}

/* --- registries --- */

struct top_directory {
    struct bytes key;
    const struct kv_item *marker; /* NULL if there is none */
    bool is_registry;
    int64_t revision; /* of all these facts */
    /* Set by read_keys(). */
    bool has_other_keys; /* than registrations */
    bool has_closed_keys;
};

static enum status read_marker(struct service *c, struct arena *arena,
                               struct top_directory *d, struct fault *reterr)
{
    const struct kv_range_spec spec = {.keys.key = d->key, .keys_only = true};
    struct response r;
    const enum status st = service_read(c, spec, arena, &r, reterr);
    if (st == ST_OK) {
        d->revision = r.revision;
        d->marker = r.count > 0 ? &r.items[0] : NULL;
        d->is_registry = r.count > 0 && item_is_registry(d->marker);
    }
    return st;
}

/* A registration from before authentication was enabled has no mode, so its
 * author tells it from an application's key. */
static void note_key(struct top_directory *d, const struct kv_item *item)
{
    const struct bytes program =
        kv_author_field(item->author, KV_AUTHOR_PROGRAM);
    const bool has_mode = item_has_mode(item);
    const bool is_marker = item->key.data[item->key.size - 1] == '/';
    const bool is_registration =
        item->lease != 0 && !item_is_lock(item) &&
        (has_mode || bytes_equal(program, bytes_of("keelfs")));
    d->has_other_keys |= !is_registration;
    d->has_closed_keys |= !has_mode && !is_marker;
}

/* Outside a registry, it stops at a key that is no registration. */
static enum status read_keys(struct service *c, struct top_directory *d,
                             struct fault *reterr)
{
    scoped_buf from = {0};
    buf_append(&from, d->key);
    for (bool more = true; more;) {
        scoped_arena arena = {0};
        const struct kv_range_spec spec = {
            .keys = {buf_bytes(&from), prefix_end(&arena, d->key)},
            .revision = d->revision,
            .limit = PAGE_KEYS,
            .count_bounded = true,
            .keys_only = true,
            .authors = true};
        struct response r;
        const enum status st = service_read(c, spec, &arena, &r, reterr);
        if (st != ST_OK) {
            return st;
        }
        for (size_t i = 0; i < r.count; i++) {
            note_key(d, &r.items[i]);
        }
        more = r.more && r.count > 0 && (d->is_registry || !d->has_other_keys);
        if (more) {
            buf_clear(&from);
            buf_append(&from, r.items[r.count - 1].key);
            buf_append_byte(&from, 0);
        }
    }
    return ST_OK;
}

/* Appends the marker's attributes, with that of a registry. */
static void write_attrs(const struct top_directory *d, struct buf *to)
{
    struct fs_record record = {0};
    scoped_buf change = {0}, xattrs = {0};
    if (d->marker != NULL) {
        (void)fs_record_read(d->marker->attrs, &record);
    }
    fs_xattrs_add(&(struct fs_xattr){.name = bytes_of(REGISTRY_NAME),
                                     .value = bytes_of(REGISTRY_VALUE)},
                  &change);
    fs_xattrs_change(record.xattrs, buf_bytes(&change), &xattrs);
    record.xattrs = buf_bytes(&xattrs);
    fs_record_write(&record, to);
}

/* Returns ST_BUSY if a key was written meanwhile. */
static enum status write_marker(struct service *c,
                                const struct top_directory *d,
                                struct fault *reterr)
{
    scoped_arena arena = {0};
    scoped_buf attrs = {0};
    write_attrs(d, &attrs);
    const struct kv_compare unchanged = {
        .keys = {d->key, prefix_end(&arena, d->key)},
        .target = KV_COMPARE_MOD,
        .result = KV_COMPARE_LESS,
        .number = d->revision + 1};
    const struct kv_op put = {.type = KV_OP_PUT,
                              .put = {.key = d->key,
                                      .ignore_value = d->marker != NULL,
                                      .set_attrs = true,
                                      .attrs = buf_bytes(&attrs)}};
    const struct kv_txn_spec spec = {.compares = &unchanged,
                                     .compares_count = 1,
                                     .success = &put,
                                     .success_count = 1};
    struct response r;
    const enum status st = service_write(c, spec, &arena, &r, reterr);
    return st == ST_OK && !r.succeeded ? ST_BUSY : st;
}

static enum status try_to_open(struct service *c, struct bytes directory,
                               struct fault *reterr)
{
    scoped_arena arena = {0};
    struct top_directory d = {.key = directory};
    enum status st = read_marker(c, &arena, &d, reterr);
    if (st != ST_OK || d.is_registry ||
        (d.marker != NULL && item_has_mode(d.marker))) {
        return st;
    }
    st = read_keys(c, &d, reterr);
    if (st != ST_OK) {
        return st;
    }
    return d.has_other_keys ? ST_EXISTS : write_marker(c, &d, reterr);
}

enum status top_directory_open(struct service *c, struct bytes directory,
                               struct fault *reterr)
{
    enum status st = ST_BUSY;
    for (int i = 0; i < ATTEMPTS_MAX && st == ST_BUSY; i++) {
        st = try_to_open(c, directory, reterr);
    }
    return st == ST_BUSY ? ST_EXISTS : st;
}

enum status top_directory_state(struct service *c, struct bytes directory,
                                enum top_state *ret, struct fault *reterr)
{
    scoped_arena arena = {0};
    struct top_directory d = {.key = directory};
    enum status st = read_marker(c, &arena, &d, reterr);
    if (!d.is_registry) {
        *ret =
            d.marker != NULL && item_has_mode(d.marker) ? TOP_OPEN : TOP_CLOSED;
        return st;
    }
    st = read_keys(c, &d, reterr);
    *ret = d.has_closed_keys ? TOP_PARTLY_CLOSED : TOP_OPEN;
    return st;
}
