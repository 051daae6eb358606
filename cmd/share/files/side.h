/* Reads and creates files on one side of a share: this machine's disk, or the
 * mount. A daemon may write in these directories, so no function follows a link
 * or enters a mount below a root. Those that return an int return 0 or an
 * errno, unless they say otherwise. */
#ifndef CMD_SHARE_FILES_SIDE_H
#define CMD_SHARE_FILES_SIDE_H

#include <sys/stat.h>

#include "cmd/common/installer.h"
#include "cmd/share/files/blobs.h"
#include "cmd/share/rules/steps.h"
#include "lib/base/file_access.h"

/* The largest value that a cluster can be set to accept. */
#define SIDE_SIZE_MAX ((size_t)256 << 20)
/* Each fsync() can cost a commit of the filesystem's journal. For more paths of
 * a root, as in a first scan, one syncfs() is cheaper, although it also waits
 * for other programs' data. */
#define FSYNCS_MAX 100
/* The attributes of a published path that has an ACL. The first is one byte
 * with two octal digits: the group's rights, and the ACL's mask. For example,
 * under the default ACL `u:www-data:r,g::-` both a plain file and a key have
 * the shared mode 0600, but only the plain file has 04 there. The second has
 * eight bytes; see rules/acl_masks.h. */
#define SIDE_ACL_RIGHTS  "user.keelfs-share.acl_rights"
#define SIDE_ACL_CLOSURE "user.keelfs-share.acl_closure"

struct side {
    struct ledger *ledger;
    struct blobs *blobs; /* may be NULL for reading */
    bool is_source;
    /* The next fields apply to a source. */
    bool is_plain;       /* stock etcd stores no modes, owners or links */
    bool stores_names;   /* a root that is a file gets its owners by name */
    const char *machine; /* this one's name */
};

const char *side_root(const struct side *s, size_t root);
/* The name points into `key` or the ledger. */
struct place side_place(const struct side *s, const char *key);
/* Keeps a directory open, because the paths in it follow each other. A zeroed
 * struct has none. */
struct side_cursor {
    struct buf parent; /* its key, with a slash; empty for a root's */
    struct place at;   /* if it has a name */
};
/* Like side_place(), but the cursor closes the directory. */
struct place side_cursor_place(struct side_cursor *c, const struct side *s,
                               const char *key);
void side_cursor_close(struct side_cursor *c);
/* Like openat(2), for a name in a directory. It fails with EXDEV for a mount
 * point, unless that is the root. */
int side_open(int directory, const char *name, int flags, bool is_root);
/* Whether that errno means that the path, or a directory above it, is gone. */
bool side_is_missing(int error);

struct reading {
    struct entry entry;
    bool is_mount_point; /* below a root */
    struct stat stat;
    bool is_foreign;        /* a mount point, a special file, or too large */
    bool is_open;           /* for writing; only known for a local file */
    bool is_immutable;      /* or append-only; likewise */
    bool is_subvolume;      /* of btrfs, below a local root */
    bool has_computed_mask; /* see acl_masks.h */
    uint64_t closure;       /* of a path in the source */
    enum obstacle obstacle;
    int fd; /* of a file or directory, or -1 */
};
void reading_close(struct reading *r);
#define scoped_reading __attribute__((cleanup(reading_close))) struct reading

/* Fills in ret->stat and ret->is_foreign. st_mode is 0 for a missing path. */
int side_look(struct place at, bool is_root, struct reading *ret);
/* Then reads the path. EAGAIN: it has been replaced meanwhile. */
int side_read(const struct side *s, struct place at, bool is_root,
              struct reading *ret);

/* Reads the labels and the mask that the version `e` of a local path gets when
 * it replaces the open file `replaced`, which has the version `from`. */
int side_access_replacing(int replaced, const struct entry *from,
                          const struct entry *e, struct arena *arena,
                          struct file_access *ret);
/* Returns those of a new path in a directory that has these labels. */
struct file_access side_access_inherited(const struct side *s, const char *key,
                                         const struct entry *e,
                                         struct file_labels directory,
                                         struct arena *arena);
int side_give_access(int fd, const struct file_access *access);
/* Returns the entry's `acl_mask` for a path that has this access. */
uint16_t side_acl_mask(const struct file_access *access);
/* Calls `add` for each extended attribute with which the step is published. */
void side_list_xattrs(const struct step *step,
                      void (*add)(void *arg, const char *name,
                                  struct bytes value),
                      void *arg);
/* Creates a version of a path under another name, and does not sync it. It gets
 * the attributes of the step `published`. That and `time` may be NULL. */
int side_create(const struct side *s, struct place at, const struct entry *e,
                const struct file_access *access, const struct step *published,
                const struct timespec *time);
/* Returns the owners and mode with which the source stores that version. */
struct file_access side_source_access(const struct side *s, const char *key,
                                      const struct entry *e);

#endif
