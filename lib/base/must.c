/* Where a broken invariant ends the process. */

#include "lib/base/must.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>

#include "lib/base/log.h"

#define LARGE_PAGE ((size_t)2 << 20)

void must_fail(const char *file, int line, const char *condition)
{
    if (log_drain()) { /* else this write could keep the process from ending */
        (void)fprintf(stderr, "%s:%d: broken invariant: %s\n", file, line,
                      condition);
    }
    abort();
}

static void *checked(void *memory, size_t size)
{
    if (memory == NULL && size > 0) {
        if (log_drain()) {
            (void)fprintf(stderr, "out of memory: %zu bytes\n", size);
        }
        abort();
    }
    return memory;
}

/* A fault for each small page can take many times as long as to fill it.  The
 * kernel may say no. */
static void *in_large_pages(size_t size)
{
    void *memory = NULL;
    if (posix_memalign(&memory, LARGE_PAGE, size) == 0) {
        (void)madvise(memory, size, MADV_HUGEPAGE);
    }
    return memory;
}

void *xmalloc(size_t size)
{
    if (size >= 2 * LARGE_PAGE) {
        return checked(in_large_pages(size), size);
    }
    return checked(malloc(size > 0 ? size : 1), size);
}

void *xcalloc(size_t count, size_t size)
{
    return checked(calloc(count > 0 ? count : 1, size > 0 ? size : 1), size);
}

void *xrealloc(void *old, size_t size)
{
    return checked(realloc(old, size > 0 ? size : 1), size);
}
