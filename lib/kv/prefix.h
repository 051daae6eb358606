/* Computes kv_keys.end for the range of all keys with a prefix. The end is "\0"
 * if the range has no upper bound. */
#ifndef LIB_KV_PREFIX_H
#define LIB_KV_PREFIX_H

#include "lib/base/arena.h"

/* Writes the range's end into `to`, which must hold prefix.size + 1 bytes, and
 * returns its size. */
static inline size_t prefix_end_write(uint8_t *to, struct bytes prefix)
{
    size_t size = prefix.size;
    while (size > 0 && prefix.data[size - 1] == 0xff) {
        size--;
    }
    if (size == 0) {
        to[0] = 0;
        return 1;
    }
    memcpy(to, prefix.data, size);
    to[size - 1]++;
    return size;
}

static inline struct bytes prefix_end(struct arena *a, struct bytes prefix)
{
    uint8_t *end = arena_get(a, prefix.size + 1);
    return (struct bytes){end, prefix_end_write(end, prefix)};
}

#endif
