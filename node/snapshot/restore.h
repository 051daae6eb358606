/* A data directory out of a snapshot file, for a new cluster that begins with
 * that state.
 *
 * The directory is built under another name beside it, verified, synced, and
 * renamed: a crash or a failure leaves nothing under its name.  What is there
 * already is never touched.  An existing empty directory may be a mount point,
 * or lie in a closed one, so it is filled from a subdirectory instead; no
 * member starts on it while that subdirectory exists.
 *
 * Blocks; no threads, no loop.
 */
#ifndef NODE_SNAPSHOT_RESTORE_H
#define NODE_SNAPSHOT_RESTORE_H

#include "store/etcd/db.h"
#include "store/snapshot/backup.h"

/* Called now and then with bytes done and bytes in all. May be NULL. */
struct restore_progress {
    void (*moved)(void *arg, uint64_t done, uint64_t all);
    void *arg;
};

struct snapshot_file_info {
    struct store_backup_head head; /* zeros where a file does not say */
    uint64_t size;                 /* bytes of the file */
    uint32_t hash;                 /* as etcdctl prints it; of files of the
                                      released version part of the digest */
    bool is_db;                    /* it is as etcd makes them, and has: */
    struct etcd_db_info db;
};

/* Verifies a whole file: of etcd, of keelfs, or of its first release.
 *   ST_NOT_FOUND, ST_DENIED, ST_IO
 *   ST_INVALID  it is no snapshot, or of another format
 *   ST_CORRUPT  it is damaged or cut                                         */
enum status snapshot_file_check(const char *path,
                                const struct restore_progress *progress,
                                struct snapshot_file_info *ret,
                                struct fault *reterr) MUST_USE;

struct auth_state;

struct restore_options {
    const char *file;
    const char *data_dir;
    const char *cluster_token;
    /* initial_cluster NULL: the snapshot's members (restore_members.h).  Then
     * `name` may be NULL too, and peer_urls, if not NULL, may select the
     * member.
     */
    const char *name, *initial_cluster, *peer_urls;
    /* May be NULL.  Called with the name and the list that are used, before the
     * data directory is made; a failure ends the restore. */
    enum status (*check_members)(void *arg, const char *name,
                                 const char *initial_cluster,
                                 struct fault *reterr);
    /* May be NULL. Called with the peer URLs of the snapshot's voters and with
     * its users, before the data directory gets its name. It may remove users;
     * a failure ends the restore. */
    enum status (*review)(void *arg, const char *peer_urls,
                          struct auth_state *users, struct fault *reterr);
    /* May be NULL, and needs review(). Called with each key that has the name
     * `leaf` in a directory directly below `folder`, which ends in a slash. */
    void (*on_leaf)(void *arg, const struct kv_item *item);
    const char *folder, *leaf;
    void *arg;
    bool skip_hash_check;   /* of the file's SHA-256; the stream in it has
                               checksums of its own, which are verified */
    uint64_t bump_revision; /* the next revision is so much higher */
    bool mark_compacted;    /* history before that is gone: watches end */
    bool skips_revisions; /* as restore_skip_revisions(); for a single member */
    bool stays_unfinished; /* no member starts before restore_finish() */
    struct restore_progress progress;
};

struct restore_result {
    uint64_t cluster_id, member_id;
    uint64_t keys_count;
    int64_t revision;      /* after the bump */
    int64_t next_revision; /* with skips_revisions: after that too */
    int64_t made_ns;       /* Unix time of the snapshot; 0 if it is not known */
    int64_t store_revision;    /* of a data.mdb; 0 for a snapshot */
    bool had_witness;          /* the new cluster has none */
    bool may_have_had_witness; /* two voters, in a file that cannot say */
};

/* Those of snapshot_file_check(), and
 *   ST_EXISTS    the data directory is there and not empty
 *   ST_BUSY      another process restores into it
 *   ST_INVALID   the cluster's description; a revision that is too high
 *   ST_NO_SPACE, ST_DENIED, ST_IO                                            */
enum status restore_snapshot(const struct restore_options *o,
                             struct restore_result *ret,
                             struct fault *reterr) MUST_USE;
enum status restore_finish(const char *data_dir, struct fault *reterr) MUST_USE;
/* Raises the revision of a stopped single-node cluster above any that its lost
 * members can have reached (store/mvcc/gaps.h). */
enum status restore_skip_revisions(const char *store_dir, int64_t *ret_revision,
                                   struct fault *reterr) MUST_USE;

#endif
