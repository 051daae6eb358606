/* The administrator's requests to the local member's enrollment port. */
#ifndef CMD_CTL_SETUP_ADMIN_H
#define CMD_CTL_SETUP_ADMIN_H

#include "lib/base/buf.h"

/* Retries while the member is busy, and ends the process on a failure. The
 * response is valid until the next request. */
const struct buf *admin_request(const char *operation,
                                const struct buf *request);

#endif
