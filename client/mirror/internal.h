/* Declarations shared by the mirror's files and client/cache/. A "group" is
 * a directory: all keys with a common prefix that ends in '/'. */
#ifndef CLIENT_MIRROR_INTERNAL_H
#define CLIENT_MIRROR_INTERNAL_H

#include <stdlib.h>

#include "client/client.h"
#include "client/mirror/mirror.h"
#include "lib/base/arena.h"
#include "lib/base/buf.h"
#include "lib/base/hmap.h"
#include "lib/base/list.h"
#include "lib/base/omap.h"
#include "lib/base/payload.h"

#define NS_PER_MS INT64_C(1000000)

#define MIRROR_VALUES_SIZE_MAX ((size_t)64 << 20) /* cached values */
#define MIRROR_REFRESH_NS      (30000 * NS_PER_MS)

/* --- keys.c: the copy --- */

struct mirror_entry {
    struct omap_node node;
    struct list recent;    /* in mirror_keys.recent, if it has a value */
    struct payload *value; /* NULL: not cached, or empty */
    int64_t value_base;    /* if not 0, `value` is from this older revision */
    struct payload *attrs;
    int64_t create_revision, mod_revision, version, lease;
    int64_t mtime_ns, written_ns, changed_ns;
    bool attrs_older;
    uint64_t size, ino; /* ino is 0 with stock etcd */
    uint32_t sum;
    uint32_t load;          /* the last load that saw this key */
    uint32_t survived_load; /* the last load that found the same file changed */
    uint8_t key[];
};

/* A directory's times. They are estimated from events until they have been
 * fetched from a keelfs member. */
struct mirror_group {
    struct hmap_node node;
    int64_t mtime_ns, written_ns, changed_ns;
    int64_t revision; /* of the last event that may have changed them */
    bool exact;       /* they were fetched after that event */
    uint64_t ino;     /* see number_groups(); 0: use the marker's */
    size_t size;
    uint8_t name[];
};

struct mirror_keys {
    struct omap entries;
    struct hmap groups;
    struct list recent; /* entries with a value, least recently used first */
    size_t recent_size;
    bool keeps_all;   /* values are never evicted */
    bool loads;       /* the first load is in progress */
    int64_t revision; /* of the change that is being made to the copy */
};

static inline bool mirror_is_marker(struct bytes key)
{
    return key.size > 0 && key.data[key.size - 1] == '/';
}

void mirror_keys_init(struct mirror_keys *k);
void mirror_keys_fini(struct mirror_keys *k);
struct mirror_entry *mirror_find(const struct mirror_keys *k, struct bytes key);
/* Whether any key has this prefix. */
bool mirror_has_below(const struct mirror_keys *k, struct bytes beginning);
struct mirror_group *mirror_group_find(const struct mirror_keys *k,
                                       struct bytes name);
/* Marks the times of all directories above the key as estimates. */
void mirror_invalidate_times(struct mirror_keys *k, struct bytes key);
void mirror_invalidate_all_times(struct mirror_keys *k);
/* Stores a version of a key, without its value. Returns the number of groups
 * that this created (kv_event.groups_changed). */
uint32_t mirror_set(struct mirror_keys *k, const struct kv_item *item,
                    int64_t now_ns, bool same_bytes, struct mirror_entry **ret);
uint32_t mirror_remove(struct mirror_keys *k, struct mirror_entry *e,
                       int64_t now_ns);
void mirror_keep_value(struct mirror_keys *k, struct mirror_entry *e,
                       struct bytes value);
/* Caches a value made of the first `shared` bytes of the older value and
 * `rest`. If the checksum is wrong, the entry has no value afterwards. */
void mirror_extend_value(struct mirror_keys *k, struct mirror_entry *e,
                         uint64_t shared, struct bytes rest);
void mirror_drop_value(struct mirror_keys *k, struct mirror_entry *e);
void mirror_set_attrs(struct mirror_entry *e, struct bytes attrs);
/* Whether the entry is this very version. The revision alone does not show
 * that after a restore. */
