/* Determines which locks a process runs under (fs/core/fence.h).
 *
 * A lock's holders are the process that took it and the one that opened the
 * file. A process runs under the lock if it is a holder or descends from one,
 * or if it has inherited a descriptor of the locked file: an orphaned process
 * has no other link to its ancestors. That applies to every kind of lock,
 * because FUSE does not distinguish OFD locks from other fcntl() locks.
 * Processes outside our pid namespace cannot be distinguished, so each runs
 * under the locks of all such processes of the same user. */

#include <stdlib.h>

#include "fs/file/handle.h"
#include "fs/lock/state.h"

/* The most system calls spent on reading a process's descriptors. */
#define DESCRIPTORS_BUDGET 512

/* One lock under which a change is made; an element of fs_fence.locks. */
struct noted {
    uint64_t file;
    int64_t revision; /* create revision of the lock record */
    /* The process that took the lock, and the one that opened the file. */
    uint32_t process, opener;
};

/* A process that is being checked, with cached results from /proc. */
struct subject {
    struct fs *fs;
    uint32_t uid, process;
    /* The thread of this process that waits for a FUSE reply, or 0. */
    uint32_t waits;
    struct buf lineage; /* the process and its ancestors; read lazily */
    /* Caches the process's descriptors between searches (fs_file.seen). */
    struct buf sightings;
};

static void subject_fini(struct subject *s)
{
    buf_fini(&s->lineage);
    buf_fini(&s->sightings);
}

static bool descends_from(struct subject *s, uint32_t process)
{
    if (process == 0 || s->process == 0) {
        return false;
    }
    if (s->lineage.size == 0) {
        uint32_t up = s->process;
        for (size_t i = 0; up != 0 && i < FS_ANCESTORS_MAX; i++) {
            buf_append(&s->lineage,
                       (struct bytes){(const uint8_t *)&up, sizeof up});
            up = up > 1 ? s->fs->system.parent(up) : 0;
        }
    }
    return fs_groups_have((const void *)s->lineage.data,
                          s->lineage.size / sizeof process, process);
}

static const struct fs_handle *handle_of(const struct fs *fs,
                                         const struct fs_lock *lock)
{
    const struct fs_node *n = fs_node_numbered(fs, lock->inode);
    if (n != NULL) {
        list_each (at, &n->handles) {
            const struct fs_handle *h =
                container_of(at, struct fs_handle, node_link);
            if (h->number == lock->handle) {
                return h;
            }
        }
    }
    return NULL;
}

/* Whether the process has the locked file open, although neither it nor an
 * ancestor opened it. `lock` is any lock in the table `t`; the result applies
 * to all of them. */
static bool has_inherited(struct subject *s, const struct fs_lock_table *t,
                          struct fs_lock *lock)
{
    struct fs *fs = s->fs;
    const struct fs_handle *h = s->waits == 0 || lock->stranger == s->process
                                    ? NULL
                                    : handle_of(fs, lock);
    if (h == NULL) {
        return false;
    }
    /* Find when the oldest handle that has a lock was opened. */
    int64_t opened_ns = h->opened_ns;
    list_each (at, &h->node->handles) {
        const struct fs_handle *other =
            container_of(at, struct fs_handle, node_link);
        if (other->users_count > 0 && descends_from(s, other->users[0])) {
            return false;
        }
        if (other->opened_ns < opened_ns &&
            fs_lock_table_has_handle(t, other->number)) {
            opened_ns = other->opened_ns;
        }
    }
    size_t budget = DESCRIPTORS_BUDGET;
    struct fs_descriptor any;
    const struct fs_file file = {.number = h->node->id,
                                 .device = fs->device,
                                 .waits = s->waits,
                                 .budget = &budget,
                                 .seen = &s->sightings};
    const size_t count =
        s->sightings.size == 0 && fs->system.is_older != NULL &&
                fs->system.is_older(s->process, fs->now_ns - opened_ns)
            ? 0
            : fs->system.descriptors(s->process, &file, &any, 1);
    if (count == FS_UNSEEN) {
        /* The process's descriptors cannot be read. Clearing `waits` keeps
         * later calls from trying again for other locked files. */
        s->waits = 0;
    }
    lock->stranger = count == 1 ? lock->stranger : s->process;
    return count == 1;
}

static bool is_holder(const struct subject *s, const struct fs_lock *lock)
{
    if (s->process == 0) {
        return lock->process == 0 && lock->kind != FS_LOCK_MAPPING &&
               (lock->uid == s->uid || lock->uid == FS_LOCK_NO_USER);
    }
    return lock->process == s->process || lock->opener == s->process;
}

/* Returns a lock in the table that the process or an ancestor holds, or whose
 * descriptor the process has inherited, or NULL. The tests that need no system
 * call come first. */
static const struct fs_lock *lock_over(struct subject *s,
                                       const struct fs_lock_table *t)
{
    for (size_t i = 0; i < t->count; i++) {
        if (is_holder(s, &t->locks[i])) {
            return &t->locks[i];
        }
    }
    for (size_t i = 0; i < t->count; i++) {
        if (descends_from(s, t->locks[i].process) ||
            descends_from(s, t->locks[i].opener)) {
            return &t->locks[i];
        }
    }
    for (size_t i = 0; i < t->count; i++) {
        /* A mapping lock belongs to the mount, so no process can inherit it. */
        if (t->locks[i].kind != FS_LOCK_MAPPING) {
            return has_inherited(s, t, &t->locks[i]) ? &t->locks[i] : NULL;
        }
    }
    return NULL;
}

