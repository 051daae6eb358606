/* Recognizes the move of a directory in the moves of its keys. */

#include "fs/core/call.h"
#include "fs/core/target.h"
#include "fs/notify/revision.h"
#include "fs/notify/watch.h"

bool fs_holds_root(const struct fs *fs, struct bytes directory)
{
    return bytes_starts_with(buf_bytes(&fs->prefix), directory);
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

/* Whether this revision made (removed) the directory. */
static bool group_changed(const struct fs_revision *t, enum kv_event_type type,
                          struct bytes group)
{
    for (size_t i = 0; i < t->count; i++) {
        const struct kv_event *e = &t->events[i];
        for (size_t j = 0; e->type == type && j < e->groups_changed; j++) {
            if (bytes_equal(fs_key_group(e->item.key, j), group)) {
                return true;
            }
        }
    }
    return false;
}

/* Whether anything moved from below the one to below the other. */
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

/* Whether the directory's marker moved from the one to the other. */
static bool marker_moved(const struct fs_revision *t, struct bytes from,
                         struct bytes to)
{
    for (size_t i = 0; i < t->count; i++) {
        const struct kv_event *e = &t->events[i];
        if (e->type == KV_EVENT_PUT && bytes_equal(e->item.key, to) &&
            bytes_equal(e->moved_from, from)) {
            return true;
        }
    }
    return false;
}

/* The directory that this moved key came along with: the topmost one whose
 * marker moved, or that appeared under the new name while the old one
 * disappeared. Since format 3 the event says how far up it can be. Before, two
 * without markers that change places look like all their files doing so. */
static bool guess_moved_directory(struct fs_revision *t,
                                  const struct kv_event *e)
{
    const struct bytes from = e->moved_from;
    const struct bytes to = e->item.key;
    /* Where the store keeps times, a key that came along keeps its ctime. */
    const bool alone = e->item.written_ns != 0 && e->item.changed_ns == 0;
    size_t same = 0; /* bytes at the end */
    while (same < from.size && same < to.size &&
           (e->along == 0 || same < e->along) &&
           from.data[from.size - 1 - same] == to.data[to.size - 1 - same]) {
        same++;
    }
    for (; same > 0; same--) {
        const struct bytes old = {from.data, from.size - same + 1};
        const struct bytes new = {to.data, to.size - same + 1};
        if (!fs_key_is_marker(new) || bytes_equal(old, new) ||
            fs_holds_root(t->fs, old) || fs_holds_root(t->fs, new)) {
            continue;
        }
        const bool back = any_moved(t, new, old);
        if (marker_moved(t, old, new) ||
            (back && (same == e->along || marker_moved(t, new, old))) ||
            (!back && !alone && group_changed(t, KV_EVENT_PUT, new) &&
             group_changed(t, KV_EVENT_DELETE, old))) {
            t->from = old;
            t->to = new;
            t->swaps = back;
            return true;
        }
    }
    return false;
}

struct fs_move fs_feed_find_move(struct fs *fs, const struct kv_event *events,
                                 size_t count)
{
    struct fs_revision t = {.fs = fs, .events = events, .count = count};
    for (size_t i = 0; i < count; i++) {
        if (events[i].type == KV_EVENT_PUT && events[i].moved_from.size > 0 &&
            guess_moved_directory(&t, &events[i])) {
            break;
        }
    }
    return (struct fs_move){t.from, t.to, t.swaps};
}

bool fs_revision_finds_move(struct fs_revision *t, const struct kv_event *e)
{
    if (!t->own) {
        return guess_moved_directory(t, e);
    }
    list_each (at, &t->fs->calls) {
        const struct fs_call *c = container_of(at, struct fs_call, link);
        const struct bytes from = buf_bytes(&c->target.below);
        const struct bytes to = buf_bytes(&c->other.below);
        if (!c->moves_directory) {
            continue;
        }
        const bool there = bytes_starts_with(e->moved_from, from) &&
                           bytes_starts_with(e->item.key, to);
        const bool back = bytes_starts_with(e->moved_from, to) &&
                          bytes_starts_with(e->item.key, from);
        if (there || back) {
            t->from = there ? from : to;
            t->to = there ? to : from;
            t->swaps = any_moved(t, t->to, t->from);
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

const struct kv_event *fs_revision_move_back(const struct fs_revision *t,
                                             const struct kv_event *e)
{
    for (size_t i = 0; i < t->count; i++) {
        const struct kv_event *o = &t->events[i];
        if (o->type == KV_EVENT_PUT &&
            bytes_equal(o->item.key, e->moved_from) &&
            bytes_equal(o->moved_from, e->item.key)) {
            return o;
        }
    }
    return NULL;
}

const struct kv_event *fs_revision_partner(const struct fs_revision *t)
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
    const bool is_put = e->type == KV_EVENT_PUT;
    const struct bytes from = is_put ? e->moved_from : e->item.key;
    const struct bytes to = is_put ? e->item.key : e->moved_to;
    return t->to.size > 0 && from.size > 0 && to.size > 0 &&
           ((bytes_starts_with(from, t->from) &&
             bytes_starts_with(to, t->to)) ||
            (t->swaps && bytes_starts_with(from, t->to) &&
             bytes_starts_with(to, t->from)));
}
