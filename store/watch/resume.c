/* Checks that a watcher has missed nothing in the compacted revisions. */

#include "store/watch/resume.h"

#include <stdlib.h>

#include "store/backend/deletion_scan.h"
#include "store/backend/deletion_summary.h"
#include "store/backend/stalls.h"
#include "store/budget.h"
#include "store/internal.h"

/* When a watch resumes from a compacted revision, the watched keys that were
 * put in that revision are collected in memory. The watch is canceled if they
 * take more than this many bytes. */
#define PUT_KEYS_BYTES_MAX ((size_t)64 << 10)

bool resume_is_possible(const struct store *s, const struct watcher *w)
{
    /* Watches that set with_locks or `first` are not resumed: they belong to
     * mounts, which reload their keys when the watch ends. */
    return w->next_revision < store_compact_revision(s) &&
           w->next_revision > 0 &&
           w->next_revision >= budget_requested_revision(s) && !w->with_locks &&
           !w->watch->first && w->position == 0;
}

void resume_reset(struct watcher *w)
{
    buf_fini(&w->resume.next_key);
    buf_fini(&w->resume.put_keys);
    w->resume = (struct resume){0};
}

/* Returns true if the watcher's event for version `v` can be built without the
 * key's previous version, which has been compacted. */
static bool is_complete(const struct watcher *w, const struct version *v)
{
    /* A key that a move created has version 1, but the move may have
     * overwritten an existing key, so a previous version may exist. */
    const bool is_new = v->version == 1 && !v->moved;
    return !w->prev_kv || (!v->tombstone && (is_new || w->no_puts));
}

/* Returns ST_COMPACTED if the watcher has missed the put of `v`, the key's live
 * version at `horizon` (the oldest readable revision). A put at exactly
 * w->next_revision may still be deliverable; if so, its key is saved for
 * read_puts(). A put at exactly `horizon` passes, because check_deletions()
 * checks the version that it replaced. */
static enum status check_live(struct watcher *w, int64_t horizon,
                              struct bytes key, const struct version *v)
{
    struct buf *puts = &w->resume.put_keys;
    if (w->no_puts || v->mod_revision < w->next_revision ||
        v->mod_revision == horizon) {
        return ST_OK;
    }
    if (v->mod_revision > w->next_revision || !is_complete(w, v) ||
        puts->size > PUT_KEYS_BYTES_MAX) {
        return ST_COMPACTED;
    }
    write_sized(puts, key);
    return ST_OK;
}

static enum status check_deletions(const struct store *s,
                                   const struct watcher *w)
{
    return deletions_overlap(&s->state.records, &w->keys, w->next_revision)
               ? ST_COMPACTED
               : ST_OK;
}

static enum status check_key(const struct store *s, struct watcher *w,
                             int64_t horizon)
{
    struct version v;
    bool found;
    enum status st = find_live(s, w->keys.key, horizon, &found, &v, NULL);
    if (st == ST_OK && found) {
        if (v.mod_revision < horizon && !w->no_puts) {
            return check_live(w, horizon, w->keys.key, &v);
        }
        if (w->no_puts && v.create_revision <= w->next_revision) {
            return ST_OK;
        }
    }
    return st == ST_OK ? check_deletions(s, w) : st;
}

/* Checks the next batch of the watched keys for changes that the watcher has
 * missed. Leaves resume.next_key empty once the whole range is checked. */
static enum status check_range(struct store *s, struct watcher *w,
                               int64_t horizon)
{
    struct buf *next_key = &w->resume.next_key;
    const struct kv_keys rest = {
        next_key->size > 0 ? buf_bytes(next_key) : w->keys.key, w->keys.end};
    struct merge m = {0};
    struct bytes key;
    bool found = !w->no_puts;
    /* Check for deletions again with each slice of keys, because more revisions
     * may have been compacted since the last slice. */
    enum status st = check_deletions(s, w);
    if (st == ST_OK) {
        st = merge_open_on(&m, s, horizon, &rest, &s->hub.arena, NULL);
        m.keys_left = s->options.watch_changes_max;
    }
    while (st == ST_OK && found) {
        struct version v;
        st = merge_next(&m, &found, &key, &v, NULL);
        if (st == ST_OK && found) {
            st = check_live(w, horizon, key, &v);
        }
        if (stalls_peek(&s->view.map, 1)) {
            m.keys_left = 0;
        }
    }
    buf_clear(next_key);
    if (st == ST_OK && m.paused && merge_stands_on(&m, &key)) {
        buf_append(next_key, key);
    }
    merge_close(&m);
    return st;
}

