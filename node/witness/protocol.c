#include "node/witness/protocol.h"

/* A frame is the size of its body in two bytes, and then the body. */
constexpr size_t HEADER_SIZE = 2;
constexpr size_t BODY_SIZE_MAX = 8192;
static_assert(sizeof(struct witness_message) <= BODY_SIZE_MAX);

/* --- members and keys --- */

uint64_t witness_members_find(const struct witness_members *m, const char *pin)
{
    for (size_t i = 0; i < m->count; i++) {
        if (strcmp(m->all[i].pin, pin) == 0) {
            return m->all[i].id;
        }
    }
    return 0;
}

bool witness_members_add(struct witness_members *m, uint64_t id,
                         const char *pin)
{
    bool is_valid = id != 0 && strlen(pin) == PKI_HASH_SIZE - 1 &&
                    m->count < count_of(m->all) &&
                    witness_members_find(m, pin) == 0;
    for (size_t i = 0; i < m->count; i++) {
        is_valid &= m->all[i].id != id;
    }
    if (is_valid) {
        m->all[m->count].id = id;
        memcpy(m->all[m->count++].pin, pin, PKI_HASH_SIZE);
    }
    return is_valid;
}

bool witness_members_equal(const struct witness_members *a,
                           const struct witness_members *b)
{
    bool is_equal = a->count == b->count;
    for (size_t i = 0; i < a->count; i++) {
        is_equal &= witness_members_find(b, a->all[i].pin) == a->all[i].id;
    }
    return is_equal;
}

void witness_pin(const char *public_key, char ret[PKI_HASH_SIZE])
{
    pki_hash(bytes_of(public_key), ret);
}

enum status witness_tls_new(const char *key_file, bool is_server,
                            struct tls **ret, struct fault *reterr)
{
    return tls_new(&(struct tls_options){.is_server = is_server,
                                         .key_file = key_file,
                                         .shows_only_key = true,
                                         .takes_keys = true,
                                         .version_min = TLS_1_3},
                   ret, reterr);
}

enum status witness_check_key(const struct connection *c, const char *pin,
                              struct fault *reterr)
{
    char shown[PKI_HASH_SIZE];
    witness_pin(connection_peer_name(c), shown);
    return strcmp(shown, pin) == 0
               ? ST_OK
               : fault_set(reterr, ST_DENIED,
                           "the service at that address has another key, so it "
                           "is a new witness, or no witness at all");
}

/* --- the parts of messages --- */

static uint64_t read_at_most(struct reader *r, uint64_t max)
{
    const uint64_t value = read_varint(r);
    r->failed |= value > max;
    return reader_ok(r) ? value : 0;
}

/* Terms, indexes and revisions stay far from an overflow. */
static uint64_t read_counter(struct reader *r)
{
    return read_at_most(r, INT64_MAX);
}

void witness_text_read(struct reader *r, char *ret, size_t size)
{
    const struct bytes text = read_sized(r);
    r->failed |= text.size >= size;
    size_t i = 0;
    for (; reader_ok(r) && i < text.size; i++) {
        r->failed |= text.data[i] < ' ' || text.data[i] > '~';
        ret[i] = (char)text.data[i];
    }
    ret[reader_ok(r) ? i : 0] = '\0';
}

static void write_position(struct buf *to, struct raft_witness_position p)
{
    write_varint(to, p.term);
    write_varint(to, p.index);
}

static struct raft_witness_position read_position(struct reader *r)
{
    const uint64_t term = read_counter(r);
    return (struct raft_witness_position){term, read_counter(r)};
}

void witness_record_write(const struct raft_witness_record *r, struct buf *to)
{
    write_varint(to, r->term);
    write_varint(to, r->holder);
    write_position(to, r->committed);
    write_varint(to, (uint64_t)r->revision);
    write_varint(to, r->is_retired);
}

struct raft_witness_record witness_record_read(struct reader *r)
{
    struct raft_witness_record record = {.term = read_counter(r)};
    record.holder = read_varint(r);
    record.committed = read_position(r);
    record.revision = (int64_t)read_counter(r);
    record.is_retired = read_at_most(r, 1) == 1;
    return record;
}

void witness_members_write(const struct witness_members *m, struct buf *to)
{
    write_varint(to, m->version);
    write_varint(to, m->count);
    for (size_t i = 0; i < m->count; i++) {
        write_varint(to, m->all[i].id);
        write_sized(to, bytes_of(m->all[i].pin));
    }
}

