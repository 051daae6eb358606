/* The bounded codec: nothing here believes its input. */

#include "lib/base/codec.h"

#define VARINT_SIZE_MAX 10

static void fail(struct reader *r)
{
    r->failed = true;
    r->left = BYTES_NONE;
}

struct bytes read_bytes(struct reader *r, size_t size)
{
    if (r->failed || size > r->left.size) {
        fail(r);
        return BYTES_NONE;
    }
    if (size == 0) {
        return BYTES_NONE;
    }
    const struct bytes taken = {r->left.data, size};
    r->left = bytes_after(r->left, size);
    return taken;
}

uint8_t read_u8(struct reader *r)
{
    const struct bytes b = read_bytes(r, 1);
    return b.size > 0 ? b.data[0] : 0;
}

uint16_t read_u16(struct reader *r)
{
    const struct bytes b = read_bytes(r, 2);
    return b.size > 0 ? (uint16_t)(b.data[0] | b.data[1] << 8) : 0;
}

uint32_t read_u32(struct reader *r)
{
    const struct bytes b = read_bytes(r, 4);
    return b.size > 0 ? get_u32(b.data) : 0;
}

uint64_t read_u64(struct reader *r)
{
    const struct bytes b = read_bytes(r, 8);
    return b.size > 0 ? get_u64(b.data) : 0;
}

/* The seven bits of each of eight bytes, side by side. */
static uint64_t squeeze(uint64_t bytes)
{
    bytes &= UINT64_C(0x7F7F7F7F7F7F7F7F);
    bytes = (bytes & UINT64_C(0x007F007F007F007F)) |
            (bytes & UINT64_C(0x7F007F007F007F00)) >> 1;
    bytes = (bytes & UINT64_C(0x00003FFF00003FFF)) |
            (bytes & UINT64_C(0x3FFF00003FFF0000)) >> 2;
    return (bytes & UINT64_C(0x000000000FFFFFFF)) |
           (bytes & UINT64_C(0x0FFFFFFF00000000)) >> 4;
}

static uint64_t read_long_varint(struct reader *r)
{
    const uint8_t *data = r->left.data;
    const size_t end =
        r->left.size < VARINT_SIZE_MAX ? r->left.size : VARINT_SIZE_MAX;
    uint64_t value = 0;
    size_t i = 0;
    const uint64_t ends = UINT64_C(0x8080808080808080);
    if (end >= 8 && (get_u64(data) & ends) == ends) { /* ids, times */
        value = squeeze(get_u64(data));
        i = 8;
    }
    while (i < end && data[i] >= 0x80) {
        value |= (uint64_t)(data[i] & 0x7F) << (7 * i);
        i++;
    }
    if (i == end || data[i] == 0 || /* no end; a shorter form exists */
        (i == VARINT_SIZE_MAX - 1 && data[i] > 1)) { /* more than 64 bits */
        fail(r);
        return 0;
    }
    r->left = bytes_after(r->left, i + 1);
    return value | (uint64_t)data[i] << (7 * i);
}

uint64_t read_varint(struct reader *r)
{
    if (r->left.size > 0 && r->left.data[0] < 0x80) { /* most are short */
        const uint8_t byte = r->left.data[0];
        r->left.data++;
        r->left.size--;
        return byte;
    }
    return read_long_varint(r);
}

int64_t read_svarint(struct reader *r)
{
    const uint64_t folded = read_varint(r);
    return (int64_t)((folded >> 1) ^ (0 - (folded & 1)));
}

struct bytes read_sized(struct reader *r)
{
    const uint64_t size = read_varint(r);
    if (size > r->left.size) {
        fail(r);
        return BYTES_NONE;
    }
    return read_bytes(r, (size_t)size);
}

void write_u8(struct buf *b, uint8_t value)
{
    buf_append_byte(b, value);
}

void write_u16(struct buf *b, uint16_t value)
{
    uint8_t *at = buf_extend(b, 2);
    at[0] = (uint8_t)value;
    at[1] = (uint8_t)(value >> 8);
}

void write_u32(struct buf *b, uint32_t value)
{
    put_u32(buf_extend(b, 4), value);
}

void write_u64(struct buf *b, uint64_t value)
{
    put_u64(buf_extend(b, 8), value);
}

void write_varint(struct buf *b, uint64_t value)
{
    uint8_t *to = b->capacity - b->size >= VARINT_SIZE_MAX
                      ? b->data + b->size
                      : buf_reserve(b, VARINT_SIZE_MAX);
    while (value >= 0x80) {
        *to++ = (uint8_t)(value | 0x80);
        value >>= 7;
    }
    *to++ = (uint8_t)value;
    b->size = (size_t)(to - b->data);
}

void write_svarint(struct buf *b, int64_t value)
{
    const uint64_t sign = value < 0 ? UINT64_MAX : 0;
    write_varint(b, ((uint64_t)value << 1) ^ sign);
}

void write_sized(struct buf *b, struct bytes value)
{
    write_varint(b, value.size);
    buf_append(b, value);
}
