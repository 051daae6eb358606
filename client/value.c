/* Reads keys through the gRPC service keelfspb.Mount. A value arrives in
 * chunks, so a member buffers at most one chunk for each reader of a large
 * value. */

#include "client/internal.h"
#include "client/message.h"
#include "lib/kv/locks.h"
#include "lib/proto/extension.h"

#define PATH           "/keelfspb.Mount/Range"
#define VALUE_SIZE_MAX (UINT64_C(1) << 30)

/* Each chunk costs a round trip, but a large one delays the other responses on
 * a slow link. So a chunk gets the size that would have arrived in CHUNK_NS at
 * the rate of the last one, but at most twice that one's size, because a shaped
 * link lets a short burst pass far faster than the rest. A member that needs
 * less than NEAR_NS for a chunk keeps that size, which saves its memory.
 *
 * A link can still slow down in the middle of a large chunk, which then misses
 * a deadline that a small one would have met. So only a caller that asks for
 * single parts, and can wait for them, gets larger ones. */
#define CHUNK_NS (250 * NS_PER_MS)
#define NEAR_NS  (10 * NS_PER_MS)
/* A rate that is older than this is not used. */
#define RATE_NS (1000 * NS_PER_MS)

static struct kv_range *range_of(const struct client_request *r)
{
    return container_of(r->kv, struct kv_range, call);
}

static void write_spec(struct buf *to, const struct kv_range_spec *spec)
{
    message_write_range(to, spec, false);
    wire_add_number(to, EXTENSION_BASE, (uint64_t)spec->value_base);
    wire_add_number(to, EXTENSION_GROUP_FROM,
                    spec->grouped ? spec->group_from + UINT64_C(1) : 0);
    wire_add_number(to, EXTENSION_TIME, (uint64_t)spec->time_ns);
    wire_add_number(to, EXTENSION_QUOTA, spec->quota);
    wire_add_bytes(to, EXTENSION_SCOPE, spec->lock_scope.key);
    wire_add_bytes(to, EXTENSION_SCOPE_END, spec->lock_scope.end);
}

static void note_rate(struct client_request *r, size_t chunk_size)
{
    struct client *c = r->client;
    const int64_t now_ns = loop_now_ns(), took_ns = now_ns - r->sent_ns;
    if (chunk_size >= EXTENSION_PART_MAX) { /* a shorter one shows no rate */
        const int64_t assumed_ns =
            took_ns > CHUNK_NS / 2 ? took_ns : CHUNK_NS / 2;
        c->large_part.bytes =
            took_ns < NEAR_NS ? chunk_size
                              : chunk_size * CHUNK_NS / (uint64_t)assumed_ns;
        c->large_part.until_ns = now_ns + RATE_NS;
    }
}

/* Only one request uses a measured rate, because several would share the link.
 * A member of 0.12.0 ignores the size. */
static void write_chunk_size(struct client *c, struct buf *to)
{
    if (loop_now_ns() < c->large_part.until_ns &&
        c->large_part.bytes > EXTENSION_PART_MAX) {
        wire_add_number(to, EXTENSION_PART_SIZE, c->large_part.bytes);
    }
    c->large_part.bytes = 0;
}

/* Whether one response has all of the part that the caller asks for. Otherwise
 * the caller gets the whole value. */
static bool is_one_part(const struct kv_range_spec *spec)
{
    return spec->value_max > 0 && spec->value_max <= EXTENSION_PART_MAX;
}

static void write_first(struct client_request *r, struct buf *to)
{
    const struct kv_range_spec *spec = &range_of(r)->spec;
    write_spec(to, spec);
    if (is_one_part(spec)) {
        wire_add_number(to, EXTENSION_OFFSET, spec->value_offset);
        write_chunk_size(r->client, to);
    }
}

static uint64_t received(const struct kv_range_result *result)
{
    return result->value_offset + result->items[0].value.size;
}

static void write_next(struct client_request *r, struct buf *to)
{
    const struct kv_range *range = range_of(r);
    const struct kv_range_spec spec = {.keys = range->spec.keys,
                                       .revision = range->spec.revision > 0
                                                       ? range->spec.revision
                                                       : r->scan_revision,
                                       .serializable = true};
    message_write_range(to, &spec, false);
    wire_add_number(to, EXTENSION_OFFSET, received(&range->result));
}

/* Extends the request's deadline after a chunk has arrived. The timer is not
 * moved: it fires at the old deadline, and is then set again. */
static void note_progress(struct client_request *r)
{
    struct client *c = r->client;
    const int64_t at_ns = loop_now_ns() + c->options.request_ms * NS_PER_MS;
    r->kv->progress++;
    if (at_ns > r->expires.at) {
        heap_remove(&c->deadlines, &r->expires);
        heap_push(&c->deadlines, &r->expires, at_ns);
    }
}

static enum status read_next(struct client_request *r)
{
    struct kv_range *range = range_of(r);
    /* read_first() has allocated the item and a buffer for its whole value. */
    struct kv_item *item = (struct kv_item *)(uintptr_t)range->result.items;
    struct kv_range_result part;
    const enum status st =
        message_read_part(&r->arena, buf_bytes(&r->reply), &range->spec, &part);
    if (st != ST_OK) {
        return st;
    }
    if (part.items_count != 1 || part.items[0].value.size == 0 ||
        part.value_offset != received(&range->result) ||
        part.items[0].mod_revision != item->mod_revision ||
        part.items[0].mtime_ns != item->mtime_ns ||
        part.items[0].value_size != item->value_size) {
        return ST_IO; /* the value changed, as after a restore */
    }
    memcpy((uint8_t *)(uintptr_t)item->value.data + item->value.size,
           part.items[0].value.data, part.items[0].value.size);
    item->value.size += part.items[0].value.size;
    r->goes_on = received(&range->result) < item->value_size;
    note_progress(r);
    return ST_OK;
}

