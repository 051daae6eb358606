/* Decodes and checks the two requests of CSI's Node service that have
 * arguments. A pod's author chooses the volume attributes and the Secret, so
 * both are untrusted (cmd-K3). */
#ifndef CMD_CSI_REQUEST_H
#define CMD_CSI_REQUEST_H

#include "lib/base/buf.h"
#include "lib/base/fault.h"

/* The keys of a Secret. */
#define SECRET_CA   "ca.crt"
#define SECRET_CERT "client.crt"
#define SECRET_KEY  "client.key"
/* "true" if the certificate cannot write. It limits no rights, but lets `open`
 * fail instead of `close`, whose result many programs ignore. */
#define SECRET_READ_ONLY "read-only"

/* All parts are borrowed from the message. */
struct csi_secret {
    struct bytes ca, cert, key;
};

struct csi_request {
    /* Fields (lib/pki/fields.h): the volume's "id" and its absolute "target".
     * A publish request also has the mount's "options", the "pod" for the log,
     * and SECRET_READ_ONLY if the Secret sets it. */
    struct buf volume;
    struct csi_secret secret;
};

/* *ret needs csi_request_fini() even after a failure, which is ST_INVALID, or
 * ST_UNSUPPORTED for a block volume. */
enum status csi_read_publish(struct bytes message, struct csi_request *ret,
                             struct fault *reterr) MUST_USE;
enum status csi_read_unpublish(struct bytes message, struct csi_request *ret,
                               struct fault *reterr) MUST_USE;
void csi_request_fini(struct csi_request *r);

#endif
