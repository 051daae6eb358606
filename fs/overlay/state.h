/* What the files of the overlay share. */
#ifndef FS_OVERLAY_STATE_H
#define FS_OVERLAY_STATE_H

#include "fs/core/request.h"
#include "lib/base/arena.h"
#include "lib/base/payload.h"

/* Entries have revisions from here on, which no store reaches. */
#define OVERLAY_REVISION_MIN (INT64_C(1) << 62)
#define OVERLAY_HOLD_NS      2000000000LL
/* Fewer than FS_LISTING_PAGE, so that holds never empty a page. */
#define OVERLAY_HOLDS_MAX 256

/* A key that only this mount has.  It hides the store's key of that name. */
struct overlay_entry {
    struct omap_node node;
    struct buf key, attrs;
    struct payload *value;
    int64_t create_revision, mod_revision, version, mtime_ns;
    int64_t lease; /* attached when the entry becomes a key */
    uint64_t ino;
    uint32_t sum;
};

/* A key of the store that was renamed to an entry.  A file that is created
 * under its name is an entry too, for as long as it is empty. */
struct overlay_hold {
    struct list link;
    struct buf key;
    struct buf author;           /* of the rename; empty after a reload */
    int64_t mod_revision, lease; /* in the store */
    uint64_t backup;             /* the entry's ino */
    int64_t due_ns;
};

enum overlay_effect_type {
    OVERLAY_NOTHING,
    OVERLAY_PUT,
    OVERLAY_DELETE,
    OVERLAY_MOVE,
    OVERLAY_MOVE_PREFIX,
    OVERLAY_HOLD,   /* the store's key `from` becomes the entry `to` */
    OVERLAY_PUBLISH /* the store gets `to`, from the entry `from` if any */
};

/* What an operation does to the entries. */
struct overlay_effect {
    enum overlay_effect_type type;
    const struct kv_op *op;
    struct bytes from, to;
    bool applied;
    int64_t count; /* of entries moved or deleted */
};

/* A transaction split into the store's part and the local part. */
struct overlay_plan {
    struct arena arena;
    struct kv_txn_spec sent; /* one operation for each of the original */
    struct overlay_effect *effects;
    size_t effects_count, effects_capacity;
    bool writes; /* to the store */
    bool large;
};

struct overlay_job;

struct fs_overlay {
    struct kv kv;
    struct fs *fs;

    struct omap entries;
    uint64_t bytes;
    int64_t revision;
    struct list holds;
    size_t holds_count;

    struct kv_watch feed;   /* on the store, ... */
    struct kv_watch *outer; /* ... for the inode table's; NULL: none */

    /* Transactions with effects run one at a time, and other writes wait for
     * them: no other call changes the entries between plan and response. */
    struct list sent, waiting;
    struct overlay_job *active;
    struct overlay_plan *active_plan;
    struct bytes active_author;
    bool is_plan_stale; /* the store's events have removed an entry or hold */

    struct fs_timer due;                  /* of the next hold */
    struct fs_request commit;             /* of a hold, ... */
    struct buf commit_key, commit_author; /* ... this one */
};

/* --- entries.c --- */

struct overlay_entry *overlay_find(const struct fs_overlay *o,
                                   struct bytes key);
/* The first entry whose key is not less; NULL: none. */
struct overlay_entry *overlay_from(const struct fs_overlay *o,
                                   struct bytes key);
struct overlay_entry *overlay_next(const struct overlay_entry *e);
/* The first entry whose key begins with the prefix; NULL: none. */
struct overlay_entry *overlay_below(const struct fs_overlay *o,
                                    struct bytes prefix);
struct overlay_entry *overlay_find_ino(const struct fs_overlay *o,
                                       uint64_t ino);
struct kv_item overlay_item(const struct overlay_entry *e);
/* Whether the limit allows the key to have an entry of that many bytes. */
bool overlay_has_room(const struct fs_overlay *o, struct bytes key,
                      uint64_t size);

struct overlay_entry *overlay_put(struct fs_overlay *o,
                                  const struct kv_put *put);
void overlay_rename(struct fs_overlay *o, struct overlay_entry *e,
                    struct bytes key);
/* NULL is fine. */
void overlay_remove(struct fs_overlay *o, struct overlay_entry *e);
/* Moves entries and holds.  Returns the number of entries. */
int64_t overlay_move_prefix(struct fs_overlay *o, struct bytes from,
                            struct bytes to);

struct overlay_hold *overlay_find_hold(const struct fs_overlay *o,
                                       struct bytes key);
struct overlay_hold *overlay_add_hold(struct fs_overlay *o);
void overlay_remove_hold(struct fs_overlay *o, struct overlay_hold *h);

/* Lays entries and holds over the store's result. */
void overlay_merge(const struct fs_overlay *o, struct arena *a,
                   const struct kv_range_spec *spec,
                   struct kv_range_result *result);
bool overlay_peek(const struct fs_overlay *o, struct bytes key,
                  struct kv_item *ret);

/* --- plan.c --- */

/* ST_NO_SPACE, ST_UNSUPPORTED */
enum status overlay_plan(struct fs_overlay *o, const struct kv_txn_spec *spec,
                         struct overlay_plan *p) MUST_USE;
/* Plans the transaction that brings the store up to date with the hold. */
void overlay_plan_commit(struct fs_overlay *o, const struct overlay_hold *h,
                         struct overlay_plan *p);
/* Applies the effects on the path that the store took, and turns its result
 * into that of `spec`.  False: the transaction has to be planned again. */
bool overlay_finish(struct fs_overlay *o, struct overlay_plan *p,
                    const struct kv_txn_spec *spec,
                    struct kv_txn_result *result) MUST_USE;

/* --- events.c --- */

/* Applies the effect and notifies the inode table.  `read`: of OVERLAY_HOLD,
 * the key with its value. */
void overlay_apply(struct fs_overlay *o, struct arena *a,
                   struct overlay_effect *effect, const struct kv_item *read);
/* The callback of o->feed. */
void overlay_on_events(struct kv_watch *watch, const struct kv_event *events,
                       size_t count, struct kv_header header);

#endif
