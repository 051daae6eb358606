/* Moves: one key, a prefix, or two keys that change places.
 *
 * A move is a put of the new name and a delete of the old one, in this order,
 * so that directories on the way are not taken for empty.  What goes along:
 * value, attributes, lease, and the identity (ino).  The exception is a
 * directory's marker that moves alone while its directory stays: the identity
 * is the directory's, and stays too.  With kv_move.along it does not move
 * alone: the rest of its directory follows in the same transaction.
 */

#include "lib/base/must.h"
#include "lib/kv/prefix.h"
#include "store/apply.h"
#include "store/lease.h"
#include "store/mvcc/file_numbers.h"
#include "store/mvcc/links.h"
#include "store/mvcc/steps.h"

static struct kv_keys keys_below(struct bytes prefix, struct arena *arena)
{
    return (struct kv_keys){.key = prefix, .end = prefix_end(arena, prefix)};
}

static enum status must_exist(const struct store *s, struct bytes key,
                              bool *ret_broken, struct fault *reterr)
{
    struct version v;
    bool found;
    const enum status st =
        find_live(s, key, s->state.numbers.revision, &found, &v, reterr);
    if (st != ST_OK) {
        *ret_broken = true;
        return st;
    }
    return found ? ST_OK : ST_KEY_NOT_FOUND;
}

static enum status validate_prefix(const struct store *s,
                                   const struct kv_move *m, bool *ret_broken,
                                   struct fault *reterr)
{
    struct arena arena = {0};
    const struct kv_keys keys = keys_below(m->from, &arena);
    struct merge source = {0};
    size_t count = 0, longest = 0;
    bool found = true;
    enum status st = merge_open_on(&source, s, s->state.numbers.revision, &keys,
                                   &arena, reterr);
    while (st == ST_OK && found && (m->whole || count <= KV_MOVE_KEYS_MAX)) {
        struct bytes key;
        struct version v;
        st = merge_next(&source, &found, &key, &v, reterr);
        if (st == ST_OK && found) {
            count++;
            longest = key.size > longest ? key.size : longest;
        }
    }
    merge_close(&source);
    arena_fini(&arena);
    *ret_broken = st != ST_OK;
    if (st == ST_OK && !m->whole && count > KV_MOVE_KEYS_MAX) {
        return ST_TOO_MANY_OPS;
    }
    return st == ST_OK && count > 0 &&
                   m->to.size + (longest - m->from.size) > KEY_SIZE_MAX
               ? ST_TOO_LARGE
               : st;
}

enum status move_validate(const struct store *s, const struct kv_move *m,
                          bool *ret_broken, struct fault *reterr)
{
    if (bytes_equal(m->from, m->to)) {
        return ST_OK;
    }
    if (m->exchange) {
        const enum status st = must_exist(s, m->from, ret_broken, reterr);
        return st == ST_OK ? must_exist(s, m->to, ret_broken, reterr) : st;
    }
    if (m->to.size > KEY_SIZE_MAX) {
        return ST_TOO_LARGE;
    }
    return m->prefix ? validate_prefix(s, m, ret_broken, reterr) : ST_OK;
}

/* Whether the key's identity can leave with it. */
static enum status ino_leaves(struct apply *a, struct bytes key, bool *ret)
{
    *ret = true;
    if (!key_is_marker(key) || a->moving != NULL || a->along) {
        return ST_OK;
    }
    struct group g;
    const enum status st = find_group(a->s, key, a->revision, &g, a->reterr);
    *ret = st == ST_OK && g.entries == 0;
    return st;
}

/* kv_event.along of the key. */
static uint32_t along_size(const struct apply *a, struct bytes from)
{
    const struct kv_move *m = a->moving;
    if (!a->along || m == NULL) {
        return a->along ? a->along_size : 0;
    }
    return key_is_marker(m->from) && key_is_marker(m->to)
               ? (uint32_t)(from.size - m->from.size + 1)
               : 0;
}

/* The version at the target; `target` is NULL when nothing is there. */
static struct version moved_version(const struct apply *a,
                                    const struct version *source,
                                    const struct version *target, bool keep,
                                    struct bytes from)
{
    struct version v = *source;
    v.attrs_only = false;
    v.groups_changed = 0;
    v.moved = true;
    v.other = from;
    v.create_revision = a->revision;
    v.version = 1;
    v.mtime_ns = apply_time_after(a, source->mtime_ns);
    if (target != NULL && target->mtime_ns >= v.mtime_ns) {
        v.mtime_ns = apply_time_after(a, target->mtime_ns);
    }
    /* Two values of one key never show the same time. */
    v.written_ns =
        a->keeps_times && (target == NULL || version_written_ns(target) !=
                                                 version_written_ns(source))
            ? version_written_ns(source)
            : 0;
    v.changed_ns = !a->along                 ? 0
                   : source->changed_ns != 0 ? source->changed_ns
                                             : source->mtime_ns;
    v.along = along_size(a, from);
    if (keep) {
        v.lease = target->lease;
        v.create_revision = target->create_revision;
        v.version = target->version + 1;
        v.ino = target->ino;
    }
    return v;
}

