/* TTLs and the IDs of leases as text. */
#ifndef FS_CORE_LEASE_TEXT_H
#define FS_CORE_LEASE_TEXT_H

#include "lib/kv/kv.h"

/* A number as people and tools write it, perhaps with a newline; false when it
 * is none, or negative, or too large. */
bool fs_lease_read_ttl(struct bytes text, int64_t *ret);
/* A lease's id in hex, as user.keelfs.lease shows it, perhaps with "0x", zeros
 * before it, or a newline. */
bool fs_lease_read_id(struct bytes text, int64_t *ret);
#define FS_LEASE_NAME_SIZE 17 /* with its end */
void fs_lease_name(int64_t id, char ret[FS_LEASE_NAME_SIZE]);

#endif
