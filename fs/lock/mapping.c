/* The mapping lock: only one page cache in the cluster may hold pages of a file
 * that a program can write to (fs-L9).
 *
 * A mount takes the lock before it answers a page read through an O_RDWR
 * handle. That read may as well be for sendfile or a read-only mapping, so the
 * lock is tentative. When another mount waits, the holder drops its pages. If
 * none was dirty, it releases the lock, and its next page read must wait in
 * turn. The first write-back makes the lock exclusive: the mount then keeps it
 * until the file's last O_RDWR handle is freed.
 *
 * The lock also blocks flock and fcntl locks on other mounts, whose holders
 * could not see the dirty pages. Programs such as SQLite lock a file before
 * they map it, and so get an error instead of SIGBUS. */

#include <fcntl.h>

#include "fs/file/handle_index.h"
#include "fs/file/pages.h"
#include "fs/lock/joiners.h"

/* After taking a file's mapping lock, a mount keeps it for at least this long
 * even if other mounts wait, so that the program that mapped the file makes
 * progress. */
#define KEEP_NS 20000000LL
/* The longest time that page reads are delayed while the file's cached pages
 * are being dropped. The limit avoids a deadlock: the kernel locks a page while
 * it reads it, so the drop may be waiting for those reads. */
#define YIELD_NS 200000000LL

static struct fs_lock lock_of(const struct fs_pages *p)
{
    return (struct fs_lock){.kind = FS_LOCK_MAPPING,
                            .uid = FS_LOCK_NO_USER,
                            .owner = p->id,
                            .end = FS_LOCK_END};
}

/* Returns the file's locks if they include the mapping lock, or else NULL. */
static struct fs_locked *locked_by(const struct fs_pages *p)
{
    struct fs_locked *l = fs_locked_find(p->fs, fs_lock_number(p->node));
    const struct fs_lock lock = lock_of(p);
    return l != NULL && fs_lock_table_gives_up(&l->own, &lock, true) ? l : NULL;
}

/* A file that has no key needs no lock, because other mounts cannot open it. */
static bool needs_lock(const struct fs_pages *p)
{
    return p->node->state == FS_NODE_STORED;
}

/* --- finding requests that a mapping lock blocks --- */

static bool blocks(const struct fs_lock *held, const struct fs_lock *wanted)
{
    return held->kind == FS_LOCK_MAPPING && !fs_lock_is_guard(held) &&
           (wanted->kind == FS_LOCK_MAPPING ? !fs_lock_same_owner(held, wanted)
                                            : held->mount != wanted->mount);
}

static const struct fs_lock *blocker_in(const struct fs_lock_table *t,
                                        const struct fs_lock *wanted)
{
    for (size_t i = 0; i < t->count; i++) {
        if (blocks(&t->locks[i], wanted)) {
            return &t->locks[i];
        }
    }
    return NULL;
}

const struct fs_lock *fs_mapping_blocker(const struct fs_locked *l,
                                         const struct fs_lock_table *own,
                                         const struct fs_lock *wanted)
{
    const struct fs_lock *found =
        wanted->kind == FS_LOCK_MAPPING ? blocker_in(own, wanted) : NULL;
    list_each (at, &l->others) {
        if (found == NULL) {
            found = blocker_in(&fs_lock_other_at(at)->record.held, wanted);
        }
    }
    return found != NULL ? found : fs_joiners_blocker(l, own);
}

/* Whether a lock request is waiting for the mapping lock `held`. Another
 * mount's request is ignored if a different lock of this mount blocks it
 * anyway. */
static bool is_wanted(const struct fs_locked *l, const struct fs_lock *held)
{
    list_each (at, &l->queue) {
        if (blocks(held, &fs_lock_request_at(at)->lock)) {
            return true;
        }
    }
    list_each (at, &l->others) {
        const struct fs_lock_table *waits = &fs_lock_other_at(at)->record.waits;
        for (size_t i = 0; i < waits->count; i++) {
            if (fs_lock_table_conflict(&l->own, &waits->locks[i], 0) == NULL) {
                return true;
            }
        }
    }
    return false;
}

/* --- releasing the mapping lock --- */

/* Ends any attempt to release the file's mapping lock to a waiter, and resumes
 * the page reads that were delayed during that attempt. */
static void on_yield_timer(struct fs *fs, struct fs_timer *timer)
{
    struct fs_pages *p = container_of(timer, struct fs_pages, yield_timer);
    if (p->yield != FS_YIELD_NONE) {
        p->yield = FS_YIELD_NONE;
        p->keeps_until_ns = fs->now_ns + KEEP_NS;
    }
    fs_mapping_review(p);
    fs_call_wake(&p->readers);
}

static void set_yield_timer(struct fs_pages *p, int64_t at_ns)
{
    p->yield_timer.fire = on_yield_timer;
    fs_timer_set(p->fs, &p->yield_timer, at_ns);
}