void witness_members_read(struct reader *r, struct witness_members *ret)
{
    *ret = (struct witness_members){.version = read_counter(r)};
    for (uint64_t left = read_at_most(r, count_of(ret->all)); left > 0;
         left--) {
        char pin[PKI_HASH_SIZE];
        const uint64_t id = read_varint(r);
        witness_text_read(r, pin, sizeof pin);
        r->failed |= !witness_members_add(ret, id, pin);
    }
}

static void write_request(const struct raft_witness_request *q, struct buf *to)
{
    write_varint(to, q->question);
    write_varint(to, q->term);
    write_varint(to, q->role);
    write_position(to, q->last);
    write_position(to, q->committed);
    write_varint(to, (uint64_t)q->revision);
}

static void read_request(struct reader *r, struct raft_witness_request *ret)
{
    ret->question =
        (enum raft_witness_question)read_at_most(r, RAFT_WITNESS_VOTE);
    ret->term = read_counter(r);
    ret->role =
        (enum raft_witness_role)read_at_most(r, RAFT_WITNESS_LONE_LEADER);
    ret->last = read_position(r);
    ret->committed = read_position(r);
    ret->revision = (int64_t)read_counter(r);
}

static void write_response(const struct raft_witness_response *a,
                           struct buf *to)
{
    write_varint(to, a->question);
    write_varint(to, a->term);
    write_varint(to, a->verdict);
    witness_record_write(&a->record, to);
    write_varint(to, a->leader);
}

static void read_response(struct reader *r, struct raft_witness_response *ret)
{
    ret->question =
        (enum raft_witness_question)read_at_most(r, RAFT_WITNESS_VOTE);
    ret->term = read_counter(r);
    ret->verdict =
        (enum raft_witness_verdict)read_at_most(r, RAFT_WITNESS_UNKNOWN_MEMBER);
    ret->record = witness_record_read(r);
    ret->leader = read_varint(r);
}

/* --- messages --- */

void witness_message_write(const struct witness_message *m, struct buf *to)
{
    scoped_buf body = {0};
    write_varint(&body, m->type);
    switch (m->type) {
    case WITNESS_REQUEST:
    case WITNESS_INSPECT:
        write_request(&m->request, &body);
        break;
    case WITNESS_ENROLL:
        write_sized(&body, bytes_of(m->text));
        [[fallthrough]];
    case WITNESS_MEMBERS:
        witness_members_write(&m->members, &body);
        break;
    case WITNESS_RESPONSE:
        write_response(&m->response, &body);
        break;
    case WITNESS_DONE:
        write_varint(&body, m->members.version);
        break;
    case WITNESS_REFUSAL:
        write_sized(&body, bytes_of(m->text));
        break;
    case WITNESS_RETIRE:
    case WITNESS_PING:
    case WITNESS_PONG:
        break;
    }
    write_u16(to, (uint16_t)body.size);
    buf_append(to, buf_bytes(&body));
}

void witness_message_send(struct connection *c, const struct witness_message *m)
{
    scoped_buf frame = {0};
    witness_message_write(m, &frame);
    connection_write(c, buf_bytes(&frame));
}

static bool read_body(struct bytes body, struct witness_message *ret)
{
    struct reader r = reader_of(body);
    *ret = (struct witness_message){
        .type = (enum witness_message_type)read_at_most(&r, WITNESS_PONG)};
    switch (ret->type) {
    case WITNESS_REQUEST:
    case WITNESS_INSPECT:
        read_request(&r, &ret->request);
        break;
    case WITNESS_ENROLL:
        witness_text_read(&r, ret->text, sizeof ret->text);
        [[fallthrough]];
    case WITNESS_MEMBERS:
        witness_members_read(&r, &ret->members);
        break;
    case WITNESS_RESPONSE:
        read_response(&r, &ret->response);
        break;
    case WITNESS_DONE:
        ret->members.version = read_counter(&r);
        break;
    case WITNESS_REFUSAL:
        witness_text_read(&r, ret->text, sizeof ret->text);
        break;
    case WITNESS_RETIRE:
    case WITNESS_PING:
    case WITNESS_PONG:
        break;
    }
    return ret->type >= WITNESS_REQUEST && reader_done(&r);
}

enum status witness_message_take(struct buf *received,
                                 struct witness_message *ret)
{
    struct reader r = reader_of(buf_bytes(received));
    const size_t size = read_u16(&r);
    if (size > BODY_SIZE_MAX) {
        return ST_INVALID;
    }
    const struct bytes body = read_bytes(&r, size);
    if (!reader_ok(&r)) {
        return ST_NOT_FOUND;
    }
    const bool is_valid = read_body(body, ret);
    received->size = r.left.size;
    memmove(received->data, received->data + HEADER_SIZE + size, r.left.size);
    return is_valid ? ST_OK : ST_INVALID;
}
