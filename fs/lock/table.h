/* The table of locks on one file, and their conflicts. This module does no I/O
 * and reads no clock.
 *
 * The rules are the kernel's, including the order in which conflicts are
 * reported (tests/fs/lock/lock_table_test.c compares the two). flock(2) and
 * fcntl(2) locks are independent, and an owner never conflicts with itself. A
 * new lock replaces the owner's locks in its range, and the owner's adjacent
 * locks of the same mode are merged. */
#ifndef FS_LOCK_TABLE_H
#define FS_LOCK_TABLE_H

#include <stddef.h>
#include <stdint.h>

#define FS_LOCK_END     ((uint64_t)INT64_MAX) /* a file's last offset */
#define FS_LOCK_NO_USER UINT32_MAX

enum fs_lock_kind {
    FS_LOCK_WHOLE, /* flock(2) */
    FS_LOCK_RANGE, /* fcntl(2), including OFD locks */
    /* The lock for writable mappings of the file; mapping.c decides its
     * conflicts. */
    FS_LOCK_MAPPING
};

/* Returns the kind's name in lock records and in .keelfs/locks. */
const char *fs_lock_kind_name(enum fs_lock_kind kind);

struct fs_lock {
    enum fs_lock_kind kind;
    bool exclusive;
    bool is_reader; /* its user may not write the file */
    uint32_t uid;   /* the requesting user; FS_LOCK_NO_USER after a reload */
    /* The process that thread `pid` belongs to; 0 for another mount's lock. */
    uint32_t process;
    uint32_t pid; /* the thread that requested it */
    /* The process that opened the file; 0 for another mount's lock. */
    uint32_t opener;
    uint64_t mount;      /* the owner's lock session; 0 for this mount */
    uint64_t owner;      /* the kernel's lock owner ID */
    uint64_t handle;     /* the file handle of the request */
    uint64_t inode;      /* the ID of the locked inode */
    uint32_t stranger;   /* the last process found not to share the handle */
    uint64_t start, end; /* the first and the last byte */
    uint64_t arrival;    /* the revision that recorded its wait; 0 if unknown */
    uint64_t token;      /* the fencing token (token.c), or 0 */
};

/* A zeroed struct is an empty table. */
struct fs_lock_table {
    struct fs_lock *locks; /* grouped by owner, then sorted by start */
    size_t count, capacity;
};

void fs_lock_table_fini(struct fs_lock_table *t);

static inline bool fs_lock_same_owner(const struct fs_lock *a,
                                      const struct fs_lock *b)
{
    return a->kind == b->kind && a->owner == b->owner && a->mount == b->mount;
}

/* A guard is a mapping lock that belongs to no page cache (joiners.h). */
static inline bool fs_lock_is_guard(const struct fs_lock *lock)
{
    return lock->kind == FS_LOCK_MAPPING && lock->owner == 0;
}

/* A mutex is an exclusive lock of a whole file. It may guard anything, so its
 * holder may never get the EIO that reports its loss. Databases lock ranges. */
static inline bool fs_lock_is_mutex(const struct fs_lock *lock)
{
    const bool is_whole = lock->kind == FS_LOCK_WHOLE ||
                          (lock->kind == FS_LOCK_RANGE && lock->start == 0 &&
                           lock->end == FS_LOCK_END);
    return lock->exclusive && is_whole;
}

/* Returns a mapping lock that is not a guard, or NULL. */
const struct fs_lock *fs_lock_table_mapping(const struct fs_lock_table *t);

bool fs_lock_conflicts(const struct fs_lock *a, const struct fs_lock *b);
/* Returns the first lock at or after index `from` that conflicts with `wanted`,
 * or NULL. */
const struct fs_lock *fs_lock_table_conflict(const struct fs_lock_table *t,
                                             const struct fs_lock *wanted,
                                             size_t from);
/* Appends the lock without merging or checking for conflicts. */
void fs_lock_table_add(struct fs_lock_table *t, const struct fs_lock *lock);
/* Whether the owner of `wanted` already has a lock of the same mode that covers
 * its range. */
bool fs_lock_table_has(const struct fs_lock_table *t,
                       const struct fs_lock *wanted);
bool fs_lock_table_has_handle(const struct fs_lock_table *t, uint64_t handle);
/* Sets the lock, replacing its owner's locks in that range. It must not
 * conflict. */
void fs_lock_table_set(struct fs_lock_table *t, const struct fs_lock *lock);
/* Removes the locks of the owner of `range` from that range. */
void fs_lock_table_clear(struct fs_lock_table *t, const struct fs_lock *range);
/* Returns by how many locks the table grows if the range is set (is_set) or
 * cleared. */
ptrdiff_t fs_lock_table_growth(const struct fs_lock_table *t,
                               const struct fs_lock *range, bool is_set);
/* Whether a request for `range` would release or weaken a lock that the same
 * owner holds. An unlock (`unlocks`) does so if it overlaps any such lock. A
 * lock request does so if it downgrades a write lock to a read lock. */
bool fs_lock_table_gives_up(const struct fs_lock_table *t,
                            const struct fs_lock *range, bool unlocks);
/* Gives the locks of a closed handle other owner IDs. The ID of a flock(2) or
 * OFD lock is derived from an address, which the kernel reuses for the next
 * open file. */
void fs_lock_table_disown(struct fs_lock_table *t, uint64_t handle);
/* Removes all locks that were taken through the handle. */
void fs_lock_table_drop_handle(struct fs_lock_table *t, uint64_t handle);

struct fs_carry;
void fs_carry_locks(struct fs_carry *c, struct fs_lock_table *t);

#endif
