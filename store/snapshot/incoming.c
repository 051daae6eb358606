/* Making, installing and removing the directory of an incoming state. */

#include "store/snapshot/incoming.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

enum status incoming_of(const char *store, const char *name,
                        struct incoming *ret, struct fault *reterr)
{
    /* Room for the names of files too. */
    if (strlen(store) + strlen(name) + 33 > INCOMING_PATH_MAX) {
        return fault_set(reterr, ST_INVALID,
                         "the path of the store's directory is too long; use a "
                         "shorter --data-dir");
    }
    (void)snprintf(ret->store, sizeof ret->store, "%s", store);
    (void)snprintf(ret->path, sizeof ret->path, "%.*s/%.32s",
                   INCOMING_PATH_MAX - 34, store, name);
    return ST_OK;
}

/* flags: O_NOFOLLOW for what is removed and made here; the store's own
 * directory may be a link to another disk. */
static enum status open_directory(const char *path, int flags, int *ret,
                                  struct fault *reterr)
{
    const int fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC | flags, 0);
    if (fd < 0) {
        return fault_sys(reterr, errno, "cannot open the directory '%s'", path);
    }
    *ret = fd;
    return ST_OK;
}

enum status incoming_make(const struct incoming *in, struct fault *reterr)
{
    const enum status st = incoming_remove(in, reterr);
    if (st != ST_OK) {
        return st;
    }
    if (mkdir(in->store, 0700) != 0 && errno != EEXIST) {
        return fault_sys(reterr, errno,
                         "cannot create the store's directory '%s'", in->store);
    }
    if (mkdir(in->path, 0700) != 0) {
        return fault_sys(reterr, errno, "cannot create the directory '%s'",
                         in->path);
    }
    return ST_OK;
}

