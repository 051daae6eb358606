/* The first file of a store, and the name under which a damaged one is kept.
 *
 * LMDB writes the head of a new file and syncs it only with the first commit:
 * power lost in between can leave a file that is none, which no start may
 * guess to be new.  So it is made under another name, and renamed when it is
 * durable; what an interrupted making left is thrown away. */

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#include "lib/base/disk.h"
#include "store/backend/lmdb_env.h"
#include "store/store.h"

#define MAKING "making.mdb"

struct names {
    char file[4096], making[4096], lock[4096];
};

static enum status name_all(struct names *n, const char *directory,
                            struct fault *reterr)
{
    const int size = snprintf(n->lock, sizeof n->lock, "%s/" MAKING "-lock",
                              directory); /* the longest */
    if (size < 0 || (size_t)size >= sizeof n->lock) {
        return fault_set(reterr, ST_INVALID,
                         "the path of the store's directory is too long; use a "
                         "shorter --data-dir");
    }
    (void)snprintf(n->making, sizeof n->making, "%s/" MAKING, directory);
    (void)snprintf(n->file, sizeof n->file, "%s/data.mdb", directory);
    return ST_OK;
}

static enum status clear(const char *path, struct fault *reterr)
{
    return unlink(path) == 0 || errno == ENOENT
               ? ST_OK
               : fault_sys(reterr, errno, "cannot remove '%s'", path);
}

static enum status clear_both(const struct names *n, struct fault *reterr)
{
    const enum status st = clear(n->making, reterr);
    return st == ST_OK ? clear(n->lock, reterr) : st;
}

static enum status give_name(const struct names *n, const char *directory,
                             struct fault *reterr)
{
    if (rename(n->making, n->file) != 0) {
        return fault_sys(reterr, errno, "cannot create '%s'", n->file);
    }
    return disk_sync_directory(directory, reterr);
}

enum status lmdb_env_make(const char *directory,
                          const struct store_options *options,
                          struct fault *reterr)
{
    struct names n;
    struct lmdb_env e;
    enum status st = name_all(&n, directory, reterr);
    if (st != ST_OK) {
        return st;
    }
    if (access(n.file, F_OK) == 0) {
        return clear_both(&n, reterr);
    }
    if (errno != ENOENT) {
        return fault_sys(reterr, errno, "cannot access '%s'", n.file);
    }
    st = clear_both(&n, reterr);
    if (st == ST_OK) {
        st = lmdb_env_open_file(&e, n.making, options, reterr);
    }
    if (st == ST_OK) {
        lmdb_env_close(&e); /* its databases are committed, and synced */
        st = clear(n.lock, reterr);
    }
    return st == ST_OK ? give_name(&n, directory, reterr) : st;
}

/* A second name costs no space while the file is still in use, and the store
 * has a file at every moment. */
enum status store_set_aside(const char *path, bool vacates,
                            struct fault *reterr)
{
    const int dir = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (dir < 0) {
        return fault_sys(reterr, errno, "cannot open the directory '%s'", path);
    }
    const bool is_done =
        (unlinkat(dir, STORE_ASIDE_NAME, 0) == 0 || errno == ENOENT) &&
        linkat(dir, "data.mdb", dir, STORE_ASIDE_NAME, 0) == 0 &&
        (!vacates || (fsync(dir) == 0 && unlinkat(dir, "data.mdb", 0) == 0));
    const int error = errno;
    (void)close(dir);
    return is_done ? ST_OK
                   : fault_sys(reterr, error,
                               "cannot keep the store's file as '%s/%s'", path,
                               STORE_ASIDE_NAME);
}
