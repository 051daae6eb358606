/* When a memtable is due for a flush outside a burst of writes. */
#ifndef STORE_FULLNESS_H
#define STORE_FULLNESS_H

#include "store/store.h"

/* As store_fullness_ppm(), and never less, but assumes that no two keys share a
 * page of the file. Flushing by this measure, as store_wants_flush() does,
 * costs more for each write, and leaves fewer keys for ranges to merge. */
uint64_t store_unshared_fullness_ppm(const struct store *s);

#endif
