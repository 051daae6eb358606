/* See fh_table.h. The upper 32 bits of a handle number are a generation, which
 * distinguishes successive server processes. The lower 32 bits are the slot's
 * index plus 1. The most recently freed slot is reused first. */

#include "fs/core/fh_table.h"

#include <stdlib.h>

static void grow(struct fs_opened *o, uint64_t count)
{
    if (count > o->capacity) {
        o->capacity = count < 64 ? 64 : 2 * count;
        o->slots = xrealloc(o->slots, o->capacity * sizeof o->slots[0]);
        o->free = xrealloc(o->free, o->capacity * sizeof o->free[0]);
    }
}

static void find_free(struct fs_opened *o)
{
    o->has_gaps = false;
    o->free_count = 0;
    for (size_t i = 0; i < o->count; i++) {
        if (o->slots[i].thing == NULL) {
            o->free[o->free_count++] = i + 1;
        }
    }
}

uint64_t fs_opened_add(struct fs *fs, void *thing)
{
    struct fs_opened *o = &fs->opened;
    uint64_t position;
    if (o->has_gaps) {
        find_free(o);
    }
    if (o->free_count > 0) {
        position = o->free[--o->free_count];
    } else {
        grow(o, o->count + 1);
        position = ++o->count;
    }
    const uint64_t number = (uint64_t)o->generation << 32 | position;
    o->slots[position - 1] = (struct fs_opened_slot){thing, number};
    return number;
}

void fs_opened_put(struct fs *fs, uint64_t number, void *thing)
{
    struct fs_opened *o = &fs->opened;
    const uint32_t position = (uint32_t)number;
    must(position > 0);
    grow(o, position);
    while (o->count < position) {
        o->slots[o->count++] = (struct fs_opened_slot){.thing = NULL};
    }
    must(o->slots[position - 1].thing == NULL);
    o->slots[position - 1] = (struct fs_opened_slot){thing, number};
    o->free_count = 0;
    o->has_gaps = true;
}

void fs_opened_remove(struct fs *fs, uint64_t number)
{
    struct fs_opened *o = &fs->opened;
    if (number != 0) {
        must(fs_opened(fs, number) != NULL);
        o->slots[(uint32_t)number - 1].thing = NULL;
        o->free[o->free_count++] = (uint32_t)number;
    }
}

void fs_opened_fini(struct fs *fs)
{
    free(fs->opened.slots);
    free(fs->opened.free);
}
