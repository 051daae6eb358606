/* Repacks the pages of the LMDB database `history`, to save space for files
 * that grow by appends. */
#ifndef STORE_BACKEND_HISTORY_PACKING_H
#define STORE_BACKEND_HISTORY_PACKING_H

#include "store/backend/flush.h"

/* Repacks the history pages of keys that have many versions. Runs in the
 * flush's transaction, after the new versions are written. The contents of the
 * rows do not change. */
enum status history_pack(struct store_flush *f, struct fault *reterr) MUST_USE;

#endif
