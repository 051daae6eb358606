/* A data directory that a restore or a migration is building. It is locked and
 * has a temporary name, so that a crash or a failure leaves nothing that looks
 * like a member. */
#ifndef NODE_SNAPSHOT_TEMP_DATA_DIR_H
#define NODE_SNAPSHOT_TEMP_DATA_DIR_H

#include "node/data_dir.h"
#include "node/replica/members/membership.h"
#include "store/store.h"

struct building {
    char path[DATA_DIR_PATH_MAX];
    int lock_fd; /* -1 before building_begin() */
    struct data_dir dir;
};

/* Creates the directory, and removes what an interrupted process left in it.
 * Returns ST_BUSY if another process is using the directory. It can also fail
 * as data_dir_open() does. */
enum status building_begin(struct building *b, const char *path,
                           struct fault *reterr) MUST_USE;
/* Releases the lock. With `remove` it also deletes what is left of the
 * directory. */
void building_end(struct building *b, bool remove);

/* Writes the member list into the store, which must exist. */
enum status building_set_members(const struct building *b,
                                 const struct membership *m,
                                 struct fault *reterr) MUST_USE;
/* Describes an empty log that starts after the store's last entry, `index`.
 * `term` is the highest term that the member has seen. */
struct building_log {
    struct store_identity identity;
    uint64_t index, index_term, term;
};
enum status building_make_log(const struct building *b,
                              const struct building_log *log,
                              struct fault *reterr) MUST_USE;

/* Returns ST_OK if `path` does not exist, or is a directory with nothing but
 * lost+found and DATA_DIR_RESTORING in it. Otherwise returns ST_EXISTS. */
enum status building_check_free(const char *path,
                                struct fault *reterr) MUST_USE;

#endif
