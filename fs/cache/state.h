/* Internal state and functions of fs/cache. */
#ifndef FS_CACHE_STATE_H
#define FS_CACHE_STATE_H

#include "fs/cache/cache.h"
#include "fs/cache/inode_private.h"
#include "fs/cache/threads.h"

/* Two ticks of the kernel's clock: the kernel rounds a timeout up to a whole
 * tick, and its clock may lag by another. */
#define FS_CACHE_TICKS_NS 20000000LL

/* A pin: an O_PATH descriptor that keeps a name in the kernel's cache, and the
 * lease on that name. A pin is freed only when its own timer fires or a thread
 * finishes a job on it. */
struct fs_pin {
    struct fs_cache *cache;
    struct fs_node *node;  /* a counted reference */
    struct fs_pin *parent; /* NULL for the mount's root */
    uint32_t children;
    uint32_t witnesses; /* number of descendants with `is_witness` set */
    struct omap_node by_key;
    struct buf key, name; /* the name ends in a NUL */
    struct list link;     /* in cache->pins */
    /* The entry in the queue of names to open or, if `dropping` is set, in a
     * queue of pins to revoke and close. */
    struct list queued;
    struct list contended; /* in cache->contention.pins */
    struct fs_timer timer;
    /* A worker is opening the name. */
    bool pinning;
    /* The O_PATH descriptor in the threads' own descriptor table, or -1. */
    int fd;

    /* The lease. The kernel keeps the name at least until `valid_ns` and at
     * most until `end_ns`, which is 0 if there is no lease. */
    int64_t valid_ns, end_ns;
    int64_t term_ns;  /* the timeout that the kernel was given */
    int64_t limit_ns; /* latest end of the lease that the store allows */
    bool granting;    /* the kernel may not have recorded the timeout yet */
    /* While the lease was being granted, the reply to a program's LOOKUP reset
     * the kernel's cache timeout for the name. */
    bool overtaken;
    /* The pin is a leased file, which proves that the directories above it
     * exist. */
    bool is_witness;

    int64_t idle_ns; /* when to drop the pin if it has no lease or children */
    bool dropping;   /* its lease is to be revoked, its descriptor closed */
    bool urgent;     /* a change in the store waits for the drop */
    /* A change waits for this lease, so it is counted in cache->blocking. */
    bool blocks;
    bool revoke_failed;

    /* The file's value as of `value_revision`, or NULL (values.c). */
    struct payload *value;
    int64_t value_revision;
};

/* Private to contention.c. */
struct fs_contention {
    struct list pins; /* pins whose lease must be granted again */
    /* The IDs of the threads whose requests are delayed until `pins` is
     * empty. */
    uint32_t threads[64];
    size_t threads_count;
    struct list held;
    struct fs_timer timer;
    int64_t backoff_ns;
};

#define FS_ATTR_LEASE_NS 20000000LL

/* The inodes whose attributes the kernel may cache briefly (attr_leases.c).
 * When the array is full, a new lease replaces the oldest one. */
struct fs_attr_leases {
    fuse_ino_t inodes[32];
    size_t granted; /* the number of grants since all leases were revoked */
    struct fs_timer timer;
};

struct fs_cache {
    struct fs *fs;
    struct kv_cache kv;
    struct fs_cache_threads threads;
    struct {
        struct fs_pin *pin; /* NULL: the thread is idle */
        bool looked_up;     /* the job's LOOKUP was answered */
    } jobs[FS_CACHE_THREADS];

    struct list pins;
    size_t pins_count, pins_max;
    struct omap by_key; /* the pins whose inodes still have their names */
    /* Three queues of pins that wait for a thread. Pins in `wanted` are to be
     * opened. Pins in `urgent` and `unused` are to be revoked and closed, and
     * `urgent` is served first. */
    struct list wanted, urgent, unused;

    struct fs_contention contention;
    struct fs_attr_leases attr_leases;
    size_t values_bytes; /* the total size of the pins' values */

    size_t blocking;       /* number of leases that a change waits for */
    bool owes;             /* the store waits for kv_cache_revoked() */
    struct fs_timer grace; /* ends a change's wait for pins to close */
    int64_t grace_ns;
    struct list openers; /* calls that wait in fs_cache_waits() */

    int64_t term_ns; /* duration of the most recent lease */
    /* The filesystem was unmounted in this mount namespace. No more names are
     * opened, because their descriptors would keep the FUSE session alive. */
    bool unmounted;
    bool draining;
    uint64_t leases, grants, revocations, timeouts;
};

/* Reads CLOCK_MONOTONIC. fs->now_ns is not used, because it is out of date
 * after the process was paused. */
int64_t fs_cache_now_ns(void);

/* --- pins.c --- */

void fs_pins_init(struct fs_cache *cache);
void fs_pins_fini(struct fs_cache *cache);
/* Makes worker threads open the inode's name and its ancestors with O_PATH, so
 * that the kernel caches those names under leases. */
void fs_pin_want(struct fs_cache *cache, struct fs_node *n);
/* Starts the lease: records that the reply to the worker's LOOKUP lets the
 * kernel cache the name for `term_ns`. */
void fs_pin_grant(struct fs_pin *p, int64_t term_ns, int64_t limit_ns);
/* Invalidates a file's attributes in the kernel, including those in replies
 * that are still in flight. */
void fs_pin_invalidate_attr(const struct fs_pin *p);
/* Revokes the lease and closes the pin, asynchronously. Returns false if
 * nothing is left to wait for. */
bool fs_pin_drop(struct fs_pin *p);
/* Like fs_pin_drop(), on behalf of a change in the store. If it returns true,
 * the change waits until kv_cache_revoked() is called. */
bool fs_pin_revoke(struct fs_pin *p);
void fs_pin_job_done(struct fs_cache *cache, size_t who);

static inline bool fs_pin_is_named(const struct fs_pin *p)
{
    return p->node->cache->pin == p;
}

/* Whether the pin, which may be NULL, has a lease that is neither being granted
 * nor being revoked. */
static inline bool fs_pin_is_leased(const struct fs_pin *p)
{
    return p != NULL && p->end_ns != 0 && !p->granting && !p->dropping;
}

/* --- values.c --- */

void fs_pin_drop_value(struct fs_pin *p);

/* --- contention.c --- */

void fs_contention_init(struct fs_cache *cache);
void fs_contention_fini(struct fs_cache *cache);
/* Starts to delay the thread's requests. Called when the thread has looked up a
 * name whose lease should still be running. */
void fs_contention_note(struct fs_pin *p, uint32_t thread);
void fs_contention_end(struct fs_pin *p);
/* Handles the delayed FUSE requests, unless the grant of a lease still has to
 * be retried. */
void fs_contention_release(struct fs_cache *cache);

/* --- attr_leases.c --- */

/* Revokes all attribute leases before it returns. */
void fs_attr_leases_revoke(struct fs_cache *cache);

/* --- policy.c --- */

/* Whether the file's attributes may be leased for FS_ATTR_LEASE_NS. */
bool fs_cache_may_lease_attr(struct fs_cache *cache, const struct fs_node *n);

/* Returns for how long from now the kernel may cache the name, or 0 if it may
 * not cache it. */
int64_t fs_cache_term_ns(struct fs_cache *cache, const struct fs_node *parent,
                         const char *name, const struct fs_node *n,
                         int64_t *ret_limit_ns);

#endif
