#include "store/layout.h"

#include "lib/base/must.h"
#include "store/internal.h"

#define MIB (UINT64_C(1) << 20)

/* The more keys there are, the fewer of a flush's rows share a page. So flushes
 * grow by their basic size for each SCALE_KEYS keys. */
#define SCALE_KEYS 16000u
#define SCALE_MAX  4u
/* Each such step needs SCALE_ROOM of free space, beyond BASIC_ROOM. */
#define SCALE_ROOM (128 * MIB)
#define BASIC_ROOM (256 * MIB)
/* It also needs SCALE_MEMORY. A burst of large writes takes a tenth of it. */
#define SCALE_MEMORY (1024 * MIB)

uint32_t store_binned_size_min(const struct store *s)
{
    return s->state.local.bins.size_min;
}

bool store_is_blank(const struct store *s)
{
    return s->is_created && s->durable.revision == 1 && s->flush == NULL &&
           s->kept == NULL;
}

void store_begin_bins(struct store *s)
{
    must(store_is_blank(s));
    s->state.local.bins.size_min = STORE_BINNED_SIZE_MIN;
}

void store_set_capacity(struct store *s, uint64_t bytes)
{
    s->capacity = bytes;
}

unsigned flush_scale_for(uint64_t keys_count, uint64_t room_bytes,
                         uint64_t memory_bytes)
{
    const uint64_t by_keys = keys_count / SCALE_KEYS;
    const uint64_t by_room = room_bytes / SCALE_ROOM;
    const uint64_t by_memory = memory_bytes / SCALE_MEMORY;
    const uint64_t allowed = by_room < by_memory ? by_room : by_memory;
    const uint64_t steps = allowed < by_keys ? allowed : by_keys;
    return steps < SCALE_MAX ? 1 + (unsigned)steps : SCALE_MAX;
}

unsigned flush_scale(const struct store *s)
{
    const uint64_t quota = s->options.quota_bytes;
    const uint64_t limit = s->capacity < quota ? s->capacity : quota;
    const uint64_t taken = s->view.page_bytes + BASIC_ROOM;
    if (store_binned_size_min(s) == 0 || limit < taken) {
        return 1;
    }
    return flush_scale_for(s->durable.keys_count, limit - taken,
                           s->options.memory_bytes);
}
