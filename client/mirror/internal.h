/* What the mirror's files share. */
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

#define MIRROR_VALUES_SIZE_MAX ((size_t)64 << 20) /* that the copy keeps */
#define MIRROR_REFRESH_NS      (30000 * NS_PER_MS)

/* --- keys.c: the copy --- */

struct mirror_entry {
    struct omap_node node;
    struct list recent;    /* while its value is kept */
    struct payload *value; /* NULL: not kept, unless it is empty */
    int64_t value_base;    /* not 0: `value` is that of this older revision */
    struct payload *attrs;
    int64_t create_revision, mod_revision, version, lease;
    int64_t mtime_ns, written_ns, changed_ns;
    bool attrs_older;
    uint64_t size, ino; /* ino: 0 where the store has none */
    uint32_t sum;
    uint32_t load; /* the last one that has seen it */
    uint32_t
        lasts; /* the last one that has found it changed, but not replaced */
    uint8_t key[];
};

/* When the entries of a directory last changed: an estimate from the events,
 * until a keelfs server has been asked. */
struct mirror_group {
    struct hmap_node node;
    int64_t mtime_ns, written_ns, changed_ns;
    int64_t revision; /* of the last event that may have changed them */
    bool exact;       /* the server has been asked since */
    uint64_t ino;     /* see number_groups(); 0: its marker's, or none */
    size_t size;
    uint8_t name[];
};

struct mirror_keys {
    struct omap entries;
    struct hmap groups;
    struct list recent; /* the one used last at the end */
    size_t recent_size;
    bool keeps_all;   /* values, however many */
    bool loads;       /* what comes was there before */
    int64_t revision; /* of the change that is being made to the copy */
};

static inline bool mirror_is_marker(struct bytes key)
{
    return key.size > 0 && key.data[key.size - 1] == '/';
}

void mirror_keys_init(struct mirror_keys *k);
void mirror_keys_fini(struct mirror_keys *k);
struct mirror_entry *mirror_find(const struct mirror_keys *k, struct bytes key);
/* Any key begins with it. */
bool mirror_has_below(const struct mirror_keys *k, struct bytes beginning);
struct mirror_group *mirror_group_find(const struct mirror_keys *k,
                                       struct bytes name);
/* The times of all directories above the key have to be asked for again. */
void mirror_doubt_groups(struct mirror_keys *k, struct bytes key);
void mirror_doubt_all_groups(struct mirror_keys *k);
/* Takes over a version; returns how many groups it made (kv_event). */
uint32_t mirror_set(struct mirror_keys *k, const struct kv_item *item,
                    int64_t now_ns, bool same_bytes, struct mirror_entry **ret);
uint32_t mirror_remove(struct mirror_keys *k, struct mirror_entry *e,
                       int64_t now_ns);
void mirror_keep_value(struct mirror_keys *k, struct mirror_entry *e,
                       struct bytes value);
/* The same with bytes that follow the first `shared` ones of the older value.
 * If the checksum differs, the entry has no value afterwards. */
void mirror_extend_value(struct mirror_keys *k, struct mirror_entry *e,
                         uint64_t shared, struct bytes rest);
void mirror_drop_value(struct mirror_keys *k, struct mirror_entry *e);
void mirror_set_attrs(struct mirror_entry *e, struct bytes attrs);
/* The same version, and not one of another history with its revision. */
bool mirror_is_version(const struct mirror_entry *e,
                       const struct kv_item *item);
bool mirror_has_value(const struct mirror_entry *e);
/* Without value. */
struct kv_item mirror_item(const struct mirror_entry *e);
bool mirror_peek(const struct mirror_keys *k, struct bytes key,
                 struct kv_item *ret);
/* False: a value is not there; all that spec asks for is to be fetched. */
bool mirror_query(struct mirror_keys *k, struct arena *a,
                  const struct kv_range_spec *spec,
                  struct kv_range_result *ret);

/* --- plan.c: a transaction, tried on the copy --- */

/* What becomes of one key. */
struct mirror_change {
    struct bytes key;
    bool there;
    bool value_kept, lease_kept; /* those that the key has */
    bool attrs_kept;
    struct bytes value;
    int64_t lease;
    struct bytes attrs;
    struct bytes moved_from, moved_to;
};

