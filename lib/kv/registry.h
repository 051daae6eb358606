/* Registries.
 *
 * With authentication, mounts close a top directory that has no stored mode
 * (fs/core/access/closed.h). A mode would open all later keys in it, so
 * `register` makes it a *registry* instead, by an extended attribute of its
 * marker. All users can list a registry, but only the keys that it shows are
 * open. To a reader that ignores the attribute, the directory is closed. */
#ifndef LIB_KV_REGISTRY_H
#define LIB_KV_REGISTRY_H

#include "lib/kv/attr_record.h"
#include "lib/kv/xattr_codec.h"

/* Mounts of 0.11.0 cannot read an unknown attribute below `user.keelfs.`, which
 * would make `rsync -X` fail. */
#define REGISTRY_NAME "user.keelfs-registry"

enum registry {
    REGISTRY_NONE,
    REGISTRY_MODES, /* it shows the keys that have a stored mode */
    /* It also shows those that have a lease, for as long as a `register` of
     * 0.11.0, which stores no mode, has a key in it. */
    REGISTRY_LEASES
};

static inline struct bytes registry_value(enum registry r)
{
    return bytes_of(r == REGISTRY_LEASES ? "leases" : "modes");
}

/* Takes the record of a top directory's marker. A stored mode overrides the
 * attribute. */
static inline enum registry registry_of(const struct fs_record *marker)
{
    struct fs_xattr x;
    if ((marker->given & FS_GIVEN_MODE) != 0 ||
        !fs_xattrs_find(marker->xattrs, bytes_of(REGISTRY_NAME), &x)) {
        return REGISTRY_NONE;
    }
    return bytes_equal(x.value, registry_value(REGISTRY_LEASES))
               ? REGISTRY_LEASES
               : REGISTRY_MODES;
}

static inline enum registry registry_of_item(const struct kv_item *marker)
{
    struct fs_record record;
    return fs_record_read(marker->attrs, &record) ? registry_of(&record)
                                                  : REGISTRY_NONE;
}

/* Whether it shows a key that has no stored mode. */
static inline bool registry_shows(enum registry r, int64_t lease)
{
    return r == REGISTRY_LEASES && lease != 0;
}

#endif
