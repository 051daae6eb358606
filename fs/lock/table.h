/* The locks on one file: which are held, and what that forbids.
 *
 * Pure: no request, store or clock.  The rules are the kernel's, to the order
 * in which conflicts are named (tests/fs/lock/lock_table_test.c holds both side
 * by side): flock(2) and fcntl(2) locks do not see each other, an owner never
 * conflicts with itself, what it locks replaces what it had there, and its
 * touching locks of one kind become one.
 */
#ifndef FS_LOCK_TABLE_H
#define FS_LOCK_TABLE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define FS_LOCK_END    ((uint64_t)INT64_MAX) /* of a file: its last offset */
#define FS_LOCK_NOBODY UINT32_MAX

enum fs_lock_kind {
    FS_LOCK_WHOLE, /* flock(2) */
    FS_LOCK_RANGE  /* fcntl(2): a process's, or a description's */
};

struct fs_lock {
    enum fs_lock_kind kind;
    bool exclusive;
    bool is_reader;      /* its user may not write the file */
    uint32_t uid;        /* of that user; FS_LOCK_NOBODY after a reload */
    uint32_t process;    /* the thread group of `pid`; 0: elsewhere */
    uint32_t pid;        /* who asked for it ... */
    uint32_t opener;     /* ... and who opened the file; 0: elsewhere */
    uint64_t mount;      /* whose owner it is; 0: this one's */
    uint64_t owner;      /* as the kernel names it */
    uint64_t handle;     /* through which it was asked for */
    uint64_t inode;      /* of that handle */
    uint32_t stranger;   /* the last process found not to share the handle */
    uint64_t start, end; /* the first and the last byte */
    uint64_t arrival;    /* of who waits: a revision; 0: not known */
    uint64_t token;      /* a revision committed under it; 0: none yet */
};

/* Zeroed is empty. */
struct fs_lock_table {
    struct fs_lock *locks; /* an owner's stand together, by their start */
    size_t count, capacity;
};

void fs_lock_table_fini(struct fs_lock_table *t);

static inline bool fs_lock_same_owner(const struct fs_lock *a,
                                      const struct fs_lock *b)
{
    return a->kind == b->kind && a->owner == b->owner && a->mount == b->mount;
}

/* Whether the one forbids the other. */
bool fs_lock_conflicts(const struct fs_lock *a, const struct fs_lock *b);
/* The first lock that forbids this one, at or after the place `from`; NULL:
 * none. */
const struct fs_lock *fs_lock_table_conflict(const struct fs_lock_table *t,
                                             const struct fs_lock *wanted,
                                             size_t from);
/* Adds it as it is, whatever is there. */
void fs_lock_table_add(struct fs_lock_table *t, const struct fs_lock *lock);
/* Whether the owner has just that, or more. */
bool fs_lock_table_has(const struct fs_lock_table *t,
                       const struct fs_lock *wanted);
bool fs_lock_table_has_handle(const struct fs_lock_table *t, uint64_t handle);
/* The owner has it, in the place of what it had there; nothing conflicts. */
void fs_lock_table_set(struct fs_lock_table *t, const struct fs_lock *lock);
/* The owner has nothing in that range. */
void fs_lock_table_clear(struct fs_lock_table *t, const struct fs_lock *range);
/* By how many locks the table grows if the range is set, or else cleared. */
ptrdiff_t fs_lock_table_growth(const struct fs_lock_table *t,
                               const struct fs_lock *range, bool is_set);
/* Whether the owner has something in that range that it would lose by unlocking
 * it; or, by taking this lock, whose hold on others is weaker. */
bool fs_lock_table_gives_up(const struct fs_lock_table *t,
                            const struct fs_lock *range, bool unlocks);
/* All that was taken through the handle. */
void fs_lock_table_drop_handle(struct fs_lock_table *t, uint64_t handle);

struct fs_carry;
void fs_carry_locks(struct fs_carry *c, struct fs_lock_table *t);

#endif
