/* A keystore that a mount can stand on, over one that knows only etcd's own
 * requests: the extensions of lib/kv/kv.h, made from a copy of what there is.
 *
 * The copy holds every key of some ranges with its versions, size and checksum,
 * and the values that were read or written last.  It is loaded once, then fed
 * by a watch.  After each gap (client.h) it is verified against the cluster
 * before it answers anything.  When the watch has missed something that is
 * compacted, or the cluster was restored from a backup, everything is loaded
 * again and the difference is told as changes.
 *
 *  - A read asks the cluster for its revision, waits until the copy has it, and
 *    is answered from the copy: linearizable.  `serializable` does not ask.
 *  - A transaction is tried on the copy; what it would change is sent, provided
 *    that nothing it depends on has changed meanwhile; else it is tried again.
 *    To a plain store moves are sent as what they do, so at most some 60 keys
 *    move at once (ST_TOO_MANY_OPS).
 *  - Its answer comes when the copy has its revision: reads inside see the
 *    state behind that revision.
 *  - A keelfs server has moves, attribute records and numbers itself.  On a
 *    plain store (kv_status) records live here and end with this mirror, or
 * with their key; `ino` is a hash of key and create revision, `mtime_ns` when
 * this mirror first saw the value.
 *
 * Lock records (lib/kv/locks.h) are copied too, once a range has asked for
 * them: from a native member, only those of the copy's files.  Where the user
 * may not watch them, that range and transactions that compare them end with
 * ST_DENIED.
 *
 * Only ranges inside the copy may be asked for, and watched `first`.  The past,
 * and other watches, are the cluster's own affair.  After a gap those watches
 * wait for the verification, and end with ST_COMPACTED if it fails.
 *
 * Threads: all of it belongs to the loop.
 */
#ifndef CLIENT_MIRROR_MIRROR_H
#define CLIENT_MIRROR_MIRROR_H

#include "lib/kv/kv.h"
#include "lib/net/loop.h"

struct client;
struct mirror;

struct mirror_options {
    /* What is copied; the ranges lie apart.  With more than one, the feed has
     * all keys.  Borrowed for the mirror's life. */
    const struct kv_keys *keys;
    size_t keys_count;
    /* The client behind `remote`; NULL: a store that has no gaps. */
    struct client *client;
    /* Changes come with their values, which can then be read without a server.
     * A cache fetches them instead. */
    bool follows_values;
    int64_t request_ms; /* of requests that say nothing */
    /* The copy is complete for the first time; or why it is not yet, which is
     * tried again (ST_OK: complete).  May be NULL. */
    void (*on_state)(void *arg, enum status st);
    void *arg;
    /* The copy's revision was gone from the cluster or differed there, and the
     * copy was loaded anew.  May be NULL. */
    void (*on_history_lost)(int64_t old_revision, int64_t new_revision);
};

/* Begins to load. */
struct mirror *mirror_new(struct loop *l, struct kv *remote,
                          const struct mirror_options *options);
/* In this order: mirror_stop(), the end of `remote`, which ends what was asked
 * of it, and mirror_free(), which ends the rest with ST_STOPPED.  Nothing new
 * may be asked from the first on.  NULL is fine for the last. */
void mirror_stop(struct mirror *m);
void mirror_free(struct mirror *m);

struct kv *mirror_kv(struct mirror *m);

#endif