static void begin_yield(struct fs_pages *p)
{
    if (p->fs->now_ns < p->keeps_until_ns) {
        set_yield_timer(p, p->keeps_until_ns);
    } else {
        p->yield = FS_YIELD_WANTED;
        fs_pages_discard(p);
    }
}

/* Updates one mapping lock, and returns false if it must be released now. The
 * lock becomes exclusive once the kernel has written a page back. Until then, a
 * waiting lock request makes the mount drop the file's cached pages, so that
 * the lock can be released. */
static bool update(struct fs_locked *l, struct fs_lock *lock)
{
    struct fs_pages *p = fs_pages_find(l->fs, lock->owner);
    if (p == NULL || p->use == FS_PAGES_READ_ONLY || !needs_lock(p)) {
        return false;
    }
    if (p->use == FS_PAGES_WRITTEN && !lock->exclusive) {
        lock->exclusive = true;
        fs_locked_mark_changed(l);
    }
    if (!lock->exclusive && p->yield == FS_YIELD_NONE && is_wanted(l, lock)) {
        begin_yield(p);
    }
    return lock->exclusive || p->yield != FS_YIELD_DROPPED;
}

void fs_mapping_update(struct fs_locked *l)
{
    bool is_lost = false;
    for (size_t i = l->own.count; i > 0; i--) {
        struct fs_lock *lock = &l->own.locks[i - 1];
        if (lock->kind == FS_LOCK_MAPPING && !fs_lock_is_guard(lock) &&
            !update(l, lock)) {
            const struct fs_pages *p = fs_pages_find(l->fs, lock->owner);
            is_lost |= p != NULL && p->had_loss && p->use == FS_PAGES_READ_ONLY;
            fs_lock_table_clear(&l->own, lock);
            fs_locked_mark_changed(l);
        }
    }
    if (is_lost) {
        fs_joiners_lose(l);
    }
    fs_joiners_update(l);
}

void fs_mapping_review(struct fs_pages *p)
{
    struct fs_locked *l = p->fs->stopping ? NULL : locked_by(p);
    if (l != NULL) {
        fs_mapping_update(l);
        fs_lock_schedule(l);
    }
    if (p->yield == FS_YIELD_DROPPED || p->yield == FS_YIELD_FAILED) {
        set_yield_timer(p, p->fs->now_ns);
    }
}

void fs_mapping_lose(struct fs *fs, const struct fs_lock *lock)
{
    struct fs_pages *p = fs_pages_find(fs, lock->owner);
    if (p != NULL) {
        p->had_loss = true;
        fs_baseline_clear(p);
        fs_pages_discard(p);
    }
}

bool fs_mapping_has_former_holder(const struct fs_node *n)
{
    const struct fs_pages *p = fs_pages_in(n);
    if (p == NULL || !p->had_loss || !p->fs->maps_shared) {
        return false;
    }
    for (const struct fs_index_entry *e = fs_index_first(n, FS_BY_MODE, O_RDWR);
         e != NULL; e = fs_index_next(e)) {
        const struct fs_handle *h = e->handle;
        const struct fs_asker opener = {.uid = h->opener.uid,
                                        .thread = h->users[0]};
        if (fs_lock_is_lost(h) || fs_lock_has_lost(p->fs, &opener)) {
            return true;
        }
    }
    return false;
}

/* --- taking the lock --- */

bool fs_mapping_waits(struct fs_call *c, struct fs_pages *p, fs_step *next)
{
    if (p->use == FS_PAGES_READ_ONLY) {
        fs_pages_set_use(p, FS_PAGES_WRITABLE);
    }
    if (needs_lock(p) && locked_by(p) == NULL) {
        const struct fs_lock lock = lock_of(p);
        fs_call_set_continuation(c, next);
        fs_lock_enqueue_mapping(c, &lock);
        return true;
    }
    if (c->kind != FS_CALL_READS || p->yield != FS_YIELD_DROPPING ||
        p->use == FS_PAGES_WRITTEN) {
        return false;
    }
    if (list_is_empty(&p->readers)) {
        set_yield_timer(p, c->fs->now_ns + YIELD_NS);
    }
    fs_call_wait(c, &p->readers, next);
    return true;
}

void fs_mapping_granted(struct fs_call *c, const struct fs_lock *lock)
{
    struct fs_pages *p = fs_pages_of(c->fs, c->handle->node, lock->owner);
    p->yield = FS_YIELD_NONE;
    p->keeps_until_ns = c->fs->now_ns + KEEP_NS;
    fs_call_continue(c);
}

void fs_mapping_fence(const struct fs_pages *p, struct fs_writing *w)
{
    const struct fs_locked *l = locked_by(p);
    if (l != NULL) {
        fs_lock_note_file(&w->publication.fence, l);
    }
}