bool mirror_is_version(const struct mirror_entry *e,
                       const struct kv_item *item);
bool mirror_has_value(const struct mirror_entry *e);
/* The item has no value. */
struct kv_item mirror_item(const struct mirror_entry *e);
bool mirror_peek(const struct mirror_keys *k, struct bytes key,
                 struct kv_item *ret);
/* Runs a range request on the copy. Returns false if a value is not cached;
 * the caller then fetches the whole range. */
bool mirror_query(struct mirror_keys *k, struct arena *a,
                  const struct kv_range_spec *spec,
                  struct kv_range_result *ret);

/* --- plan.c: evaluating a transaction on the copy --- */

/* The state of one key after the transaction. */
struct mirror_change {
    struct bytes key;
    bool exists;
    bool value_kept, lease_kept; /* the transaction leaves it unchanged */
    bool attrs_kept;
    struct bytes value;
    int64_t lease;
    struct bytes attrs;
    struct bytes moved_from, moved_to;
};

struct mirror_level {
    const struct kv_txn_spec *spec;
    bool holds;
    bool is_independent; /* nested among other writes: either branch is
                            acceptable */
};

/* The move of a directory.  Both names end in '/'; empty: there is none. */
struct mirror_move {
    struct bytes from, to;
};

struct mirror_plan {
    struct mirror_move directory;
    struct mirror_change *changes;
    size_t changes_count, changes_capacity;
    struct mirror_level levels[KV_TXN_DEPTH_MAX];
    size_t levels_count;
    struct kv_compare *guards;
    size_t guards_count, guards_capacity;
    bool writes; /* there is something to send */
    struct kv_keys missing;
    int64_t *counts; /* of deletions and moves, in order */
    size_t counts_count, counts_capacity;
    struct kv_txn_spec sent; /* what to send */
};

/* Plans a transaction for stock etcd, allocating from `a`. ST_NOT_FOUND
 * means that the values of ret->missing must be fetched first. Other errors,
 * such as ST_TOO_MANY_OPS, are the transaction's result. */
enum status mirror_plan(struct mirror_keys *k, struct arena *a,
                        const struct kv_txn_spec *spec,
                        struct mirror_plan *ret) MUST_USE;
/* Whether the server took the planned branches. */
bool mirror_plan_was_taken(const struct mirror_plan *p,
                           const struct kv_txn_result *response);
/* Plans a transaction for a keelfs member. The branches are chosen on the
 * copy too, but their operations are sent unchanged. */
enum status mirror_plan_whole(struct mirror_keys *k, struct arena *a,
                              const struct kv_txn_spec *spec,
                              struct mirror_plan *ret) MUST_USE;
bool mirror_plan_was_done(struct mirror_plan *p, struct arena *a,
                          const struct kv_txn_result *response,
                          bool *ret_changed);
const struct mirror_change *mirror_plan_change(const struct mirror_plan *p,
                                               struct bytes key);
/* Builds the transaction's results from the copy. Returns false if the
 * values of *missing must be fetched first. */
bool mirror_plan_results(struct mirror_keys *k, struct arena *a,
                         const struct mirror_plan *p, struct kv_txn_result *ret,
                         struct kv_keys *missing);

/* --- mirror.c: requests --- */

enum mirror_stage {
    REQUEST_NEW,
    REQUEST_SYNCING, /* waits to learn the cluster's revision */
    REQUEST_WAITING, /* waits for the copy to reach a revision */
    REQUEST_FETCHING,
    REQUEST_SENT,   /* waits for the cluster's response */
    REQUEST_WRITTEN /* waits for its events */
};