struct mirror_level {
    const struct kv_txn_spec *spec;
    bool holds;
    bool beside; /* others: whichever way it takes is right */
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

/* ST_OK; ST_NOT_FOUND: the values of p->missing are to be fetched;
 * ST_UNSUPPORTED, ST_TOO_MANY_OPS.  Everything is a's. */
enum status mirror_plan(struct mirror_keys *k, struct arena *a,
                        const struct kv_txn_spec *spec,
                        struct mirror_plan *ret) MUST_USE;
/* The answer took the way that was planned. */
bool mirror_plan_was_taken(const struct mirror_plan *p,
                           const struct kv_txn_result *answer);
/* For a store that knows moves and attribute records: the same way, with the
 * operations as they are. */
enum status mirror_plan_whole(struct mirror_keys *k, struct arena *a,
                              const struct kv_txn_spec *spec,
                              struct mirror_plan *ret) MUST_USE;
bool mirror_plan_was_done(struct mirror_plan *p, struct arena *a,
                          const struct kv_txn_result *answer,
                          bool *ret_changed);
const struct mirror_change *mirror_plan_change(const struct mirror_plan *p,
                                               struct bytes key);
/* The results, from what there is now.  False: as mirror_query(); *missing. */
bool mirror_plan_results(struct mirror_keys *k, struct arena *a,
                         const struct mirror_plan *p, struct kv_txn_result *ret,
                         struct kv_keys *missing);

/* --- mirror.c: what is asked --- */

enum mirror_stage {
    ASK_NEW,
    ASK_SYNCING, /* for the cluster's revision */
    ASK_WAITING, /* for the copy to have a revision */
    ASK_FETCHING,
    ASK_SENT,   /* to the cluster */
    ASK_WRITTEN /* its events are to come */
};

struct mirror_ask {
    struct list link; /* in mirror.asks */
    struct mirror *mirror;
    struct kv_call *call; /* NULL: answered, but its events are awaited */
    const void *maker;
    enum mirror_stage stage;
    bool is_txn;
    bool plain; /* as the store was when the transaction was planned */
    bool synced;
    bool is_recalled; /* its fetch was cancelled for the last known state */
    bool has_failed;  /* the cluster found a compare of lock records false */
    bool asked_times; /* of the directory that it is about */
    bool fetched;     /* it has asked for values before */
    bool holds;       /* events back, so that its fetch cannot be overtaken */
    bool done;        /* it changed nothing: only its results are missing */
    int64_t needs;    /* revision */
    uint64_t epoch;   /* of the mirror, when the cluster was last asked */
    int64_t deadline_ns;
    struct arena arena;
    struct mirror_plan plan;
    struct buf from, end; /* of what is fetched */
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

/* A cache (client/cache/).  The feed hands it what arrives, and it calls the
 * mirror_apply_...() functions later, in the same order. */
struct mirror_gate {
    void (*on_events)(struct mirror_gate *gate, const struct kv_event *events,
                      size_t count, struct kv_header header);
    void (*on_progress)(struct mirror_gate *gate, int64_t revision);
    void (*on_load)(struct mirror_gate *gate);
    /* Forgets what is not applied yet.  True: that was a load. */
    bool (*drop)(struct mirror_gate *gate);
    /* The outcome of a linearizable read, or a failure of the feed. */
    void (*on_response)(struct mirror_gate *gate, enum status st);
    int64_t unreachable_since_ns; /* as in kv_status */
    bool is_refused;              /* there is no last known state meanwhile */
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
    bool plain;     /* the store knows nothing of lib/proto/extension.h */
    bool is_native; /* client_is_native(), as of the last load */
    /* Not native, and the user may not read all keys: the feed has only the
     * first range, and no lock records. */
    bool is_narrow;
    /* Lock records are loaded when they are first asked for. */
    bool wants_locks, has_locks;

    struct mirror_keys keys;
    int64_t revision; /* everything up to here is in the copy, and told */
    struct kv_header header;
    /* Counts gaps. Revisions from an earlier epoch may be of a lost history. */
    uint64_t epoch;

    struct list asks;    /* all that are under way */
    struct list over;    /* kv_call.link: to be told so */
    struct list watches; /* kv_watch.link */
    bool looks;          /* some of asks can go on */

