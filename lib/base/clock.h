/* Reads the system's clocks. These functions may be called in a signal
 * handler, and are inline so that tests/tidy sees who reads a clock. */
#ifndef LIB_BASE_CLOCK_H
#define LIB_BASE_CLOCK_H

#include <time.h>

#include "lib/base/must.h"
#include "lib/base/time_units.h"

static inline int64_t clock_ns(clockid_t clock)
{
    struct timespec now;
    must(clock_gettime(clock, &now) == 0);
    return now.tv_sec * SECOND_NS + now.tv_nsec;
}

static inline int64_t clock_unix_s(void)
{
    return clock_ns(CLOCK_REALTIME) / SECOND_NS;
}

/* Returns the time after a delay, for the calls that take a deadline. */
static inline struct timespec clock_after(clockid_t clock, int64_t delay_ns)
{
    const int64_t ns = clock_ns(clock) + delay_ns % SECOND_NS;
    return (struct timespec){ns / SECOND_NS + delay_ns / SECOND_NS,
                             ns % SECOND_NS};
}

#endif
