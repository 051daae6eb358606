/* KV.Range.  Most are answered by one slice, straight into the connection's
 * buffer; a long one is gathered here, slice by slice.
 *
 *   asked --all of it--> answered
 *     |                     ^
 *     +--a slice--> gathering --last--> giving: in another order than that of
 *     |             |   ^  |            keys the items are sorted and encoded
 *     |             |   |  +--too much to keep--> sorting, in steps, one a turn
 *     +--compacted--+   +---------------------------+
 *
 * The answer is encoded in pieces, and given to the connection piece by piece
 * as there is room.
 *
 * One that loses its revision to a compaction begins once more, and if that
 * happens again, is asked for all at once.
 */

#include <stdlib.h>

#include "api/response_share.h"
#include "api/services/forecast.h"
#include "api/services/page_counts.h"
#include "api/services/slices.h"
#include "api/services/sorted.h"
#include "lib/proto/extension.h"
#include "lib/proto/kv_response.h"
#include "lib/proto/wire.h"

#define STEP_ITEMS 1024 /* encoded in one turn */
#define STEP_BYTES (512 << 10)

#define PIECE_BYTES (256 << 10)

struct piece {
    struct list link;
    struct buf bytes;
};

/* One range, as the message that answers it. */
struct part {
    struct api_slices slices;
    struct list items, extras; /* of the message, encoded: pieces */
    size_t size;               /* of both */
    struct api_sorted *sorted; /* NULL: in key order */
    struct buf last_key;       /* of a range with a limit */
    bool gathered;             /* there are no more slices */
};

/* What a call has gathered so far: one range, or those of a transaction, one
 * after the other. */
struct long_answer {
    struct part *parts;
    size_t count, at;   /* the part that it is at */
    struct list pieces; /* of the whole answer, in the end */
    size_t size;        /* of all parts */
    struct api_call *call;
    struct api_work work; /* it has steps to do */

    /* Of a transaction. */
    bool is_txn, succeeded;
    struct kv_txn_spec txn;
};

/* The first one, taken out; NULL: there is none. */
static struct piece *take_piece(struct list *pieces)
{
    struct list *link = list_pop(pieces);
    return link == NULL ? NULL : container_of(link, struct piece, link);
}

static void free_piece(struct piece *p)
{
    buf_fini(&p->bytes);
    free(p);
}

static void free_pieces(struct list *pieces)
{
    struct piece *p;
    while ((p = take_piece(pieces)) != NULL) {
        free_piece(p);
    }
}

static void long_free(void *own)
{
    struct long_answer *l = own;
    for (size_t i = 0; i < l->count; i++) {
        struct part *p = &l->parts[i];
        api_slices_fini(&p->slices);
        api_sorted_free(p->sorted);
        buf_fini(&p->last_key);
        free_pieces(&p->items);
        free_pieces(&p->extras);
    }
    free_pieces(&l->pieces);
    list_remove(&l->work.link);
    free(l->parts);
    free(l);
}

/* Where more is encoded. */
static struct buf *end_of(struct list *pieces)
{
    struct piece *last = container_of(pieces->prev, struct piece, link);
    if (list_is_empty(pieces) || last->bytes.size >= PIECE_BYTES) {
        last = xcalloc(1, sizeof *last);
        list_push(pieces, &last->link);
    }
    return &last->bytes;
}

static void count_bytes(struct long_answer *l, struct part *p, size_t size)
{
    p->size += size;
    l->size += size;
}

static void add_range(struct long_answer *l, struct part *p,
                      const struct kv_range_result *some)
{
    struct buf *b = end_of(&p->items);
    const size_t before = b->size;
    kv_response_range(b, NULL, some);
    /* Spare capacity would double the heap's growth, which the allocator then
     * returns to the kernel after each response. */
    if (b->size >= PIECE_BYTES) {
        b->data = xrealloc(b->data, b->size);
        b->capacity = b->size;
    }
    count_bytes(l, p, b->size - before);
}

