/* The growing buffer. */

#include "lib/base/buf.h"

#include <stdckdint.h>
#include <stdlib.h>

#include "lib/base/must.h"

#define BUF_CAPACITY_MIN 64

/* What outgrows the first gets the second at once: what is not filled takes no
 * memory, and moving takes time. */
#define LARGE      ((size_t)4 << 20)
#define LARGE_ROOM ((size_t)64 << 20)

void buf_fini(struct buf *b)
{
    free(b->data);
    *b = (struct buf){0};
}

/* Large memory is moved by copying it: to remap large pages takes longer. */
static void grow(struct buf *b, size_t capacity)
{
    if (capacity <= LARGE) {
        b->data = xrealloc(b->data, capacity);
    } else {
        uint8_t *data = xmalloc(capacity);
        if (b->size > 0) {
            memcpy(data, b->data, b->size);
        }
        free(b->data);
        b->data = data;
    }
    b->capacity = capacity;
}

/* Out of line, so that an append that fits saves no registers. */
__attribute__((noinline)) static uint8_t *grow_for(struct buf *b, size_t size)
{
    must(size <= SIZE_MAX / 4 && b->size <= SIZE_MAX / 4);
    size_t capacity = b->capacity > 0 ? b->capacity * 2 : BUF_CAPACITY_MIN;
    while (capacity < b->size + size) {
        capacity *= 2;
    }
    grow(b, capacity > LARGE && capacity < LARGE_ROOM ? LARGE_ROOM : capacity);
    return b->data + b->size;
}

static inline uint8_t *reserve(struct buf *b, size_t size)
{
    size_t end;
    if (ckd_add(&end, b->size, size) || end > b->capacity) {
        return grow_for(b, size);
    }
    return b->data == NULL ? NULL : b->data + b->size;
}

uint8_t *buf_reserve(struct buf *b, size_t size)
{
    return reserve(b, size);
}

uint8_t *buf_extend(struct buf *b, size_t size)
{
    uint8_t *begin = reserve(b, size);
    b->size += size;
    return begin;
}

void buf_append(struct buf *b, struct bytes more)
{
    if (more.size > 0) {
        uint8_t *to = reserve(b, more.size);
        b->size += more.size;
        memcpy(to, more.data, more.size);
    }
}

void buf_append_byte(struct buf *b, uint8_t byte)
{
    *reserve(b, 1) = byte;
    b->size++;
}

void buf_resize(struct buf *b, size_t size)
{
    if (size > b->size) {
        const size_t more = size - b->size;
        memset(buf_extend(b, more), 0, more);
    }
    b->size = size;
}

const char *buf_text(struct buf *b)
{
    *buf_reserve(b, 1) = 0;
    return (const char *)b->data;
}
