/* See joiners.h. */

#include "fs/lock/joiners.h"

#include <errno.h>
#include <fcntl.h>

#include "fs/file/pages.h"

static struct fs_lock *guard_in(const struct fs_lock_table *t)
{
    for (size_t i = 0; i < t->count; i++) {
        if (fs_lock_is_guard(&t->locks[i])) {
            return &t->locks[i];
        }
    }
    return NULL;
}

static bool has_exclusive_guard(const struct fs_lock_table *t)
{
    const struct fs_lock *guard = guard_in(t);
    return guard != NULL && guard->exclusive;
}

/* Whether the lock may announce a user of shared memory. SQLite and LMDB lock a
 * single byte for that, and SQLite does so through read-only descriptors too.
 */
static bool may_join(const struct fs_handle *h, const struct fs_lock *lock)
{
    return h != NULL && !lock->exclusive &&
           (lock->start == lock->end ||
            (h->fs->maps_shared && (h->flags & O_ACCMODE) == O_RDWR));
}

/* --- programs that are about to join (fs-M12) --- */

/* LMDB locks the first byte, and takes any error for another user's lock. So
 * that request counts as refused until it is decided. */
void fs_joiners_note_attempt(struct fs_handle *h, const struct fs_lock *lock,
                             uint32_t thread)
{
    if (lock->exclusive && lock->end == 0 && fs_handle_may_map(h)) {
        h->refusal = FS_REFUSAL_OTHER;
        h->refused_thread = thread;
        fs_handle_touch(h);
    }
}

void fs_joiners_note_result(const struct fs_lock_request *a)
{
    const struct fs_locked *l = fs_locked_find(a->fs, a->number);
    struct fs_handle *h = a->handle;
    if (h->refusal != FS_REFUSAL_NONE || a->error == EAGAIN || a->found) {
        fs_handle_touch(h);
    }
    if (a->action == FS_LOCK_TEST) {
        const bool is_guarded =
            l != NULL && fs_joiners_blocker(l, &l->own) != NULL;
        h->refusal = !a->found    ? FS_REFUSAL_NONE
                     : is_guarded ? FS_REFUSAL_OTHER
                                  : FS_REFUSAL_LOCKED;
        h->refused_thread = a->thread;
    } else if (a->error == 0 || !a->lock.exclusive || a->sleeps) {
        h->refusal = FS_REFUSAL_NONE;
    } else if (a->error == EAGAIN) {
        const bool has_other_cause =
            l != NULL && (fs_mapping_blocker(l, &l->own, &a->lock) != NULL ||
                          fs_killer_is_pending(l));
        h->refusal = has_other_cause ? FS_REFUSAL_OTHER : FS_REFUSAL_LOCKED;
        h->refused_thread = a->thread;
    }
}

/* Whether the request would wait for a guard that lasts as long as its own
 * process holds a lock. */
static bool waits_for_itself(const struct fs_locked *l,
                             const struct fs_lock_request *a)
{
    if (l == NULL || !has_exclusive_guard(&l->own)) {
        return false;
    }
    for (size_t i = 0; i < l->own.count; i++) {
        const struct fs_lock *held = &l->own.locks[i];
        if (!held->exclusive && held->process == a->lock.process) {
            return true;
        }
    }
    return false;
}

int fs_joiners_refuse(const struct fs_locked *l,
                      const struct fs_lock_request *a)
{
    const struct fs_handle *h = a->handle;
    if (a->sleeps && waits_for_itself(l, a)) {
        return EBUSY;
    }
    if (a->action != FS_LOCK_ACQUIRE || !may_join(h, &a->lock) ||
        h->refused_thread != a->thread) {
        return 0;
    }
    if (h->refusal == FS_REFUSAL_OTHER) {
        return a->sleeps ? EBUSY : EAGAIN;
    }
    const bool waits = a->sleeps && h->refusal == FS_REFUSAL_LOCKED &&
                       l != NULL &&
                       fs_mapping_blocker(l, &l->own, &a->lock) != NULL;
    return waits ? EBUSY : 0;
}

void fs_joiners_distrust(const struct fs_locked *l)
{
    list_each (at, &l->fs->handles) {
        struct fs_handle *h = container_of(at, struct fs_handle, link);
        if (h->refusal == FS_REFUSAL_LOCKED &&
            fs_lock_number(h->node) == l->number) {
            h->refusal = FS_REFUSAL_OTHER;
            fs_handle_touch(h);
        }
    }
}