static const struct client_step next_step = {PATH, write_next, read_next};

static enum status read_first(struct client_request *r)
{
    struct kv_range *range = range_of(r);
    struct kv_range_result *result = &range->result;
    const enum status st = message_read_part(&r->arena, buf_bytes(&r->reply),
                                             &range->spec, result);
    if (st != ST_OK || result->items_count == 0) {
        return st;
    }
    if (is_one_part(&range->spec)) {
        note_rate(r, result->items[0].value.size);
        return ST_OK;
    }
    if (result->items[0].value_size > VALUE_SIZE_MAX ||
        (result->value_offset > 0 && range->spec.value_base == 0)) {
        return ST_IO;
    }
    if (received(result) == result->items[0].value_size) {
        return ST_OK;
    }
    struct kv_item *item = arena_get(&r->arena, sizeof *item);
    *item = result->items[0];
    uint8_t *value =
        arena_get(&r->arena, (size_t)(item->value_size - result->value_offset));
    if (item->value.size > 0) {
        memcpy(value, item->value.data, item->value.size);
    }
    item->key = range->spec.keys.key;
    item->attrs = arena_copy(&r->arena, item->attrs);
    item->value.data = value;
    result->items = item;
    /* The remaining chunks are read at this revision. If it is compacted
     * meanwhile, scan_restart() restarts the read. */
    r->scan_revision = r->kv->header.revision;
    r->step = &next_step;
    r->is_newest = false;
    r->goes_on = true;
    note_progress(r);
    return ST_OK;
}

static enum status read_whole(struct client_request *r)
{
    struct kv_range *range = range_of(r);
    const enum status st = message_read_range(&r->arena, buf_bytes(&r->reply),
                                              &range->spec, &range->result);
    if (st == ST_OK && range->spec.count_bounded && range->result.more) {
        /* Count only the returned items, as scan.c does. The server also counts
         * the first item beyond the limit. */
        range->result.count = (int64_t)range->result.items_count;
    }
    return st;
}

/* Returns true if the range uses only options that keelfspb.Mount supports. */
static bool is_simple(const struct kv_range_spec *spec)
{
    return spec->keys.key.size > 0 && !spec->count_only && !spec->authors &&
           !spec->group_itself && spec->sort_order == KV_SORT_NONE &&
           spec->sort_target == KV_SORT_KEY &&
           (spec->min_mod_revision | spec->max_mod_revision |
            spec->min_create_revision | spec->max_create_revision) == 0;
}

static bool is_page(const struct kv_range_spec *spec)
{
    return is_simple(spec) && spec->keys_only && !kv_are_locks(&spec->keys) &&
           (keys_single(&spec->keys) ||
            (spec->count_bounded && spec->limit > 0 &&
             spec->limit <= EXTENSION_PAGE_MAX));
}

const struct client_step *value_step(const struct client *c,
                                     const struct kv_range_spec *spec)
{
    static const struct client_step parts = {PATH, write_first, read_first};
    static const struct client_step whole = {PATH, write_first, read_whole};
    if (spec->time_ns != 0 ||
        (client_is_native(c) && (spec->grouped || spec->quota) &&
         is_page(spec))) {
        return &whole;
    }
    if (!client_is_native(c) || !is_simple(spec) || spec->keys_only ||
        spec->grouped) {
        return NULL;
    }
    return spec->lock_scope.key.size > 0 ? &whole
           : keys_single(&spec->keys)    ? &parts
                                         : NULL;
}

/* --- a transaction that reads old revisions, one range at a time --- */

static struct kv_txn *txn_of(const struct client_request *r)
{
    return container_of(r->kv, struct kv_txn, call);
}

static void write_op(struct client_request *r, struct buf *to)
{
    const struct kv_txn *txn = txn_of(r);
    write_spec(to, &txn->spec.success[txn->result.results_count].range);
}

static enum status read_op(struct client_request *r)
{
    struct kv_txn *txn = txn_of(r);
    struct kv_txn_result *result = &txn->result;
    if (result->results == NULL) {
        result->succeeded = true;
        result->results = arena_new(&r->arena, txn->spec.success_count,
                                    sizeof result->results[0]);
    }
    const size_t i = result->results_count++;
    struct kv_op_result *to = (struct kv_op_result *)(uintptr_t)result->results;
    to[i].type = KV_OP_RANGE;
    r->goes_on = result->results_count < txn->spec.success_count;
    return message_read_range(&r->arena,
                              arena_copy(&r->arena, buf_bytes(&r->reply)),
                              &txn->spec.success[i].range, &to[i].range);
}

const struct client_step *value_txn_step(const struct client *c,
                                         const struct kv_txn_spec *spec)
{
    static const struct client_step step = {PATH, write_op, read_op};
    bool fits = client_is_native(c) && message_txn_is_read(spec);
    for (size_t i = 0; fits && i < spec->success_count; i++) {
        const struct kv_range_spec *range = &spec->success[i].range;
        fits = range->revision > 0 && is_page(range);
    }
    return fits ? &step : NULL;
}
