/* Splits, merges and replaces locked ranges. */

#include "fs/lock/table.h"

#include <stdlib.h>
#include <string.h>

#include "fs/core/serialize.h"
#include "lib/base/must.h"

const char *fs_lock_kind_name(enum fs_lock_kind kind)
{
    return kind == FS_LOCK_WHOLE   ? "flock"
           : kind == FS_LOCK_RANGE ? "fcntl"
                                   : "mmap";
}

void fs_lock_table_fini(struct fs_lock_table *t)
{
    free(t->locks);
    *t = (struct fs_lock_table){.count = 0};
}

void fs_lock_table_add(struct fs_lock_table *t, const struct fs_lock *lock)
{
    must(lock->start <= lock->end);
    if (t->count == t->capacity) {
        t->capacity = t->capacity == 0 ? 4 : t->capacity * 2;
        t->locks = xrealloc(t->locks, t->capacity * sizeof *t->locks);
    }
    t->locks[t->count++] = *lock;
}

const struct fs_lock *fs_lock_table_mapping(const struct fs_lock_table *t)
{
    for (size_t i = 0; i < t->count; i++) {
        if (t->locks[i].kind == FS_LOCK_MAPPING &&
            !fs_lock_is_guard(&t->locks[i])) {
            return &t->locks[i];
        }
    }
    return NULL;
}

static bool overlap(const struct fs_lock *a, const struct fs_lock *b)
{
    return a->start <= b->end && b->start <= a->end;
}

bool fs_lock_conflicts(const struct fs_lock *a, const struct fs_lock *b)
{
    return a->kind == b->kind && a->kind != FS_LOCK_MAPPING &&
           !fs_lock_same_owner(a, b) && (a->exclusive || b->exclusive) &&
           overlap(a, b);
}

const struct fs_lock *fs_lock_table_conflict(const struct fs_lock_table *t,
                                             const struct fs_lock *wanted,
                                             size_t from)
{
    for (size_t i = from; i < t->count; i++) {
        if (fs_lock_conflicts(&t->locks[i], wanted)) {
            return &t->locks[i];
        }
    }
    return NULL;
}

/* Removes the range of `lock` from its owner's locks. With `holds`, inserts
 * `lock` there. */
static void replace(struct fs_lock_table *t, struct fs_lock lock, bool holds)
{
    struct fs_lock_table old = *t;
    *t = (struct fs_lock_table){.count = 0};
    /* Extend `lock` over the owner's adjacent or overlapping locks of the same
     * mode. */
    for (size_t i = 0; i < old.count; i++) {
        const struct fs_lock *l = &old.locks[i];
        if (holds && fs_lock_same_owner(l, &lock) &&
            l->exclusive == lock.exclusive && l->start <= lock.end + 1 &&
            lock.start <= l->end + 1) {
            lock.start = l->start < lock.start ? l->start : lock.start;
            lock.end = l->end > lock.end ? l->end : lock.end;
        }
    }
    bool among = false; /* the previous lock had the same owner */
    for (size_t i = 0; i < old.count; i++) {
        struct fs_lock l = old.locks[i];
        const bool mine = fs_lock_same_owner(&l, &lock);
        if (holds && ((among && !mine) || (mine && l.start > lock.end))) {
            fs_lock_table_add(t, &lock);
            holds = false;
        }
        among = mine;
        if (!mine || !overlap(&l, &lock)) {
            fs_lock_table_add(t, &l);
            continue;
        }
        if (l.start < lock.start) {
            struct fs_lock before = l;
            before.end = lock.start - 1;
            fs_lock_table_add(t, &before);
        }
        if (l.end > lock.end) {
            if (holds) {
                fs_lock_table_add(t, &lock);
                holds = false;
            }
            l.start = lock.end + 1;
            fs_lock_table_add(t, &l);
        }
    }
    if (holds) {
        fs_lock_table_add(t, &lock);
    }
    free(old.locks);
}

void fs_lock_table_set(struct fs_lock_table *t, const struct fs_lock *lock)
{
    must(fs_lock_table_conflict(t, lock, 0) == NULL);
    replace(t, *lock, true);
}

void fs_lock_table_clear(struct fs_lock_table *t, const struct fs_lock *range)
{
    replace(t, *range, false);
}

ptrdiff_t fs_lock_table_growth(const struct fs_lock_table *t,
                               const struct fs_lock *range, bool is_set)
{
    ptrdiff_t growth = is_set;
    for (size_t i = 0; i < t->count; i++) {
        const struct fs_lock *l = &t->locks[i];
        if (!fs_lock_same_owner(l, range)) {
            continue;
        }
        if (is_set && l->exclusive == range->exclusive) {
            growth -= l->start <= range->end + 1 && range->start <= l->end + 1;
        } else if (overlap(l, range)) {
            growth += (l->start < range->start) + (l->end > range->end) - 1;
        }
    }
    return growth;
}

bool fs_lock_table_gives_up(const struct fs_lock_table *t,
                            const struct fs_lock *range, bool unlocks)
{
    for (size_t i = 0; i < t->count; i++) {
        const struct fs_lock *l = &t->locks[i];
        if (fs_lock_same_owner(l, range) && overlap(l, range) &&
            (unlocks || (l->exclusive && !range->exclusive))) {
            return true;
        }
    }
    return false;
}

void fs_lock_table_disown(struct fs_lock_table *t, uint64_t handle)
{
    for (size_t i = 0; i < t->count; i++) {
        if (t->locks[i].handle == handle) {
            t->locks[i].owner += handle; /* the kernel's IDs are scrambled */
        }
    }
}

void fs_lock_table_drop_handle(struct fs_lock_table *t, uint64_t handle)
{
    size_t kept = 0;
    for (size_t i = 0; i < t->count; i++) {
        if (t->locks[i].handle != handle) {
            t->locks[kept++] = t->locks[i];
        }
    }
    t->count = kept;
}

bool fs_lock_table_has(const struct fs_lock_table *t,
                       const struct fs_lock *wanted)
{
    for (size_t i = 0; i < t->count; i++) {
        const struct fs_lock *l = &t->locks[i];
        if (fs_lock_same_owner(l, wanted) &&
            l->exclusive == wanted->exclusive && l->start <= wanted->start &&
            l->end >= wanted->end) {
            return true;
        }
    }
    return false;
}

bool fs_lock_table_has_handle(const struct fs_lock_table *t, uint64_t handle)
{
    for (size_t i = 0; i < t->count; i++) {
        if (t->locks[i].handle == handle) {
            return true;
        }
    }
    return false;
}

void fs_carry_locks(struct fs_carry *c, struct fs_lock_table *t)
{
    const size_t count = fs_carry_count(c, t->count);
    for (size_t i = 0; i < count; i++) {
        struct fs_lock l =
            c->loads ? (struct fs_lock){.uid = FS_LOCK_NO_USER} : t->locks[i];
        CARRY(c, l.kind);
        CARRY(c, l.exclusive);
        CARRY(c, l.pid);
        CARRY(c, l.opener);
        CARRY(c, l.mount);
        CARRY(c, l.owner);
        CARRY(c, l.handle);
        CARRY(c, l.start);
        CARRY(c, l.end);
        CARRY(c, l.arrival);
        CARRY(c, l.token);
        if (c->loads) {
            l.process = fs_group_of(c->fs, l.pid);
            l.end = l.end < l.start ? l.start : l.end;
            fs_lock_table_add(t, &l);
        }
    }
}
