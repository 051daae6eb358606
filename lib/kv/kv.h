/* The asynchronous interface to a keystore.  The filesystem and the API know
 * nothing else; the local node, a client of a remote cluster and a fake for
 * tests implement it.
 *
 * Rules
 *  1. A request is a struct that the caller owns, zeroes, fills in and hands
 *     over; neither it nor the bytes it points to move or change until its
 *     `done` has been called.
 *  2. `done` is called exactly once, on the loop's thread, never from inside
 *     the call that submitted the request (nor from inside kv_cancel).
 *     Freeing or reusing the request from `done` is fine; so is submitting.
 *  3. Results are borrowed: valid until `done` or the watch callback returns.
 *  4. Told before answered: a watch that is `first` is given the events of a
 *     revision before any `done` of the same implementation shows that
 *     revision, to whomever; all other watches after `done` of the write that
 *     made it.
 *  5. Requests of one caller are not ordered among each other, except that a
 *     request submitted after another's `done` sees its effects.
 *
 * Threads: everything here belongs to one loop thread.
 */
#ifndef LIB_KV_KV_H
#define LIB_KV_KV_H

#include "lib/base/list.h"
#include "lib/kv/budget.h"
#include "lib/kv/forecast.h"
#include "lib/kv/range_lease.h"
#include "lib/kv/types.h"
#include "lib/kv/write_id.h"

/* On whose behalf; borrowed for the length of the request. */
struct kv_caller {
    struct bytes user;      /* empty: nobody in particular */
    uint64_t auth_revision; /* of the store's roles when user was checked */
};
/* As auth_revision: somebody who could not prove who he is.  ST_AUTH_TOKEN. */
#define KV_CALLER_UNKNOWN UINT64_MAX

/* The common head of all requests. */
struct kv_call {
    /* Filled in by the caller. */
    const struct kv_caller *caller; /* NULL: the process itself */
    int64_t timeout_ms;             /* 0: the implementation's default */
    void (*done)(struct kv_call *call);
    bool essential;  /* extension: small, gone soon by itself, and needed: it is
                        taken also where there is only room for deletions */
    bool last_known; /* extension, for reads: see "Without a quorum" below */
    /* Extension, for reads: only the requested keys must be current, so the
     * header may have an older revision at which they were the same. In a
     * listing, the attributes of hard links and the times of subdirectories may
     * then be outdated. */
    bool any_revision;
    const void *maker; /* who first watches are told has made its revision;
                          compared, never followed; NULL: nobody of note */

    /* Of a write: a valid record (author.h) without the member and the
     * caller's user, which the implementation adds. */
    struct bytes author;

    /* Filled in by the implementation before `done`.
     *   ST_TIMEOUT    of a write: the outcome is not known
     *   ST_NO_LEADER  nothing was done and nothing will be                   */
    enum status status;
    struct kv_header header; /* header.revision: the store's after this */

    /* Extension: grows while the parts of a large value arrive.  The timeout
     * then starts over, and so may the caller's own. */
    uint32_t progress;

    /* Private to the implementation. */
    struct list link;
    uint64_t ticket;
    int64_t deadline_ns;
    void *state;
};

struct kv_range {
    struct kv_call call;
    struct kv_range_spec spec;
    struct kv_range_result result; /* when status is ST_OK */
    struct kv_range_lease lease;   /* extension */
};

/* A transaction of only KV_OP_RANGE operations is a read: it is not written
 * to the log, all its ranges see one state, and `serializable` of its first
 * range goes for all. */
struct kv_txn {
    struct kv_call call;
    struct kv_txn_spec spec;
    bool large; /* extension: its values may be larger than a request, up to
                   kv_status.value_bytes_max; it takes as long as that takes,
                   as long as it goes on */
    /* Its compares never hold. It only asks whether its writes would be
     * accepted, so a copy of the keys cannot answer it. */
    bool is_probe;
    /* Extension, of a probe: it also asks for space for a value of this size.
     * ST_TOO_MANY: the member is still measuring its history; retry shortly. */
    uint64_t probe_bytes;
    /* Extension: the write need not wait for the range leases of this holder
     * (range_lease.h). 0: it waits for all. */
    uint64_t holder;
    /* Extension, where kv_status.edits is set. The client of a remote mount
     * fills it in itself, unless it is a query. */
    struct kv_write_id id;
    bool is_committed; /* set if that is known although the call has failed */
    struct kv_txn_result result; /* when status is ST_OK */
};

