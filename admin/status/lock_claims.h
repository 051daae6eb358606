/* Finds the holders and waiters of all locks, for `keelfs locks` and the web
 * page: file locks, and the queues of `keelfs lock`, elections and etcd's
 * clients. The caller reads the keys. */
#ifndef ADMIN_STATUS_LOCK_CLAIMS_H
#define ADMIN_STATUS_LOCK_CLAIMS_H

#include "lib/base/arena.h"
#include "lib/kv/types.h"

/* A process that holds or awaits a lock. */
struct lock_claim {
    struct bytes name, author;
    struct bytes key;   /* the locked file's, or the queue's entry */
    struct bytes value; /* the beginning of that entry's */
    const char *kind;
    bool is_held, is_queued, is_shared;
    bool has_former_name; /* the file was deleted, or moved and not found */
    uint64_t file;        /* the inode number of a locked file */
    int64_t order, lease;
    uint32_t pid; /* 0: unknown */
};

/* A zeroed struct is empty. The caller frees the arena. */
struct lock_claims {
    struct lock_claim *all;
    size_t count, capacity;
    size_t size;     /* in bytes, if each claim of a record repeats its name */
    bool is_partial; /* some claims were left out */
    struct arena arena;
};

/* Whether this key of the lease is the entry of a queue, NAME/LEASE. */
bool lock_claims_is_entry(struct bytes key, int64_t lease);
/* Adds the claims in a lock record or an entry, and ignores other keys. */
void lock_claims_add(struct lock_claims *l, const struct kv_item *item);
/* Sorts the claims by lock and arrival, and finds the holders of queues. */
void lock_claims_settle(struct lock_claims *l);

#endif
