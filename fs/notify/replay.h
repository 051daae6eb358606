/* Replay: making inotify report what happened elsewhere.
 *
 * No notification of FUSE produces inotify events; operations on the mounted
 * tree do.  So helpers perform, on our own mount, the operation that matches a
 * change, and the handlers recognise them by their thread and answer without
 * changing anything (fs/notify/answers.c).
 *
 * The loop's thread owns everything here; a helper sees its order (the strings
 * and numbers of struct fs_order) from when it is told to perform it until that
 * is done.
 */
#ifndef FS_NOTIFY_REPLAY_H
#define FS_NOTIFY_REPLAY_H

#include "fs/core/call.h"
#include "fs/core/journal.h"
#include "fs/core/path.h"

#define FS_HELPERS 8          /* they mostly wait for the loop */
#define FS_OPS_MAX (1U << 20) /* beyond, changes are not told */
/* With more inodes than this, a replay has the kernel forget the one it made.
 */
#define FS_REPLAY_INODES_MAX 8192
#define FS_SEARCH_MAX        64 /* queued operations that a lookup examines */
#define FS_SOURCE_NAME                                                         \
    "%new" /* no key's name: where renamed values come from */
/* No key has these names. The first is a directory in the root that only
 * helpers find; it stands in for directories that nobody here watches. The
 * second is created and deleted in a directory whose events were dropped. */
#define FS_AWAY_NAME "%=away"
#define FS_LOST_NAME "%=events-lost"

enum fs_op_type {
    FS_OP_CREATE,
    FS_OP_MODIFY,
    FS_OP_REPLACE, /* a modification, as a rename over the file */
    FS_OP_UNLINK,
    FS_OP_MKDIR,
    FS_OP_RMDIR,
    FS_OP_RENAME,
    FS_OP_EXCHANGE,
    FS_OP_ATTRIB,
    FS_OP_COMMIT, /* of this mount: a MODIFY and nothing else */
    FS_OP_STAT,   /* so that the kernel learns the committed size */
    FS_OP_POLL,   /* so that it learns not to send polls here */
    FS_OP_PRUNE   /* so that it drops a name, unless that is `node`'s */
};

/* A name in a directory, and its turn in that directory's queue. */
struct fs_place {
    struct list turn;   /* in in->ops */
    struct fs_op *op;   /* whose place this is */
    struct fs_node *in; /* held; NULL: there is no such place */
    struct buf name;    /* ended by a NUL */
    /* Private to name_index.c. */
    struct list same_name;
    struct hmap_node by_name;
    bool oldest;
};

/* Where a helper finds a name. */
struct fs_order_name {
    uint64_t directory; /* the kernel's number of it */
    const char *path; /* the directory's, where numbers do not open it; NULL: it
                         has none */
    const char *name;
};

/* What a helper is told. */
struct fs_order {
    enum fs_op_type type;
    struct fs_order_name at, other; /* other: of renames, the new name */
    uint32_t special;               /* what is made: fs_node.special */
    uint32_t raises;                /* enum fs_raises; 0: the usual events */
    bool refresh;     /* the kernel may have attributes that it trusts */
    bool verifies;    /* it may have another inode cached under the names */
    bool evicts;      /* then looks the name up, to be told that it is gone */
    bool retry;       /* a rename that has failed before */
    bool never_opens; /* an unseen exec could fail meanwhile */
    bool writes_old; /* REPLACE: also raises a write's events on the old file */
    bool looks; /* then says in `watched` whether anybody watches the mount */
    size_t look_budget; /* for fs_watchers_exist() */
};

struct fs_op {
    struct list rests; /* in replay->resting */
    uint64_t rested;   /* its number among those */
    bool looks;        /* whoever performs it looks for watchers, too */
    enum fs_op_type type;
    struct fs_place place, other; /* other: the new name of renames */
    bool running;
    bool unlinks; /* FS_OP_STAT: the kernel is to drop the name, not learn it */
    unsigned failures;    /* of a rename, or of an open that met a file lease */
    bool told;            /* the request that tells it was answered */
    bool overtaken[2];    /* while it runs: its name, the other one */
    struct fs_node *node; /* held: what has, or had, the name */
    struct fs_node *other_node; /* what a rename replaces or exchanges */
    uint32_t raises;            /* as in fs_order */
    uint32_t bytes;             /* that it counts in FS_POOL_REPLAYS */
    int64_t revision;
    /* The size of `node` when a worker took the operation. */
    uint64_t start_size;
    int64_t moved_back_ns; /* when a retry gave the directory its old name */
    int64_t deferred_ns;   /* since when programs delay it; 0: they do not */
    uint64_t added;        /* its number among those of replay->added */
    struct list move; /* in replay->moves, if it moves a directory; otherwise
                         backlog.c uses it */
    /* It waits for the directory moves up to this `added`; 0 means none. */
    uint64_t after_move;
    struct fs_order order;
    struct fs_journal_entry journal;
};

