/* The effect of locks on open files (fs-L1): a new holder sees what the
 * previous holder wrote, and a holder's writes are published before its lock is
 * released.
 *
 * Often a short-lived child requests the lock (`flock 9` in a script), and the
 * processes that share the descriptor keep it. The holders are therefore
 * recorded at the grant: the requesting process, and those of its ancestors
 * that use the locked file. Their descendants count as holders too. */

#include <stdlib.h>

#include "fs/core/quorum.h"
#include "fs/core/serialize.h"
#include "fs/file/handle.h"
#include "fs/file/handle_index.h"
#include "fs/file/overdue.h"
#include "fs/file/pages.h"
#include "fs/file/process_index.h"
#include "fs/lock/state.h"

/* Each time this many struct fs_grant entries have been added, the entries
 * whose locks are no longer held are freed. */
#define IDLE_GRANTS_MAX 1024

struct fs_grant {
    struct list link;
    /* The ID of the process that requested the lock. */
    uint32_t process;
    uint32_t holders[FS_USERS_MAX]; /* holders[0] is `process` */
    size_t holders_count;
    uint64_t locked; /* the locked inode's ID; 0 after the unlock */
    /* The value of the counter fs->uses when the lock was granted. Writes with
     * a higher value were made under the lock. */
    uint64_t sequence;
    /* A temporary mark of forget_idle(): the lock is still held. */
    bool holds;
};

static struct fs_grant *find(const struct fs *fs, uint32_t process)
{
    list_each (at, &fs->grants) {
        struct fs_grant *g = container_of(at, struct fs_grant, link);
        if (g->process == process) {
            return g;
        }
    }
    return NULL;
}

static void forget(struct fs *fs, struct fs_grant *g)
{
    list_remove(&g->link);
    fs->locks->grants_count--;
    free(g);
}

void fs_coherence_fini(struct fs *fs)
{
    while (!list_is_empty(&fs->grants)) {
        forget(fs, container_of(fs->grants.next, struct fs_grant, link));
    }
}

static void mark_holders(const struct fs *fs, const struct fs_lock_table *t)
{
    for (size_t i = 0; i < t->count; i++) {
        const struct fs_lock *l = &t->locks[i];
        if (i > 0 && l->process == l[-1].process && l->opener == l[-1].opener) {
            continue;
        }
        list_each (at, &fs->grants) {
            struct fs_grant *g = container_of(at, struct fs_grant, link);
            g->holds |= g->process == l->process || g->process == l->opener;
        }
    }
}

static void forget_idle(struct fs *fs)
{
    list_each (at, &fs->locks->all) {
        const struct fs_locked *l = container_of(at, struct fs_locked, link);
        mark_holders(fs, &l->own);
        mark_holders(fs, &l->lost);
    }
    list_each_safe (at, &fs->grants) {
        struct fs_grant *g = container_of(at, struct fs_grant, link);
        if (g->holds) {
            g->holds = false;
        } else {
            forget(fs, g);
        }
    }
    fs->locks->grants_kept = fs->locks->grants_count;
}

static bool uses(const struct fs_node *n, uint32_t group)
{
    return fs_index_find(n, FS_BY_USER, group) != NULL ||
           fs_index_find(n, FS_BY_EDITOR, group) != NULL;
}

static struct fs_grant *note(struct fs *fs, const struct fs_node *locked,
                             uint32_t process)
{
    struct fs_grant *g = find(fs, process);
    if (g == NULL) {
        if (fs->locks->grants_count >=
            fs->locks->grants_kept + IDLE_GRANTS_MAX) {
            forget_idle(fs);
        }
        g = xcalloc(1, sizeof *g);
        g->process = process;
        g->sequence = fs->uses;
        list_push(&fs->grants, &g->link);
        fs->locks->grants_count++;
    }
    g->locked = locked->id;
    g->holders[0] = process;
    g->holders_count = 1;
    uint32_t up = process;
    for (int i = 0; i < FS_ANCESTORS_MAX && up > 1; i++) {
        up = fs->system.parent(up);
        if (up > 1 && g->holders_count < FS_USERS_MAX && uses(locked, up)) {
            g->holders[g->holders_count++] = up;
        }
    }
    return g;
}

/* Whether a holder, or a descendant of one, uses the handle. */
static bool is_theirs(const struct fs_grant *g, const struct fs_handle *h)
{
    return fs_process_index_matches(h, g->holders, g->holders_count);
}

static bool has_lock(const struct fs_handle *h)
{
    const struct fs_locked *l = fs_locked_find(h->fs, fs_lock_number(h->node));
    return l != NULL && fs_lock_table_has_handle(&l->own, h->number);
}

void fs_coherence_renew(struct fs *fs, struct fs_node *locked, uint32_t process)
{
    const struct fs_grant *g = note(fs, locked, fs_group_of(fs, process));
    scoped_buf found = {.size = 0};
    fs_process_index_unrenewed(fs, g->holders, g->holders_count, &found);
    for (size_t i = 0; i < found.size / sizeof(void *); i++) {
        struct fs_handle *h = ((struct fs_handle **)(void *)found.data)[i];
        /* A file that is only being read may have nothing to do with the lock.
         */
        if (h->node == locked || fs_handle_writes(h) || has_lock(h)) {
            fs_handle_renew(h);
        } else {
            fs_handle_renew_after_pass(h);
        }
    }
}

bool fs_writer_has_lock(const struct fs_writing *w)
{
    list_each (at, &w->fs->grants) {
        const struct fs_grant *g = container_of(at, struct fs_grant, link);
        if (g->locked != w->node->id) {
            continue;
        }
        list_each (v, &w->views) {
            const struct fs_handle *h =
                container_of(v, struct fs_handle, shown);
            if (h->shows == FS_SHOWS_EDITED && is_theirs(g, h)) {
                return true;
            }
        }
    }
    return false;
}

