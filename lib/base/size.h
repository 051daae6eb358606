/* Parses sizes that people write. */
#ifndef LIB_BASE_SIZE_H
#define LIB_BASE_SIZE_H

#include <stdint.h>

#include "lib/base/must.h"

/* Parses a number of bytes, such as 4096, 1.5G, 8GiB or 100MB. K, M, G and T
 * are powers of 1024, also when followed by i or iB. kB, KB, MB, GB and TB are
 * powers of 1000. Returns false for any other text, and above INT64_MAX. */
bool size_parse(const char *text, int64_t *ret_bytes) MUST_USE;

#endif
