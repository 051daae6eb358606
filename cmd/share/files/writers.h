/* Finds out whether a program has a local file open for writing. */
#ifndef CMD_SHARE_FILES_WRITERS_H
#define CMD_SHARE_FILES_WRITERS_H

#include <sys/stat.h>

/* `fd` is open for reading, and `file` is its status. The caller ignores SIGIO.
 * If there is no way to tell, it returns true. */
bool file_has_writer(int fd, const struct stat *file);

#endif