/* Its record in the journal is outdated. */
static inline void fs_op_touch(struct fs *fs, struct fs_op *op)
{
    fs_journal_touch(fs, FS_JOURNAL_OP, &op->journal);
}

struct fs_helper {
    struct fs_replay *replay;
    uint32_t thread_id; /* its requests come with this */
    struct fs_op *op;   /* what it is doing; NULL: nothing */
    bool watched;       /* the answer to order.looks */
    size_t look_cost;   /* the files of /proc that were read for it */
    bool met_lease;     /* a file lease kept it from raising CLOSE_WRITE */
    struct buf path, other_path; /* which op->order borrows */
};

struct fs_look;

/* Who the helpers are: threads with system calls (fs/notify/helpers.c), or
 * somebody who plays the kernel for them. */
struct fs_crew {
    /* Begins with h->op->order; fs_replay_done() comes later, not from here. */
    void (*perform)(struct fs_crew *crew, struct fs_helper *h);
    /* Begins to look who holds directories; fs_linger_looked() comes later, not
     * from here.  NULL: that cannot be seen. */
    void (*look)(struct fs_crew *crew, struct fs_look *look);
};

/* Private to fs/notify/pace.c. */
struct fs_pace {
    int64_t used_ns;       /* the rate is used up to then */
    struct fs_timer alarm; /* the first that rests may go */
    uint32_t told;         /* modifications in this period, ... */
    int64_t looked_ns;     /* ... which began then, perhaps with a search */
    size_t look_budget;    /* of the last search, in files of /proc */
    size_t look_cost;      /* the budget that the next one needs */
    bool unwatched;     /* this period relies on a search that saw no watcher */
    uint64_t rested;    /* counts those that had to, ... */
    uint64_t looked_at; /* ... so many before the last look */
    int64_t commits_ns; /* a leaky bucket of this mount's own commits */
    int64_t batch_ns;   /* until then their replays are collected */
};

struct fs_replay {
    bool has_polled;
    struct fs *fs;
    struct list busy;    /* directories with operations, in turn */
    struct list moves;   /* the queued moves of directories, oldest first */
    struct hmap names;   /* of those operations (name_index.h) */
    struct list resting; /* not in any queue yet (fs/notify/pace.h) */
    size_t queued;       /* all of them */
    uint64_t added;      /* so far */
    bool overflowed;
    uint64_t dropped; /* so far */
    uint64_t bytes_max;
    /* For backlog.c. */
    size_t pack_from; /* FS_BACKLOG_MIN outside of tests */
    struct omap packed;
    struct list packed_resting, noted, markers;
    bool yields; /* no operation begins, until `resume` */
    struct fs_timer resume;
    struct fs_node *away;  /* FS_AWAY_NAME; held, or NULL until it is needed */
    struct list execs;     /* calls that wait for a helper to finish */
    struct fs_timer retry; /* for operations that programs delay */
    struct fs_pace pace;
    struct fs_crew *crew;
    struct fs_helper helpers[FS_HELPERS];
};

/* From now on changes are replayed, by a crew that outlives this; it gives each
 * helper its thread_id. */
void fs_replay_begin(struct fs *fs, struct fs_crew *crew);
/* The crew works no more; what it has not done is not done. */
void fs_replay_end(struct fs *fs);
extern const struct fs_node_part fs_notify_part;
/* The replays in a directory, in order, for fs_backlog_op_at(). */
struct list *fs_replay_queue(const struct fs_node *directory);
/* The directory for a link of fs_replay.busy. */
struct fs_node *fs_replay_directory(struct list *busy);
/* Whether a helper is at work. */
bool fs_replay_works(const struct fs *fs);
/* Whether a helper, or a call that changes names, may hold a directory's lock.
 */
bool fs_replay_holds_locks(const struct fs *fs);
/* Whether a replay has yet to move `n` into or within the directory. */
bool fs_replay_will_move(const struct fs_node *in, const struct fs_node *n);
/* Whether a replay has given the directory its old name back since then, and
 * has yet to move it again. */
bool fs_replay_moved_back(const struct fs *fs, const struct fs_node *n,
                          int64_t since_ns);
/* What a queued replay moves away from this name; NULL: none, or the name has
 * too many replays to search. */
struct fs_node *fs_replay_leaving(const struct fs *fs,
                                  const struct fs_target *t);
/* Whether any queued replay moves this inode away from this name. */
bool fs_replay_moves_away(const struct fs *fs, const struct fs_target *t,
                          const struct fs_node *n);
/* Whether a replay may yet drop the file's name in order to create it. */
bool fs_replay_will_name(const struct fs *fs, const struct fs_node *in,
                         const struct fs_node *n);
/* Starts no operation for that long; a pause that has begun is not prolonged.
 */
void fs_replay_yield(struct fs *fs, int64_t for_ns);
/* True: a helper may have c->node open for writing, so that it cannot be
 * executed; `next` is called when some helper has finished. */
