/* The rights and quotas that limit a user's writes. */
#ifndef STORE_WRITE_LIMITS_H
#define STORE_WRITE_LIMITS_H

#include "store/store.h"

/* Appends them as entries of a forecast (lib/kv/forecast.h). The size is
 * bounded: what does not fit makes the forecast more pessimistic. */
void store_write_limits(const struct store *s, struct bytes user,
                        struct buf *to);

#endif
