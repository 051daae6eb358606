/* Registries.
 *
 * With authentication, mounts close a top directory that has no stored mode
 * (fs/core/access/closed.h). A mode would open all later keys in it, so
 * `register` makes it a *registry* instead, by an extended attribute of its
 * marker. All users can list a registry, but only the keys that have a stored
 * mode are open. To a reader that ignores the attribute, the directory is
 * closed. */
#ifndef LIB_KV_REGISTRY_H
#define LIB_KV_REGISTRY_H

#include "lib/kv/attr_record.h"
#include "lib/kv/xattr_codec.h"

#define REGISTRY_NAME "user.keelfs-registry"
/* Any value counts, such as "leases", which release 0.12.0 may have stored. */
#define REGISTRY_VALUE "modes"

/* Takes the record of a top directory's marker. A stored mode overrides the
 * attribute. */
static inline bool record_is_registry(const struct fs_record *marker)
{
    struct fs_xattr x;
    return (marker->given & FS_GIVEN_MODE) == 0 &&
           fs_xattrs_find(marker->xattrs, bytes_of(REGISTRY_NAME), &x);
}

static inline bool item_is_registry(const struct kv_item *marker)
{
    struct fs_record record;
    return fs_record_read(marker->attrs, &record) &&
           record_is_registry(&record);
}

#endif
