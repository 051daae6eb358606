/* Exponential backoff for an operation that is retried until it succeeds. */
#ifndef LIB_BASE_BACKOFF_H
#define LIB_BASE_BACKOFF_H

#include <stdint.h>

/* A zeroed struct has seen no failure. */
struct backoff {
    int64_t delay_ns, due_ns; /* of the latest retry */
};

/* Call this after a failure. Returns when to retry. The delay doubles from
 * min_ns to max_ns, and starts over once a retry has lasted max_ns without
 * failing, so a success need not be reported. */
static inline int64_t backoff_next(struct backoff *b, int64_t now_ns,
                                   int64_t min_ns, int64_t max_ns)
{
    if (now_ns >= b->due_ns) {
        const int64_t ns = now_ns - b->due_ns > max_ns ? 0 : 2 * b->delay_ns;
        b->delay_ns = ns < min_ns ? min_ns : ns > max_ns ? max_ns : ns;
        b->due_ns = now_ns + b->delay_ns;
    }
    return b->due_ns;
}

#endif
