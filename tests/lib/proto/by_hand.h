/* Fields written from the protobuf encoding specification (protobuf.dev,
 * "Encoding"), independent of protobuf-c. */
#ifndef TESTS_LIB_PROTO_BY_HAND_H
#define TESTS_LIB_PROTO_BY_HAND_H

#include <stdlib.h>

#include "lib/base/codec.h"
#include "lib/base/prng.h"
#include "tests/support/test.h"

static inline void wire_number(struct buf *b, uint32_t field, uint64_t value)
{
    write_varint(b, (uint64_t)field << 3);
    write_varint(b, value);
}

static inline void wire_sized(struct buf *b, uint32_t field,
                              struct bytes content)
{
    write_varint(b, (uint64_t)field << 3 | 2);
    write_sized(b, content);
}

static inline uint64_t random_number(struct prng *p)
{
    /* Of every length as a varint; 0 and all ones among them. */
    const uint64_t bits = prng_below(p, 65);
    return bits == 0 ? 0 : prng_next(p) >> (64 - bits);
}

#endif