static int by_position(const void *a, const void *b)
{
    const struct change *x = a;
    const struct change *y = b;
    return (x->version.sub > y->version.sub) -
           (x->version.sub < y->version.sub);
}

/* Reads the puts made at w->next_revision, the revision from which the watch
 * resumes. check_live() has collected their keys in w->resume.put_keys. */
static enum status read_puts(struct store *s, struct watcher *w,
                             int64_t horizon, struct changes *ret)
{
    struct arena *a = &s->hub.arena;
    struct reader keys = reader_of(buf_bytes(&w->resume.put_keys));
    while (keys.left.size > 0) {
        bool found;
        ret->list = arena_grow(a, ret->list, ret->count, &ret->capacity,
                               sizeof *ret->list);
        struct change *c = &ret->list[ret->count++];
        c->key = arena_copy(a, read_sized(&keys));
        const enum status st =
            find_live(s, c->key, horizon, &found, &c->version, NULL);
        if (st != ST_OK) {
            return st;
        }
        if (!found || c->version.mod_revision != w->next_revision) {
            /* The key changed again after w->next_revision, and that change was
             * compacted after check_live() had examined the key. */
            return ST_COMPACTED;
        }
    }
    if (ret->count > 1) {
        qsort(ret->list, ret->count, sizeof *ret->list, by_position);
    }
    return ST_OK;
}

/* Returns ST_COMPACTED if the watcher needs the previous version of a key that
 * changed at the horizon, the oldest readable revision. Those previous versions
 * can no longer be read. */
static enum status check_previous(struct store *s, const struct watcher *w,
                                  int64_t horizon)
{
    const struct changes_bounds bounds = {
        .keys = &w->keys, .seen_max = SIZE_MAX, .bytes_max = UINT64_MAX};
    struct changes changes = {0};
    int64_t next;
    enum status st = w->prev_kv
                         ? changes_read(s, horizon, horizon, bounds,
                                        &s->hub.arena, &changes, &next, NULL)
                         : ST_OK;
    for (size_t i = 0; st == ST_OK && i < changes.count; i++) {
        st = is_complete(w, &changes.list[i].version) ? ST_OK : ST_COMPACTED;
    }
    return st;
}

/* Checks the next batch of watched keys for missed changes. After the last
 * batch, advances the watcher to the revision that was `horizon` (the oldest
 * readable revision) during the first batch, because that batch was checked no
 * further. If the horizon has moved since, the watcher needs another round of
 * checks. */
static enum status skip(struct store *s, struct watcher *w, int64_t horizon,
                        struct changes *ret, int64_t *ret_next)
{
    struct resume *r = &w->resume;
    if (r->next_key.size == 0) {
        r->until = horizon;
    }
    enum status st = keys_single(&w->keys) ? check_key(s, w, horizon)
                                           : check_range(s, w, horizon);
    if (st != ST_OK || r->next_key.size > 0) {
        return st;
    }
    st = read_puts(s, w, horizon, ret);
    if (st == ST_OK && r->until == horizon) {
        st = check_previous(s, w, horizon);
    }
    *ret_next = r->until;
    resume_reset(w);
    return st;
}

enum status resume_step(struct store *s, struct watcher *w, struct changes *ret,
                        int64_t *ret_next)
{
    const int64_t horizon = deletions_horizon(s);
    *ret = (struct changes){0};
    *ret_next = w->next_revision;
    if (w->next_revision < horizon) {
        return skip(s, w, horizon, ret, ret_next);
    }
    const enum status st =
        w->next_revision == horizon ? check_previous(s, w, horizon) : ST_OK;
    return st == ST_OK
               ? watcher_read(s, w, store_compact_revision(s), ret, ret_next)
               : st;
}
