/* Explains in .keelfs/health why a remote mount cannot use its cluster. */
#ifndef CMD_MOUNT_MOUNT_HEALTH_H
#define CMD_MOUNT_MOUNT_HEALTH_H

#include "client/client.h"
#include "cmd/local/cert_renewal.h"
#include "lib/base/buf.h"

/* Appends one line if there is a problem. `renewal` may be NULL. */
void mount_health(const struct client *client, struct renewal *renewal,
                  struct buf *to);

#endif
