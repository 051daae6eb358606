#include "cmd/discovery/top_entries.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "client/authentication.h"
#include "cmd/ctl/message.h"
#include "lib/kv/attr_record.h"
#include "lib/kv/author.h"
#include "lib/kv/prefix.h"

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

bool item_is_lock(const struct kv_item *item)
{
    char end[24];
    const size_t size =
        (size_t)snprintf(end, sizeof end, "/%" PRIx64, item->lease);
    return item->lease != 0 && item->key.size >= size &&
           bytes_equal(bytes_after(item->key, item->key.size - size),
                       bytes_of(end));
}

/* A registration of 0.11.0 has no mode, so its author tells it from an
 * application's key. */
static bool is_registration(const struct kv_item *item)
{
    const struct bytes program =
        kv_author_field(item->author, KV_AUTHOR_PROGRAM);
    return item->lease != 0 && !item_is_lock(item) &&
           (item_has_mode(item) || bytes_equal(program, bytes_of("keelfs")));
}

/* Returns ST_EXISTS if one of the keys is no registration. They are all as
 * recent as *ret_revision. */
static enum status check_keys(struct service *c, struct kv_keys keys,
                              int64_t *ret_revision, struct fault *reterr)
{
    scoped_buf from = {0};
    buf_append(&from, keys.key);
    *ret_revision = 0;
    for (bool more = true; more;) {
        scoped_arena arena = {0};
        const struct kv_range_spec spec = {.keys = {buf_bytes(&from), keys.end},
                                           .revision = *ret_revision,
                                           .limit = PAGE_KEYS,
                                           .count_bounded = true,
                                           .keys_only = true,
                                           .authors = true};
        struct response r;
        const enum status st = service_read(c, spec, &arena, &r, reterr);
        if (st != ST_OK) {
            return st;
        }
        *ret_revision = *ret_revision != 0 ? *ret_revision : r.revision;
        for (size_t i = 0; i < r.count; i++) {
            if (!is_registration(&r.items[i])) {
                return ST_EXISTS;
            }
        }
        more = r.more && r.count > 0;
        if (more) {
            buf_clear(&from);
            buf_append(&from, r.items[r.count - 1].key);
            buf_append_byte(&from, 0);
        }
    }
    return ST_OK;
}

/* Returns ST_BUSY if a key was written meanwhile. */
static enum status try_to_open(struct service *c, struct bytes directory,
                               struct fault *reterr)
{
    scoped_arena arena = {0};
    scoped_buf attrs = {0};
    const struct kv_range_spec marker = {.keys.key = directory,
                                         .keys_only = true};
    struct response r;
    enum status st = service_read(c, marker, &arena, &r, reterr);
    if (st != ST_OK) {
        return st;
    }
    if (r.count > 0) {
        return item_has_mode(&r.items[0]) ? ST_OK : ST_EXISTS;
    }
    struct kv_compare unchanged = {
        .keys = {directory, prefix_end(&arena, directory)},
        .target = KV_COMPARE_MOD,
        .result = KV_COMPARE_LESS};
    st = check_keys(c, unchanged.keys, &unchanged.number, reterr);
    if (st != ST_OK) {
        return st;
    }
    unchanged.number++;
    fs_record_write(&(struct fs_record){.given = FS_GIVEN_MODE, .mode = 0755},
                    &attrs);
    const struct kv_op put = {.type = KV_OP_PUT,
                              .put = {.key = directory,
                                      .set_attrs = true,
                                      .attrs = buf_bytes(&attrs)}};
    const struct kv_txn_spec spec = {.compares = &unchanged,
                                     .compares_count = 1,
                                     .success = &put,
                                     .success_count = 1};
    st = service_write(c, spec, &arena, &r, reterr);
    if (st == ST_OK && r.succeeded) {
        ctl_note("all users of a mount can now read the keys below %.*s, so "
                 "keep secrets elsewhere",
                 (int)directory.size, (const char *)directory.data);
    }
    return st == ST_OK && !r.succeeded ? ST_BUSY : st;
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
