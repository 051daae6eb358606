/* Joins and compares paths as text, without accessing any file. */
#ifndef LIB_BASE_PATH_H
#define LIB_BASE_PATH_H

#include <limits.h>

/* Writes "dir/name" into `ret`, and returns `ret`. The result is "" if the
 * path is too long. */
char *path_join(const char *dir, const char *name, char ret[PATH_MAX]);
/* Returns true if `path` is `dir` or lies below it. Slashes at the end of `dir`
 * are ignored, so "/" and "" contain every absolute path. */
bool path_is_within(const char *path, const char *dir);

#endif
