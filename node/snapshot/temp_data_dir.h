/* A member's data directory while it is made of something else: under a name of
 * its own, for this process alone, so that a crash or a failure leaves nothing
 * that looks like a member. */
#ifndef NODE_SNAPSHOT_TEMP_DATA_DIR_H
#define NODE_SNAPSHOT_TEMP_DATA_DIR_H

#include "node/data_dir.h"
#include "node/replica/members/membership.h"
#include "store/store.h"

struct building {
    char path[DATA_DIR_PATH_MAX];
    int lock_fd; /* -1: not begun */
    struct data_dir dir;
};

/* Makes the directory; what an interrupted process left there goes.
 *   ST_BUSY  another process is at it
 *   and those of data_dir_open()                                             */
enum status building_begin(struct building *b, const char *path,
                           struct fault *reterr) MUST_USE;
/* Removes what is still there, if it is to go. */
void building_end(struct building *b, bool remove);

/* The store is there: gives it its members. */
enum status building_set_members(const struct building *b,
                                 const struct membership *m,
                                 struct fault *reterr) MUST_USE;
/* A log that begins behind the state's entry; `term` is the newest that the
 * member has seen. */
struct building_log {
    struct store_identity identity;
    uint64_t index, index_term, term;
};
enum status building_make_log(const struct building *b,
                              const struct building_log *log,
                              struct fault *reterr) MUST_USE;

/* ST_OK when nothing is there, or a directory that is empty but for lost+found
 * and DATA_DIR_RESTORING; else ST_EXISTS. */
enum status building_check_free(const char *path,
                                struct fault *reterr) MUST_USE;
void building_remove_tree(const char *path);

#endif