/* A marker that arrives where a directory is: as groups_add() would, but the
 * key was live already. */
static enum status adopt_ino(struct apply *a, struct bytes key,
                             struct version *v)
{
    if (!key_is_marker(key)) {
        return ST_OK;
    }
    struct group g;
    const enum status st = find_group(a->s, key, a->revision, &g, a->reterr);
    if (st != ST_OK) {
        return st;
    }
    must(g.live);
    if (v->ino == 0) {
        v->ino = g.ino;
    }
    if (g.ino != v->ino) {
        g.ino = v->ino;
        memtable_set_group(a->s->active, key, &g, a->revision);
    }
    return ST_OK;
}

/* `target` is what stands there and is replaced; NULL: nothing. */
static enum status place(struct apply *a, struct bytes key, struct version *v,
                         const struct version *target)
{
    enum status st;
    if (target != NULL) {
        st = adopt_ino(a, key, v);
        /* A directory that keeps its identity is no change to its parent. */
        const bool stays = key_is_marker(key) && v->ino == target->ino &&
                           store_format(a->s) >= STORE_GUARDS_FORMAT;
        if (st == ST_OK && !stays) {
            st = groups_touch(a, key);
        }
        if (v->ino == 0) {
            v->ino = a->s->state.numbers.ino_next++;
        }
    } else {
        st = groups_add(a, key, v->ino, &v->ino, &v->groups_changed);
        a->s->state.numbers.keys_count++;
    }
    if (st == ST_OK) {
        lease_change(a, key, target != NULL ? target->lease : 0, v->lease);
        file_numbers_change(a->s, target, v);
        change_record(a, key, v);
    }
    return st;
}

/* What `source` is comes to `to`, where `target` is; NULL: nothing. */
static enum status carry(struct apply *a, struct bytes from,
                         struct version *source, struct bytes to,
                         const struct version *target, bool keep_target)
{
    bool leaves;
    enum status st = version_check(a->s, from, source, a->reterr);
    if (st == ST_OK) {
        st = ino_leaves(a, from, &leaves);
    }
    if (st != ST_OK) {
        return st;
    }
    const bool keep = keep_target && target != NULL && source->lease == 0;
    struct version v = moved_version(a, source, target, keep, from);
    if (!keep && !leaves) {
        v.ino = 0;
    }
    st = target != NULL ? links_leave(a, to, target, false) : ST_OK;
    st = st == ST_OK ? links_arrive(a, to, source, &v) : st;
    st = st == ST_OK ? place(a, to, &v, target) : st;
    if (st == ST_OK) {
        st = change_move_away(a, from, source, to, v.along);
    }
    return st == ST_OK ? steps_pass(a->s, source->value.size / STEP_BYTES) : st;
}

static enum status move_key(struct apply *a, const struct kv_move *m,
                            bool *ret_moved)
{
    struct version source, target;
    bool replaces;
    enum status st =
        find_live(a->s, m->from, a->revision, ret_moved, &source, a->reterr);
    if (st != ST_OK || !*ret_moved) {
        return st;
    }
    st = find_live(a->s, m->to, a->revision, &replaces, &target, a->reterr);
    return st == ST_OK ? carry(a, m->from, &source, m->to,
                               replaces ? &target : NULL, m->keep_target)
                       : st;
}

/* One side of an exchange: what `from` had comes to `to`. */
static enum status exchange_side(struct apply *a, struct bytes from,
                                 const struct version *source, struct bytes to,
                                 const struct version *target)
{
    struct version v = moved_version(a, source, target, false, from);
    if (!a->along && (key_is_marker(from) || key_is_marker(to))) {
        v.ino = target->ino; /* a directory's identity stays with its name */
    }
    enum status st = links_leave(a, to, target, true);
    st = st == ST_OK ? links_arrive(a, to, source, &v) : st;
    return st == ST_OK ? place(a, to, &v, target) : st;
}

