/* Growing arrays of entries that hold their payloads, and what an entry counts
 * for. */

#include "lib/base/array.h"
#include "raft/message.h"

void raft_entries_add(struct raft_entries *list, const struct raft_entry *more,
                      size_t count)
{
    must(list->count <= list->capacity);
    list->list = array_reserve(list->list, &list->capacity, list->count + count,
                               sizeof *list->list);
    for (size_t i = 0; i < count; i++) {
        list->list[list->count] = more[i];
        (void)payload_hold(more[i].payload);
        list->count++;
    }
}

void raft_entries_clear(struct raft_entries *list)
{
    for (size_t i = 0; i < list->count; i++) {
        payload_drop(list->list[i].payload);
    }
    list->count = 0;
}

void raft_entries_fini(struct raft_entries *list)
{
    raft_entries_clear(list);
    free(list->list);
    *list = (struct raft_entries){NULL, 0, 0};
}

static size_t varint_size(uint64_t value)
{
    /* (bits - 1) / 7 + 1, for 1 to 64 bits */
    return (size_t)((63 - __builtin_clzll(value | 1)) * 9 + 73) / 64;
}

/* Field tags are one byte each; a normal entry's type and an empty payload are
 * left out of the encoding. */
size_t raft_entry_size(const struct raft_entry *e)
{
    const size_t payload_size = payload_bytes(e->payload).size;
    size_t size = 1 + varint_size(e->term) + 1 + varint_size(e->index);
    if (e->type != RAFT_ENTRY_NORMAL) {
        size += 2;
    }
    if (e->payload != NULL) {
        size += 1 + varint_size(payload_size) + payload_size;
    }
    return size;
}
