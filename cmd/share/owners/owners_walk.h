/* Visits the files of a directory tree with their owners, for the files of
 * owners.h. It follows no symbolic link, stays on one filesystem, and opens
 * only directories for reading. */
#ifndef CMD_SHARE_OWNERS_OWNERS_WALK_H
#define CMD_SHARE_OWNERS_OWNERS_WALK_H

#include <sys/stat.h>

#include "cmd/share/owners/owners.h"

struct owned_file {
    const char *path; /* below the top, which is "." */
    int fd;           /* O_PATH */
    char handle[32];  /* a path in /proc, for calls that refuse O_PATH */
    struct stat attr;
    uint32_t shown[ACCOUNT_KINDS];
};

struct owners_walk {
    const char *top;
    /* Called for a directory before its entries. Returns 0 to continue, or an
     * errno that ends the walk. */
    int (*visit)(struct owners_walk *w, const struct owned_file *f);
    /* If set, it can spare a lookup of the file `path`, by returning true with
     * its mode and owners. It is then visited with the `fd` -1, and nothing
     * below it is. */
    bool (*recall)(struct owners_walk *w, const char *path, struct stat *ret);
    struct buf path; /* after a failure, the file that has caused it */
};

/* Returns 0 or an errno. Files that vanish meanwhile are skipped. The caller
 * frees w->path. */
int owners_walk(struct owners_walk *w);
/* Returns an O_PATH descriptor of the top directory, or -1 with errno set. */
int owners_open(const char *top);

/* These two return 0 or an errno. Only regular files and directories on a mount
 * reveal their stored IDs, and the others get ENODATA. */
int owned_file_stored(const struct owned_file *f, uint32_t ret[ACCOUNT_KINDS]);
/* Returns ENODATA, and leaves *ret alone, if the directory has no mark. */
int owners_read_mark(int fd, enum share_owners *ret);
/* Reads the cluster's setting, which holds where no directory has a mark. */
int owners_read_default(int fd, enum share_owners *ret);
/* Like owners_read_mark(), for the directories above `fd` on its mount. */
int owners_read_inherited(int fd, enum share_owners *ret);
/* Like owners_of(), but returns false if the directory cannot be read. */
bool owners_read(const char *source, enum share_owners *ret);

/* Appends the name of a local ID, or else its number. */
void owners_put_account(struct buf *to, enum account_kind kind, uint32_t id);
/* Appends the full path of a file below `top`, as a shell word. */
void owners_put_path(struct buf *to, const char *top, const char *path);

#endif