static enum status exchange(struct apply *a, const struct kv_move *m)
{
    struct version x, y;
    bool found_x, found_y;
    enum status st =
        find_live(a->s, m->from, a->revision, &found_x, &x, a->reterr);
    if (st == ST_OK) {
        st = find_live(a->s, m->to, a->revision, &found_y, &y, a->reterr);
    }
    if (st != ST_OK) {
        return st;
    }
    must(found_x); /* validated */
    must(found_y);
    st = version_check(a->s, m->from, &x, a->reterr);
    if (st == ST_OK) {
        st = version_check(a->s, m->to, &y, a->reterr);
    }
    if (st == ST_OK) {
        st = exchange_side(a, m->from, &x, m->to, &y);
    }
    return st == ST_OK ? exchange_side(a, m->to, &y, m->from, &x) : st;
}

/* What is at the key before the move.  Keys come in order: where nothing is the
 * merge shows it, and stays. */
static enum status find_target(const struct apply *a, struct merge *targets,
                               struct bytes key, bool *ret_found,
                               struct version *ret)
{
    struct bytes at;
    enum status st = ST_OK;
    if (merge_stands_on(targets, &at) && bytes_compare(at, key) < 0) {
        st = merge_seek(targets, key, a->reterr);
    }
    *ret_found = false;
    return st == ST_OK && merge_stands_on(targets, &at) && bytes_equal(at, key)
               ? find_live(a->s, key, a->revision, ret_found, ret, a->reterr)
               : st;
}

/* In one pass, as delete_many(): what is changed stands behind both merges. */
static enum status move_prefix(struct apply *a, const struct kv_move *m,
                               int64_t *ret_moved)
{
    const struct kv_keys from = keys_below(m->from, a->arena);
    const struct kv_keys to = keys_below(m->to, a->arena);
    struct merge sources = {0}, targets = {0};
    struct buf name = {0};
    bool found = true;
    enum status st =
        merge_open_on(&sources, a->s, a->revision, &from, a->arena, a->reterr);
    if (st == ST_OK) {
        st = merge_open_on(&targets, a->s, a->revision, &to, a->arena,
                           a->reterr);
    }
    a->moving = m;
    while (st == ST_OK) {
        struct bytes key;
        struct version source, target;
        bool replaces;
        st = merge_next(&sources, &found, &key, &source, a->reterr);
        if (st != ST_OK || !found) {
            break;
        }
        buf_clear(&name);
        buf_append(&name, m->to);
        buf_append(&name, bytes_after(key, m->from.size));
        st = find_target(a, &targets, buf_bytes(&name), &replaces, &target);
        if (st == ST_OK) {
            st = carry(a, key, &source, buf_bytes(&name),
                       replaces ? &target : NULL, false);
            (*ret_moved)++;
        }
    }
    a->moving = NULL;
    merge_close(&sources);
    merge_close(&targets);
    buf_fini(&name);
    return st;
}

/* Whether m->along is set, and is a path that both keys end in. */
static bool goes_along(const struct kv_move *m)
{
    if (m->prefix || m->along == 0 || m->along > m->from.size ||
        m->along > m->to.size) {
        return false;
    }
    const struct bytes path = bytes_after(m->from, m->from.size - m->along);
    return path.data[0] == '/' &&
           bytes_equal(path, bytes_after(m->to, m->to.size - m->along));
}

bool move_directories(const struct kv_move *m, struct bytes *ret_from,
                      struct bytes *ret_to)
{
    if (!goes_along(m)) {
        return false;
    }
    *ret_from = (struct bytes){m->from.data, m->from.size - m->along + 1};
    *ret_to = (struct bytes){m->to.data, m->to.size - m->along + 1};
    return true;
}

static enum status move(struct apply *a, const struct kv_move *m,
                        int64_t *ret_moved)
{
    if (m->link) {
        return links_add(a, m, ret_moved);
    }
    if (m->exchange) {
        *ret_moved = 2;
        return exchange(a, m);
    }
    if (m->prefix) {
        return move_prefix(a, m, ret_moved);
    }
    bool moved;
    const enum status st = move_key(a, m, &moved);
    *ret_moved = moved ? 1 : 0;
    return st;
}

enum status move_run(struct apply *a, const struct kv_move *m,
                     int64_t *ret_moved)
{
    *ret_moved = 0;
    if (bytes_equal(m->from, m->to)) {
        return ST_OK;
    }
    a->along = a->keeps_times && (m->prefix || goes_along(m));
    a->along_size = m->along;
    enum status st = move(a, m, ret_moved);
    if (st == ST_OK && *ret_moved > 0 && goes_along(m)) {
        st = groups_exchanged(a, m->to, m->from, m->along);
        if (st == ST_OK) {
            st = groups_exchanged(a, m->from, m->to, m->along);
        }
    }
    return st;
}
