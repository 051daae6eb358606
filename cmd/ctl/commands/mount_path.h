/* Translates a path on one of this machine's keelfs mounts into its key. */
#ifndef CMD_CTL_COMMANDS_MOUNT_PATH_H
#define CMD_CTL_COMMANDS_MOUNT_PATH_H

#include <limits.h>

#include "lib/base/buf.h"
#include "lib/base/fault.h"

struct mount_path {
    char mount_point[PATH_MAX];
    /* The directory that has .keelfs, and its key. It differs from the mount
     * point for a bind mount, and is "" if it is not mounted here. */
    char root[PATH_MAX];
    struct buf root_key;
    uint64_t cluster_id; /* 0 if the mount does not report it */
    /* `key` is the path's key if the path is a file. `prefix` starts the keys
     * inside the path if it is a directory. At least one of may_be_file and
     * may_be_directory is true. */
    struct buf key, prefix;
    bool may_be_file, may_be_directory;
    bool exists;
    /* The mount did not answer, so its prefix was assumed to be "/". */
    bool is_assumed;
    bool is_directory; /* the path is a directory now, or ends in a slash */
    /* Set if the path leads through a link that is not followed
     * (lib/base/safe_path.h). */
    struct fault refusal;
};

/* The path may be relative, and need not exist. A symbolic link at its end is
 * followed only if the link itself is outside the mounts. Returns false if the
 * path is on no mount, or names no key there. The buffers are never freed. */
bool mount_path_find(const char *path, struct mount_path *ret);

/* Like mount_path_find(), but waits at most `limit_ms` for a mount that hangs.
 * Also returns false for a bare name such as "a/b" that no file has. */
bool mount_path_probe(const char *path, int limit_ms, struct mount_path *ret);
/* Returns false for such a bare name. */
bool mount_path_looks_like_file(const char *path, const struct mount_path *p);
bool mount_path_is_own_key(const char *path, const struct mount_path *p);

/* Finds only the mount point, and never touches the mount in this process. A
 * child that has asked a hung mount may outlive SIGKILL. With a limit of 0,
 * there is no child, but links and bare names are not recognized. */
bool mount_path_find_mount(const char *path, int limit_ms, char ret[PATH_MAX]);

#define MOUNT_PATH_READ_MAX 4096
/* Reads the beginning of a regular file below the mount's .keelfs. Returns 0 or
 * an errno: EISDIR for a directory, and ETIMEDOUT if the mount hangs. */
int mount_path_read_control(const struct mount_path *p, const char *name,
                            struct buf *ret);

/* Starts to check whether an argument that is used as a key is a path on a
 * mount, and returns at once. If it is, mount_path_warn() or exit() prints a
 * warning. They wait for the mount until `limit_ms` after this call. */
void mount_path_check(const char *key, int limit_ms);
void mount_path_warn(void);
/* Call this before the key is changed. It ends the process if the key is a path
 * on a mount, unless no such file exists and the store already has keys beside
 * this one. Under the name etcdctl, it only warns. */
void mount_path_check_write(const char *key);
/* The limit for commands that must stay quick while a mount hangs. */
#define MOUNT_PATH_BRIEF_MS 100

#endif
