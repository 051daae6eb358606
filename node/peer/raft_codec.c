/* struct raft_message as raft.proto has it, through lib/proto/wire.h: members
 * say little else to each other, and an entry passes here three times on its
 * way through a cluster of three.
 *
 * Writing: sizes are added up, then every byte is written in its place.
 * Reading: the numbers are taken where they lie, payloads are copied. */

#include "node/peer/raft_codec.h"

#include <stdlib.h>

#include "lib/base/codec.h"
#include "lib/base/must.h"
#include "lib/proto/wire.h"

/* --- to bytes --- */

/* Present even when it is empty, absent when there is none. */
static size_t size_payload(uint32_t field, const struct payload *p)
{
    return p == NULL ? 0 : wire_size_message(field, p->size);
}

static uint8_t *put_payload(uint8_t *at, uint32_t field,
                            const struct payload *p)
{
    if (p == NULL) {
        return at;
    }
    at = wire_put_message(at, field, p->size);
    if (p->size > 0) {
        memcpy(at, p->data, p->size);
    }
    return at + p->size;
}

static size_t size_entry(const struct raft_entry *e)
{
    return wire_size_number(1, e->type) + wire_size_number(2, e->term) +
           wire_size_number(3, e->index) + size_payload(4, e->payload);
}

static uint8_t *put_entry(uint8_t *at, const struct raft_entry *e)
{
    at = wire_put_number(at, 1, e->type);
    at = wire_put_number(at, 2, e->term);
    at = wire_put_number(at, 3, e->index);
    return put_payload(at, 4, e->payload);
}

/* A packed field. */
static void add_ids(struct buf *to, uint32_t field, const uint64_t *ids,
                    size_t count)
{
    if (count > 0) {
        const size_t mark = wire_begin(to, field);
        for (size_t i = 0; i < count; i++) {
            (void)wire_put_varint(buf_extend(to, wire_varint_size(ids[i])),
                                  ids[i]);
        }
        wire_end(to, mark);
    }
}

/* These are few. */
static void add_snapshot(struct buf *to, const struct raft_snapshot *s)
{
    const struct raft_conf_state *c = &s->conf;
    wire_add_number(to, 1, s->index);
    wire_add_number(to, 2, s->term);
    const size_t mark = wire_begin(to, 3);
    add_ids(to, 1, c->voters, c->voters_count);
    add_ids(to, 2, c->learners, c->learners_count);
    add_ids(to, 3, c->voters_outgoing, c->voters_outgoing_count);
    add_ids(to, 4, c->learners_next, c->learners_next_count);
    wire_add_number(to, 5, c->auto_leave);
    wire_add_number(to, 6, c->witness);
    wire_end(to, mark);
    if (s->data != NULL) {
        wire_add_element(to, 4, payload_bytes(s->data));
    }
}

/* What comes before the entries, and what comes behind the snapshot. */
static uint8_t *put_head(uint8_t *at, const struct raft_message *m)
{
    at = wire_put_number(at, 1, m->type);
    at = wire_put_number(at, 2, m->to);
    at = wire_put_number(at, 3, m->from);
    at = wire_put_number(at, 4, m->term);
    at = wire_put_number(at, 5, m->log_term);
    return wire_put_number(at, 6, m->index);
}

static uint8_t *put_tail(uint8_t *at, const struct raft_message *m)
{
    at = wire_put_number(at, 10, m->reject);
    at = wire_put_number(at, 11, m->reject_hint);
    at = put_payload(at, 12, m->context);
    at = wire_put_number(at, 13, m->vote);
    at = wire_put_number(at, 14, m->transfer);
    return wire_put_number(at, 15, m->lost);
}

static size_t size_numbers(const struct raft_message *m)
{
    return wire_size_number(1, m->type) + wire_size_number(2, m->to) +
           wire_size_number(3, m->from) + wire_size_number(4, m->term) +
           wire_size_number(5, m->log_term) + wire_size_number(6, m->index) +
           wire_size_number(8, m->commit) + wire_size_number(10, m->reject) +
           wire_size_number(11, m->reject_hint) +
           wire_size_number(13, m->vote) + wire_size_number(14, m->transfer) +
           wire_size_number(15, m->lost);
}

