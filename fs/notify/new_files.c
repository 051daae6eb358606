#include "fs/notify/new_files.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "fs/core/attr.h"
#include "fs/file/handle.h"
#include "fs/notify/replay.h"

/* Whether the handle's open, and any chmod or chown through the handle, would
 * have been allowed on the file `theirs` that another client has created. */
static bool may_continue(const struct fs_handle *h, const struct stat *theirs)
{
    const int access = h->flags & O_ACCMODE;
    const int want =
        (access != O_WRONLY ? R_OK : 0) |
        (access != O_RDONLY || (h->flags & O_TRUNC) != 0 ? W_OK : 0);
    const bool sets = h->writing != NULL &&
                      (h->writing->given.given &
                       (FS_GIVEN_MODE | FS_GIVEN_UID | FS_GIVEN_GID)) != 0;
    return fs_attr_allows(theirs, &h->opener, want) &&
           (!sets || fs_acts_as_owner(&h->opener, theirs));
}

/* Whether writing to another user's file `theirs` would expose data that the
 * mode of the new file `ours` keeps private. */
static bool discloses(const struct stat *ours, const struct stat *theirs)
{
    const bool same_group = ours->st_gid == theirs->st_gid &&
                            (ours->st_mode & S_IRGRP) != 0 &&
                            (theirs->st_mode & S_IROTH) == 0;
    return ours->st_uid != theirs->st_uid && (ours->st_mode & S_IROTH) == 0 &&
           !same_group;
}

bool fs_new_file_may_join(const struct fs *fs, const struct fs_node *n,
                          const struct kv_item *item)
{
    struct stat ours;
    struct stat theirs;
    /* The item may be this file's own commit, and stock etcd stores no inode
     * number to recognize it by. */
    if (fs->plain || fs_number_of(item) == n->id) {
        return true;
    }
    fs_attr_of(fs, n, &ours);
    fs_attr_of_item(fs, item, &theirs);
    list_each (at, &n->handles) {
        const struct fs_handle *h =
            container_of(at, struct fs_handle, node_link);
        if (!may_continue(h, &theirs) ||
            (fs_handle_writes(h) && discloses(&ours, &theirs))) {
            return false;
        }
    }
    return true;
}

/* Removes an unpublished new file, and gives its inode the final state `why`.
 * Its creation raised an inotify event on this mount, so its removal is
 * replayed. */
static void end(struct fs *fs, struct fs_node *n, enum fs_node_state why)
{
    fs_replay_add(fs, fs_op_on(fs, FS_OP_UNLINK, fs_node_hold(n)));
    fs_node_end(fs, n, why);
    fs_node_drop(fs, n);
}

void fs_new_file_end_at(struct fs *fs, struct bytes directory)
{
    struct fs_node *n =
        list_is_empty(&fs->pending) || directory.size == 0
            ? NULL
            : fs_node_find(fs, false,
                           (struct bytes){directory.data, directory.size - 1});
    if (n != NULL && n->state == FS_NODE_NEW) {
        end(fs, n, FS_NODE_LOST);
    }
}

void fs_new_files_end_below(struct fs *fs, struct bytes directory,
                            enum fs_node_state why)
{
    list_each_safe (at, &fs->pending) {
        struct fs_node *n = container_of(at, struct fs_node, state_link);
        if (bytes_starts_with(fs_node_key(n), directory)) {
            end(fs, n, why);
        }
    }
}