/* Forgets what was superseded at or before `revision`.  ST_COMPACTED when that
 * was done already, ST_FUTURE_REVISION beyond the present. */
struct kv_compact {
    struct kv_call call;
    int64_t revision;
    bool physical; /* `done` waits until what was superseded is gone from this
                      member's file: as long as that takes, unless timeout_ms
                      says otherwise */
};

/* Leases (etcd-surface 1.6): a lease lives as long as somebody keeps it alive;
 * its keys are deleted with it, in key order and in one revision. */
enum kv_lease_op {
    KV_LEASE_GRANT,     /* ST_LEASE_EXISTS, ST_LEASE_TTL_TOO_LARGE */
    KV_LEASE_REVOKE,    /* ST_LEASE_NOT_FOUND */
    KV_LEASE_KEEPALIVE, /* unknown: ST_OK and ttl_s 0; no revision, no event */
    KV_LEASE_TTL,       /* unknown: ST_OK and ttl_s -1, granted_ttl_s 0 */
    KV_LEASE_LIST
};
#define KV_LEASE_TTL_MAX INT64_C(9000000000) /* seconds */

struct kv_lease_result {
    int64_t id;
    int64_t ttl_s; /* GRANT, KEEPALIVE: the TTL in force, perhaps raised; TTL:
                      the seconds left */
    int64_t granted_ttl_s;
    bool for_locks; /* TTL with keys: as in kv_lease, if that is known */
    const struct bytes *keys; /* TTL, when asked for; in key order */
    size_t keys_count;
    const int64_t *ids; /* LIST, those that end first before the others */
    size_t ids_count;
};

struct kv_lease {
    struct kv_call call;
    enum kv_lease_op op;
    int64_t id;     /* GRANT: 0 lets the store choose */
    int64_t ttl_s;  /* GRANT: below the least it is raised */
    bool with_keys; /* TTL */
    /* Extension, TTL with keys: only the keys are needed, so a member may read
     * them from its replica instead of asking the leader. */
    bool serializable;
    bool for_locks; /* extension, GRANT: a mount's lock session (locks.h) */
    struct kv_lease_result result; /* when status is ST_OK */
};

/* A standing request for the events of a range, in revision order, each once.
 * All events of one revision come in one call (unless `splits` is set), and
 * one call may bring several revisions.  Nothing is left out: a watch that
 * wants what is compacted here ends, also when another member's state has taken
 * the place of this one.  If only the history budget has compacted it, a watch
 * that has missed no change may continue (store/watch/resume.h). */
struct kv_watch {
    /* Filled in by the caller. */
    struct kv_keys keys;
    int64_t start_revision; /* first wanted; 0: those after now */
    bool prev_kv;
    bool authors; /* as in kv_range_spec */
    bool no_puts; /* the caller ignores puts, so compacted ones are no loss */
    /* Extension: values may be left out, except those of lock records. */
    bool no_values;
    /* Extension: the same, but only for values of KV_LARGE_VALUE_MIN bytes or
     * more, and for those of 64 KiB or more once a call has 4 MiB of values. */
    bool no_large_values;
    /* Extension, not with `first` or `with_locks`: a revision with very many
     * events may take several calls (kv_watch_is_midway()). */
    bool splits;
    /* With `splits`, on a member: the position in start_revision at which to
     * begin.  Before each call of on_events, the member sets it to the position
     * that follows those events, which is 0 after a whole revision. */
    uint64_t position;
    /* Extension, not for a single key: also the lock records of files in
     * `keys` (lib/kv/locks.h). */
    bool with_locks;
    /* Extension: of the changes that precede the watch, only this many of the
     * newest are needed, so older revisions may be left out. 0: all are. */
    uint64_t last;
    /* Extension: rule 4, for who shows a state.  Begins now (start_revision is
     * 0), or where a process before this one has ended: what came since is told
     * before anything more is answered.  When another member's state takes the
     * place of this one and has no history from here on, it does not end but is
     * told the difference, as changes that lead from the one to the other, at
     * whatever revisions.  It is told the size of large values alone. on_events
     * may submit calls, nothing else. */
    bool first;
    void (*on_events)(struct kv_watch *watch, const struct kv_event *events,
                      size_t events_count, struct kv_header header);
    /* The watch is over: ST_COMPACTED (start_revision is no longer there;
     * compact_revision says from where it could), ST_TOO_MANY (did not keep
     * up), ST_STOPPED.  Not called after kv_unwatch. */
    void (*on_end)(struct kv_watch *watch, enum status why,
                   int64_t compact_revision);

