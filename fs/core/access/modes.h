/* The kernel's rules for modes, groups and capabilities (capabilities(7),
 * user_namespaces(7)).
 *
 * The mount applies them itself, because with default_permissions the kernel
 * would request the attributes of every directory in a path. Groups and
 * capabilities are read only when the result depends on them. A hidden process
 * has no capability, and gets only the access that the mode grants both to the
 * file's group and to others. */
#ifndef FS_CORE_ACCESS_MODES_H
#define FS_CORE_ACCESS_MODES_H

#include <linux/capability.h>
#include <sys/stat.h>

#include "fs/core/internal.h"

/* The caller of a request. */
struct fs_asker {
    const struct fs *fs;
    fuse_req_t req; /* NULL once the request is answered */
    uint32_t uid, gid, thread;
};
struct fs_asker fs_asker_of(fuse_req_t req);

/* Whether the caller is the kernel's NFS server, on a mount whose modes the
 * kernel checks. The mount cannot repeat those checks: /proc does not show an
 * NFS user's groups, and NFS lets an owner open a file whatever its mode. */
bool fs_is_checked_by_nfsd(const struct fs_asker *who);

/* Whether all of R_OK, W_OK, X_OK in `want` are granted. */
bool fs_attr_allows(const struct stat *attr, const struct fs_asker *who,
                    int want);
/* Whether the caller counts as a member of the group in a chown or chmod. */
bool fs_is_in_group(const struct fs_asker *who, uint32_t gid);
/* Whether the caller has the CAP_... capability for the file with `attr`, or
 * for every file if `attr` is NULL. */
bool fs_is_capable(const struct fs_asker *who, int capability,
                   const struct stat *attr);
/* Whether the caller owns the file or has CAP_FOWNER. */
bool fs_acts_as_owner(const struct fs_asker *who, const struct stat *attr);
/* Whether the caller's writes preserve the setuid and setgid bits of `mode`. */
bool fs_keeps_setid(const struct fs_asker *who, uint32_t mode);

/* Copies the caller's credentials, for checks that outlive the request. */
struct fs_credentials fs_credentials_of(const struct fs_asker *who);
bool fs_credentials_allow(const struct fs_credentials *c,
                          const struct stat *attr, int want);

#endif
