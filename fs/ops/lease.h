/* A file's lease, by shell: attributes that are never listed, and touch.
 *
 *   user.keelfs.ttl     reads the seconds left; set to N, it grants a lease of
 *                       N seconds and attaches it to the file instead of the
 *                       one it has; 0, or removing it, detaches
 *   user.keelfs.attach  set to the id of a lease: attaches it
 *
 * A lease that loses its last file this way is not revoked: it may have keys
 * elsewhere, and ends by itself.
 */
#ifndef FS_OPS_LEASE_H
#define FS_OPS_LEASE_H

#include "fs/core/call.h"
#include "fs/core/lease_text.h"

enum fs_lease_attribute {
    FS_LEASE_NO_ATTRIBUTE,
    FS_LEASE_TTL,
    FS_LEASE_ATTACH
};
enum fs_lease_attribute fs_lease_attribute_of(const char *name);

void fs_lease_get(fuse_req_t req, fuse_ino_t id, const char *name, size_t size);
void fs_lease_set(fuse_req_t req, fuse_ino_t id, const char *name,
                  struct bytes value);

/* Renews the lease of c->node, a file, if it has one, and goes on: no revision,
 * no event.  Ends the call itself when it cannot. */
void fs_lease_touch(struct fs_call *c, void (*next)(struct fs_call *c));

/* --- lease_rights.c: who may renew or revoke a lease, or attach to it --- */

/* False: the caller may manage every lease.  True: c->lease is ready to be
 * sent, and fs_lease_refusal() judges its response. */
bool fs_lease_asks_keys(struct fs_call *c, int64_t id);
enum fs_lease_use { FS_LEASE_RENEWS, FS_LEASE_REVOKES };
/* 0 if the caller could remove every file of the lease or, for a renewal, write
 * it.  A lease without files needs the right to write to the mount's root, and
 * a lock session is never the caller's.  Otherwise EACCES, or `ended` if the
 * lease has. */
int fs_lease_refusal(const struct fs_call *c, enum fs_lease_use use, int ended);

#endif
