/* Builds a data directory under a temporary name; see temp_data_dir.h. */

#include "node/snapshot/temp_data_dir.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/dir.h"
#include "lib/base/disk.h"
#include "lib/base/must.h"
#include "node/data_names.h"
#include "raft/wal/wal.h"

enum status building_check_free(const char *path, struct fault *reterr)
{
    static const char ignored[] =
        "@(lost+found|" DATA_DIR_LEFT "*|" DATA_DIR_RESTORING ")";
    scoped_dir dir = dir_open(path);
    if (dir_is_empty(&dir, ignored) || dir.error == ENOENT) {
        return ST_OK;
    }
    if (dir.error == ENOTDIR) {
        return fault_set(
            reterr, ST_EXISTS,
            "'%s' exists and is not a directory: use another --data-dir", path);
    }
    if (dir.error != 0) {
        return fault_sys(reterr, dir.error, "cannot list '%s'", path);
    }
    return fault_set(reterr, ST_EXISTS,
                     "the data directory '%s' is not empty and will not be "
                     "overwritten: use a new --data-dir",
                     path);
}

enum status building_begin(struct building *b, const char *path,
                           struct fault *reterr)
{
    const int size = snprintf(b->path, sizeof b->path, "%s", path);
    b->lock_fd = -1;
    if (size <= 0 || (size_t)size >= sizeof b->path) {
        return fault_set(reterr, ST_INVALID, "the path '%s' is too long", path);
    }
    for (int tries = 0; tries < 2; tries++) {
        if (mkdir(b->path, 0700) != 0 && errno != EEXIST) {
            return fault_sys(reterr, errno, "cannot create '%s'", b->path);
        }
        b->lock_fd = open(b->path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
        if (b->lock_fd < 0) {
            return fault_sys(reterr, errno, "cannot open '%s'", b->path);
        }
        if (flock(b->lock_fd, LOCK_EX | LOCK_NB) != 0) {
            (void)close(b->lock_fd);
            b->lock_fd = -1;
            return fault_set(reterr, ST_BUSY, "another process is using '%s'",
                             b->path);
        }
        if (building_check_free(b->path, reterr) == ST_OK) {
            return data_dir_open(b->path, &b->dir, reterr);
        }
        (void)tree_remove(AT_FDCWD, b->path);
        (void)close(b->lock_fd);
        b->lock_fd = -1;
    }
    return fault_set(
        reterr, ST_IO,
        "cannot empty the temporary directory '%s', which an earlier attempt "
        "left behind; remove the directory, and retry",
        b->path);
}

void building_end(struct building *b, bool remove)
{
    if (b->lock_fd >= 0) {
        if (remove) {
            (void)tree_remove(AT_FDCWD, b->path);
        }
        (void)close(b->lock_fd); /* this releases the lock */
    }
    b->lock_fd = -1;
}

static void no_entry(void *arg, const struct raft_entry *e)
{
    (void)arg;
    (void)e;
    must_fail(__FILE__, __LINE__,
              "internal error (a bug in keelfs): a newly created WAL already "
              "has log entries");
}

enum status building_set_members(const struct building *b,
                                 const struct membership *m,
                                 struct fault *reterr)
{
    struct store_options so;
    struct store *store;
    scoped_buf record = {0};
    store_options_default(&so);
    membership_write(m, &record);
    enum status st = store_open(b->dir.store, &so, &store, reterr);
    if (st == ST_OK) {
        st = store_keep_record(store, MEMBERSHIP_RECORD, buf_bytes(&record),
                               reterr);
        store_close(store);
    }
    return st;
}

enum status building_make_log(const struct building *b,
                              const struct building_log *log,
                              struct fault *reterr)
{
    struct disk *disk;
    struct wal *wal = NULL;
    struct wal_options wo;
    struct wal_recovery recovery;
    enum status st = disk_open(b->dir.wal, &disk, reterr);
    if (st != ST_OK) {
        return st;
    }
    wal_options_default(&wo);
    wo.cluster_id = log->identity.cluster_id;
    wo.member_id = log->identity.member_id;
    st = wal_open(disk, &wo, no_entry, NULL, &recovery, &wal, reterr);
    if (st == ST_OK) {
        st = wal_restart_at(wal, log->index, log->index_term, reterr);
    }
    const struct raft_hard_state hard = {.term = log->term,
                                         .commit = log->index};
    const struct wal_batch batch = {.hard_state = &hard};
    if (st == ST_OK) {
        st = wal_append(wal, &batch, reterr);
    }
    if (st == ST_OK) {
        st = wal_sync(wal, reterr);
    }
    wal_close(wal);
    return st;
}
