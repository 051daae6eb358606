#include "node/damaged_wal.h"

#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/dir.h"
#include "lib/base/disk.h"
#include "lib/base/log.h"
#include "node/snapshot/temp_data_dir.h"

#define PATH_SIZE (DATA_DIR_PATH_MAX + sizeof DAMAGED_WAL_NAME + NAME_MAX + 2)

static const char *kept_path(const struct data_dir *d, const char *name,
                             char ret[PATH_SIZE])
{
    (void)snprintf(ret, PATH_SIZE, "%s/" DAMAGED_WAL_NAME "/%s", d->wal, name);
    return ret;
}

void damaged_wal_keep(const struct data_dir *d)
{
    char path[PATH_SIZE];
    struct fault why;
    scoped_dir dir = dir_open(d->wal);
    bool ok = dir.error == 0 &&
              (mkdir(kept_path(d, "", path), 0700) == 0 || errno == EEXIST);
    for (const char *entry; ok && (entry = dir_next(&dir)) != NULL;) {
        ok = fnmatch("*.wal", entry, 0) != 0 ||
             linkat(dir.fd, entry, AT_FDCWD, kept_path(d, entry, path), 0) ==
                 0 ||
             errno == EEXIST;
    }
    if (!ok || disk_sync_directory(kept_path(d, "", path), &why) != ST_OK) {
        log_warn("cannot keep the damaged WAL's files: %s",
                 ok ? why.text : strerror(errno));
    }
}

void damaged_wal_release_shared(const struct data_dir *d)
{
    char path[PATH_SIZE];
    scoped_dir dir = dir_open(d->wal);
    dir_each (entry, &dir) {
        (void)unlink(kept_path(d, entry, path)); /* most are not there */
    }
}

void damaged_wal_remove(const struct data_dir *d)
{
    char path[PATH_SIZE];
    (void)tree_remove(AT_FDCWD, kept_path(d, "", path));
}