static size_t size_message(const struct raft_message *m, size_t snapshot)
{
    size_t size = size_numbers(m) + size_payload(12, m->context);
    for (size_t i = 0; i < m->entries.count; i++) {
        size += wire_size_message(7, size_entry(&m->entries.list[i]));
    }
    return m->snapshot == NULL ? size : size + wire_size_message(9, snapshot);
}

static void put_message(uint8_t *at, const struct raft_message *m,
                        struct bytes snapshot, const uint8_t *end)
{
    at = put_head(at, m);
    for (size_t i = 0; i < m->entries.count; i++) {
        const struct raft_entry *e = &m->entries.list[i];
        at = put_entry(wire_put_message(at, 7, size_entry(e)), e);
    }
    at = wire_put_number(at, 8, m->commit);
    if (m->snapshot != NULL) {
        at = wire_put_message(at, 9, snapshot.size);
        if (snapshot.size > 0) {
            memcpy(at, snapshot.data, snapshot.size);
        }
        at += snapshot.size;
    }
    must(put_tail(at, m) == end);
}

enum status raft_codec_encode(const struct raft_message *m, struct buf *to,
                              struct fault *reterr)
{
    enum status st = raft_codec_check(m, reterr);
    if (st != ST_OK) {
        return st;
    }
    struct buf snapshot = {0};
    if (m->snapshot != NULL) {
        add_snapshot(&snapshot, m->snapshot);
    }
    const size_t size = size_message(m, snapshot.size);
    if (size > RAFT_CODEC_SIZE_MAX) {
        st = fault_set(reterr, ST_TOO_LARGE,
                       "the Raft message is too large: it has %zu bytes, and "
                       "the limit is %zu",
                       size, RAFT_CODEC_SIZE_MAX);
    } else {
        uint8_t *at = buf_extend(to, size);
        put_message(at, m, buf_bytes(&snapshot), at + size);
    }
    buf_fini(&snapshot);
    return st;
}

/* --- from bytes --- */

static MUST_USE enum status invalid(struct fault *reterr, const char *what)
{
    return fault_set(reterr, ST_INVALID, "%s is malformed", what);
}

#define FIELD(n) (UINT64_C(1) << (n))

/* The next field; one that is known, up to number `last`, has its own type.
 * False: there is none, or (with r->failed) none that is right. */
static bool next(struct wire_reader *r, uint32_t last, uint64_t sized,
                 struct wire_field *f)
{
    if (!wire_next(r, f)) {
        return false;
    }
    if (f->number <= last &&
        f->type !=
            ((sized & FIELD(f->number)) != 0 ? WIRE_BYTES : WIRE_VARINT)) {
        r->failed = true;
    }
    return !r->failed;
}

/* The message that is being decoded. */
struct decoding {
    struct wire_reader reader;
    struct payload_batch payloads;
};

static MUST_USE enum status take_entry(struct decoding *d, struct bytes from,
                                       struct raft_entry *ret,
                                       struct fault *reterr)
{
    struct wire_reader r = wire_reader_of(from);
    struct wire_field f;
    struct raft_entry e = {.payload = NULL};
    struct bytes payload = BYTES_NONE;
    bool has_payload = false;
    while (next(&r, 4, FIELD(4), &f)) {
        switch (f.number) {
        case 1:
            e.type = (enum raft_entry_type)(uint32_t)f.value;
            break;
        case 2:
            e.term = f.value;
            break;
        case 3:
            e.index = f.value;
            break;
        case 4:
            payload = f.bytes;
            has_payload = true;
            break;
        default:
            break; /* a later version's */
        }
    }
    if (r.failed) {
        return invalid(reterr, "an entry");
    }
    e.payload = has_payload ? payload_batch_copy(&d->payloads, payload,
                                                 d->reader.left.size)
                            : NULL;
    *ret = e;
    return ST_OK;
}

