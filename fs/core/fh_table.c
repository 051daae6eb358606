/* See fh_table.h. The most recently freed number is reused first. */

#include "fs/core/fh_table.h"

#include <stdlib.h>

static void grow(struct fs_opened *o, uint64_t count)
{
    if (count > o->capacity) {
        o->capacity = count < 64 ? 64 : 2 * count;
        o->things = (void **)xrealloc((void *)o->things,
                                      o->capacity * sizeof o->things[0]);
        o->free = xrealloc(o->free, o->capacity * sizeof o->free[0]);
    }
}

uint64_t fs_opened_add(struct fs *fs, void *thing)
{
    struct fs_opened *o = &fs->opened;
    uint64_t number;
    if (o->free_count > 0) {
        number = o->free[--o->free_count];
    } else {
        grow(o, o->count + 1);
        number = ++o->count;
    }
    o->things[number - 1] = thing;
    return number;
}

void fs_opened_put(struct fs *fs, uint64_t number, void *thing)
{
    struct fs_opened *o = &fs->opened;
    must(number > 0);
    grow(o, number);
    while (o->count < number) {
        o->things[o->count++] = NULL;
        o->free[o->free_count++] = o->count;
    }
    for (size_t i = o->free_count; i > 0; i--) {
        if (o->free[i - 1] == number) {
            o->free[i - 1] = o->free[--o->free_count];
            o->things[number - 1] = thing;
            return;
        }
    }
    unreachable("bug in keelfs: two open files or directories have the same "
                "file handle number");
}

void fs_opened_remove(struct fs *fs, uint64_t number)
{
    struct fs_opened *o = &fs->opened;
    if (number != 0) {
        must(number <= o->count && o->things[number - 1] != NULL);
        o->things[number - 1] = NULL;
        o->free[o->free_count++] = number;
    }
}

void fs_opened_fini(struct fs *fs)
{
    free((void *)fs->opened.things);
    free(fs->opened.free);
}
