/* Parses durations that people write. */
#ifndef LIB_BASE_DURATION_H
#define LIB_BASE_DURATION_H

#include <stdbool.h>
#include <stdint.h>

#include "lib/base/must.h"

/* Parses a duration in Go's syntax, such as 300ms, 1h30m, 1.5s, -2h or 0. The
 * units are ns, us, µs, ms, s, m, h and d. */
bool duration_parse(const char *text, int64_t *ret_ns) MUST_USE;

#endif
