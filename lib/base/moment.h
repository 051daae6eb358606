/* Parses a point in the history: a revision or a time. */
#ifndef LIB_BASE_MOMENT_H
#define LIB_BASE_MOMENT_H

#include <stdint.h>

#include "lib/base/must.h"

struct moment {
    bool is_time;
    int64_t revision; /* unless is_time; may be 0 */
    int64_t time_ns;  /* a Unix time; at least 1 */
};

/* The meaning of a date or time that names no zone. */
enum moment_zone {
    MOMENT_LOCAL, /* local time, as for date(1); may read the zone's file */
    /* For a process that does not know its caller's zone: a date needs a
     * time of day that names its zone. Times are printed in UTC. */
    MOMENT_UTC
};

/* Accepts these forms:
 *     1200                       a revision
 *     90m, 1h30m, 2d, @-10m      this long before now_ns
 *     1w, 10 minutes ago         likewise
 *     today, today 12:00         the start of today, or a time of it
 *     yesterday                  24 hours before now_ns
 *     2026-01-31                 the start of that day
 *     2026-01-31 12:00           or with T, seconds, a fraction and a zone
 *     yesterday 12:00, 12:00     a time of yesterday or today */
bool moment_parse(const char *text, int64_t now_ns, enum moment_zone zone,
                  struct moment *ret) MUST_USE;

#endif