    /* While on_events of a first watch runs: the maker of the call on this
     * side that made the revision; NULL: somebody else. */
    const void *maker;

    /* Private to the implementation. */
    struct list link;
    int64_t next_revision;
    void *state;
};

#define KV_LARGE_VALUE_MIN ((uint64_t)1 << 20)

/* Whether the watch's next call continues the last revision of these events. */
static inline bool kv_watch_is_midway(const struct kv_watch *watch,
                                      const struct kv_event *events,
                                      size_t count, struct kv_header header)
{
    return watch->splits &&
           header.revision < events[count - 1].item.mod_revision;
}

/* What a log entry may do to some keys. */
struct kv_change {
    struct kv_keys keys;
    bool puts, deletes;
};

/* A cache that answers linearizable reads without asking, such as the kernel's
 * for a mount.  It may keep what kv_cache_until() allows, and no change takes
 * effect on any member until the cache has dropped what the change touches, or
 * that time has passed. */
struct kv_cache {
    /* Filled in by the caller.  Drop what this change may make wrong; NULL:
     * everything.  True: none of it is cached.  False: kv_cache_revoked()
     * follows, after this has returned.  It calls nothing of this interface,
     * and is itself called only between a successful kv_cache_until() and the
     * next completed revocation of everything. */
    bool (*revoke)(struct kv_cache *cache, const struct kv_change *change);

    /* Private to the implementation. */
    struct list link;
    int64_t until_ns;
    bool revoking, revoking_all;
};

enum kv_role { KV_ROLE_UNKNOWN, KV_FOLLOWER, KV_CANDIDATE, KV_LEADER };

struct kv_member {
    uint64_t id;
    const char *name; /* "": not known here */
    bool is_self, is_learner;
};

#define KV_NOT_JOINED_TEXT                                                     \
    "this member has only ever run alone and has not joined the others in "    \
    "--initial-cluster, so its writes reach none of them. To join, stop it, "  \
    "move its data directory away and start it again (after 'keelfs member "   \
    "add' if that cluster does not list it). To stay alone, remove the "       \
    "others from --initial-cluster"

/* Without a quorum
 *
 * An implementation that has had no contact with a quorum for longer than an
 * election takes sets kv_status.unreachable_since_ns.  A refused login,
 * certificate or permission is contact.  While that field is set:
 *  - `writable` is false.
 *  - If `has_last_known`, a read with kv_call.last_known is answered at once,
 *    even one that was already waiting, from the newest local state and under
 *    that state's permissions.  The state is not older than any that an earlier
 *    response or event showed, also before a restart, unless the cluster was
 *    restored.
 *  - Any other new call with that flag fails with ST_NO_LEADER.
 * At all other times the flag has no effect.  Watches stay open, and deliver
 * the missed changes when the cluster is back. */

/* Facts about the local view, without waiting. */
#define KV_DAMAGED_TEXT                                                        \
    "this member's store is damaged; it repairs itself if another member is "  \
    "intact; check the disk, and restore a backup if no member is intact"

#define KV_DISK_STALLED_TEXT                                                   \
    "this member's disk has stalled: a write to it does not complete; use "    \
    "another member, and check the disk"

