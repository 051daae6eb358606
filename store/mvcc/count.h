/* Counts the live keys of a range without decoding their versions. */
#ifndef STORE_MVCC_COUNT_H
#define STORE_MVCC_COUNT_H

#include "store/internal.h"

/* In a slice or a step, this many counted rows cost as much as one read key. */
#define COUNT_ROWS_PER_KEY 8u

/* Adds the keys that merge_next() would return to *count, up to the end of the
 * range or a pause. Afterwards, only merge_stands_on() and merge_close() may be
 * called. */
enum status count_rest(struct merge *m, int64_t *count,
                       struct fault *reterr) MUST_USE;

#endif