struct mirror_request {
    struct list link; /* in mirror.requests */
    struct mirror *mirror;
    struct kv_call *call; /* NULL: completed, but its events are still due */
    const void *maker;
    enum mirror_stage stage;
    bool is_txn;
    bool plain; /* mirror.plain when the transaction was planned */
    bool synced;
    bool is_recalled; /* its fetch was cancelled for the last known state */
    bool has_failed;  /* the cluster found a compare of lock records false */
    bool requested_times; /* it has requested directory times */
    bool fetched;         /* it has fetched values before */
    bool holds;    /* it pauses the feed, so that no event outdates its fetch */
    bool done;     /* it changed nothing: only its results are missing */
    int64_t needs; /* the revision that it waits for; while SYNCING, the number
                      of its sync */
    uint64_t epoch; /* mirror.epoch when it last ran or synchronized */
    int64_t deadline_ns;
    struct arena arena;
    struct mirror_plan plan;
    struct buf from, end; /* the range that is being fetched */
    union {
        struct kv_range range;
        struct kv_txn txn;
        struct kv_lease lease;
        struct kv_compact compact;
    } inner;
};

/* The versions that a reload has found, and that the copy lacks. */
struct mirror_difference {
    struct arena arena;
    struct kv_item *items;
    size_t count, capacity;
};

#define MIRROR_UNREACHABLE_MS 5000

/* The interface of a cache (client/cache/). The feed passes its input to the
 * cache, which calls the mirror_apply_...() functions later, in the same
 * order. */
struct mirror_gate {
    void (*on_events)(struct mirror_gate *gate, const struct kv_event *events,
                      size_t count, struct kv_header header);
    void (*on_progress)(struct mirror_gate *gate, int64_t revision);
    void (*on_load)(struct mirror_gate *gate);
    /* Discards the input that is not applied yet. Returns true if that
     * included a load. */
    bool (*drop)(struct mirror_gate *gate);
    /* The outcome of a linearizable read, or a failure of the feed. */
    void (*on_response)(struct mirror_gate *gate, enum status st);
    int64_t unreachable_since_ns; /* as in kv_status */
    bool is_refused;              /* the user is refused: no last known state */
};

struct mirror {
    struct mirror_gate *gate; /* NULL: none */
    struct kv kv;
    struct kv *remote;
    struct mirror_options options;
    struct loop *loop;
    struct loop_hook hook;
    struct loop_timer *timer;
    int64_t timer_ns; /* 0: off */
    bool stopping;
    bool plain;     /* the server lacks lib/proto/extension.h */
    bool is_native; /* client_is_native(), as of the last load */
    /* The server is not native, and the user may not read all keys. The feed
     * then covers only the first range, and no lock records. */
    bool is_narrow;
    /* Lock records are loaded at the first request for them. */
    bool wants_locks, has_locks;

    struct mirror_keys keys;
    int64_t revision; /* applied to the copy and delivered to watchers */
    struct kv_header header;
    /* Counts gaps. Revisions from an earlier epoch may be of a lost history. */
    uint64_t epoch;

    struct list requests; /* all that are in progress */
    struct list finished; /* kv_call.link: calls whose `done` is due */
    struct list watches;  /* kv_watch.link */
    bool is_scheduled;    /* a request may be able to proceed */

    /* The feed; see feed.c. */
    struct kv_watch feed;
    struct kv_range page;
    struct buf page_key;
    bool feeds, loads, is_loaded, was_loaded;
    int64_t denied_until_ns; /* the status reports a denial until then */
    bool is_intact; /* the copy is a whole state at `revision`, though perhaps
                       of a lost history */
    struct client_stamp stamp;
    uint64_t page_epoch;
    int64_t loaded_ns; /* when the last load ended */
    size_t page_range; /* index in options.keys; then the lock records */
    bool skips_keys;   /* this load reads only lock records */
    struct mirror_difference difference;
    int64_t page_limit;
    int64_t load_revision;
    uint32_t load;
    int64_t retry_ns; /* 0: no retry is scheduled */

    int64_t times_ns; /* serializable reads fetch no times before this */

    /* See progress.c. */
    int64_t same_until; /* the copy is also the state at this revision */
    int64_t progress_revision, progress_ns;
    struct kv_range check;
    bool checks;
    uint64_t check_epoch;
    struct loop_timer *refresh_timer;
};

