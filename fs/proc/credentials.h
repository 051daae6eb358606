/* The groups and capabilities of a caller, which FUSE does not send. */
#ifndef FS_PROC_CREDENTIALS_H
#define FS_PROC_CREDENTIALS_H

#include "lib/base/buf.h"

#define FS_CAPABILITIES_ALL UINT64_MAX

/* If only the IDs are set, the supplementary groups are unknown and there are
 * no capabilities. All IDs are those of the mount's user namespace. */
struct fs_credentials {
    uint32_t uid, gid; /* from the FUSE request */
    bool has_groups;   /* `groups` is known */
    struct buf groups; /* an array of uint32_t */
    uint64_t capabilities;
    /* In a nested user namespace, capabilities apply only to files whose IDs
     * are mapped there. A range is two uint32_t: the first ID and the count. */
    bool nested;
    struct buf uids, gids;
};
void fs_credentials_fini(struct fs_credentials *c);

/* Read the thread's groups or capabilities into *c. The thread must be waiting
 * for the reply to a request. Fields that /proc hides stay unchanged, and
 * fs_read_capabilities() then returns false. */
void fs_read_groups(uint32_t thread, struct fs_credentials *c);
bool fs_read_capabilities(uint32_t thread, struct fs_credentials *c);
/* Whether the thread belongs to the kernel's NFS server. Returns false if /proc
 * hides it. For most programs this takes one cheap system call. */
bool fs_thread_serves_nfs(uint32_t thread);
/* Whether /proc is certain to hide the caller's descriptors: the caller is
 * outside our pid namespace, or belongs to another user and this process may
 * not trace it. */
bool fs_caller_is_hidden(uint32_t uid, uint32_t thread);

#endif
