/* A request to the store, with its deadline, retry and cancellation.
 *
 *   idle --send--> sent --response--> idle: done()
 *    ^               |
 *    |               +--no leader yet--> retry timer --> retry()
 *    +-----------------------------------------------------+
 *
 * It is embedded in its owner (a call, a write buffer, a locked file) and used
 * any number of times.  One deadline may cover several requests in sequence.
 */
#ifndef FS_CORE_REQUEST_H
#define FS_CORE_REQUEST_H

#include "fs/core/fence.h"
#include "lib/base/backoff.h"

struct fs_request_ops {
    /* Called when the request has finished. `st` is the store's status or, if
     * the request failed after it was canceled, the reason for the
     * cancellation. */
    void (*done)(struct fs_request *r, enum status st);
    /* The retry timer has fired. */
    void (*retry)(struct fs_request *r);
    /* Called when the deadline has passed. If this is NULL, the request is
     * canceled with ST_TIMEOUT. */
    void (*expired)(struct fs_request *r);
    /* Replaces done() once the mount is closed.  May be NULL. */
    void (*abandoned)(struct fs_request *r);
    /* If set, an election or a change of roles causes a retry instead of an
     * error. */
    bool waits_for_leader;
};

enum fs_request_type { FS_REQUEST_RANGE, FS_REQUEST_TXN, FS_REQUEST_LEASE };

struct fs_request {
    union {
        struct kv_call call; /* the first member of the three structs below */
        struct kv_range range;
        struct kv_txn txn;
        struct kv_lease lease;
    };
    enum fs_request_type type;
    struct kv_caller caller; /* storage for call.caller */
    struct fs_guard guard;   /* used only for a transaction */
    /* The lock check that was added to the transaction in flight, or NULL. */
    struct fs_fence *fence;

    struct fs *fs;
    /* The keystore that receives the request: fs->kv, unless the owner has set
     * another between requests. */
    struct kv *kv;
    const struct fs_request_ops *ops;
    bool sent;
    bool has_edit; /* the transaction that was sent last */
    struct kv_open_write identified;
    /* Why the request was canceled, or ST_OK if it was not. */
    enum status canceled;
    int64_t deadline_ns; /* if 0, only call.timeout_ms applies */
    /* The value of call.progress when the deadline was set. */
    uint32_t progress;
    struct fs_timer deadline, retry;
    struct backoff backoff;
};

void fs_request_init(struct fs_request *r, struct fs *fs,
                     const struct fs_request_ops *ops);
/* Sets the deadline, and clears an earlier cancellation. */
void fs_request_start(struct fs_request *r, int64_t deadline_ns);
/* Stops both timers. */
void fs_request_stop(struct fs_request *r);

/* Clears the range, transaction or lease for the owner to fill in. */
void fs_request_prepare(struct fs_request *r, enum fs_request_type type);
void fs_request_send(struct fs_request *r);
void fs_request_retry_in(struct fs_request *r, int64_t delay_ns);
/* Retries after a failure. The delay doubles with each failure in a row, up to
 * half a second. */
void fs_request_back_off(struct fs_request *r, int64_t first_delay_ns);

/* Whether the request may change the store, and so create a revision. */
bool fs_request_may_write(const struct fs_request *r);

/* Whether the request is in flight or waits for a retry. */
static inline bool fs_request_is_busy(const struct fs_request *r)
{
    return r->sent || heap_has(&r->retry.node);
}

/* Cancels the request. Returns false if it was not busy; done() is then not
 * called. A canceled write may still be committed. */
bool fs_request_cancel(struct fs_request *r, enum status why);
/* Called when the mount closes. Stops the timers and cancels the request. */
void fs_request_abandon(struct fs_request *r);

#endif
