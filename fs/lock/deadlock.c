/* Detects deadlocks among fcntl() waiters, on this mount and others. As in the
 * kernel, an owner counts as waiting if one of its threads waits. */

#include <stdlib.h>

#include "fs/lock/state.h"
#include "lib/base/must.h"

struct waiter {
    struct fs_locked *file;
    const struct fs_lock *lock;
    bool reached;
};

/* Collects the fcntl() waiters that arrived before `a`. */
static size_t gather(struct fs *fs, const struct fs_lock_request *a,
                     struct waiter *to)
{
    size_t count = 0;
    list_each (f, &fs->locks->all) {
        struct fs_locked *l = container_of(f, struct fs_locked, link);
        list_each (at, &l->queue) {
            const struct fs_lock_request *w = fs_lock_request_at(at);
            if (w != a && w->sleeps && w->lock.kind == FS_LOCK_RANGE &&
                (!a->recorded || w->order < a->order)) {
                to[count++] = (struct waiter){.file = l, .lock = &w->lock};
            }
        }
        list_each (at, &l->others) {
            const struct fs_lock_table *waits =
                &fs_lock_other_at(at)->record.waits;
            for (size_t i = 0; i < waits->count; i++) {
                const struct fs_lock *w = &waits->locks[i];
                if (w->kind == FS_LOCK_RANGE &&
                    (a->revision == 0 || (int64_t)w->arrival < a->revision)) {
                    to[count++] = (struct waiter){.file = l, .lock = w};
                }
            }
        }
    }
    return count;
}

static size_t waiters_count(const struct fs *fs)
{
    size_t count = fs->locks->waiters_count;
    list_each (f, &fs->locks->all) {
        const struct fs_locked *l = container_of(f, struct fs_locked, link);
        list_each (at, &l->others) {
            count += fs_lock_other_at(at)->record.waits.count;
        }
    }
    return count;
}

/* Marks the waiters in `all` whose owners hold a lock that conflicts with
 * `wanted`. Returns true if the owner of `mine` holds such a lock. */
static bool reaches(const struct fs_locked *l, const struct fs_lock *wanted,
                    const struct fs_lock *mine, struct waiter *all,
                    size_t count)
{
    const struct fs_lock_table *table = &l->own;
    struct list *at = l->others.next;
    for (;;) {
        const struct fs_lock *h = fs_lock_table_conflict(table, wanted, 0);
        while (h != NULL) {
            if (fs_lock_same_owner(h, mine)) {
                return true;
            }
            for (size_t i = 0; i < count; i++) {
                all[i].reached |= fs_lock_same_owner(all[i].lock, h);
            }
            h = fs_lock_table_conflict(table, wanted,
                                       (size_t)(h - table->locks) + 1);
        }
        if (at == &l->others) {
            return false;
        }
        table = &fs_lock_other_at(at)->record.held;
        at = at->next;
    }
}

bool fs_lock_would_deadlock(struct fs_locked *l,
                            const struct fs_lock_request *a)
{
    const size_t most = waiters_count(l->fs);
    if (a->lock.kind != FS_LOCK_RANGE || most == 0) {
        return false;
    }
    struct waiter *all = xcalloc(most, sizeof *all);
    const size_t count = gather(l->fs, a, all);
    bool found = reaches(l, &a->lock, &a->lock, all, count);
    for (bool more = true; more && !found;) {
        more = false;
        for (size_t i = 0; i < count && !found; i++) {
            if (all[i].reached && all[i].file != NULL) {
                found = reaches(all[i].file, all[i].lock, &a->lock, all, count);
                all[i].file = NULL; /* mark the waiter as visited */
                more = true;
            }
        }
    }
    free(all);
    return found;
}
