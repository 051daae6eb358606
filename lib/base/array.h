/* Arrays from malloc() that grow by doubling.  `size` is the size of one
 * element. */
#ifndef LIB_BASE_ARRAY_H
#define LIB_BASE_ARRAY_H

#include <string.h>

#include "lib/base/must.h"

/* Returns the array, reallocated if its capacity is below `wanted` elements. */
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

/* Ensures capacity for one more element after the first `count`. */
#define array_grow(list, count, capacity)                                      \
    ((list) = array_reserve(list, &(capacity), (count) + 1, sizeof *(list)))

/* For a queue of `count` elements that begins at index *start: ensures capacity
 * for `more` elements after them.  If they do not fit, the queue moves to the
 * front, and the array grows first if it would be more than half full. */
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
