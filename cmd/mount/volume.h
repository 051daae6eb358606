/* What `keelfs mount --volume` does for the driver in cmd/csi. */
#ifndef CMD_MOUNT_VOLUME_H
#define CMD_MOUNT_VOLUME_H

#include "client/client.h"

/* Returns the locked directory for the cache, or -1 after a warning. It is a
 * tmpfs without a mount point, which exists as long as the driver or the keeper
 * has its descriptor. Call this before fdstore_init(). */
int volume_open_cache(void);

/* Checks that the cluster accepts the volume's current Secret. */
struct volume_check;

/* The arguments are borrowed. `cert_file` is "" without TLS. */
struct volume_check *volume_check_new(struct loop *loop, struct client *client,
                                      struct kv_keys keys,
                                      const char *cert_file);
/* Reconnects if the certificate has changed, and sends the result to the driver
 * as MOUNT_ACCESS. An outage is not a refusal. */
void volume_check_start(struct volume_check *c);
/* Call it after client_free(). Accepts NULL. */
void volume_check_free(struct volume_check *c);

#endif
