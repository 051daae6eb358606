/* The administrator's requests to the local member's enrollment port, which
 * serves `keelfs join` and manages tokens and certificates. */
#ifndef CMD_CTL_SETUP_ADMIN_H
#define CMD_CTL_SETUP_ADMIN_H

#include "lib/base/buf.h"

/* Sends a request to the local member, and retries while it is busy. A failure
 * ends the process. The response is valid until the next request. */
const struct buf *admin_request(const char *operation,
                                const struct buf *request);

#endif
