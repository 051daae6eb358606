/* Remembers that an open file has failed a check, whichever thread read it and
 * whatever that reader did about it. */
#ifndef STORE_BACKEND_DAMAGE_H
#define STORE_BACKEND_DAMAGE_H

#include <stdatomic.h>
#include <stdbool.h>

#include "lib/base/fault.h"

struct damage {
    atomic_bool is_claimed, is_described;
    struct fault first;
};

/* Keeps the first description. With d NULL it does nothing. */
void damage_note(struct damage *d, const struct fault *what);

#endif