/* Returns a write buffer with unpublished writes that the holders made since
 * the grant, or NULL. `failed` selects the buffers whose publication has
 * failed. A retained buffer is tried once for each call. */
static struct fs_writing *next_of(const struct fs_call *c,
                                  const struct fs_grant *g, bool failed)
{
    scoped_buf editors = {.size = 0};
    struct fs_writing *next = NULL;
    fs_process_index_editors(c->fs, &editors);
    for (size_t i = 0; next == NULL && i < editors.size / sizeof(void *); i++) {
        const struct fs_handle *h =
            ((struct fs_handle **)(void *)editors.data)[i];
        struct fs_writing *w = h->writing;
        if (w->retained <= c->op.settle.began &&
            (w->state == FS_WRITING_FAILED) == failed &&
            w->sequence > g->sequence &&
            (fs_writing_is_publishing(w) || fs_writing_is_dirty(w)) &&
            (fs_lock_is_noted(&w->publication.fence, g->process) ||
             is_theirs(g, h))) {
            next = w;
        }
    }
    return next;
}

static bool is_locked_exclusively(struct fs *fs, const struct fs_node *n)
{
    const struct fs_locked *l = fs_locked_find(fs, fs_lock_number(n));
    for (size_t i = 0; l != NULL && i < l->own.count; i++) {
        if (l->own.locks[i].exclusive) {
            return true;
        }
    }
    return false;
}

/* Whether the writes belong to the shared memory in the file `locked`, as those
 * to a database's log do. That memory may already refer to them, and the next
 * holder of its lock shares the buffer (fs-W1). A file with a lock of its own
 * may go to another machine next. */
static bool belongs_to_mapping(const struct fs_writing *w,
                               const struct fs_node *locked)
{
    return fs_node_is_mapped(locked) && fs_writing_may_map(w) &&
           (w->node == locked || !is_locked_exclusively(w->fs, w->node));
}

/* Ends the grant, and discards the holders' writes that could not be
 * published. */
static void end_grant(const struct fs_call *c, struct fs_grant *g,
                      enum status why)
{
    const struct fs *fs = c->fs;
    struct fs_writing *w;
    while ((w = next_of(c, g, true)) != NULL) {
        if (belongs_to_mapping(w, c->node)) {
            fs_writing_retain(w);
        } else {
            fs_writing_drop(w, why != ST_OK ? why : ST_IO);
        }
    }
    g->sequence = fs->uses;
    g->locked = 0;
}

static void settled(struct fs_call *c);

/* The writes are retained after any failure but that of a lost lock, so the
 * unlock succeeds. After an error, SQLite would assume that it still has the
 * lock. */
static void settled_for_mapping(struct fs_call *c)
{
    c->outcome = c->outcome == ST_IO ? ST_IO : ST_OK;
    settled(c);
}

/* Publishes the holders' write buffers one by one. `why` is the error for
 * writers whose buffers must be discarded. */
static void settle(struct fs_call *c, enum status why)
{
    struct fs_grant *g = find(c->fs, c->op.settle.process);
    /* No program waits for a RELEASE, so only that has no time limit. */
    const bool is_awaited = !((struct fs_lock_request *)c->kept)->releases;
    struct fs_writing *w;
    while (g != NULL && (w = next_of(c, g, false)) != NULL) {
        if (is_awaited && fs_is_outage(c->op.settle.status)) {
            /* The time is used up, so the other buffers fail at once. */
            if (!fs_writing_is_publishing(w)) {
                w->state = FS_WRITING_FAILED;
                continue;
            }
            fs_timer_set(c->fs, &w->publication.request.deadline,
                         c->fs->now_ns);
        }
        if (fs_writing_is_publishing(w) && is_awaited) {
            fs_retries_limit(w, fs_is_writable(c->fs) ? c->request.deadline_ns
                                                      : 0);
        }
        fs_publish_for(c, w, FS_PUBLISH_SYNC,
                       belongs_to_mapping(w, c->node) ? settled_for_mapping
                                                      : settled);
        return;
    }
    if (g != NULL) {
        end_grant(c, g, why);
    }
    fs_call_continue(c);
}

static void settled(struct fs_call *c)
{
    if (c->op.settle.status == ST_OK) {
        c->op.settle.status = c->outcome;
    }
    settle(c, c->op.settle.status);
}

void fs_coherence_settle(struct fs_call *c, uint32_t process, fs_step *next)
{
    c->op.settle.process = fs_group_of(c->fs, process);
    c->op.settle.began = c->fs->uses;
    fs_call_set_continuation(c, next);
    settle(c, ST_OK);
}

void fs_coherence_carry(struct fs_carry *c)
{
    struct fs *fs = c->fs;
    const size_t count = fs_carry_list(c, &fs->grants);
    struct list *at = &fs->grants;
    for (size_t i = 0; i < count; i++) {
        at = at->next;
        struct fs_grant *g = c->loads ? xcalloc(1, sizeof *g)
                                      : container_of(at, struct fs_grant, link);
        CARRY(c, g->process);
        for (size_t k = 0; k < FS_USERS_MAX; k++) {
            CARRY(c, g->holders[k]);
        }
        CARRY(c, g->holders_count);
        CARRY(c, g->locked);
        CARRY(c, g->sequence);
        if (c->loads) {
            list_push(&fs->grants, &g->link);
            fs->locks->grants_count++;
            at = &g->link;
        }
    }
}
