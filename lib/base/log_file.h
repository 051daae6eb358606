/* Writes whole lines to a log's file, and follows the file's rotation. All of
 * these functions may block. */
#ifndef LIB_BASE_LOG_FILE_H
#define LIB_BASE_LOG_FILE_H

#include <sys/types.h>

#include "lib/base/fault.h"

/* Opens or creates a file for appending. If another user could have placed a
 * link in the path (safe_path.h), it warns, and returns a copy of `fallback`.
 */
enum status log_file_open(const char *path, mode_t mode, int fallback, int *ret,
                          struct fault *reterr) MUST_USE;

/* Registers an open file for log_file_reopen(), unless it is a pipe or a
 * device. Call it before the log's threads start. `fallback` must stay open. */
void log_file_follow(int fd, const char *path, mode_t mode, int fallback);
/* Returns false also while the lines go to the fallback. */
bool log_file_is_followed(int fd);

/* If the file was renamed or deleted, makes `fd` refer to the file that now has
 * its path, or to the fallback while that is a refused link. With `waits`,
 * another program gets a moment to create the file. Returns false if `fd` is
 * left with a deleted file. */
bool log_file_reopen(int fd, bool waits);

/* Returns the size of the leading lines that were written whole. A line that
 * was written in part is removed, or else ended before the next one. */
size_t log_file_write(int fd, const char *lines, size_t size);

#endif
