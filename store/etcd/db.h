/* Reads etcd's database (a bbolt file, see bolt/), either from a member's data
 * directory or from a snapshot.
 *
 * All functions block on the file's source. No threads are used. */
#ifndef STORE_ETCD_DB_H
#define STORE_ETCD_DB_H

#include "store/etcd/bolt/read.h"
#include "store/etcd/member.h"
#include "store/store.h"

struct etcd_db_info {
    int64_t revision, compact_revision; /* 1 and 0 in a new database */
    uint64_t index, term; /* of the last applied Raft entry; 0 if unknown */
    bool auth_enabled;
    uint64_t auth_revision;
    uint64_t users, roles, alarms; /* row counts */
    /* These fields are set only for files that keelfs saved. */
    bool saved_by_keelfs;
    uint64_t cluster_id, member_id;
    int64_t made_ns; /* Unix time */
};

struct etcd_db {
    struct bolt_file file;
    struct etcd_db_info info;
};

/* Opens the file, and reads everything but the keys and leases.
 *   ST_CORRUPT  the file is damaged, or is not a bbolt file
 *   other       an error of the source */
enum status etcd_db_open(struct etcd_db *ret, const struct bolt_source *source,
                         struct fault *reterr) MUST_USE;

struct etcd_db_progress {
    /* Reports progress in bytes. May be NULL. */
    void (*moved)(void *arg, uint64_t done, uint64_t all);
    void *arg;
};

struct etcd_db_how {
    uint64_t index, term;   /* the new store's last applied Raft entry */
    uint64_t bump_revision; /* added to the revision */
    bool mark_compacted;    /* compact up to the bumped revision */
    bool with_alarms;       /* load the alarms; only for the same cluster */
    bool with_settings;     /* keep cluster settings that keelfs saved */
    bool shares;            /* let versions of large values share chunks */
    int64_t time_ns;        /* the time given to keys that have no saved time */
    struct etcd_db_progress progress;
};

/* Loads the keys with their revisions, the leases, the users and the roles into
 * a new store.
 *   ST_INVALID  the bumped revision is too large
 *   ST_CORRUPT, ST_NO_SPACE, ST_IO */
enum status etcd_db_load(const struct etcd_db *db, struct store *s,
                         const struct etcd_db_how *how,
                         struct fault *reterr) MUST_USE;

/* Calls on_member for each member. */
struct etcd_db_members {
    void (*on_member)(void *arg, const struct etcd_member *m);
    void *arg;
};
enum status etcd_db_members(const struct etcd_db *db, struct etcd_db_members to,
                            struct fault *reterr) MUST_USE;

/* Calls on_id for each member that was removed from the cluster. */
struct etcd_db_ids {
    void (*on_id)(void *arg, uint64_t id);
    void *arg;
};
enum status etcd_db_removed(const struct etcd_db *db, struct etcd_db_ids ids,
                            struct fault *reterr) MUST_USE;

/* The statistics of 'etcdctl snapshot status'. Computing them reads every page
 * in use. */
struct etcd_db_count {
    uint32_t hash;       /* CRC-32C of buckets' names, keys and values */
    uint64_t rows;       /* in all buckets */
    uint64_t keys_count; /* live keys */
    int64_t revision;
};
enum status etcd_db_count(const struct etcd_db *db,
                          const struct etcd_db_progress *progress,
                          struct etcd_db_count *ret,
                          struct fault *reterr) MUST_USE;

#endif