bool fs_replay_delays_exec(struct fs_call *c, fs_step *next);
/* A helper has performed its order. */
void fs_replay_done(struct fs *fs, struct fs_helper *h);

/* A new operation on the name of this key, which is a file's or ends in '/';
 * `value`: the key is a directory too, and this is its %value or, for a marker,
 * its file %.  `node` is what
 * has the name; NULL: nothing that is known.  NULL when there is nobody to tell
 * it: no replay, or nobody has looked at the directory or the node. */
struct fs_op *fs_op_new(struct fs *fs, enum fs_op_type type, struct bytes key,
                        bool value, struct fs_node *node);
/* The same for an inode under its present name; NULL also if it has none. */
struct fs_op *fs_op_on(struct fs *fs, enum fs_op_type type, struct fs_node *n);
struct fs_move_end {
    struct bytes key;
    bool value; /* as for fs_op_new() */
};
/* The same for a rename or an exchange; `replaced` is what had the name `to`.
 * NULL when nothing involved can be watched. */
struct fs_op *fs_op_new_move(struct fs *fs, enum fs_op_type type,
                             struct fs_move_end from, struct fs_move_end to,
                             struct fs_node *node, struct fs_node *replaced);
/* Whether the directory is the stand-in FS_AWAY_NAME. */
static inline bool fs_node_is_away(const struct fs_node *n)
{
    return n != NULL && fs_node_is_gone(n) && fs_node_key(n).size == 0;
}
/* Tells the directory's watchers that they have missed events. */
void fs_replay_lost(struct fs *fs, struct fs_node *directory);
void fs_op_free(struct fs *fs, struct fs_op *op); /* NULL is fine */
/* It was performed, or need not be. */
void fs_op_finish(struct fs *fs, struct fs_op *op);
/* Takes the operation; runs it when its turn has come. NULL is fine. */
void fs_replay_add(struct fs *fs, struct fs_op *op);
/* Has a worker look a directory up, so that the kernel knows it by its present
 * name.  Raises no event, and does nothing for a file. */
void fs_replay_relink(struct fs *fs, struct fs_node *n);
/* Has the kernel drop the name of an empty directory, without an event.  It
 * then forgets the inode as soon as no process holds or watches it. */
void fs_replay_unlink(struct fs *fs, struct fs_node *n);
/* Has the kernel drop a name in an alias. Newer kernels raise no DELETE_SELF
 * while they cache a second name of the file. */
void fs_replay_prune(struct fs *fs, const struct fs_target *t);
/* Queues the inode's removal from the stand-in directory, so that only its own
 * watchers get events. fs_replay_dispatch() must follow. */
void fs_replay_remove_away(struct fs *fs, struct fs_node *n);
/* For a remote change that a local rename has overtaken: the operation that
 * reports it under the file's new name.  NULL: none is needed. */
struct fs_op *fs_op_follow(struct fs *fs, const struct fs_op *op);
/* The kernel asks a mount once whether its files can be polled.  A program
 * whose epoll is the first holds that meanwhile, and the loop may be waiting
 * for it (process.c): so a helper is the first.  Real mounts alone, once. */
void fs_replay_first_poll(struct fs *fs);
/* Its turn begins: for fs/notify/pace.c. */
void fs_op_enter(struct fs *fs, struct fs_op *op);
/* Runs what can be run: after an operation was added, or a lock given back. */
void fs_replay_dispatch(struct fs *fs);

/* This mount's own call has changed whether there is this name, just now: what
 * is still to be told of it from before `revision` would tell a wrong end.  Of
 * a rename with another name, that half is told.  True: watchers may take the
 * name for an earlier owner's. */
bool fs_replay_overtake(struct fs *fs, const struct fs_target *t,
                        int64_t revision);
/* Whether a queued replay takes the name from its owner. */
bool fs_replay_displaces(const struct fs *fs, const struct fs_target *t);
/* Makes the kernel and watchers read what has this name anew: a file is
 * reported as modified, and a directory's parent as having lost events. */
void fs_replay_renew(struct fs *fs, const struct fs_target *t);
/* The request that raises its events is being answered. */
void fs_op_tell(struct fs *fs, struct fs_op *op);
/* It runs, and is not to be told any more. */
static inline bool fs_op_is_overtaken(const struct fs_op *op)
{
    return op->overtaken[0] || op->overtaken[1];
}
bool fs_place_is(const struct fs_place *p, const struct fs_node *in,
                 const char *name);

/* A path of the private mount (fs/notify/private_mount.h), valid until
 * fs_helpers_stop(); NULL: there is none. */
const char *fs_helpers_private_root(const struct fs *fs);

/* The helper that a request comes from; NULL: somebody else. */
struct fs_helper *fs_helper_of(struct fs *fs, fuse_req_t req);
struct fs_helper *fs_helper_of_thread(struct fs *fs, uint32_t thread);
/* answers.c: what is done with its requests. */
extern const struct fuse_lowlevel_ops fs_replay_operations;

#endif
