/* Arrays from malloc() that grow by doubling.  `size` is that of an element. */
#ifndef LIB_BASE_ARRAY_H
#define LIB_BASE_ARRAY_H

#include <string.h>

#include "lib/base/must.h"

/* The array, with a capacity of at least `wanted` elements. */
static inline MUST_USE void *array_reserve(void *list, size_t *capacity,
                                           size_t wanted, size_t size)
{
    if (wanted <= *capacity) {
        return list;
    }
    *capacity = *capacity == 0 ? 8 : 2 * *capacity;
    *capacity = *capacity < wanted ? wanted : *capacity;
    return xrealloc(list, *capacity * size);
}

/* Makes room for one more element behind the first `count`. */
#define array_grow(list, count, capacity)                                      \
    ((list) = array_reserve(list, &(capacity), (count) + 1, sizeof *(list)))

/* A queue of `count` elements from *start on, with room for `more` behind them:
 * by moving them to the front, if at least half of the array is then free. */
static inline MUST_USE void *array_reserve_queue(void *list, size_t *capacity,
                                                 size_t *start, size_t count,
                                                 size_t more, size_t size)
{
    if (*start + count + more <= *capacity) {
        return list;
    }
    if (count + more > *capacity / 2) {
        list = array_reserve(list, capacity, *start + count + more, size);
    }
    if (*start > 0) {
        memmove(list, (char *)list + *start * size, count * size);
        *start = 0;
    }
    return list;
}

#endif
