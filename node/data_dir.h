/* The data directory: what is in it and whether it is ours.
 *
 *   DIR/wal/     the log (wal/), whose lock guards the whole directory
 *   DIR/store/   the state (store/)
 *   DIR/installing  while another member's state takes the place of ours: the
 *                index and term it is of, so that a start after a crash in
 *                between knows that the log has to begin behind it
 *   DIR/mending  while entries that the log lost are not all back: index and
 *                term of the last one it had (node/mend.h)
 *   DIR/member/  etcd's own, of which this member was made: only read
 *   DIR/taking/  while that is done
 *   DIR/proxy, DIR/store/etcd-origin  see node/bootstrap/etcd_origin.h
 *   DIR/promoting  while a voter of etcd's cluster is a learner here
 *                (node/bootstrap/migrate_etcd.h)
 *   DIR/store/read-lease  the duration of the read leases that this member ran
 *                with; in store/ because 0.2.0 refuses unknown names in DIR
 *   DIR/store/cache-lease  see node/cache_record.h
 *   DIR/store/undone-adds  replica_undone_adds(), once that is not 0
 *   DIR/store/directories  the IDs of this directory and of the other members'
 *   DIR/store/contradicted  other members have shown that this is not their
 * data
 */
#ifndef NODE_DATA_DIR_H
#define NODE_DATA_DIR_H

#include <stdbool.h>
#include <stdint.h>

#include "lib/base/fault.h"
#include "node/peer/directories.h"

#define DATA_DIR_PATH_MAX 4096
/* The subdirectory in which a snapshot is restored into an existing DIR. */
#define DATA_DIR_RESTORING "restoring"
/* etcd refuses a data directory that has this name beside "member". As it is a
 * file, etcd also fails once "member" is gone, and does not start empty. */
#define DATA_DIR_ETCD_MARKER "proxy"
/* The store that a repeated migration has replaced. */
#define DATA_DIR_OLD_STORE "store.old"

struct data_dir {
    char wal[DATA_DIR_PATH_MAX];
    char store[DATA_DIR_PATH_MAX];
    char installing[DATA_DIR_PATH_MAX];
    char mending[DATA_DIR_PATH_MAX];
    char promoting[DATA_DIR_PATH_MAX];
    char path[DATA_DIR_PATH_MAX];
};

/* Makes the directory (mode 0700, parents must exist) when it is missing.
 * Unknown files in it cause a warning.
 *   ST_INVALID  it holds an unfinished restore, or is a shared directory
 *   ST_NOT_FOUND, ST_DENIED, ST_NO_SPACE, ST_IO                              */
enum status data_dir_open(const char *path, struct data_dir *ret,
                          struct fault *reterr) MUST_USE;

/* Whether a running member holds the directory's lock. Creates nothing in a
 * directory that has no log. */
bool data_dir_is_in_use(const char *path);

/* Says durably what is being installed; takes it back; reads it (ST_NOT_FOUND
 * when nothing was being installed, ST_CORRUPT). */
enum status data_dir_mark(const struct data_dir *d, uint64_t index,
                          uint64_t term, struct fault *reterr) MUST_USE;
enum status data_dir_unmark(const struct data_dir *d,
                            struct fault *reterr) MUST_USE;
enum status data_dir_marked(const struct data_dir *d, uint64_t *ret_index,
                            uint64_t *ret_term, struct fault *reterr) MUST_USE;

/* The same of entries that were lost.  Of two the later one stays: it is the
 * greater promise. */
enum status data_dir_set_mending(const struct data_dir *d, uint64_t index,
                                 uint64_t term, struct fault *reterr) MUST_USE;
enum status data_dir_end_mending(const struct data_dir *d,
                                 struct fault *reterr) MUST_USE;
enum status data_dir_mending(const struct data_dir *d, uint64_t *ret_index,
                             uint64_t *ret_term, struct fault *reterr) MUST_USE;

/* Whether this member is to ask for its vote (node/bootstrap/promote.c). */
enum status data_dir_set_promoting(const struct data_dir *d,
                                   struct fault *reterr) MUST_USE;
enum status data_dir_end_promoting(const struct data_dir *d,
                                   struct fault *reterr) MUST_USE;
bool data_dir_is_promoting(const struct data_dir *d);

/* The duration of read leases in the last run; 0: it had none. */
enum status data_dir_read_lease(const struct data_dir *d, int64_t *ret_ns,
                                struct fault *reterr) MUST_USE;
enum status data_dir_set_read_lease(const struct data_dir *d, int64_t lease_ns,
                                    struct fault *reterr) MUST_USE;

/* Stores replica_undone_adds(); 0 if the file is missing or unreadable. */
uint64_t data_dir_undone_adds(const struct data_dir *d);
enum status data_dir_set_undone_adds(const struct data_dir *d, uint64_t count,
                                     struct fault *reterr) MUST_USE;

/* This file in DIR/store/ has a restored store's applied index, until the first
 * start removes it with data_dir_set_flag(). */
#define DATA_DIR_RESTORED "restored"
enum status data_dir_set_restored(const struct data_dir *d, uint64_t index,
                                  struct fault *reterr) MUST_USE;
bool data_dir_is_restored_at(const struct data_dir *d, uint64_t index);

/* ST_NOT_FOUND, ST_CORRUPT, ST_IO */
enum status data_dir_directories(const struct data_dir *d,
                                 struct directories *ret,
                                 struct fault *reterr) MUST_USE;
/* Replaces the file atomically with the result of directories_write(). */
enum status data_dir_set_directories(const struct data_dir *d,
                                     struct bytes encoded,
                                     struct fault *reterr) MUST_USE;
/* Gives the directory the new ID of a deliberately new history, and ends a
 * contradiction or a removal. */
enum status data_dir_begin_history(const struct data_dir *d,
                                   uint64_t cluster_id, uint64_t member_id,
                                   struct directories *ret,
                                   struct fault *reterr) MUST_USE;

/* Empty files in DIR/store/. REMOVED: another member has said that this one was
 * removed. VACATED: the store was set aside, and has no replacement yet. */
#define DATA_DIR_REMOVED "removed"
#define DATA_DIR_VACATED "vacated"
/* Whether DIR/store/ has a file of that name. */
bool data_dir_has(const struct data_dir *d, const char *name);
/* Creates or removes such an empty file, durably. */
enum status data_dir_set_flag(const struct data_dir *d, const char *name,
                              bool is_set, struct fault *reterr) MUST_USE;

/* Whether a member has contradicted this one (node/peer/admission.h). */
bool data_dir_is_contradicted(const struct data_dir *d, uint64_t *ret_by);
enum status data_dir_set_contradicted(const struct data_dir *d, uint64_t by,
                                      struct fault *reterr) MUST_USE;

#endif