/* --- programs that have joined (fs-M13) --- */

static const struct fs_lock *find_joiner(const struct fs_locked *l)
{
    for (size_t i = 0; i < l->own.count; i++) {
        const struct fs_lock *lock = &l->own.locks[i];
        if (may_join(fs_opened(l->fs, lock->handle), lock)) {
            return lock;
        }
    }
    return NULL;
}

static const struct fs_lock *mapping_elsewhere(const struct fs_locked *l)
{
    list_each (at, &l->others) {
        const struct fs_lock *mapping =
            fs_lock_table_mapping(&fs_lock_other_at(at)->record.held);
        if (mapping != NULL) {
            return mapping;
        }
    }
    return NULL;
}

static const struct fs_lock *guard_elsewhere(const struct fs_locked *l,
                                             bool exclusive)
{
    list_each (at, &l->others) {
        const struct fs_lock *guard =
            guard_in(&fs_lock_other_at(at)->record.held);
        if (guard != NULL && guard->exclusive == exclusive) {
            return guard;
        }
    }
    return NULL;
}

/* A guard that is not exclusive delays requests after the mapping lock has
 * ended, until its mount has seen how. */
const struct fs_lock *fs_joiners_blocker(const struct fs_locked *l,
                                         const struct fs_lock_table *own)
{
    if (fs_lock_table_mapping(own) != NULL) {
        return NULL;
    }
    const struct fs_lock *guard =
        has_exclusive_guard(own) ? guard_in(own) : guard_elsewhere(l, true);
    return guard != NULL ? guard : guard_elsewhere(l, false);
}

static void set_guard(struct fs_locked *l, bool exclusive)
{
    fs_lock_table_set(&l->own, &(struct fs_lock){.kind = FS_LOCK_MAPPING,
                                                 .exclusive = exclusive,
                                                 .uid = FS_LOCK_NO_USER,
                                                 .end = FS_LOCK_END});
    fs_locked_mark_changed(l);
}

static void remove_guard(struct fs_locked *l, const struct fs_lock *guard)
{
    fs_lock_table_clear(&l->own, guard);
    fs_locked_mark_changed(l);
}

/* A tentative mapping lock may belong to a reader, so it counts only if this
 * mount uses the file's pages too, or locks a single byte. */
static bool needs_guard(const struct fs_locked *l,
                        const struct fs_lock *mapping)
{
    const struct fs_lock *lock = mapping != NULL ? find_joiner(l) : NULL;
    if (lock == NULL) {
        return false;
    }
    const struct fs_handle *h = fs_opened(l->fs, lock->handle);
    return mapping->exclusive || lock->start == lock->end ||
           fs_node_is_mapped(h->node);
}

void fs_joiners_update(struct fs_locked *l)
{
    if (!l->fs->locks->loaded) {
        return;
    }
    const struct fs_lock *guard = guard_in(&l->own);
    if (guard == NULL) {
        if (needs_guard(l, mapping_elsewhere(l))) {
            set_guard(l, false);
        }
    } else if (find_joiner(l) == NULL) {
        /* An exclusive guard also tells other mounts of the loss. */
        if (!guard->exclusive || guard_elsewhere(l, false) == NULL) {
            remove_guard(l, guard);
        }
    } else if (!guard->exclusive && mapping_elsewhere(l) == NULL) {
        set_guard(l, true); /* the watch has missed how the mapping ended */
    }
}

void fs_joiners_lose(struct fs_locked *l)
{
    set_guard(l, true);
    fs_joiners_distrust(l);
}

void fs_joiners_note_end(struct fs_locked *l, const struct fs_lock_table *held)
{
    const struct fs_lock *mapping = fs_lock_table_mapping(held);
    if (mapping == NULL) {
        return;
    }
    if (needs_guard(l, mapping)) {
        set_guard(l, true);
    }
    fs_joiners_distrust(l);
}

void fs_joiners_note_change(struct fs_locked *l,
                            const struct fs_lock_table *before,
                            const struct fs_lock_table *after)
{
    if (fs_lock_table_mapping(before) == NULL ||
        fs_lock_table_mapping(after) != NULL) {
        return;
    }
    const struct fs_lock *guard = guard_in(&l->own);
    if (has_exclusive_guard(after)) {
        fs_joiners_note_end(l, before);
    } else if (guard != NULL && !guard->exclusive) {
        remove_guard(l, guard);
    }
}
