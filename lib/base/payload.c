/* Allocates several small payloads (payload.h) from one block of memory. */

#include "lib/base/payload.h"

#include <stdalign.h>

static size_t space_for(size_t size)
{
    const size_t mask = alignof(struct payload) - 1;
    return sizeof(struct payload) + ((size + mask) & ~mask);
}

struct payload *payload_batch_copy(struct payload_batch *batch, struct bytes b,
                                   size_t more)
{
    const size_t space = space_for(b.size);
    if (batch->block == NULL || space > batch->block->size - batch->used) {
        if (more < b.size || more == 0 || space > PAYLOAD_BLOCK_SIZE / 8) {
            return payload_copy_of(b);
        }
        const size_t wanted = space + more + more / 8;
        payload_batch_fini(batch);
        batch->block = payload_new(
            wanted < PAYLOAD_BLOCK_SIZE ? wanted : PAYLOAD_BLOCK_SIZE);
    }
    struct payload *p = (void *)(batch->block->data + batch->used);
    batch->used += space;
    *p = (struct payload){.holders = 1,
                          .size = (uint32_t)b.size,
                          .data = (uint8_t *)(p + 1),
                          .block = payload_hold(batch->block)};
    if (b.size > 0) {
        memcpy(p->data, b.data, b.size);
    }
    return p;
}

void payload_batch_fini(struct payload_batch *batch)
{
    payload_drop(batch->block);
    *batch = (struct payload_batch){.block = NULL};
}
