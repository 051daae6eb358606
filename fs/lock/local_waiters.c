#include "fs/lock/local_waiters.h"

/* A record is not made larger than this for the sake of display, so that it
 * stays far from the store's limits. That is about 160 waiters. */
#define RECORD_SIZE_MAX ((size_t)16 << 10)
/* The listed waiters arrive after every revision, so nobody defers to them. */
#define FIRST_ARRIVAL ((uint64_t)INT64_MAX - RECORD_SIZE_MAX)

static bool has_local_holder_only(const struct fs_locked *l)
{
    return l->own.count > 0 && list_is_empty(&l->others);
}

static bool is_listed(const struct fs_lock_request *a)
{
    return a->sleeps && !a->in_txn && a->lock.kind != FS_LOCK_MAPPING;
}

uint64_t fs_local_waiters_digest(const struct fs_locked *l)
{
    uint64_t digest = 0;
    if (!has_local_holder_only(l)) {
        return 0;
    }
    list_each (at, &l->queue) {
        const struct fs_lock_request *a = fs_lock_request_at(at);
        digest += is_listed(a) ? hash_u64(a->order + 1) : 0;
    }
    return digest;
}

void fs_local_waiters_add(const struct fs_locked *l, struct fs_lock_record *to)
{
    if (!has_local_holder_only(l) || to->waits.count > 0) {
        return;
    }
    size_t size = fs_lock_record_size_max(to);
    list_each (at, &l->queue) {
        const struct fs_lock_request *a = fs_lock_request_at(at);
        if (!is_listed(a)) {
            continue;
        }
        size += FS_LOCK_LINE_MAX;
        if (size > RECORD_SIZE_MAX) {
            return;
        }
        struct fs_lock shown = a->lock;
        /* The waiter may leave long before the record is written again. Without
         * an owner, it cannot make another mount see a deadlock meanwhile. */
        shown.owner = 0;
        shown.arrival = FIRST_ARRIVAL + to->waits.count;
        fs_lock_table_add(&to->waits, &shown);
    }
}
