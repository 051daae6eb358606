/* The locks of a mount that has stopped, in the process that keeps them
 * (fs-L14). This module follows their holders; the caller talks to the cluster.
 *
 * Nobody can open a file of that mount any more. So whoever has a locked file
 * open is a holder, except those that had it open for another reason when the
 * mount stopped, and their descendants. */
#ifndef FS_LOCK_KEPT_H
#define FS_LOCK_KEPT_H

#include "fs/proc/file_users.h"
#include "fs/proc/pause.h"
#include "lib/base/buf.h"

/* The keeper inherits an O_PATH descriptor of the mount's root with this
 * number, so that no new mount gets the same IDs. */
#define FS_KEPT_ROOT_FD 3

struct fs_kept_file {
    struct buf key, record; /* its lock record, which lists the holders */
    struct buf path;        /* in the mount, escaped for a log */
    uint64_t inode;
    unsigned modes;
    /* The file's locks have ended when `holders` is empty. It keeps closed
     * descriptors until a search has found their heirs. */
    struct fs_file_uses holders, bystanders;
    bool seems_closed; /* all of those were closed when the search began */
    bool is_lost;      /* set by the caller: the holders are to be killed */
};

struct fs_kept {
    int64_t lease;
    int64_t renewed_ns, lasts_ns; /* by CLOCK_BOOTTIME */
    dev_t device;
    bool was_paused; /* the mount has left the holders paused */
    struct fs_kept_file *files;
    size_t count, capacity;

    /* Called once for a holder of a file that is paused or killed. */
    void (*report)(const char *path, uint32_t process, bool is_ended);
    struct fs_paused paused;
    struct fs_file_users *search; /* NULL unless one is running */
};

/* The result is valid until the next call. */
struct fs_kept_file *fs_kept_add_file(struct fs_kept *k);
void fs_kept_add_user(struct fs_kept_file *f, const struct fs_file_use *use,
                      bool is_holder);
/* The encoding is only for another process of the same program. */
void fs_kept_write(const struct fs_kept *k, struct buf *to);
bool fs_kept_read(struct bytes from, struct fs_kept *ret);
void fs_kept_fini(struct fs_kept *k);

/* Call it regularly. It updates the holders, and kills those of lost locks.
 * With `searches`, it also looks for new holders beside the known ones. */
void fs_kept_follow(struct fs_kept *k, bool searches);
/* Pauses the holders and their descendants. Returns true if one of them was
 * still running. Call it regularly until fs_paused_resume(). */
bool fs_kept_pause(struct fs_kept *k);

#endif
