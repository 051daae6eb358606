/* The few protobuf messages that the load generator speaks: written and looked
 * at by hand, so that the client costs as little as can be. */

#include <stdio.h>

#include "bench/load.h"
#include "lib/base/codec.h"

static void write_tag(struct buf *to, unsigned field, unsigned type)
{
    write_varint(to, field << 3 | type);
}

void load_write_field(struct buf *to, unsigned field, struct bytes value)
{
    write_tag(to, field, 2);
    write_sized(to, value);
}

void load_write_number(struct buf *to, unsigned field, uint64_t value)
{
    if (value != 0) {
        write_tag(to, field, 0);
        write_varint(to, value);
    }
}

static struct bytes key_of(uint8_t text[LOAD_KEY_SIZE], uint64_t key)
{
    memcpy(text, "key-", sizeof "key-");
    for (int i = LOAD_KEY_SIZE - 1; i >= 4; i--, key /= 10) {
        text[i] = (uint8_t)('0' + key % 10);
    }
    return (struct bytes){text, LOAD_KEY_SIZE};
}

static void write_key(struct buf *to, unsigned field, uint64_t key)
{
    uint8_t text[LOAD_KEY_SIZE];
    load_write_field(to, field, key_of(text, key));
}

static size_t varint_size(uint64_t value)
{
    size_t size = 1;
    while (value >>= 7) {
        size++;
    }
    return size;
}

static size_t put_size(const struct load_put *put)
{
    const size_t value = put->value.size;
    return 2 + LOAD_KEY_SIZE + 1 + varint_size(value) + value +
           (put->lease == 0 ? 0 : 1 + varint_size((uint64_t)put->lease));
}

void load_write_put(struct buf *to, const struct load_put *put)
{
    write_key(to, 1, put->key);
    load_write_field(to, 2, put->value);
    load_write_number(to, 3, (uint64_t)put->lease);
}

void load_write_range(struct buf *to, uint64_t key, bool serializable)
{
    write_key(to, 1, key);
    load_write_number(to, 7, serializable);
}

void load_write_list(struct buf *to, const struct load_options *o)
{
    write_key(to, 1, 0);
    write_key(to, 2, o->keys);
    load_write_number(to, 3, o->limit);
    load_write_number(to, 9, o->work == WORK_COUNT);
}

/* A RequestOp in `success` that puts. */
static void write_put_op(struct buf *to, const struct load_put *put)
{
    const size_t size = put_size(put);
    write_tag(to, 2, 2);
    write_varint(to, 1 + varint_size(size) + size);
    write_tag(to, 2, 2);
    write_varint(to, size);
    load_write_put(to, put);
}

void load_write_txn(struct buf *to, const struct load_put *put)
{
    /* Compare: result GREATER, target VERSION, key, version -1 */
    write_tag(to, 1, 2);
    write_varint(to, 2 + 2 + LOAD_KEY_SIZE + 11);
    load_write_number(to, 1, 1);
    write_key(to, 3, put->key);
    load_write_number(to, 4, UINT64_MAX);
    write_put_op(to, put);
}

void load_write_fill(struct buf *to, uint64_t first, size_t count,
                     struct bytes value)
{
    for (size_t i = 0; i < count; i++) {
        write_put_op(to, &(struct load_put){first + i, value, 0});
    }
}

/* etcd's `benchmark txn-put` encodes a counter as a signed varint, so its keys
 * sort by the lowest 6 bits, then by the next 7, and so on. Returns the place
 * of `number` in that order among `keys` numbers. */
static uint64_t varint_rank(uint64_t number, uint64_t keys)
{
    uint64_t rank = 0;
    for (uint64_t base = 64; number > 0; number /= base, base = 128) {
        const uint64_t digit = number % base, rest = keys % base;
        rank += digit * (keys / base) + (digit < rest ? digit : rest);
        keys = keys / base + (digit < rest);
    }
    return rank;
}

void load_write_batch(struct buf *to, const struct load_options *o,
                      uint64_t index, struct bytes value)
{
    for (uint64_t i = index * o->puts; i < (index + 1) * o->puts; i++) {
        const uint64_t key = varint_rank(i % o->keys, o->keys);
        write_put_op(to, &(struct load_put){key, value, 0});
    }
}

void load_write_watch(struct buf *to, uint64_t key)
{
    write_tag(to, 1, 2);
    write_varint(to, 2 + LOAD_KEY_SIZE);
    write_key(to, 1, key);
}

/* The next field of the top level; *ret_number of a varint, else 0. */
static bool next_field(struct reader *r, unsigned *ret_field,
                       uint64_t *ret_number, struct bytes *ret_value)
{
    if (r->left.size == 0) {
        return false;
    }
    const uint64_t tag = read_varint(r);
    *ret_field = (unsigned)(tag >> 3);
    *ret_number = 0;
    *ret_value = (struct bytes){0};
    if ((tag & 7) == 0) {
        *ret_number = read_varint(r);
    } else if ((tag & 7) == 2) {
        *ret_value = read_sized(r); /* a failed reader is noticed below */
    } else {
        return false;
    }
    return reader_ok(r);
}

uint64_t load_number(struct bytes message, unsigned field)
{
    struct reader r = reader_of(message);
    uint64_t number, found = 0;
    unsigned at;
    struct bytes value;
    while (next_field(&r, &at, &number, &value)) {
        found = at == field ? number : found;
    }
    return found;
}

size_t load_count_fields(struct bytes message, unsigned field)
{
    struct reader r = reader_of(message);
    uint64_t number;
    unsigned at;
    struct bytes value;
    size_t count = 0;
    while (next_field(&r, &at, &number, &value)) {
        count += at == field;
    }
    return count;
}

struct bytes load_field(struct bytes message, unsigned field)
{
    struct reader r = reader_of(message);
    uint64_t number;
    unsigned at;
    struct bytes value;
    while (next_field(&r, &at, &number, &value)) {
        if (at == field) {
            return value;
        }
    }
    return (struct bytes){0};
}

bool load_has_keys(struct bytes message, uint64_t first, uint64_t count)
{
    struct reader r = reader_of(message);
    uint64_t number, found = 0;
    unsigned at;
    struct bytes kv;
    uint8_t text[LOAD_KEY_SIZE];
    while (next_field(&r, &at, &number, &kv)) {
        if (at == 2 &&
            !bytes_equal(load_field(kv, 1), key_of(text, first + found++))) {
            return false;
        }
    }
    return found == count;
}