bool incoming_is_full(const struct incoming *in, uint64_t bytes)
{
    int directory = -1;
    if (open_directory(in->path, O_NOFOLLOW, &directory, NULL) != ST_OK) {
        return false;
    }
    int error = 0;
    const int fd = openat(directory, "probe",
                          O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    if (fd >= 0) {
        error = posix_fallocate(fd, 0, (off_t)bytes);
        (void)close(fd); /* it goes at once */
        /* When it stays it goes with its directory. */
        (void)unlinkat(directory, "probe", 0);
    }
    (void)close(directory); /* nothing was written through it */
    return error == ENOSPC || error == EDQUOT;
}

enum status incoming_sync(const struct incoming *in, struct fault *reterr)
{
    int directory = -1;
    enum status st = open_directory(in->path, O_NOFOLLOW, &directory, reterr);
    if (st != ST_OK) {
        return st;
    }
    const int fd = openat(directory, "data.mdb", O_RDWR | O_CLOEXEC, 0);
    if (fd < 0 || fsync(fd) != 0 || fsync(directory) != 0) {
        st = fault_sys(reterr, errno, "cannot sync the snapshot's data in '%s'",
                       in->path);
    }
    if (fd >= 0) {
        (void)close(fd); /* it was synced */
    }
    (void)close(directory); /* likewise */
    return st;
}

/* The store's own lock, which store_open() takes too. */
static enum status lock_store(int directory, const struct incoming *in,
                              int *ret, struct fault *reterr)
{
    const int fd =
        openat(directory, "store.lock", O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    if (fd < 0) {
        return fault_sys(reterr, errno,
                         "cannot open the lock file of the store in '%s'",
                         in->store);
    }
    if (flock(fd, LOCK_EX | LOCK_NB) != 0) {
        const int error = errno;
        (void)close(fd); /* nothing was written */
        return error == EWOULDBLOCK
                   ? fault_set(reterr, ST_BUSY,
                               "cannot install a snapshot: the store in '%s' "
                               "is in use; stop the process that uses it",
                               in->store)
                   : fault_sys(reterr, error, "cannot lock the store in '%s'",
                               in->store);
    }
    *ret = fd;
    return ST_OK;
}

enum status incoming_open(const struct incoming *in,
                          struct incoming_directories *ret,
                          struct fault *reterr)
{
    char above[INCOMING_PATH_MAX + 3];
    (void)snprintf(above, sizeof above, "%s/..", in->store);
    *ret = (struct incoming_directories){-1, -1, -1};
    enum status st = open_directory(in->path, O_NOFOLLOW, &ret->from, reterr);
    st = st == ST_OK ? open_directory(in->store, 0, &ret->to, reterr) : st;
    return st == ST_OK ? open_directory(above, 0, &ret->above, reterr) : st;
}

void incoming_close(const struct incoming_directories *d)
{
    const int all[] = {d->from, d->to, d->above};
    for (size_t i = 0; i < sizeof all / sizeof all[0]; i++) {
        if (all[i] >= 0) {
            (void)close(all[i]); /* what mattered was synced */
        }
    }
}

/* LMDB's lock file first: whoever looks on at the old state holds the old one
 * open, and is not to speak with those who open the new state.  What a lock
 * file says is of no account when nobody has it open. */
enum status incoming_swap(const struct incoming *in,
                          const struct incoming_directories *d,
                          struct fault *reterr)
{
    static const char *const files[] = {"lock.mdb", "data.mdb"};
    for (size_t i = 0; i < sizeof files / sizeof files[0]; i++) {
        if (renameat(d->from, files[i], d->to, files[i]) != 0) {
            return fault_sys(reterr, errno,
                             "cannot install the snapshot: cannot move its "
                             "file %s into the store's directory '%s'",
                             files[i], in->store);
        }
    }
    /* The directory's own name may be new too. */
    if (fsync(d->to) != 0 || fsync(d->above) != 0) {
        return fault_sys(reterr, errno, "cannot sync the directory '%s'",
                         in->store);
    }
    incoming_clear(in);
    return ST_OK;
}

int incoming_hold(const struct incoming *in)
{
    const int directory = open(in->store, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (directory < 0) {
        return -1;
    }
    const int fd = openat(directory, "data.mdb", O_RDONLY | O_CLOEXEC);
    (void)close(directory); /* nothing was written through it */
    return fd;
}

enum status incoming_install(const struct incoming *in, bool is_locked,
                             struct fault *reterr)
{
    struct incoming_directories d;
    int lock = -1;
    enum status st = incoming_open(in, &d, reterr);
    if (st == ST_OK && !is_locked) {
        st = lock_store(d.to, in, &lock, reterr);
    }
    if (st == ST_OK) {
        st = incoming_swap(in, &d, reterr);
    }
    if (lock >= 0) {
        (void)close(lock); /* nothing was written */
    }
    incoming_close(&d);
    return st;
}

/* What stays is removed at the next start, or import. */
void incoming_clear(const struct incoming *in)
{
    static const char *const files[] = {"data.mdb", "lock.mdb", "store.lock"};
    char path[INCOMING_PATH_MAX + 16];
    struct stat found;
    if (lstat(in->path, &found) != 0 || !S_ISDIR(found.st_mode)) {
        return;
    }
    for (size_t i = 0; i < sizeof files / sizeof files[0]; i++) {
        (void)snprintf(path, sizeof path, "%s/%s", in->path, files[i]);
        (void)unlink(path);
    }
    (void)rmdir(in->path);
}

static enum status remove_files(int directory, const struct incoming *in,
                                struct fault *reterr)
{
    DIR *dir = fdopendir(directory);
    if (dir == NULL) {
        const int error = errno;
        (void)close(directory); /* nothing was done with it */
        return fault_sys(reterr, error, "cannot read the directory '%s'",
                         in->path);
    }
    enum status st = ST_OK;
    const struct dirent *entry;
    while (st == ST_OK && (entry = readdir(dir)) != NULL) {
        if (strcmp(entry->d_name, ".") == 0 ||
            strcmp(entry->d_name, "..") == 0) {
            continue;
        }
        if (unlinkat(dirfd(dir), entry->d_name, 0) != 0) {
            st = fault_sys(reterr, errno, "cannot remove '%s' in '%s'",
                           entry->d_name, in->path);
        }
    }
    (void)closedir(dir); /* nothing was written through it */
    return st;
}

enum status incoming_remove(const struct incoming *in, struct fault *reterr)
{
    int fd = -1;
    const enum status found = open_directory(in->path, O_NOFOLLOW, &fd, reterr);
    if (found == ST_NOT_FOUND) {
        return ST_OK;
    }
    if (found != ST_OK) {
        return found;
    }
    const enum status st = remove_files(fd, in, reterr);
    if (st != ST_OK) {
        return st;
    }
    if (rmdir(in->path) != 0) {
        return fault_sys(reterr, errno, "cannot remove the directory '%s'",
                         in->path);
    }
    return ST_OK;
}
