/* The keystore of a remote mount.  It provides the extensions of lib/kv/kv.h
 * from a local copy of the keys, even if the server is stock etcd.
 *
 * The copy holds every key of some ranges with its revisions, size and
 * checksum, and the most recently used values.  It is loaded once, and then
 * updated by a watch, called the feed.  After each reconnection it is
 * verified against the cluster before it serves a request.  If the feed has
 * missed compacted revisions, or the cluster was restored from a backup, the
 * copy is reloaded, and watchers receive the difference as events.
 *
 *  - A linearizable read requests the cluster's revision, waits until the copy
 *    has reached it, and is served from the copy.  A serializable read does not
 *    wait.  Under a range lease (leases.h), the request is not needed.
 *  - A transaction is evaluated on the copy.  Its changes are sent with
 *    compares of everything that they depend on, and it is retried if one
 *    fails.  Stock etcd gets a move as puts and deletions, so at most 60 keys
 *    can move at once (ST_TOO_MANY_OPS).
 *  - A write completes when the copy has its revision.  Reads in the same
 *    transaction see the state after that revision.
 *  - A keelfs member stores attributes and inode numbers itself.  With stock
 *    etcd (kv_status.plain), attributes exist only in this mirror, `ino` is a
 *    hash of the key and its create revision, and `mtime_ns` is the time at
 *    which this mirror first saw the value.
 *
 * Lock records (lib/kv/locks.h) join the copy when a range request first reads
 * them. A native member (client_is_native()) sends only the records of files in
 * the copy. If the user may not watch lock records, requests that read or
 * compare them fail with ST_DENIED.
 *
 * Reads, and watches with kv_watch.first, must lie inside the copied ranges.
 * Reads of older revisions and other watches are forwarded to the cluster.
 * After a reconnection those watches wait for the verification, and end with
 * ST_COMPACTED if it fails.
 *
 * Threads: only the event loop may use a mirror.
 */
#ifndef CLIENT_MIRROR_MIRROR_H
#define CLIENT_MIRROR_MIRROR_H

#include "lib/kv/kv.h"
#include "lib/net/loop.h"

struct client;
struct mirror;

struct mirror_options {
    /* The ranges to copy, which must not overlap. With more than one, the
     * feed watches all keys. Borrowed until mirror_free(). */
    const struct kv_keys *keys;
    size_t keys_count;
    /* The client that implements the keystore `remote`, or NULL if that
     * keystore never reconnects. */
    struct client *client;
    /* Makes the mirror's watch deliver values, so that they can be read while
     * no server is reachable. Ignored with a cache, which fetches the values
     * itself. */
    bool follows_values;
    /* The mount's prefix, in which range leases are used (leases.h). If it is
     * empty, none are. Borrowed until mirror_free(). */
    struct bytes lease_root;
    int64_t request_ms; /* the default timeout */
    /* If not 0, the mirror starts by loading the keys at this revision, so that
     * watchers get the changes since then. If the cluster does not have this
     * revision, its newest one is loaded. */
    int64_t first_revision;
    /* Called with ST_OK when a load is complete, or with the error of a load
     * or watch, which is retried. May be NULL. */
    void (*on_state)(void *arg, enum status st);
    void *arg;
    /* Called when the mirror has loaded its keys again and found that the
     * cluster no longer has old_revision, or has different keys at that
     * revision. May be NULL. */
    void (*on_history_lost)(int64_t old_revision, int64_t new_revision);
};

/* Starts loading the copy. */
struct mirror *mirror_new(struct loop *l, struct kv *remote,
                          const struct mirror_options *options);
/* To shut down, call mirror_stop(), then stop `remote`, which completes the
 * requests sent to it, then call mirror_free(), which completes the rest with
 * ST_STOPPED. Submit nothing after mirror_stop(). mirror_free() accepts
 * NULL. */
void mirror_stop(struct mirror *m);
void mirror_free(struct mirror *m);

/* Makes the first load ignore mirror_options.first_revision, because the mount
 * is about to show a later revision. */
void mirror_skip_first_revision(struct mirror *m);

struct kv *mirror_kv(struct mirror *m);

#endif
