/* The locks that this mount knows of: its own, and what other mounts of the
 * cluster have and wait for.
 *
 * The truth of a file's locks is in the store, one record for each mount that
 * takes part (fs/lock/record.h); whoever takes a lock compares that no other
 * record has changed since it looked.  What is there is known from a watch that
 * is told before anything is answered.  A mount that is alone with a file has
 * it to itself (`all`) and asks the store nothing until somebody else comes.
 */
#ifndef FS_LOCK_STATE_H
#define FS_LOCK_STATE_H

#include "fs/core/call.h"
#include "fs/lock/lock.h"
#include "fs/lock/record.h"

#define FS_LOCK_TTL_S           KV_LOCK_TTL_S
#define FS_LOCK_RENEW_NS        3000000000LL
#define FS_LOCK_DOOM_NS         1500000000LL /* before the lease can end */
#define FS_LOCK_AGAIN_NS        250000000LL /* after what the store has refused */
#define FS_LOCK_PATIENCE_NS     50000000LL /* RELEASE comes after close returns */
#define FS_LOCK_DEFER_NS        1000000000LL /* to who came earlier, elsewhere */
#define FS_LOCK_SHARED_NS       2000000000LL /* nobody's, after others were there */
#define FS_LOCK_IDLE_NS         3000000000LL
#define FS_LOCK_GENERATIONS_MAX 4096 /* of processes; it only ends a cycle */
#define FS_LOCK_BUSY_NS         100000000LL /* after ST_TOO_MANY */

enum fs_lock_wish {
    FS_LOCK_TAKES,
    FS_LOCK_GIVES,
    FS_LOCK_SPLITS, /* an unlock that the store must accept first */
    FS_LOCK_TESTS,
    FS_LOCK_MARKS /* commits a revision under what is held */
};

/* A request, for as long as its call lasts; c->kept. */
struct fs_lock_ask {
    struct fs *fs;
    struct fs_call *call;
    struct fs_handle *handle;
    struct fs_lock lock;
    enum fs_lock_wish wish;
    bool sleeps;               /* until it is granted */
    uint32_t thread;           /* who asks; 0: of another pid namespace */
    uint32_t opener;           /* who opened the file */
    struct fs_lock_user *user; /* whose limits it counts against; or NULL */

    struct fs_locked *file; /* among whose `asks` it is; NULL: not */
    uint64_t number;        /* the file's */
    uint64_t order;         /* of arrival, on this mount */
    bool in_txn;            /* decided with the transaction under way */
    bool recorded;          /* others see that it waits, since ... */
    int64_t revision;       /* ... this revision; 0: that is not known yet */
    bool confirmed;         /* what others have is what there is */
    bool checked;           /* it closes no circle */
    int error;              /* the outcome */
    bool found;             /* of a test: `lock` is in the way */
    int64_t defers_until_ns;
    int64_t patient_ns; /* until then, what may not wait does */
    struct fs_timer patience;

    /* After the grant, the reply waits for replays up to this number. */
    uint64_t replays;
    int64_t replays_until_ns;
    struct fs_timer recheck;

    /* A close, which is handled when the locks are given up; else NULL. */
    fs_close_handler *close;
    bool releases; /* it is a RELEASE */
};

/* Another mount's part in a file. */
struct fs_lock_other {
    struct list link;
    uint64_t session;
    struct fs_lock_record record;
    struct buf name;
    int64_t mod_revision;
    bool is_partial; /* its value is yet to be read, so `all` is assumed */
};

/* A file on which there are locks. */
struct fs_locked {
    struct hmap_node by_number;
    struct list link, changed_link; /* in fs_locks */
    struct fs *fs;
    uint64_t number; /* the file's: st_ino */
    struct buf name; /* its key, when it was locked last */
    int64_t seen;    /* a revision at which it had that key */

    struct fs_lock_table own;  /* what this mount's processes have */
    struct fs_lock_table lost; /* had, until the lease ended */
    struct list others;
    struct list asks; /* calls, in order of arrival */
    size_t turns;     /* that are under way: it may not be freed */
    bool asked_again; /* for one, meanwhile */
    struct {
        uint32_t uid;
        bool is_reader;
    } last; /* the user of the last request, who pays for commits */

    /* This mount's record. */
    int64_t mod_revision, create_revision; /* 0: there is none */
    bool all;                              /* it says so */
    bool dirty;                            /* it is not what it should be */
    bool unwritten; /* `own` is newer, which is allowed as long as `all` */
    bool rests;     /* it is to be written down, or to go */
    int64_t used_ns, shared_until_ns;
    size_t accepted_size; /* of the largest value that the store took */

    /* The transaction that changes it. */
    struct fs_request request; /* a retry is another turn */
    bool writes_all;
    bool voided; /* whatever comes of it */
    bool probes; /* there may be records that this mount is not sent */
    struct kv_compare compares[2];
    struct kv_op change;
    struct buf key, range, range_end, value;
};

struct fs_locks {
    struct fs *fs;
    struct hmap files;
    struct list all;     /* the same */
    struct list changed; /* of them, that the watch has told of */
    size_t waiters_count;
    struct list users;     /* fs/lock/limits.c */
    size_t requests_count; /* of them all */
    size_t killed_count;   /* processes, since their locks could not be kept */
    uint64_t arrivals;
    uint64_t grants, losses; /* so far; the former begins at 1 */
    bool may_have_lost;      /* false: no file has lost locks */
    size_t grants_kept;      /* fs/lock/coherence.c */
    struct list places;      /* oldest first */
    size_t places_count;

