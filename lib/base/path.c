#include "lib/base/path.h"

#include <stdio.h>
#include <string.h>

char *path_join(const char *dir, const char *name, char ret[PATH_MAX])
{
    if (snprintf(ret, PATH_MAX, "%s/%s", dir, name) >= PATH_MAX) {
        ret[0] = '\0';
    }
    return ret;
}

bool path_is_within(const char *path, const char *dir)
{
    size_t size = strlen(dir);
    while (size > 0 && dir[size - 1] == '/') {
        size--;
    }
    return strncmp(path, dir, size) == 0 &&
           (path[size] == '/' || path[size] == '\0');
}
