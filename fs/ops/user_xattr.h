/* The `user.*` extended attributes that programs set on files. */
#ifndef FS_OPS_USER_XATTR_H
#define FS_OPS_USER_XATTR_H

#include "fs/core/attr.h"
#include "lib/kv/xattr_codec.h"

/* Whether the inode can have `user.*` attributes. */
bool fs_has_xattrs(const struct fs *fs, const struct fs_node *n);
/* Appends the file's encoded extended attributes to `to`, including the
 * caller's unpublished changes. */
void fs_xattrs_shown(const struct fs_node *n, const struct fs_asker *who,
                     struct buf *to);
/* Answers SETXATTR and REMOVEXATTR. */
void fs_xattr_change(fuse_req_t req, fuse_ino_t id, const struct fs_xattr *x,
                     int flags);
/* Replies to an attribute change that the mount ignores. It needs the same
 * permission as a real change, because the kernel raises IN_ATTRIB if it
 * succeeds. */
void fs_xattr_ignore(fuse_req_t req, fuse_ino_t id);
/* Whether the caller has just listed the file's user.keelfs.* attributes. They
 * make a program that synchronizes attributes take every file for changed. So
 * if it then sets an attribute or the times to their present values, that makes
 * no revision. */
struct fs_call;
bool fs_xattrs_were_listed(const struct fs_call *c);

/* Defined in xattr.c. fs_xattr_begin() prepares a call that reads one
 * attribute, or all names if `name` is NULL. fs_xattr_reply_from() replies to
 * that call from an encoded set. */
void fs_xattr_begin(struct fs_call *c, const char *name, size_t size);
void fs_xattr_reply_from(struct fs_call *c, struct bytes set);
/* Appends ROLE_KEYS_NAME to a set if the record has a directory's mark
 * (lib/kv/role_keys.h). It is never listed, so that no copy gets it. */
void fs_xattrs_add_role_keys(const struct fs_record *r, struct buf *set);

#endif
