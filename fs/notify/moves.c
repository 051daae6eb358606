/* Detects the move of a directory from the events of its keys. */

#include <stdlib.h>

#include "fs/core/call.h"
#include "fs/core/target.h"
#include "fs/notify/revision.h"
#include "lib/base/must.h"

/* The most searches for a directory move in one revision; each reads all its
 * events. After that, the remaining keys are treated as moved one by one. */
#define SEARCHES_MAX 32

struct fs_move {
    struct bytes from, to; /* directory prefixes; empty if nothing moved */
    bool swaps;
};

bool fs_holds_root(const struct fs *fs, struct bytes directory)
{
    return bytes_starts_with(buf_bytes(&fs->prefix), directory);
}

bool fs_is_outside(const struct fs *fs, struct bytes key)
{
    const struct bytes prefix = buf_bytes(&fs->prefix);
    return key.size > 0 && !bytes_equal(prefix, bytes_of("/")) &&
           !bytes_starts_with(key, prefix);
}

struct bytes fs_key_group(struct bytes key, size_t i)
{
    for (size_t size = key.size; size > 0; size--) {
        if (key.data[size - 1] == '/' && i-- == 0) {
            return (struct bytes){key.data, size};
        }
    }
    return BYTES_NONE;
}

/* Whether any key moved from the directory `from` into `to`. */
static bool any_moved(const struct fs_revision *t, struct bytes from,
                      struct bytes to)
{
    for (size_t i = 0; i < t->count; i++) {
        const struct kv_event *e = &t->events[i];
        if (e->type == KV_EVENT_PUT && e->moved_from.size > 0 &&
            bytes_starts_with(e->moved_from, from) &&
            bytes_starts_with(e->item.key, to)) {
            return true;
        }
    }
    return false;
}

/* Whether the key `old` in the directory `from` became `new` at the same
 * relative path in `to`. */
static bool went(struct bytes old, struct bytes new, struct bytes from,
                 struct bytes to)
{
    return bytes_starts_with(old, from) && bytes_starts_with(new, to) &&
           bytes_equal(bytes_after(old, from.size), bytes_after(new, to.size));
}

static bool is_part_of(const struct fs_move *m, const struct kv_event *e)
{
    const bool is_put = e->type == KV_EVENT_PUT;
    const struct bytes old = is_put ? e->moved_from : e->item.key;
    const struct bytes new = is_put ? e->item.key : e->moved_to;
    return m->to.size > 0 && (went(old, new, m->from, m->to) ||
                              (m->swaps && went(old, new, m->to, m->from)));
}

/* Whether the directory contains a file that is in the inode table and that
 * this revision did not move. */
static bool keeps_file(const struct fs_revision *t, struct bytes directory)
{
    struct kv_item item;
    for (struct fs_node *n = fs_node_first_below(t->fs, false, directory);
         n != NULL; n = fs_node_next_below(n, directory)) {
        if (kv_peek(t->fs->kv, fs_node_key(n), &item) &&
            item.mod_revision < t->events[0].item.mod_revision) {
            return true;
        }
    }
    return false;
}

/* Whether a subdirectory of `from` that is in the inode table still exists
 * there, and has no counterpart in `to`. */
static bool keeps_directory(const struct fs_revision *t, struct bytes from,
                            struct bytes to)
{
    struct kv_item item;
    scoped_buf key = {.size = 0};
    bool keeps = false;
    for (struct fs_node *n = fs_node_first_below(t->fs, true, from);
         n != NULL && !keeps; n = fs_node_next_below(n, from)) {
        buf_clear(&key);
        buf_append(&key, to);
        buf_append(&key, bytes_after(fs_node_key(n), from.size));
        keeps = n->state != FS_NODE_EMPTY &&
                kv_peek(t->fs->kv, fs_node_key(n), &item) &&
                !kv_peek(t->fs->kv, buf_bytes(&key), &item);
    }
    return keeps;
}

/* Whether the revision really moved the whole directory. This must be checked
 * because a transaction can contain other changes, and revisions of format 3
 * have an unchecked kv_event.along. A move from outside the prefix cannot be
 * checked and affects no inodes, so it is accepted. */
static bool is_whole(const struct fs_revision *t, const struct fs_move *m)
{
    struct kv_item item;
    if (fs_is_outside(t->fs, m->from)) {
        return true;
    }
    for (size_t i = 0; i < t->count; i++) {
        const struct kv_event *e = &t->events[i];
        if ((bytes_starts_with(e->item.key, m->from) ||
             bytes_starts_with(e->item.key, m->to)) &&
            !is_part_of(m, e)) {
            return false;
        }
    }
    if (!m->swaps) {
        return !kv_peek(t->fs->kv, m->from, &item) && !keeps_file(t, m->to);
    }
    return !keeps_file(t, m->from) && !keeps_file(t, m->to) &&
           !keeps_directory(t, m->from, m->to) &&
           !keeps_directory(t, m->to, m->from);
}