struct kv_status {
    struct kv_header header;
    int64_t compact_revision;
    struct kv_history history;
    uint64_t leader;   /* member id; 0: none known */
    enum kv_role role; /* of the member that answers */
    uint64_t applied;  /* index of the last log entry in the state */
    /* The cluster's, by increasing id; none where they are not known. Borrowed
     * until the next call of any kind. */
    const struct kv_member *members;
    size_t members_count;
    bool disk_full; /* the store or the log cannot grow */
    bool no_space;  /* a member's store is full (its NOSPACE alarm):
                       puts are refused everywhere */
    bool corrupt;   /* this member's state differs from the others'
                       (its CORRUPT alarm): it serves nothing */
    bool damaged;   /* KV_DAMAGED_TEXT */
    bool no_state;  /* this member is new and has none of the cluster's data
                       yet: all reads wait */
    bool behind;    /* it needs a snapshot, or lags the leader by seconds */
    bool writable;  /* a write begun now has a leader to go to */
    bool plain;  /* attribute records and numbers of files are kept on this side
                    alone: others see neither, nor links and special files */
    bool denied; /* a remote mount may no longer read its keys */
    bool disk_stalled;   /* KV_DISK_STALLED_TEXT; then it is `behind` too */
    bool not_joined;     /* it serves, but is not healthy: KV_NOT_JOINED_TEXT */
    uint64_t size_bytes; /* of the store's file, never below used */
    uint64_t used_bytes; /* of it, what counts toward the quota */
    uint64_t quota_bytes;       /* writes beyond are refused */
    uint64_t keys_count;        /* live keys */
    uint64_t log_bytes;         /* of the log's files; 0: none is known of */
    uint64_t log_entries;       /* that it keeps */
    uint64_t log_written_bytes; /* since the start */
    uint64_t value_bytes_max; /* of transactions that are `large`; no more than
                                 the next: there are none */
    uint64_t request_bytes_max; /* largest request, hence about the largest
                                   value */
    uint64_t behind_min; /* values from here on are worth kv_put.behind; 0: it
                            is not known, now */
    bool patches;        /* kv_put.ranges is supported */
    bool edits;          /* kv_put.edit and kv_txn.id are supported */
    bool owners_by_name; /* how mounts store owners where no directory says */

    int64_t leaderless_ms; /* while not writable: time since the last contact
                              with a leader; 0: not known */
    int64_t unreachable_since_ns; /* Unix time of the last contact with a
                                     quorum, or of the start; 0: reachable */
    int64_t detection_ms;  /* the longest time from a loss until that is set */
    int64_t received_ns;   /* monotonic time when a client last received data
                              from its member; 0: no client, or not connected */
    enum kv_quotas quotas; /* whether prefixes have quotas */
    bool times_go_back;    /* a wrong clock has put commit times out of order */
    bool has_last_known;   /* there is a state for kv_call.last_known */
};

struct kv;

struct kv_ops {
    void (*range)(struct kv *kv, struct kv_range *range);
    void (*txn)(struct kv *kv, struct kv_txn *txn);
    void (*compact)(struct kv *kv, struct kv_compact *compact);
    void (*lease)(struct kv *kv, struct kv_lease *lease);
    void (*cancel)(struct kv *kv, struct kv_call *call);
    void (*watch)(struct kv *kv, struct kv_watch *watch);
    void (*unwatch)(struct kv *kv, struct kv_watch *watch);
    int64_t (*watched)(struct kv *kv, const struct kv_watch *watch);
    bool (*peek)(struct kv *kv, struct bytes key, struct kv_item *ret);
    enum status (*revision_at)(struct kv *kv, int64_t time_ns, int64_t *ret);
    int64_t (*revision_time)(struct kv *kv, int64_t revision);
    void (*status)(struct kv *kv, struct kv_status *ret);
    /* See forecast.h. Only a member has the first. */
    void (*encode_forecast)(struct kv *kv, const struct kv_caller *caller,
                            struct buf *to);
    struct kv_forecast (*forecast)(struct kv *kv, struct bytes key);
    /* NULL: nothing may be cached. */
    int64_t (*cache_until)(struct kv *kv, struct kv_cache *cache,
                           const struct kv_change *unless);
    void (*cache_revoked)(struct kv *kv, struct kv_cache *cache);
    void (*cache_close)(struct kv *kv, struct kv_cache *cache, bool is_empty);
};

struct kv {
    const struct kv_ops *ops;
};

static inline void kv_range(struct kv *kv, struct kv_range *range)
{
    kv->ops->range(kv, range);
}

