#include "cmd/share/local/pause_file.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "lib/base/clock.h"
#include "lib/base/file.h"

#define PAUSE_FILE "paused"

constexpr int64_t OLD_S = 3600;

static bool examine(const struct records *r, struct stat *ret)
{
    char path[PATH_MAX];
    return stat(path_join(r->directory, PAUSE_FILE, path), ret) == 0;
}

/* A disk that fails to answer must not end a pause. */
bool pause_file_exists(const struct records *r)
{
    struct stat found;
    return examine(r, &found) || (errno != ENOENT && errno != ENOTDIR);
}

/* The clock may have been set back, so a time far in the future is old too. */
bool pause_file_is_old(const struct records *r)
{
    struct stat found;
    return !examine(r, &found) ||
           llabs(clock_unix_s() - found.st_mtime) >= OLD_S;
}

enum status pause_file_create(const struct records *r, struct fault *reterr)
{
    return file_write(r->directory, PAUSE_FILE, 0600,
                      bytes_of("'keelfs share --publish' or '--reset' ends "
                               "this pause.\n"),
                      reterr);
}

enum status pause_file_remove(const struct records *r, struct fault *reterr)
{
    return file_delete(r->directory, PAUSE_FILE, reterr);
}