    /* The feed; see feed.c. */
    struct kv_watch feed;
    struct kv_range page;
    struct buf page_key;
    bool feeds, loads, is_loaded, was_loaded;
    int64_t denied_until_ns; /* the status reports a denial until then */
    bool is_intact; /* the copy is the state at `revision`, in some history */
    struct client_stamp stamp;
    uint64_t page_epoch;
    int64_t loaded_ns; /* when the last load ended */
    size_t page_range; /* of options.keys; after those, the lock records */
    bool skips_keys;   /* this load is of the lock records alone */
    struct mirror_difference difference;
    int64_t page_limit;
    int64_t load_revision;
    uint32_t load;
    int64_t again_ns; /* 0: nothing is to be tried again */

    int64_t times_ns; /* serializable reads fetch no times before this */

    /* See progress.c. */
    int64_t same_until; /* the copy is also the state at this revision */
    int64_t asked_revision, asked_ns;
    struct kv_range check;
    bool checks;
    uint64_t check_epoch;
    struct loop_timer *refresh_timer;
};

/* The newest revision whose state the copy is known to be. */
static inline int64_t mirror_has(const struct mirror *m)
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

/* Requests are looked at at the end of the turn. */
void mirror_look(struct mirror *m);

/* The copy has moved on: who waits for that. */
void mirror_moved_on(struct mirror *m);
/* The write that made the revision; NULL: none of ours. */
struct mirror_ask *mirror_written(struct mirror *m, int64_t revision);
/* Its events have been told. */
void mirror_write_is_over(struct mirror_ask *a);
/* A load is complete. Ends the writes whose events will never come. */
void mirror_end_lost_writes(struct mirror *m);
/* The cluster may have another history now. */
void mirror_on_gap(void *mirror);
void mirror_wake_at(struct mirror *m, int64_t at_ns);
int64_t mirror_wall_ns(void);

/* --- progress.c --- */
/* Somebody waits for the copy to have that revision. */
void mirror_progress_ask(struct mirror *m, int64_t revision);
void mirror_progress_came(struct kv_watch *watch, int64_t revision);
void mirror_apply_progress(struct mirror *m, int64_t revision);
/* A timer: the feed must not resume from a revision that is long compacted. */
void mirror_progress_refresh(void *mirror);

/* --- difference.c --- */
void mirror_difference_clear(struct mirror_difference *d);
void mirror_difference_add(struct mirror_difference *d,
                           const struct kv_item *item);
/* Also removes the keys that the load has not seen, and tells the watchers. */
void mirror_difference_apply(struct mirror *m);

/* --- moves.c --- */
/* Sets moved_from, moved_to and along in the events of one revision, where the
 * server has not.  The copy does not have that revision yet.  `own` is the plan
 * of the write that made it; NULL for another client's. */
void mirror_complete_moves(const struct mirror *m,
                           const struct mirror_plan *own,
                           struct kv_event *events, size_t count);

/* --- feed.c --- */
void mirror_tell(struct mirror *m, const struct kv_event *events, size_t count,
                 const void *maker);
/* `c`: what this mirror's own call did to the key; NULL: somebody else, who
 * leaves the attributes alone. */
struct kv_event mirror_put(struct mirror *m, const struct kv_item *item,
                           const struct mirror_change *c, int64_t now_ns);
void mirror_apply_events(struct mirror *m, const struct kv_event *events,
                         size_t count, struct kv_header header);
void mirror_apply_load(struct mirror *m);
/* The copy of a new mirror has been filled with the state at that revision. */
void mirror_resume_from(struct mirror *m, int64_t revision);
/* For kv_range_spec.lock_scope of a request for these keys. */
struct kv_keys mirror_lock_scope(const struct mirror *m, struct kv_keys keys);
/* Loads the lock records, and feeds them from then on. */
void mirror_feed_locks(struct mirror *m);
void mirror_feed_begin(struct mirror *m);
void mirror_feed_stop(struct mirror *m);
void mirror_feed_on_time(struct mirror *m, int64_t now_ns);
/* Stops the watch until the copy has been compared with the cluster. */
void mirror_feed_verify(struct mirror *m);
/* Tells of changes that no revision stands for. */
void mirror_feed_attrs(struct mirror *m, struct mirror_ask *a);

#endif