static MUST_USE enum status add_entry(struct decoding *d,
                                      struct raft_entries *to,
                                      struct bytes from, struct fault *reterr)
{
    if (to->count == RAFT_CODEC_ENTRIES_MAX) {
        return fault_set(
            reterr, ST_INVALID,
            "the Raft message is too large: it has more than %zu log entries",
            RAFT_CODEC_ENTRIES_MAX);
    }
    if (to->count == to->capacity) {
        to->capacity = to->capacity > 0 ? 2 * to->capacity : 16;
        to->list = xrealloc(to->list, to->capacity * sizeof to->list[0]);
    }
    const enum status st = take_entry(d, from, &to->list[to->count], reterr);
    to->count += st == ST_OK;
    return st;
}

/* A set of the configuration, packed or one by one. */
struct ids {
    uint64_t list[RAFT_MEMBERS_MAX];
    size_t count;
};

static MUST_USE enum status add_id(struct ids *to, uint64_t id,
                                   struct fault *reterr)
{
    if (to->count == RAFT_MEMBERS_MAX) {
        return fault_set(reterr, ST_INVALID,
                         "the Raft message is invalid: it lists more than %d "
                         "voting members or learners",
                         RAFT_MEMBERS_MAX);
    }
    to->list[to->count++] = id;
    return ST_OK;
}

static MUST_USE enum status take_ids(struct ids *to, const struct wire_field *f,
                                     struct fault *reterr)
{
    if (f->type == WIRE_VARINT) {
        return add_id(to, f->value, reterr);
    }
    struct reader r = reader_of(f->bytes);
    enum status st = f->type == WIRE_BYTES ? ST_OK : invalid(reterr, "a set");
    while (st == ST_OK && r.left.size > 0) {
        const uint64_t id = read_varint(&r);
        st = reader_ok(&r) ? add_id(to, id, reterr) : invalid(reterr, "a set");
    }
    return st;
}

static MUST_USE enum status take_conf(struct bytes from, struct ids sets[4],
                                      bool *ret_auto_leave,
                                      uint64_t *ret_witness,
                                      struct fault *reterr)
{
    struct wire_reader r = wire_reader_of(from);
    struct wire_field f;
    enum status st = ST_OK;
    while (st == ST_OK && wire_next(&r, &f)) {
        if (f.number <= 4) {
            st = take_ids(&sets[f.number - 1], &f, reterr);
        } else if (f.number == 5) {
            r.failed = f.type != WIRE_VARINT;
            *ret_auto_leave = f.value != 0;
        } else if (f.number == 6) {
            r.failed = f.type != WIRE_VARINT;
            *ret_witness = f.value;
        }
        if (r.failed) {
            break;
        }
    }
    return st == ST_OK && r.failed ? invalid(reterr, "a configuration") : st;
}

static MUST_USE enum status take_snapshot(struct bytes from,
                                          struct raft_snapshot **ret,
                                          struct fault *reterr)
{
    struct wire_reader r = wire_reader_of(from);
    struct wire_field f;
    struct ids sets[4] = {{.count = 0}};
    uint64_t index = 0, term = 0, witness = RAFT_NONE;
    struct bytes data = BYTES_NONE;
    bool has_data = false, has_conf = false, auto_leave = false;
    enum status st = ST_OK;
    while (st == ST_OK && next(&r, 4, FIELD(3) | FIELD(4), &f)) {
        switch (f.number) {
        case 1:
            index = f.value;
            break;
        case 2:
            term = f.value;
            break;
        case 3:
            st = has_conf
                     ? invalid(reterr, "a snapshot")
                     : take_conf(f.bytes, sets, &auto_leave, &witness, reterr);
            has_conf = true;
            break;
        case 4:
            data = f.bytes;
            has_data = true;
            break;
        default:
            break; /* a later version's */
        }
    }
    if (st != ST_OK || r.failed) {
        return st != ST_OK ? st : invalid(reterr, "a snapshot");
    }
    const struct raft_conf_state conf = {
        .voters = sets[0].list,
        .voters_count = sets[0].count,
        .learners = sets[1].list,
        .learners_count = sets[1].count,
        .voters_outgoing = sets[2].list,
        .voters_outgoing_count = sets[2].count,
        .learners_next = sets[3].list,
        .learners_next_count = sets[3].count,
        .auto_leave = auto_leave,
        .witness = witness,
    };
    struct payload *held = has_data ? payload_copy_of(data) : NULL;
    *ret = raft_snapshot_new(index, term, &conf, held);
    payload_drop(held); /* the snapshot holds it */
    return ST_OK;
}

