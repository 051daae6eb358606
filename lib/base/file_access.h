/* A file's owner, mode, ACLs and security labels, and how a new file takes them
 * over. The functions that return an int return 0 or an errno. */
#ifndef LIB_BASE_FILE_ACCESS_H
#define LIB_BASE_FILE_ACCESS_H

#include <sys/types.h>

#include "lib/base/arena.h"

/* The values of extended attributes; empty if the file lacks one. */
struct file_labels {
    struct bytes acl, default_acl, selinux, smack;
};

int file_labels_read(int fd, struct arena *arena, struct file_labels *ret);
/* Reads only the access ACL. */
int file_acl_read(int fd, struct arena *arena, struct bytes *ret);
struct file_labels file_labels_copy(struct arena *arena, struct file_labels l);
/* Returns what a new file of this type inherits from its directory. */
struct file_labels file_labels_inherit(struct file_labels directory,
                                       mode_t type);
/* Sets the labels and the mode, whose bits for the group are the ACL's mask. It
 * removes inherited ACLs. If the ACL cannot be set, the file gets a mode that
 * admits no more users than the ACL does. */
int file_labels_give(int fd, const struct file_labels *l, mode_t mode);

/* These get and set an ACL's entry for the owning group, as S_IRWXG bits. An
 * empty ACL has all of them, and stays empty. */
mode_t file_acl_group(struct bytes acl);
struct bytes file_acl_with_group(struct arena *arena, struct bytes acl,
                                 mode_t bits);
/* Returns the mask as S_IRWXG bits, or 0 if the ACL has none. */
mode_t file_acl_mask(struct bytes acl);
/* Returns the mask that setfacl computes, likewise: the rights of the owning
 * group and of all named entries together. */
mode_t file_acl_computed_mask(struct bytes acl);

struct file_access {
    mode_t mode;
    uid_t uid;
    gid_t gid;
    struct file_labels labels;
};

int file_access_read(int fd, struct arena *arena, struct file_access *ret);
/* If the user owns the file but may not set its group, the user's own group
 * gets no more than others do. */
int file_access_give(int fd, struct file_access a);

#endif
