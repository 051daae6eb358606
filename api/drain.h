/* Slow links during api_drain(). */
#ifndef API_DRAIN_H
#define API_DRAIN_H

#include "api/api.h"

/* Whether the outcome of a request is on its way to a client that is reading.
 */
bool api_is_delivering(const struct api *a);

#endif
