/* CRC-32C (Castagnoli, RFC 3720 appendix B.4), by the processor's instruction
 * where it has one (SSE 4.2, or arm64's CRC32), by table elsewhere; both give
 * the same. */
#ifndef LIB_BASE_HASH_CRC32C_H
#define LIB_BASE_HASH_CRC32C_H

#include "lib/base/bytes.h"

/* The checksum of the bytes that gave `before`, followed by `more`; begin with
 * 0.  crc32c(0, "123456789") is 0xE3069283. */
uint32_t crc32c(uint32_t before, struct bytes more);

/* The checksum of two pieces one behind the other, of which the second has so
 * many bytes. */
uint32_t crc32c_join(uint32_t first, uint32_t second, uint64_t second_size);

/* The same by table on every machine; for the test that compares the two. */
uint32_t crc32c_by_table(uint32_t before, struct bytes more);

#endif