/* The newest revision at which the copy is known to be current. */
static inline int64_t mirror_current_revision(const struct mirror *m)
{
    return m->same_until > m->revision ? m->same_until : m->revision;
}

static inline bool mirror_has_last_known(const struct mirror *m)
{
    return m->gate != NULL && m->was_loaded && !m->gate->is_refused;
}

static inline bool mirror_is_stale(const struct mirror *m)
{
    return mirror_has_last_known(m) && m->gate->unreachable_since_ns != 0;
}

/* Makes the requests run at the end of this loop iteration. */
void mirror_schedule(struct mirror *m);

/* Wakes the requests that wait for the copy's new revision. */
void mirror_revision_advanced(struct mirror *m);
/* This mirror's write that made the revision; NULL if there is none. */
struct mirror_request *mirror_written(struct mirror *m, int64_t revision);
/* Completes a write after its events have been delivered. */
void mirror_finish_write(struct mirror_request *req);
/* After a load, fails the writes whose events will never arrive. */
void mirror_end_lost_writes(struct mirror *m);
/* Starts a verification, because the cluster may have been restored. */
void mirror_on_gap(void *mirror);
void mirror_wake_at(struct mirror *m, int64_t at_ns);
int64_t mirror_wall_ns(void);

/* --- progress.c --- */
/* Checks with the server whether the copy is current up to this revision. */
void mirror_request_progress(struct mirror *m, int64_t revision);
void mirror_on_progress(struct kv_watch *watch, int64_t revision);
void mirror_apply_progress(struct mirror *m, int64_t revision);
/* A timer callback. It advances the revision of an idle feed, which could
 * otherwise be compacted before the feed resumes from it. */
void mirror_progress_refresh(void *mirror);

/* --- difference.c --- */
void mirror_difference_clear(struct mirror_difference *d);
void mirror_difference_add(struct mirror_difference *d,
                           const struct kv_item *item);
/* Applies the difference to the copy, removes the keys that the load has not
 * seen, and notifies the watchers. */
void mirror_difference_apply(struct mirror *m);

/* --- moves.c --- */
/* Sets moved_from, moved_to and along in the events of one revision, where the
 * server has not.  The copy does not have that revision yet.  `own` is the plan
 * of the write that made it; NULL for another client's. */
void mirror_complete_moves(const struct mirror *m,
                           const struct mirror_plan *own,
                           struct kv_event *events, size_t count);

/* --- feed.c --- */
void mirror_notify(struct mirror *m, const struct kv_event *events,
                   size_t count, const void *maker);
/* Applies a put to the copy, and returns its event. `c` is the planned
 * change if this mirror wrote it to stock etcd; otherwise NULL. */
struct kv_event mirror_put(struct mirror *m, const struct kv_item *item,
                           const struct mirror_change *c, int64_t now_ns);
void mirror_apply_events(struct mirror *m, const struct kv_event *events,
                         size_t count, struct kv_header header);
void mirror_apply_load(struct mirror *m);
/* Starts a new mirror whose copy the caller has filled with the state at
 * this revision. */
void mirror_resume_from(struct mirror *m, int64_t revision);
/* Returns kv_range_spec.lock_scope for a request of these keys. */
struct kv_keys mirror_lock_scope(const struct mirror *m, struct kv_keys keys);
/* Loads the lock records, and includes them in the feed from then on. */
void mirror_feed_locks(struct mirror *m);
void mirror_feed_begin(struct mirror *m);
void mirror_feed_stop(struct mirror *m);
void mirror_feed_on_time(struct mirror *m, int64_t now_ns);
/* Stops the watch until the copy has been compared with the cluster. */
void mirror_feed_verify(struct mirror *m);
/* Applies and reports attribute changes on stock etcd, which make no
 * revision. */
void mirror_feed_attrs(struct mirror *m, struct mirror_request *req);

#endif