static void add_extensions(const struct api_call *c, struct buf *b,
                           const struct kv_item *items, size_t count)
{
    if (c->extended) {
        extension_add_items(b, items, count);
    }
    for (size_t i = 0; c->authors && i < count; i++) {
        extension_add_author(b, &items[i]);
    }
}

static void add_items(struct long_answer *l, struct part *p,
                      const struct kv_item *items, size_t count)
{
    const struct kv_range_result some = {.items = items, .items_count = count};
    add_range(l, p, &some);
    if (l->call->extended || l->call->authors) {
        struct buf *b = end_of(&p->extras);
        const size_t before = b->size;
        add_extensions(l->call, b, items, count);
        count_bytes(l, p, b->size - before);
    }
}

/* Returns false, and fails the call, if the response has become too large. */
static bool hold_response(struct long_answer *l, const struct part *p)
{
    const size_t size =
        l->size + (p->sorted == NULL ? 0 : api_sorted_bytes(p->sorted));
    if (size > API_MESSAGE_MAX) {
        api_fail(l->call, API_MESSAGE_TOO_LARGE);
        return false;
    }
    return api_share_hold(l->call, size, l->is_txn);
}

/* Returns the count of a complete response to KV.Range, and notes how much of
 * it is left for the next page. */
static int64_t finish_count(struct api_call *c,
                            const struct kv_range_spec *spec, int64_t revision,
                            struct bytes last_key, int64_t counted)
{
    if (c->known_count == 0 && spec->count_bounded) {
        return counted;
    }
    const int64_t count = c->known_count > 0 ? c->known_count : counted;
    api_page_counts_add(c->api, spec,
                        spec->revision > 0 ? spec->revision : revision,
                        last_key, count - spec->limit);
    return count;
}

/* --- the answer --- */

static void send_some(struct api_call *c)
{
    struct long_answer *l = c->own;
    bool room = true;
    while (room && !list_is_empty(&l->pieces)) {
        struct piece *p = take_piece(&l->pieces);
        /* After the last byte, an empty piece would be a second response. */
        if (p->bytes.size > 0) {
            buf_append(api_begin(c), buf_bytes(&p->bytes));
            API_RECORD(response, c);
            room = grpc_end_message(c->grpc);
        }
        free_piece(p);
    }
    if (list_is_empty(&l->pieces)) {
        c->method->sent++;
        api_end(c);
    }
}

/* What stands before the parts of a TxnResponse, and before each: it is the
 * response_range of one of the responses. */
static void put_frames(struct long_answer *l, size_t i)
{
    struct buf *b = end_of(&l->pieces);
    const size_t before = b->size;
    const size_t size = l->parts[i].size;
    if (i == 0) {
        kv_response_header(b, &l->parts[0].slices.header);
        wire_add_number(b, 2, l->succeeded);
    }
    uint8_t frames[32];
    uint8_t *at = wire_put_message(frames, 3, wire_size_message(1, size));
    at = wire_put_message(at, 1, size);
    buf_append(b, (struct bytes){frames, (size_t)(at - frames)});
    l->size += b->size - before;
}

static void long_send(struct long_answer *l)
{
    struct api_call *c = l->call;
    for (size_t i = 0; i < l->count; i++) {
        if (l->is_txn) {
            put_frames(l, i);
        }
        list_splice(&l->pieces, &l->parts[i].items);
        list_splice(&l->pieces, &l->parts[i].extras);
    }
    if (l->size > API_MESSAGE_MAX) {
        api_fail(c, API_MESSAGE_TOO_LARGE);
        return;
    }
    grpc_claim_release(&c->claim); /* the connection counts it from now */
    grpc_begin_pieces(c->grpc, l->size);
    c->resume = send_some;
    send_some(c);
}

static void long_done(struct kv_call *call);