static MUST_USE enum status take_sized(struct decoding *d,
                                       struct raft_message *m,
                                       const struct wire_field *f,
                                       struct fault *reterr)
{
    if (f->number == 7) {
        return add_entry(d, &m->entries, f->bytes, reterr);
    }
    if (f->number == 9) {
        return m->snapshot != NULL
                   ? invalid(reterr, "a message")
                   : take_snapshot(f->bytes, &m->snapshot, reterr);
    }
    payload_drop(m->context); /* given twice: the last one counts */
    m->context = payload_copy_of(f->bytes);
    return ST_OK;
}

static void take_number(struct raft_message *m, const struct wire_field *f)
{
    switch (f->number) {
    case 1:
        m->type = (enum raft_message_type)(uint32_t)f->value;
        break;
    case 2:
        m->to = f->value;
        break;
    case 3:
        m->from = f->value;
        break;
    case 4:
        m->term = f->value;
        break;
    case 5:
        m->log_term = f->value;
        break;
    case 6:
        m->index = f->value;
        break;
    case 8:
        m->commit = f->value;
        break;
    case 10:
        m->reject = f->value != 0;
        break;
    case 11:
        m->reject_hint = f->value;
        break;
    case 13:
        m->vote = f->value;
        break;
    case 14:
        m->transfer = f->value != 0;
        break;
    case 15:
        m->lost = f->value != 0;
        break;
    default:
        break; /* a later version's */
    }
}

static MUST_USE enum status
take_message(struct bytes from, struct raft_message *m, struct fault *reterr)
{
    static const uint64_t sized = FIELD(7) | FIELD(9) | FIELD(12);
    struct decoding d = {.reader = wire_reader_of(from)};
    struct wire_field f;
    enum status st = ST_OK;
    while (st == ST_OK && next(&d.reader, 15, sized, &f)) {
        if (f.number <= 15 && (sized & FIELD(f.number)) != 0) {
            st = take_sized(&d, m, &f, reterr);
        } else {
            take_number(m, &f);
        }
    }
    payload_batch_fini(&d.payloads);
    return st == ST_OK && d.reader.failed ? invalid(reterr, "a message") : st;
}

enum status raft_codec_decode(struct bytes from, struct raft_message *ret,
                              struct fault *reterr)
{
    struct raft_message m = {.type = RAFT_MSG_HUP};
    if (from.size > RAFT_CODEC_SIZE_MAX) {
        return fault_set(reterr, ST_INVALID,
                         "the Raft message is too large: it has %zu bytes, and "
                         "the limit is %zu",
                         from.size, RAFT_CODEC_SIZE_MAX);
    }
    enum status st = take_message(from, &m, reterr);
    if (st == ST_OK && (unsigned)m.type >= RAFT_MSG_TYPES) {
        st = fault_set(reterr, ST_INVALID, "unknown message type %u",
                       (unsigned)m.type);
    }
    if (st == ST_OK) {
        st = raft_codec_check(&m, reterr);
    }
    if (st != ST_OK) {
        raft_message_fini(&m);
        return ST_INVALID;
    }
    *ret = m;
    return ST_OK;
}
