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
#include "fs/lock/holders.h"
#include "fs/proc/procfs.h"

/* The most system calls spent on reading a process's descriptors. */
#define DESCRIPTORS_BUDGET 512
/* With more locked files than this, inherited locks are found from the
 * process's descriptors, instead of by checking each file. */
#define FEW_FILES 8

/* One lock under which a change is made; an element of fs_fence.locks. */
struct noted {
    uint64_t file;
    int64_t revision; /* fs_locked_tenure() */
    /* The process that took the lock, and the one that opened the file. */
    uint32_t process, opener;
    /* If the lock's holder had several files locked, this entry stands for all
     * `count` of them: those whose fs_holding.since is at most `until`.
     * Otherwise these fields are 0. */
    uint32_t uid;
    size_t count;
    uint64_t until;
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

/* Fills in s->lineage, and returns its length. */
static size_t read_lineage(struct subject *s)
{
    if (s->lineage.size == 0) {
        uint32_t up = s->process;
        for (size_t i = 0; up != 0 && i < FS_ANCESTORS_MAX; i++) {
            buf_append(&s->lineage,
                       (struct bytes){(const uint8_t *)&up, sizeof up});
            up = up > 1 ? s->fs->system.parent(up) : 0;
        }
    }
    return s->lineage.size / sizeof s->process;
}

static bool descends_from(struct subject *s, uint32_t process)
{
    if (process == 0 || s->process == 0) {
        return false;
    }
    const size_t count = read_lineage(s);
    return fs_groups_have((const void *)s->lineage.data, count, process);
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

/* Whether the process or an ancestor holds a lock in the table. The test that
 * needs no system call comes first. */
static bool is_related(struct subject *s, const struct fs_lock_table *t)
{
    for (size_t i = 0; i < t->count; i++) {
        if (is_holder(s, &t->locks[i])) {
            return true;
        }
    }
    for (size_t i = 0; i < t->count; i++) {
        if (descends_from(s, t->locks[i].process) ||
            descends_from(s, t->locks[i].opener)) {
            return true;
        }
    }
    return false;
}

/* Returns the first lock in the table that a process can inherit, or NULL. */
static struct fs_lock *inheritable(const struct fs_lock_table *t)
{
    for (size_t i = 0; i < t->count; i++) {
        /* A mapping lock belongs to the mount, so no process can inherit it. */
        if (t->locks[i].kind != FS_LOCK_MAPPING) {
            return &t->locks[i];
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

static bool has_lost(struct subject *s)
{
    struct fs_locks *locks = s->fs->locks;
    bool found = false;
    locks->may_have_lost = false;
    list_each (at, &locks->all) {
        const struct fs_lock_table *t =
            &container_of(at, struct fs_locked, link)->lost;
        struct fs_lock *lock = inheritable(t);
        locks->may_have_lost |= t->count > 0;
        found = found || is_related(s, t) ||
                (lock != NULL && has_inherited(s, t, lock));
    }
    return found;
}

bool fs_lock_has_lost(struct fs *fs, const struct fs_asker *who)
{
    if (!fs->locks->may_have_lost) {
        return false;
    }
    struct subject s = subject_of(fs, who);
    const bool found = has_lost(&s);
    subject_fini(&s);
    return found;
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
            all[i].opener == entry->opener && all[i].until == entry->until) {
            return;
        }
    }
    buf_append(&f->locks,
               (struct bytes){(const uint8_t *)entry, sizeof *entry});
}

static void note_holder(struct fs_fence *f, size_t count,
                        const struct fs_holder *h)
{
    const struct fs_holding *last = fs_holding_at(h->holdings.prev);
    struct noted entry = {.file = last->file->number,
                          .revision = fs_locked_tenure(last->file),
                          .process = h->process,
                          .opener = h->opener};
    if (h->count > 1) {
        entry.uid = h->uid;
        entry.count = h->count;
        entry.until = last->since;
    }
    note(f, count, &entry);
}

/* Notes the locks of `id`, which is the process or one of its ancestors.
 * Returns the number of their holders. */
static size_t note_process(struct fs_fence *f, size_t count,
                           const struct subject *s, uint32_t id)
{
    const struct fs_locks *locks = s->fs->locks;
    size_t found = 0;
    for (struct hmap_node *at = hmap_first(&locks->by_process, hash_u64(id));
         at != NULL; at = hmap_next(at)) {
        const struct fs_holder *h =
            container_of(at, struct fs_holder, by_process);
        if (h->process == id &&
            (id != 0 || h->uid == s->uid || h->uid == FS_LOCK_NO_USER)) {
            note_holder(f, count, h);
            found++;
        }
    }
    for (struct hmap_node *at = hmap_first(&locks->by_opener, hash_u64(id));
         at != NULL && id != 0; at = hmap_next(at)) {
        const struct fs_holder *h =
            container_of(at, struct fs_holder, by_opener);
        if (h->opener == id && h->process != id) {
            note_holder(f, count, h);
            found++;
        }
    }
    return found;
}

/* Notes a lock on the file if the process has inherited it. Returns true if the
 * file needs no other check while its locks and the lineage stay the same. */
static bool note_if_inherited(struct fs_fence *f, size_t count,
                              struct subject *s, const struct fs_locked *l)
{
    struct fs_lock *lock = l != NULL ? inheritable(&l->own) : NULL;
    if (lock == NULL || is_related(s, &l->own)) {
        return true;
    }
    if (has_inherited(s, &l->own, lock)) {
        note(f, count,
             &(struct noted){.file = l->number,
                             .revision = fs_locked_tenure(l),
                             .process = lock->process,
                             .opener = lock->opener});
    }
    return lock->stranger == s->process;
}

/* Lists the inode numbers of the files that the process has open, as far as
 * has_inherited() could see them. Returns false if they cannot be listed. */
static bool list_open_files(const struct subject *s, struct buf *ret)
{
    size_t budget = DESCRIPTORS_BUDGET;
    scoped_buf seen = {0};
    struct fs_descriptor any;
    const struct fs_file none = {.number = UINT64_MAX,
                                 .device = s->fs->device,
                                 .waits = s->waits,
                                 .budget = &budget,
                                 .seen = &seen};
    const size_t count = s->fs->system.descriptors(s->process, &none, &any, 1);
    return (count == FS_UNSEEN && seen.size == 0) ||
           fs_sightings_numbers(&seen, ret);
}

static void note_inherited(struct fs_fence *f, size_t count, struct subject *s)
{
    struct fs_locks *locks = s->fs->locks;
    const uint64_t lineage = hash_bytes(buf_bytes(&s->lineage), 0);
    const uint64_t checked =
        locks->stranger == lineage ? locks->stranger_updates : 0;
    struct buf numbers = {0};
    bool is_stranger = true;
    size_t files = 0;
    for (struct list *at = locks->indexed.prev; at != &locks->indexed;
         at = at->prev) {
        const struct fs_locked *l =
            container_of(at, struct fs_locked, index_link);
        if (l->updated <= checked || s->waits == 0 ||
            (files++ == FEW_FILES && list_open_files(s, &numbers))) {
            break;
        }
        is_stranger &= note_if_inherited(f, count, s, l);
    }
    const uint64_t *open = (const void *)numbers.data;
    for (size_t i = 0; i < numbers.size / sizeof *open; i++) {
        const struct fs_node *n = fs_node_numbered(s->fs, open[i]);
        is_stranger &=
            n == NULL ||
            note_if_inherited(f, count, s,
                              fs_locked_find(s->fs, fs_lock_number(n)));
    }
    buf_fini(&numbers);
    if (is_stranger) {
        locks->stranger = lineage;
        locks->stranger_updates = locks->updates;
    }
}

static void note_all(struct fs_fence *f, struct subject *s)
{
    struct fs_locks *locks = s->fs->locks;
    const size_t count = f->locks.size / sizeof(struct noted);
    if (count == 0) {
        f->losses = locks->losses;
    }
    fs_holders_update(locks);
    /* /proc is read only if other processes hold locks. */
    if (note_process(f, count, s, s->process) < locks->by_process.count) {
        const size_t length = read_lineage(s);
        const uint32_t *lineage = (const void *)s->lineage.data;
        for (size_t i = 1; i < length; i++) {
            (void)note_process(f, count, s, lineage[i]);
        }
        if (s->waits != 0) {
            note_inherited(f, count, s);
        }
    }
    f->is_lost = f->is_lost || (locks->may_have_lost && has_lost(s));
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
         &(struct noted){.file = l->number, .revision = fs_locked_tenure(l)});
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

/* Returns one of the entry's files that is still locked, or NULL. With
 * `needs_all`, returns NULL unless all of them are. */
static const struct fs_locked *
still_locked(struct fs *fs, const struct noted *n, bool needs_all)
{
    const struct fs_locked *l = fs_locked_find(fs, n->file);
    if (l != NULL &&
        (l->own.count == 0 || fs_locked_tenure(l) != n->revision)) {
        l = NULL;
    }
    if (n->count == 0 || (l != NULL && !needs_all)) {
        return l;
    }
    fs_holders_update(fs->locks);
    const struct fs_holder *h =
        fs_holder_find(fs->locks, n->process, n->opener, n->uid);
    size_t wanted = needs_all ? n->count : 1;
    if (h != NULL) {
        list_each (at, &h->holdings) {
            if (--wanted == 0 && fs_holding_at(at)->since <= n->until) {
                return fs_holding_at(at)->file;
            }
        }
    }
    return NULL;
}

enum fs_fence_state fs_lock_check(struct fs *fs, struct fs_fence *f)
{
    const struct fs_locks *locks = fs->locks;
    const struct fs_locked *held = NULL;
    /* If this mount has lost any lock since the fence was filled in, assume
     * that a lock which is no longer held was lost rather than released. */
    const bool had_loss = f->losses != locks->losses;
    size_t count;
    const struct noted *all = noted_of(f, &count);
    for (size_t i = 0; i < count; i++) {
        const struct fs_locked *l = still_locked(fs, &all[i], had_loss);
        held = l != NULL ? l : held;
        f->is_lost |= l != NULL ? l->create_revision == f->refused &&
                                      !fs_locked_is_reclaiming(l)
                                : had_loss;
    }
    if (f->is_lost || held == NULL) {
        return f->is_lost ? FS_FENCE_LOST : FS_FENCE_NONE;
    }
    fs_lock_key(held->number, locks->session, &f->key);
    f->revision = held->create_revision;
    return !locks->loaded || fs_locks_are_reclaiming(fs->locks)
               ? FS_FENCE_LOADING
           : fs_lock_session_is_valid(fs) ? FS_FENCE_HELD
                                          : FS_FENCE_OVERDUE;
}