/* True: all items are encoded. */
static bool give_some(struct long_answer *l, struct part *p)
{
    const size_t until = l->size + STEP_BYTES;
    for (int i = 0; i < STEP_ITEMS && l->size < until; i++) {
        struct kv_item item;
        if (!api_sorted_next(p->sorted, &item)) {
            return true;
        }
        add_items(l, p, &item, 1);
    }
    return false;
}

/* One step: on to the next slice, or the part is complete (true), or there are
 * more steps. */
static bool step(struct long_answer *l, struct part *p)
{
    if (p->sorted != NULL && !api_sorted_step(p->sorted, p->gathered)) {
        api_work_later(l->call->api, &l->work);
    } else if (!p->gathered) {
        api_slices_ask(l->call, &p->slices, long_done);
    } else if (p->sorted != NULL && !give_some(l, p)) {
        api_work_later(l->call->api, &l->work);
    } else {
        return true;
    }
    return false;
}

static void go_on(struct long_answer *l)
{
    while (l->at < l->count) {
        struct part *p = &l->parts[l->at];
        if (!step(l, p)) {
            return;
        }
        if (!l->is_txn) {
            p->slices.count = finish_count(
                l->call, &p->slices.asked, p->slices.header.revision,
                buf_bytes(&p->last_key), p->slices.count);
        }
        add_range(l, p,
                  &(struct kv_range_result){
                      .more = p->slices.more || (p->sorted != NULL &&
                                                 api_sorted_has_cut(p->sorted)),
                      .count = p->slices.count});
        l->at++;
    }
    long_send(l);
}

static void go_on_later(struct api_work *w)
{
    go_on(container_of(w, struct long_answer, work));
}

/* --- slices --- */

static void take_slice(struct long_answer *l, struct part *p,
                       struct kv_range_result r, const struct kv_header *header)
{
    p->gathered = api_slices_take(&p->slices, &r, header);
    if (p->size == 0) {
        const struct kv_header inner = {.revision = header->revision};
        struct buf *b = end_of(&p->items);
        kv_response_header(b, l->is_txn ? &inner : header);
        count_bytes(l, p, b->size);
    }
    if (p->slices.asked.limit > 0 && r.items_count > 0) {
        buf_clear(&p->last_key);
        buf_append(&p->last_key, r.items[r.items_count - 1].key);
    }
    if (p->sorted != NULL) {
        api_sorted_add(p->sorted, r.items, r.items_count);
    } else {
        add_items(l, p, r.items, r.items_count);
    }
}

static struct long_answer *long_new(struct api_call *c, size_t count)
{
    struct long_answer *l = xcalloc(1, sizeof *l);
    l->call = c;
    l->parts = xcalloc(count, sizeof *l->parts);
    l->count = count;
    l->work.run = go_on_later;
    list_init(&l->work.link);
    list_init(&l->pieces);
    c->own = l;
    c->free_own = long_free;
    return l;
}

/* is_whole: the first slice is all there is, and sorted. */
static struct part *begin_part(struct long_answer *l, size_t i,
                               const struct kv_range_spec *asked, bool is_whole)
{
    struct part *p = &l->parts[i];
    p->slices.asked = *asked;
    list_init(&p->items);
    list_init(&p->extras);
    if (!is_whole && !asked->count_only && api_slices_are_sorted(&p->slices)) {
        p->sorted = api_sorted_new(asked);
    }
    return p;
}

/* Nobody asked for the revision that a compaction took. */
static void ask_again(struct api_call *c, struct long_answer *l)
{
    const struct api_slices *gone = &l->parts[0].slices;
    struct long_answer *again = long_new(c, 1);
    struct part *p = begin_part(again, 0, &gone->asked, false);
    p->slices.restarts = gone->restarts + 1;
    long_free(l);
    api_slices_ask(c, &p->slices, long_done);
}

