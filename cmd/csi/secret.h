/* The files that hold a volume's copy of its pod's Secret. */
#ifndef CMD_CSI_SECRET_H
#define CMD_CSI_SECRET_H

#include "cmd/csi/request.h"

/* The certificate and its key share a file, so that a renewal is atomic. The
 * mount reads it, and SECRET_CA, again for each connection. */
#define SECRET_PAIR "client.pem"

/* Writes the files into `dir`. If the Secret is incomplete, malformed or
 * expired, it returns ST_INVALID and leaves the old files. */
enum status secret_install(const char *dir, const struct csi_secret *s,
                           struct fault *reterr) MUST_USE;

#endif
