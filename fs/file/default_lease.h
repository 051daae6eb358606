/* The leases of files in a directory that has user.keelfs.default_ttl.
 *
 * A new file there gets a lease of its own in its first revision. Before a
 * write buffer is published, these requests may precede its transaction:
 *
 *   new file        grant
 *   leased file     renew -> compare       equal contents need no revision
 *                   renew -> grant         the lease has expired
 *   expired file    renew -> grant -> create again
 *
 * A file without a lease stays permanent, and so does a file that replaces it.
 */
#ifndef FS_FILE_DEFAULT_LEASE_H
#define FS_FILE_DEFAULT_LEASE_H

#include "fs/file/handle.h"

/* Returns the directory's default TTL in seconds, or 0. Accepts NULL. */
int64_t fs_default_ttl(const struct fs_node *directory);
/* The same for the directory that holds the file. */
int64_t fs_default_ttl_above(struct fs *fs, const struct fs_node *file);

/* For a call that creates a key in `directory`. Returns true if a lease must be
 * granted first. The call then continues with `next`, and has the lease in
 * c->default_lease. */
bool fs_default_lease_waits(struct fs_call *c, const struct fs_node *directory,
                            fs_step *next);

/* Returns true if it has built the publication's next request. `value` is what
 * the file is to become. */
bool fs_default_lease_build(struct fs_writing *w, struct bytes value);
/* Takes the successful response to that request. Returns the stored file if it
 * already equals `value`, and otherwise NULL. */
const struct kv_item *fs_default_lease_take(struct fs_writing *w,
                                            struct bytes value);
/* Attaches the granted lease to the publication's put, if there is one. */
void fs_default_lease_give(const struct fs_writing *w, struct kv_put *put);

#endif