static void long_done(struct kv_call *call)
{
    struct api_call *c = container_of(call, struct api_call, range.call);
    if (!api_call_returned(c)) {
        return;
    }
    struct long_answer *l = c->own;
    struct part *p = &l->parts[l->at];
    if (call->status == ST_COMPACTED && l->is_txn) {
        const struct kv_txn_spec txn = l->txn;
        c->own = NULL;
        c->free_own = NULL;
        long_free(l);
        api_txn_at_once(c, &txn);
    } else if (call->status == ST_COMPACTED && p->slices.asked.revision <= 0) {
        ask_again(c, l);
    } else if (call->status != ST_OK) {
        api_fail_status(c, call->status);
    } else if (api_share_takes_slice(c)) {
        take_slice(l, p, c->range.result, &call->header);
        if (hold_response(l, p)) {
            go_on(l);
        }
    }
}

static void range_done(struct kv_call *call)
{
    struct api_call *c = container_of(call, struct api_call, range.call);
    if (!api_call_back(c) || !api_share_takes_slice(c)) {
        return;
    }
    struct kv_range_result *r = &c->range.result;
    if (r->next.size == 0 && r->items_count > 0) {
        r->count = finish_count(c, &c->range.spec, call->header.revision,
                                r->items[r->items_count - 1].key, r->count);
    }
    if (r->next.size == 0) {
        struct buf *b = api_begin(c);
        kv_response_range(b, &call->header, &c->range.result);
        add_extensions(c, b, c->range.result.items,
                       c->range.result.items_count);
        extension_add_grant(b, &c->range.lease);
        if (c->range.spec.count_only) {
            api_offer_forecast(c, b);
        }
        api_send_end(c);
        return;
    }
    struct long_answer *l = long_new(c, 1);
    take_slice(l, begin_part(l, 0, &c->range.spec, false), c->range.result,
               &call->header);
    if (hold_response(l, l->parts)) {
        go_on(l);
    }
}

bool api_long_txn(struct api_call *c)
{
    const struct kv_txn_result *t = &c->txn.result;
    bool any = false;
    for (size_t i = 0; i < t->results_count; i++) {
        any |= t->results[i].type == KV_OP_RANGE &&
               t->results[i].range.next.size > 0;
    }
    if (!any) {
        return false;
    }
    struct long_answer *l = long_new(c, t->results_count);
    const struct kv_header header = c->txn.call.header;
    l->is_txn = true;
    l->succeeded = t->succeeded;
    l->txn = c->txn.spec;
    const struct kv_op *ops = t->succeeded ? l->txn.success : l->txn.failure;
    for (size_t i = 0; i < t->results_count; i++) {
        const struct kv_range_result *r = &t->results[i].range;
        take_slice(l, begin_part(l, i, &ops[i].range, r->next.size == 0), *r,
                   &header);
    }
    if (hold_response(l, l->parts)) {
        go_on(l);
    }
    return true;
}

void api_range(struct api_call *c, struct bytes message)
{
    struct fault fault;
    struct api_slices first = {.restarts = 0};
    c->extended = extension_is_wanted(message);
    c->authors = extension_wants_authors(message);
    const enum status st =
        kv_request_range(api_keep(c, message), &first.asked, &fault);
    if (st != ST_OK) {
        api_refuse(c, st, &fault);
        return;
    }
    if (c->api->is_learner && !first.asked.serializable) {
        api_fail_status(c, ST_LEARNER);
        return;
    }
    const struct api_error e = api_check_range(&first.asked);
    if (e.code != GRPC_OK) {
        api_fail(c, e);
        return;
    }
    struct bytes text;
    if (extension_read_scan(message, &text)) {
        api_scan(c, &first.asked, text);
        return;
    }
    extension_read_part(message, &first.asked);
    extension_read_group(message, &first.asked);
    c->known_count = api_page_counts_find(c->api, &first.asked);
    first.asked.count_bounded |= c->known_count > 0;
    if (first.asked.count_only && keys_single(&first.asked.keys)) {
        c->range = (struct kv_range){.spec = first.asked,
                                     .lease = extension_read_lease(c->message)};
        api_submit_range(c, range_done);
        return;
    }
    api_slices_ask(c, &first, range_done);
}