    /* fs/lock/cached_names.c */
    uint64_t scanned; /* replays up to this number */
    struct buf awaited;

    /* fs/lock/session.c */
    struct kv_watch watch;
    struct fs_request load, lease;
    struct fs_request fetch; /* of a record that is partial */
    struct buf fetch_key;
    bool watches, loaded;
    struct list awaiting; /* calls that wait for the load */
    int64_t leases_ns;    /* when the lease request was sent */
    uint64_t session;     /* the lease; 0: none */
    int64_t renewed_ns;
    int64_t lasts_ns;
    struct fs_timer renew, tells, circles;
    struct fs_timer dooms; /* when the lease may end, with lost_locks=kill */
};

/* By what the file is known in all mounts; one that was never published has a
 * number of its own. */
static inline uint64_t fs_lock_number(const struct fs_node *n)
{
    return n->locked_as != 0 ? n->locked_as
           : n->number != 0  ? n->number
                             : n->id;
}

/* A remote mount of a prefix is sent only some records (lib/kv/locks.h). */
static inline bool fs_locks_are_scoped(const struct fs *fs)
{
    return fs->options.original != fs->store && !fs->plain &&
           !bytes_equal(buf_bytes(&fs->prefix), bytes_of("/"));
}

static inline struct fs_lock_ask *fs_lock_ask_at(struct list *at)
{
    return container_of(at, struct fs_call, waiting)->kept;
}

static inline struct fs_lock_other *fs_lock_other_at(struct list *at)
{
    return container_of(at, struct fs_lock_other, link);
}

/* fs/lock/cached_names.c */

/* Replies once the kernel's cache hides no earlier change. The lock is held
 * already, so the call succeeds even if that takes too long. */
void fs_lock_reply_granted(struct fs_call *c);

/* fs/lock/coherence.c */

/* A lock on `locked` was granted to that process (a thread of it, as a request
 * names it; 0: of another pid namespace).  Its views, and those of who shares
 * the descriptor, show what is newest from their next use on, also of other
 * files; a file that is being read from its beginning is read on as it is. */
void fs_views_renew(struct fs *fs, struct fs_node *locked, uint32_t process);
/* Before a lock is given up: publishes what its holders have written since it
 * was granted; what cannot be published goes, as others may have the lock next.
 * Then `next` is called, with any failure in c->op.settle.status, unless the
 * call has ended early meanwhile. */
void fs_views_settle(struct fs_call *c, uint32_t process, fs_step *next);

/* fs/lock/deadlock.c */

/* Whether those who are in the way wait, directly or not, for what this one
 * has. */
bool fs_lock_closes_circle(struct fs_locked *l, const struct fs_lock_ask *a);

/* fs/lock/grant.c */

/* The file of that number, made when it was unknown. */
struct fs_locked *fs_locked_of(struct fs *fs, uint64_t number);
struct fs_locked *fs_locked_find(const struct fs *fs, uint64_t number);
void fs_locked_free(struct fs_locked *l);
/* The key that it had when somebody locked it last. */
struct bytes fs_locked_name(const struct fs_locked *l);
/* Adds those of this mount who wait for it, in order. */
void fs_locked_waiters(const struct fs_locked *l, struct fs_lock_table *to);
/* Decides whatever can be decided, or asks the store to; it may free the file.
 * Calls that are decided go on with their ask's `error`. */
void fs_lock_turn(struct fs_locked *l);
/* The store refuses the mount's requests: waiting calls end with that error,
 * and go to `over`. */
void fs_lock_refuse(struct fs_locked *l, int error, struct list *over);
/* An own waiter that closed a circle with others elsewhere is told so; false:
 * there is none. */
bool fs_lock_look_for_circles(struct fs *fs);
void fs_lock_other_free(struct fs_lock_other *o);
void fs_locked_forget_others(struct fs_locked *l);

/* fs/lock/lock.c */
/* The call asks for its lock, which nothing that it gives up is in the way of
 * any more. */
void fs_lock_enqueue(struct fs_call *c);
/* The call wants a revision that is committed while the file's locks are held;
 * fs_lock_token_made() is called with it. */
void fs_lock_enqueue_token(struct fs_call *c);

/* fs/lock/kill.c */
void fs_lock_kill_holders(struct fs *fs);

/* fs/lock/fence.c */
/* Whether the change is made under a lock of this holder. */
bool fs_lock_is_noted(const struct fs_fence *f, uint32_t holder);

/* fs/lock/places.c */
void fs_lock_keep_place(const struct fs_lock_ask *a);
/* The place that the request had before a signal, or else the last one. */
uint64_t fs_lock_place_of(const struct fs_lock_ask *a);
void fs_lock_places_carry(struct fs_carry *c);
void fs_lock_places_free(struct fs_locks *s);

/* fs/lock/token.c */
void fs_lock_token_made(struct fs_call *c, int64_t revision);

/* fs/lock/session.c */

/* Whether locks can be asked for; if not, all files have their turn when they
 * can. */
bool fs_lock_session_is_ready(struct fs *fs);
/* Whether the lease is known to last, by this side's clock. */
bool fs_lock_session_is_sure(const struct fs *fs);
void fs_lock_session_is_lost(struct fs *fs);
/* The file's own locks are not its holders' any more. */
void fs_locked_lose(struct fs_locked *l);

#endif
