/* Makes a mount-only machine's settings follow `keelfs machine set`. */
#ifndef CMD_LOCAL_MOUNT_ACCESS_H
#define CMD_LOCAL_MOUNT_ACCESS_H

#include "lib/base/buf.h"
#include "lib/base/fault.h"

/* Appends the mount options "prefix=PREFIX[,ro]" that a member has granted. */
void mount_access_write(const struct buf *grant, struct buf *to);
/* Reads those from the beginning of `options`, and returns the rest. */
const char *mount_access_read(const char *options, struct buf *ret_prefix,
                              bool *ret_read_only);

/* Takes a member's response to "renew". If this process was started from
 * mount.env, and the machine's prefix or kind has been set since that file was
 * written, rewrites the file and returns ST_OK; the mount must then restart.
 * Returns ST_NOT_FOUND if there is nothing to do. */
enum status mount_access_follow(const char *dir, const struct buf *response,
                                struct fault *reterr) MUST_USE;

#endif
