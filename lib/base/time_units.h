/* Units of time, in nanoseconds and in seconds. */
#ifndef LIB_BASE_TIME_UNITS_H
#define LIB_BASE_TIME_UNITS_H

#include <stdint.h>

#define US_NS     INT64_C(1000)
#define MS_NS     INT64_C(1000000)
#define SECOND_NS INT64_C(1000000000)

#define HOUR_S INT64_C(3600)
#define DAY_S  INT64_C(86400)

#endif
