/* A release in memory, and its tar archive. */
#ifndef CMD_DEPLOY_RELEASE_H
#define CMD_DEPLOY_RELEASE_H

#include <sys/stat.h>

#include "lib/base/arena.h"
#include "lib/base/buf.h"
#include "lib/base/fault.h"
#include "lib/base/file_access.h"

#define RELEASE_BYTES_MAX ((size_t)256 << 20)
#define RELEASE_FILES_MAX 20000
#define RELEASE_PATH_MAX  1024
#define RELEASE_DEPTH_MAX 64

struct release_file {
    const char *path; /* relative; "" is the top directory */
    /* S_IFREG, S_IFDIR or S_IFLNK, plus permission bits (0777). */
    mode_t mode;
    const char *user, *group; /* "" if unknown */
    /* For a symbolic link: its target, followed by a NUL. */
    struct bytes contents;
    /* Whether the fields below are set. They hold for this machine only, and an
     * archive lacks them. */
    bool is_local;
    uid_t uid;
    gid_t gid;
    mode_t special_bits; /* setuid, setgid and sticky */
    struct file_labels labels;
    /* Set by plan_localize(): it gets another owner than in the source, and
     * that owner could not read it so far. */
    bool is_reowned, has_new_reader;
};

/* A zeroed struct is an empty release. */
struct release {
    struct release_file *files;
    size_t count, capacity, size_bytes;
    /* The owners were chosen with --owner, and are not merely the source's. */
    bool has_owners;
    bool is_file; /* the source was a file, and not a directory */
    struct arena arena;
};
void release_fini(struct release *r);

/* These return NULL if there is no such file. The release must be sorted. */
const struct release_file *release_find(const struct release *r,
                                        const char *path);
const struct release_file *release_parent(const struct release *r,
                                          const char *path);
/* Whether the file looks like a private key, by its contents or its name. */
bool release_is_key(const struct release_file *f);

/* Adds a copy of the file, or fails if its type or path is not allowed or the
 * release would exceed a limit. The contents are not copied: the caller writes
 * file->contents.size bytes to *ret_contents. */
enum status release_add(struct release *r, const struct release_file *file,
                        uint8_t **ret_contents, struct fault *reterr) MUST_USE;
/* Like release_add(), but copies the contents too. */
enum status release_copy(struct release *r, const struct release_file *file,
                         struct fault *reterr) MUST_USE;
void release_sort(struct release *r);
/* Sorts the files by path. Fails if a path occurs twice, or if a file's parent
 * is not a directory of the release (invariant cmd-D5 in README.md). */
enum status release_finish(struct release *r, struct fault *reterr) MUST_USE;

/* Appends the release as a tar archive. Equal releases give identical
 * archives. */
enum status release_pack(const struct release *r, struct buf *to,
                         struct fault *reterr) MUST_USE;
/* Parses an untrusted tar archive. Call release_fini() on *ret even after a
 * failure. */
enum status release_unpack(struct bytes archive, struct release *ret,
                           struct fault *reterr) MUST_USE;

#endif
