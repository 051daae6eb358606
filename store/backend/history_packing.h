/* Fills the pages of `history` better for files that grow by appends. */
#ifndef STORE_BACKEND_HISTORY_PACKING_H
#define STORE_BACKEND_HISTORY_PACKING_H

#include "store/backend/flush.h"

/* Within the flush's transaction, after its versions were written.  No row's
 * contents change. */
enum status history_pack(struct store_flush *f, struct fault *reterr) MUST_USE;

#endif
