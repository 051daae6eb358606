/* Makes words agree with a count. */
#ifndef LIB_BASE_PLURAL_H
#define LIB_BASE_PLURAL_H

#include <stdint.h>

/* For example: printf("%zu %s", n, plural(n, "key is", "keys are")). */
static inline const char *plural(uint64_t count, const char *one,
                                 const char *many)
{
    return count == 1 ? one : many;
}

#endif
