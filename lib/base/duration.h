/* Parses durations that people write. */
#ifndef LIB_BASE_DURATION_H
#define LIB_BASE_DURATION_H

#include <stdint.h>

#include "lib/base/must.h"

/* Parses a duration in Go's syntax, such as 300ms, 1h30m, 1.5s, -2h or 0. The
 * units are ns, us, µs, ms, s, m, h and d. */
bool duration_parse(const char *text, int64_t *ret_ns) MUST_USE;
/* Parses a time in one of keelfs's own settings. It also accepts one number as
 * strtod() reads it, such as 30 or 1e3ms. Without a unit, that is seconds. */
bool duration_parse_setting(const char *text, int64_t *ret_ns) MUST_USE;

#endif
