/* The keystore interface (lib/kv/kv.h) for tests, on a real store (store/).
 * The store produces all results and events, as it does in a member.  The fake
 * replaces Raft and the clocks: the test decides when a request is answered,
 * whether it fails, and what kv_status() reports. */
#ifndef TESTS_FS_FAKE_KV_H
#define TESTS_FS_FAKE_KV_H

#include "lib/base/buf.h"
#include "lib/base/list.h"
#include "lib/kv/kv.h"

enum fake_server {
    FAKE_MEMBER,
    /* Stock etcd as client/ presents it: no moves, attributes, inode numbers
     * or times. */
    FAKE_ETCD,
    /* Stock etcd as client/mirror presents it to a mount: a key's inode number
     * is a hash, which changes when the key moves, and so does its time. */
    FAKE_MIRRORED_ETCD
};

#define FAKE_LEASES 8

/* The commit time of revision 0; each revision adds a microsecond. */
#define FAKE_TIME_NS 1700000000000000000LL

/* The leader's timer of a lease.  Only the test makes it run down. */
struct fake_lease {
    int64_t id; /* 0: the slot is free */
    int64_t ttl_s, left_s;
};

struct fake_kv {
    struct kv kv;
    /* What kv_status() returns.  The fake updates the two revisions. */
    struct kv_status status;

    /* Behavior. */
    enum fake_server server;
    /* Added to the store's inode numbers, which begin at 2. */
    uint64_t ino_offset;
    bool hold;        /* no request is answered */
    bool hold_events; /* only `first` watches receive events */
    enum status fail; /* every request fails so, without effect; ST_OK: none */
    enum status lie;  /* writes fail so after they have been applied, ... */
    size_t lies;      /* ... this many more times */
    /* Authorizes a request.  NULL allows everything. */
    enum status (*judge)(struct fake_kv *f, const struct kv_caller *caller,
                         const struct kv_txn_spec *txn);
    /* Called once, just before the next write, to let another client win. */
    void (*before_txn)(struct fake_kv *f);

    /* Counters. */
    size_t asked, linearizable, writes, cancelled, renewals;
    size_t fetched, sent; /* bytes of values */

    struct fake_lease leases[FAKE_LEASES];
    int64_t listed[FAKE_LEASES]; /* the result of KV_LEASE_LIST */
    struct list watches;         /* kv_watch.link */

    /* Private. */
    struct store *store;
    struct store_results *results; /* of the request that is being answered */
    struct store_results *gotten;  /* of fake_get(), until fake_kv_fini() */
    struct buf command;
    struct kv_writer writer;
    struct list requests; /* kv_call.link, oldest first */
};

void fake_kv_init(struct fake_kv *f);
void fake_kv_fini(struct fake_kv *f);

/* Answers the requests that are not held, then delivers events.  Returns true
 * if it did anything. */
bool fake_kv_pump(struct fake_kv *f);
/* Queues a call that is no keystore request.  Its `done` runs in turn. */
void fake_kv_queue(struct fake_kv *f, struct kv_call *call);
/* Answers the oldest request, even a held one.  False: there is none. */
bool fake_kv_answer_one(struct fake_kv *f);
size_t fake_kv_waiting(const struct fake_kv *f);

/* Writes of another client.  Each returns the store's revision after it. */
int64_t fake_put(struct fake_kv *f, const char *key, const char *value);
int64_t fake_put_bytes(struct fake_kv *f, struct bytes key, struct bytes value);
/* Grants the lease first, if necessary. */
int64_t fake_put_lease(struct fake_kv *f, const char *key, const char *value,
                       int64_t lease);
int64_t fake_put_attrs(struct fake_kv *f, const char *key, struct bytes attrs);
int64_t fake_delete(struct fake_kv *f, const char *key);
int64_t fake_move(struct fake_kv *f, const char *from, const char *to,
                  bool prefix, bool keep_target);
int64_t fake_exchange(struct fake_kv *f, const char *a, const char *b);
/* Any operations, in one transaction. */
int64_t fake_apply(struct fake_kv *f, const struct kv_op *ops, size_t count);
/* Whether the transaction is valid. `fake` is a struct fake_kv. */
bool fake_accepts(const void *fake, const struct kv_txn_spec *txn);

void fake_grant(struct fake_kv *f, int64_t id, int64_t ttl_s);
enum status fake_revoke(struct fake_kv *f, int64_t id);
/* Compacts up to the current revision. */
void fake_compact(struct fake_kv *f);
/* Ends all watches.  Events that they have not received yet are lost. */
void fake_end_watches(struct fake_kv *f, enum status why);
/* The same with ST_COMPACTED. */
void fake_miss(struct fake_kv *f);
/* Gives `f` the store of `backup`, which is finished.  Watches stay open. */
void fake_restore(struct fake_kv *f, struct fake_kv *backup);

/* The key as it is now, valid until fake_kv_fini().  NULL: there is none. */
const struct kv_item *fake_get(const struct fake_kv *f, const char *key);
const struct kv_item *fake_get_bytes(const struct fake_kv *f, struct bytes key);

#endif
