/* Prefix quotas on a mount. The store enforces them when a file is published;
 * the mount asks for them so that programs get the error from write(2). */
#ifndef FS_OPS_QUOTA_H
#define FS_OPS_QUOTA_H

#include "fs/core/call.h"

/* Continues a WRITE with `next`, or ends it with EDQUOT if the file would
 * outgrow the space that is left in its quota. */
void fs_quota_check_write(struct fs_call *c, fs_step *next);

/* Prepares a serializable request for the quota that covers the inode's key.
 * It sets c->inner. The response is in c->range.result.quota. */
void fs_quota_request(struct fs_call *c, const struct fs_node *n);
/* Whether, by that response, the file fits into its quota with this size. */
bool fs_quota_allows(const struct fs_call *c, uint64_t size);

#endif