static inline void kv_txn(struct kv *kv, struct kv_txn *txn)
{
    kv->ops->txn(kv, txn);
}

static inline void kv_compact(struct kv *kv, struct kv_compact *compact)
{
    kv->ops->compact(kv, compact);
}

static inline void kv_lease(struct kv *kv, struct kv_lease *lease)
{
    kv->ops->lease(kv, lease);
}

/* Asks for an early end: `done` follows soon, with ST_CANCELED unless the
 * answer was already there.  A write so cancelled may still take place. */
static inline void kv_cancel(struct kv *kv, struct kv_call *call)
{
    kv->ops->cancel(kv, call);
}

/* Events begin after this returns, never from inside it. */
static inline void kv_watch(struct kv *kv, struct kv_watch *watch)
{
    kv->ops->watch(kv, watch);
}

/* No callback comes after this returns. */
static inline void kv_unwatch(struct kv *kv, struct kv_watch *watch)
{
    kv->ops->unwatch(kv, watch);
}

/* Everything up to this revision that the watch wants has been handed to it:
 * the store's revision when it keeps up.  Not from inside a watch's callbacks.
 */
static inline int64_t kv_watched(struct kv *kv, const struct kv_watch *watch)
{
    return kv->ops->watched(kv, watch);
}

/* What there is, as of the revision that is being told: the key, or, when it
 * ends in '/', the group of all that begin with it.  False: nothing.  *ret has
 * neither key nor value.  Outside on_events of a first watch: as of the
 * applied state. */
static inline bool kv_peek(struct kv *kv, struct bytes key, struct kv_item *ret)
{
    return kv->ops->peek(kv, key, ret);
}

/* The newest revision in the local view that was committed at or before that
 * time (Unix).  ST_COMPACTED: it is no longer there.  ST_UNSUPPORTED: this
 * implementation does not know times (NULL in its table). */
static inline MUST_USE enum status kv_revision_at(struct kv *kv,
                                                  int64_t time_ns, int64_t *ret)
{
    return kv->ops->revision_at == NULL
               ? ST_UNSUPPORTED
               : kv->ops->revision_at(kv, time_ns, ret);
}

/* The commit time (Unix) of a revision in the local view.  0: unknown, or
 * compacted. */
static inline int64_t kv_revision_time(struct kv *kv, int64_t revision)
{
    return kv->ops->revision_time == NULL
               ? 0
               : kv->ops->revision_time(kv, revision);
}

static inline void kv_status(struct kv *kv, struct kv_status *ret)
{
    kv->ops->status(kv, ret);
}

static inline struct kv_forecast kv_forecast(struct kv *kv, struct bytes key)
{
    return kv->ops->forecast != NULL ? kv->ops->forecast(kv, key)
                                     : (struct kv_forecast){.is_known = false};
}

/* Whether kv_cache_until() can ever succeed. */
static inline bool kv_allows_caches(const struct kv *kv)
{
    return kv->ops->cache_until != NULL;
}

/* Until when (CLOCK_MONOTONIC) the cache may keep a fact of the applied state
 * (kv_peek) that only a change overlapping `unless` can make wrong.  0: not
 * now, for example because such a change is in the log; asking makes the member
 * request a read lease.  The cache starts zeroed but for `revoke`, and the
 * first success registers it.  From then on it must count the fact as cached.
 */
static inline int64_t kv_cache_until(struct kv *kv, struct kv_cache *cache,
                                     const struct kv_change *unless)
{
    return kv_allows_caches(kv) ? kv->ops->cache_until(kv, cache, unless) : 0;
}

/* Every revocation that returned false is complete, or its entries expired. */
static inline void kv_cache_revoked(struct kv *kv, struct kv_cache *cache)
{
    kv->ops->cache_revoked(kv, cache);
}

/* Unregisters the cache, which may be used again.  Unless it is empty, changes
 * wait until all that it was allowed has expired, even across a restart. */
static inline void kv_cache_close(struct kv *kv, struct kv_cache *cache,
                                  bool is_empty)
{
    if (kv_allows_caches(kv)) {
        kv->ops->cache_close(kv, cache, is_empty);
    }
}

#endif
