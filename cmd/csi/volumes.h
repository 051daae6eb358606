/* The volumes of this node. Each is one `keelfs mount` with a supervisor, and a
 * directory below the state directory from which the next driver resumes it. */
#ifndef CMD_CSI_VOLUMES_H
#define CMD_CSI_VOLUMES_H

#include "cmd/csi/descriptors.h"
#include "cmd/csi/request.h"
#include "lib/net/loop.h"

#define VOLUMES_MAX 1024

struct volumes;

/* The strings are borrowed for the life of the volumes. */
struct volumes_options {
    const char *endpoints;
    bool needs_secret; /* the endpoints use TLS */
    const char *state_dir;
    struct sockaddr_un keeper;
    int64_t timeout_ns;
    /* Called once for each call that is not canceled, possibly at once:
     *   ST_INVALID      the Secret is unusable
     *   ST_DENIED       the cluster refused it
     *   ST_EXISTS       the target has another volume, or other options
     *   ST_UNSUPPORTED  the volume is at another target
     *   ST_BUSY         another call for the volume is in progress
     *   ST_TOO_MANY     the node has VOLUMES_MAX volumes
     *   ST_TIMEOUT      the mount is not served, but a retry may succeed
     *   ST_IO           a local failure */
    void (*reply)(void *call, enum status st, const char *why);
};

/* Resumes the volumes in the state directory, which the caller has locked. On
 * failure the process must exit, and so leave them to the next one. */
enum status volumes_new(struct loop *loop, const struct volumes_options *o,
                        struct volumes **ret, struct fault *reterr) MUST_USE;
/* Leaves all mounts to the next driver, and then stops the loop. Cancel all
 * calls first, and make no more. */
void volumes_leave(struct volumes *all);
void volumes_free(struct volumes *all); /* after the loop has stopped */

void volumes_publish(struct volumes *all, const struct csi_request *r,
                     void *call);
void volumes_unpublish(struct volumes *all, const struct csi_request *r,
                       void *call);
/* The operation continues, and a retry waits for its result. */
void volumes_cancel(struct volumes *all, const void *call);

#endif
