/* Reading, writing and replacing files. The functions that return an int return
 * 0 or an errno. */
#ifndef LIB_BASE_FILE_H
#define LIB_BASE_FILE_H

#include <sys/types.h>

#include "lib/base/buf.h"
#include "lib/base/fault.h"
#include "lib/base/path.h"

/* *ret_size is less than size only at the end of the file, or on an error. */
int file_read_at(int fd, uint64_t offset, void *to, size_t size,
                 size_t *ret_size);
/* Appends the rest of the file, but stops once `to` is larger than size_max. */
int file_read_rest(int fd, struct buf *to, size_t size_max);
int file_write_all(int fd, struct bytes data);

struct file_access;

/* Creates and syncs a file, in place of any leftover of that name. Without
 * `access`, it gets what the umask or the directory gives a new file. */
int file_create(int directory, const char *name, struct bytes contents,
                const struct file_access *access);

enum file_replacement {
    FILE_SHARED, /* the temporary file is .new-RANDOM in the same directory */
    FILE_KEEPS_ACCESS, /* likewise, and `mode` applies only to a new file */
    FILE_ONE_WRITER    /* the temporary file is PATH.new, so none pile up */
};
/* Replaces or creates a file atomically and durably. The umask applies only
 * with FILE_ONE_WRITER. */
enum status file_replace(const char *path, struct bytes contents, mode_t mode,
                         enum file_replacement how,
                         struct fault *reterr) MUST_USE;
/* Returns why no file can be renamed from the directory `from` to `name` in
 * the directory `to`, or NULL if no reason is known. */
const char *file_rename_obstacle(int from, int to, const char *name);

/* Creates the missing directories above the path's last name, and syncs them
 * where it can. It calls no stat(), which could block on a mount. */
enum status file_make_parents(const char *path, mode_t mode,
                              struct fault *reterr) MUST_USE;

/* --- small files, each given by its directory and its name --- */

bool file_exists(const char *dir, const char *name);
/* Reads the file into `ret`, replacing its contents, and puts a NUL after
 * them. Fails if the file is larger than 1 MiB. */
enum status file_read(const char *dir, const char *name, struct buf *ret,
                      struct fault *reterr) MUST_USE;
/* Writes the file atomically and durably, unless it already has these
 * contents. */
enum status file_write(const char *dir, const char *name, mode_t mode,
                       struct bytes contents, struct fault *reterr) MUST_USE;
/* Like file_write(), but a file that exists keeps its owner, group, mode and
 * access control list. */
enum status file_update(const char *dir, const char *name, mode_t mode,
                        struct bytes contents, struct fault *reterr) MUST_USE;
/* Deletes the file durably. A missing file is not an error. */
enum status file_delete(const char *dir, const char *name,
                        struct fault *reterr) MUST_USE;

#endif
