/* Units of time, in nanoseconds. */
#ifndef LIB_BASE_TIME_UNITS_H
#define LIB_BASE_TIME_UNITS_H

#include <stdint.h>

#define MS_NS     INT64_C(1000000)
#define SECOND_NS INT64_C(1000000000)

#endif
