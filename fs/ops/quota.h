/* Prefix quotas on a mount. The store enforces them when a file is published;
 * the mount asks for them so that programs get the error from write(2). */
#ifndef FS_OPS_QUOTA_H
#define FS_OPS_QUOTA_H

#include "fs/core/call.h"

/* Prepares a serializable request for the quota that covers the inode's key,
 * or c->target if `n` is NULL. It sets c->inner. The response is in
 * c->range.result.quota. */
void fs_quota_request(struct fs_call *c, const struct fs_node *n);
/* Returns the largest size that the file can have, by that response. */
uint64_t fs_quota_size_max(const struct fs_call *c);
/* Whether, by that response, the file fits into its quota with this size. */
bool fs_quota_allows(const struct fs_call *c, uint64_t size);

#endif
