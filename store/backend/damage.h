/* Remembers that an open file has failed a check, whichever thread read it and
 * whatever that reader did about it. */
#ifndef STORE_BACKEND_DAMAGE_H
#define STORE_BACKEND_DAMAGE_H

#include <stdatomic.h>

#include "lib/base/fault.h"

struct damage {
    atomic_bool is_claimed, is_described;
    struct fault first;
};

/* Keeps the first description. With d NULL it does nothing. */
void damage_note(struct damage *d, const struct fault *what);
/* Notes that `what` cannot be read, and returns ST_CORRUPT. */
enum status damage_report(struct damage *d, const char *what,
                          struct fault *reterr) MUST_USE;

struct store;
/* LMDB refuses all reads in a transaction that has met an invalid page. This
 * replaces the loop's transaction if so. No cursor may be open. */
void store_revive_view(struct store *s);

#endif
