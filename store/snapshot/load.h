/* A state made of versions that come in order of their revisions, as other
 * programs keep them (etcdfile/), for a store that is new.
 *
 *     store_open(), begin, lease…, version…, group…, end, store_close()
 *
 * The result depends on what is loaded and on nothing else, so that several
 * members may each make the same state of the same file.  Memory is that of the
 * memtables; what comes is checked, since it was in a file.
 *
 * What etcd does not know of a version (attributes, numbers, times) is kept in
 * words of the store's own: store_load_version.kept, written by store_scan.
 */
#ifndef STORE_SNAPSHOT_LOAD_H
#define STORE_SNAPSHOT_LOAD_H

#include "store/store.h"

struct store_load;

struct store_load_start {
    uint64_t ino_next;      /* above all numbers in what was kept; 0: nothing
                               was */
    int64_t lease_clock_ms; /* 0 */
    int64_t time_ns;        /* of versions of which nothing was kept */
    bool shares; /* versions share their bytes; this may need format 3, and
                    raise the index above store_load_end.index */
};
/* The store has nothing in it yet, and is used by nobody else until the end.
 * When that does not come it is of no use. */
enum status store_load_begin(struct store *s,
                             const struct store_load_start *start,
                             struct store_load **ret,
                             struct fault *reterr) MUST_USE;
void store_load_free(struct store_load *l); /* NULL is fine */

/* One lease. Those that keys are attached to come before them. */
enum status store_load_lease(struct store_load *l,
                             const struct store_lease *lease,
                             struct fault *reterr) MUST_USE;

/* False: there is no such one, or it is there. */
bool store_load_alarm(struct store_load *l,
                      const struct admin_alarm_member *alarm) MUST_USE;

/* Users and roles, as the record `auth` has them. False: they cannot be. */
bool store_load_auth(struct store_load *l, struct bytes record) MUST_USE;

struct store_load_version {
    struct bytes key;
    int64_t mod_revision;
    uint64_t sub; /* place within it */
    bool tombstone;
    int64_t create_revision, version, lease; /* 0 of tombstones */
    struct bytes value;
    struct bytes kept; /* empty: nothing is known; what does not fit the rest
                          does not count */
};
/*   ST_CORRUPT  it is out of order, or no version could be so
 *   ST_NO_SPACE, ST_IO                                                       */
enum status store_load_version(struct store_load *l,
                               const struct store_load_version *v,
                               struct fault *reterr) MUST_USE;

/* What was kept of a directory, after all versions; nothing when there is no
 * such one now. ST_CORRUPT, ST_NO_SPACE, ST_IO */
enum status store_load_group(struct store_load *l, struct bytes name,
                             struct bytes kept, struct fault *reterr) MUST_USE;

struct store_load_end {
    uint64_t index, term;
    int64_t revision, compact_revision; /* at least; 0: none */
};
/* All is durable when it returns. */
enum status store_load_end(struct store_load *l,
                           const struct store_load_end *end,
                           struct fault *reterr) MUST_USE;

/* Everything that was applied is durable when it returns; in a store that
 * nobody else uses. */
enum status store_flush_all(struct store *s, struct fault *reterr) MUST_USE;

#endif