/* Whether the event creates the directory at its new name: it moves the marker,
 * or adds the first key. A directory from outside the prefix that has no marker
 * is treated as arriving file by file. */
static bool arrives(const struct fs *fs, const struct kv_event *e,
                    const struct fs_move *m)
{
    return bytes_equal(e->item.key, m->to) ||
           (e->groups_changed > 0 && !fs_is_outside(fs, m->from) &&
            fs_key_group(e->item.key, e->groups_changed - 1).size <=
                m->to.size);
}

/* The first candidate for the moved directory is the one that kv_event.along
 * identifies. But another client can move a prefix into an existing directory,
 * or over the mount's root, and neither is a rename of a directory. In that
 * case each deeper directory on the key's path is tried in turn. */
bool fs_revision_finds_move(struct fs_revision *t, const struct kv_event *e)
{
    const struct bytes from = e->moved_from;
    const struct bytes to = e->item.key;
    if (e->along > from.size || e->along > to.size) {
        return false;
    }
    for (size_t path = e->along; path > 0 && t->searches < SEARCHES_MAX;
         path--) {
        struct fs_move m = {.from = {from.data, from.size - path + 1},
                            .to = {to.data, to.size - path + 1}};
        if (!fs_key_is_marker(m.to) || !fs_key_is_marker(m.from)) {
            continue;
        }
        const bool is_new = t->own || arrives(t->fs, e, &m);
        if ((!is_new && path < e->along) || fs_holds_root(t->fs, m.from) ||
            fs_holds_root(t->fs, m.to)) {
            continue;
        }
        t->searches++;
        if (bytes_starts_with(m.from, m.to) ||
            bytes_starts_with(m.to, m.from) || !is_part_of(&m, e)) {
            continue;
        }
        m.swaps = any_moved(t, m.to, m.from);
        if (t->own || ((is_new || m.swaps) && is_whole(t, &m))) {
            t->from = m.from;
            t->to = m.to;
            t->swaps = m.swaps;
            return true;
        }
    }
    return false;
}

bool fs_revision_replaces_here(const struct fs_revision *t,
                               const struct kv_event *e)
{
    if (!t->own) {
        return false;
    }
    list_each (at, &t->fs->calls) {
        const struct fs_call *c = container_of(at, struct fs_call, link);
        if (c->replaces_file &&
            bytes_equal(buf_bytes(&c->target.key), e->moved_from) &&
            bytes_equal(buf_bytes(&c->other.key), e->item.key)) {
            return true;
        }
    }
    return false;
}

static int compare_moves(const void *left, const void *right)
{
    const struct kv_event *a = *(const struct kv_event *const *)left;
    const struct kv_event *b = *(const struct kv_event *const *)right;
    const int order = bytes_compare(a->item.key, b->item.key);
    return order != 0 ? order : bytes_compare(a->moved_from, b->moved_from);
}

static void index_moves(struct fs_revision *t)
{
    t->moves = (const struct kv_event **)xcalloc(t->count, sizeof *t->moves);
    for (size_t i = 0; i < t->count; i++) {
        const struct kv_event *e = &t->events[i];
        if (e->type == KV_EVENT_PUT && e->moved_from.size > 0) {
            t->moves[t->moves_count++] = e;
        }
    }
    qsort((void *)t->moves, t->moves_count, sizeof *t->moves, compare_moves);
}

const struct kv_event *fs_revision_move_back(struct fs_revision *t,
                                             const struct kv_event *e)
{
    struct kv_item item;
    if (!kv_peek(t->fs->kv, e->moved_from, &item)) {
        return NULL;
    }
    /* Use a binary search, because this point can be reached for every event of
     * the revision: while the mount catches up, kv_peek() sees later revisions,
     * in which any of the old names may exist again. */
    if (t->moves == NULL) {
        index_moves(t);
    }
    const struct kv_event back = {.item.key = e->moved_from,
                                  .moved_from = e->item.key};
    const struct kv_event *wanted = &back;
    const struct kv_event *const *found =
        (const struct kv_event *const *)bsearch(
            (const void *)&wanted, (const void *)t->moves, t->moves_count,
            sizeof *t->moves, compare_moves);
    return found != NULL ? *found : NULL;
}

const struct kv_event *fs_revision_partner(struct fs_revision *t)
{
    const struct bytes from = {t->from.data, t->from.size - 1};
    const struct bytes to = {t->to.data, t->to.size - 1};
    for (size_t i = 0; i < t->count && !t->swaps && to.size > 0; i++) {
        const struct kv_event *e = &t->events[i];
        if (e->type == KV_EVENT_PUT && bytes_equal(e->item.key, from) &&
            bytes_equal(e->moved_from, to) && !fs_key_is_marker(from) &&
            !fs_key_is_marker(to)) {
            return fs_revision_move_back(t, e) == NULL ? e : NULL;
        }
    }
    return NULL;
}

bool fs_revision_moves_along(const struct fs_revision *t,
                             const struct kv_event *e)
{
    return is_part_of(&(struct fs_move){t->from, t->to, t->swaps}, e);
}
