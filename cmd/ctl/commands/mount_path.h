/* Finds the key that a path on one of this machine's keelfs mounts names. */
#ifndef CMD_CTL_COMMANDS_MOUNT_PATH_H
#define CMD_CTL_COMMANDS_MOUNT_PATH_H

#include <limits.h>
#include <stdbool.h>

#include "lib/base/buf.h"

struct mount_path {
    char mount_point[PATH_MAX];
    uint64_t cluster_id; /* 0 if the mount point does not report it */
    /* The key if the path is a file, and the prefix of the keys in it if it is
     * a directory. The name rules out at most one of the two. */
    struct buf key, prefix;
    bool may_be_file, may_be_directory;
    bool is_directory; /* it is one now, or the path ends in a slash */
};

/* The path may be relative, and need not exist. A symbolic link at its end is
 * followed only if the link itself is outside the mounts. Returns false if the
 * path is on no mount, or names no key there. The buffers are never freed. */
bool mount_path_find(const char *path, struct mount_path *ret);

#endif