static struct subject subject_of(struct fs *fs, const struct fs_asker *who)
{
    return (struct subject){.fs = fs,
                            .uid = who->uid,
                            .process = fs_group_of(fs, who->thread),
                            .waits = who->req != NULL ? who->thread : 0};
}

bool fs_lock_has_lost(struct fs *fs, const struct fs_asker *who)
{
    struct fs_locks *locks = fs->locks;
    if (!locks->may_have_lost) {
        return false;
    }
    struct subject s = subject_of(fs, who);
    bool has_lost = false;
    locks->may_have_lost = false;
    list_each (at, &locks->all) {
        const struct fs_locked *l = container_of(at, struct fs_locked, link);
        locks->may_have_lost |= l->lost.count > 0;
        has_lost = has_lost || lock_over(&s, &l->lost) != NULL;
    }
    subject_fini(&s);
    return has_lost;
}

static struct noted *noted_of(const struct fs_fence *f, size_t *ret_count)
{
    *ret_count = f->locks.size / sizeof(struct noted);
    return (void *)f->locks.data;
}

/* Appends the entry to f->locks, unless an equal one is among the first `count`
 * entries. */
static void note(struct fs_fence *f, size_t count, const struct noted *entry)
{
    const struct noted *all = (const void *)f->locks.data;
    for (size_t i = 0; i < count; i++) {
        if (all[i].revision == entry->revision &&
            all[i].process == entry->process &&
            all[i].opener == entry->opener) {
            return;
        }
    }
    buf_append(&f->locks,
               (struct bytes){(const uint8_t *)entry, sizeof *entry});
}

static void note_all(struct fs_fence *f, struct subject *s)
{
    const struct fs_locks *locks = s->fs->locks;
    const size_t count = f->locks.size / sizeof(struct noted);
    if (count == 0) {
        f->losses = locks->losses;
    }
    list_each (at, &locks->all) {
        const struct fs_locked *l = container_of(at, struct fs_locked, link);
        const struct fs_lock *lock = lock_over(s, &l->own);
        f->is_lost = f->is_lost || lock_over(s, &l->lost) != NULL;
        if (lock != NULL) {
            note(f, count,
                 &(struct noted){.file = l->number,
                                 .revision = l->create_revision,
                                 .process = lock->process,
                                 .opener = lock->opener});
        }
    }
    subject_fini(s);
}

void fs_lock_note(struct fs *fs, struct fs_fence *f, const struct fs_asker *who)
{
    if (list_is_empty(&fs->locks->all) ||
        (f->grants != 0 && f->thread == who->thread)) {
        return;
    }
    struct subject s = subject_of(fs, who);
    f->thread = who->thread;
    f->process = s.process;
    f->grants = fs->locks->grants;
    note_all(f, &s);
}

void fs_lock_note_writers(struct fs_writing *w)
{
    struct fs_fence *f = &w->publication.fence;
    list_each (at, &w->views) {
        const struct fs_handle *h = container_of(at, struct fs_handle, shown);
        for (size_t i = 0; h->shows == FS_SHOWS_EDITED && i < h->users_count;
             i++) {
            if (h->users[i] != f->process ||
                f->grants != w->fs->locks->grants) {
                note_all(f, &(struct subject){.fs = w->fs,
                                              .uid = w->uid,
                                              .process = h->users[i]});
            }
        }
    }
}

void fs_lock_note_file(struct fs_fence *f, const struct fs_locked *l)
{
    const size_t count = f->locks.size / sizeof(struct noted);
    if (count == 0) {
        f->losses = l->fs->locks->losses;
    }
    note(f, count,
         &(struct noted){.file = l->number, .revision = l->create_revision});
}

bool fs_lock_is_noted(const struct fs_fence *f, uint32_t holder)
{
    size_t count;
    const struct noted *all = noted_of(f, &count);
    for (size_t i = 0; i < count; i++) {
        if (all[i].process == holder || all[i].opener == holder) {
            return true;
        }
    }
    return false;
}

enum fs_fence_state fs_lock_check(struct fs *fs, struct fs_fence *f)
{
    const struct fs_locks *locks = fs->locks;
    const struct noted *held = NULL;
    size_t count;
    const struct noted *all = noted_of(f, &count);
    for (size_t i = 0; i < count; i++) {
        const struct fs_locked *l = fs_locked_find(fs, all[i].file);
        if (l != NULL && l->own.count > 0 &&
            l->create_revision == all[i].revision) {
            held = &all[i];
            f->is_lost |= held->revision == f->refused;
            /* The lock is no longer held. If this mount has lost any lock since
             * this one was added to the fence, assume that it was lost rather
             * than released. */
        } else {
            f->is_lost |= f->losses != locks->losses;
        }
    }
    if (f->is_lost || held == NULL) {
        return f->is_lost ? FS_FENCE_LOST : FS_FENCE_NONE;
    }
    fs_lock_key(held->file, locks->session, &f->key);
    f->revision = held->revision;
    return !locks->loaded                 ? FS_FENCE_LOADING
           : fs_lock_session_is_valid(fs) ? FS_FENCE_HELD
                                          : FS_FENCE_OVERDUE;
}
