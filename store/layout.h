/* The two layouts of a store's file: with values in their rows, or with the
 * larger ones in bins (backend/bins.h).
 *
 * A file keeps its layout for life, because LMDB would not release the pages
 * that a conversion row by row empties. Members may differ in it: commands,
 * hashes and snapshots are the same for both. A file with bins has
 * STORE_BINS_FORMAT, so releases without that format refuse it. */
#ifndef STORE_LAYOUT_H
#define STORE_LAYOUT_H

#include "store/store.h"

/* The default of store_options.binned_size_min. */
#define STORE_BINNED_SIZE_MIN 128u

/* As store_options.binned_size_min, for the store's file. */
uint32_t store_binned_size_min(const struct store *s);

/* Whether store_open() has created the file, and no version is in it or on its
 * way there. */
bool store_is_blank(const struct store *s);
/* Gives bins to a blank store, from its next flush on. */
void store_begin_bins(struct store *s);

/* How many bytes the store may occupy on its disk. A file with bins takes
 * larger flushes while it is far from that and from its quota. */
void store_set_capacity(struct store *s, uint64_t bytes);
/* The factor by which such a file's flushes grow, with that much spare room,
 * in a process that may use that much memory. */
unsigned flush_scale_for(uint64_t keys_count, uint64_t room_bytes,
                         uint64_t memory_bytes);

#endif
