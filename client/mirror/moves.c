/* Fills in the move fields of events, for servers that do not set them.
 *
 * Stock etcd has no moves, so a put and a deletion of the same value in one
 * revision are treated as a move. Neither stock etcd nor a cluster before data
 * format 3 sets kv_event.along, by which a mount recognizes a directory's
 * move. */

#include "client/mirror/internal.h"

/* A revision of stock etcd with more events than this is not searched for
 * moves. */
#define MOVED_MAX 256
/* The most directories that infer_directory() checks, because each check reads
 * all events of the revision. */
#define CHECKS_MAX 32

/* --- detecting moved keys --- */

/* Returns the index of the first unpaired deletion whose key had the same value
 * as `put`, or `count` if there is none. */
static size_t source_of(const struct mirror_keys *k,
                        const struct kv_event *events, size_t count,
                        const struct kv_item *put)
{
    for (size_t i = 0; i < count; i++) {
        const struct mirror_entry *from =
            events[i].type == KV_EVENT_DELETE && events[i].moved_to.size == 0
                ? mirror_find(k, events[i].item.key)
                : NULL;
        if (from != NULL && from->size == put->value_size &&
            from->sum == put->value_sum && from->lease == put->lease &&
            mirror_is_marker(from->node.key) == mirror_is_marker(put->key)) {
            return i;
        }
    }
    return count;
}

static void pair_by_value(const struct mirror_keys *k, struct kv_event *events,
                          size_t count)
{
    for (size_t i = 0; count > 1 && count <= MOVED_MAX && i < count; i++) {
        const size_t from = events[i].type == KV_EVENT_PUT
                                ? source_of(k, events, count, &events[i].item)
                                : count;
        if (from < count) {
            events[i].moved_from = events[from].item.key;
            events[from].moved_to = events[i].item.key;
        }
    }
}

static void pair_by_plan(const struct mirror_plan *plan,
                         struct kv_event *events, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        struct kv_event *e = &events[i];
        const struct mirror_change *c = mirror_plan_change(plan, e->item.key);
        if (c != NULL && e->type == KV_EVENT_PUT) {
            e->moved_from = c->moved_from;
        } else if (c != NULL) {
            e->moved_to = c->moved_to;
        }
    }
}

/* --- detecting moved directories --- */

/* Returns the value for kv_event.along if the event moves a key from directory
 * `from` to the same relative path in `to`. Otherwise returns 0. */
static uint32_t along_of(const struct kv_event *e, struct bytes from,
                         struct bytes to)
{
    const bool is_put = e->type == KV_EVENT_PUT;
    const struct bytes old = is_put ? e->moved_from : e->item.key;
    const struct bytes new = is_put ? e->item.key : e->moved_to;
    return bytes_starts_with(old, from) && bytes_starts_with(new, to) &&
                   bytes_equal(bytes_after(old, from.size),
                               bytes_after(new, to.size))
               ? (uint32_t)(old.size - from.size + 1)
               : 0;
}

static bool all_keys_move(const struct mirror_keys *k,
                          const struct kv_event *events, size_t count,
                          struct mirror_move d)
{
    size_t moved = 0;
    for (size_t i = 0; i < count; i++) {
        moved += events[i].type == KV_EVENT_PUT &&
                 along_of(&events[i], d.from, d.to) != 0;
    }
    for (const struct omap_node *n = omap_from(&k->entries, d.from);
         n != NULL && bytes_starts_with(n->key, d.from); n = omap_next(n)) {
        if (moved-- == 0) {
            return false;
        }
    }
    return true;
}

/* Infers from the events of another client's revision which directory it moved.
 * The result is the topmost directory that meets two conditions. First, all of
 * its keys move. Second, either no key exists under its new name yet, or its
 * marker is one of the moved keys. */
static struct mirror_move infer_directory(const struct mirror_keys *k,
                                          const struct kv_event *events,
                                          size_t count)
{
    unsigned checks = 0;
    for (size_t i = 0; i < count; i++) {
        const struct bytes from = events[i].moved_from;
        const struct bytes to = events[i].item.key;
        size_t same = 0; /* size of the two names' common suffix */
        /* Skip an event that has written_ns. Only a server with data format 3
         * or later sets that field on a move, and such a server already reports
         * directory moves in kv_event.along. */
        while (events[i].item.written_ns == 0 && same < from.size &&
               same < to.size &&
               from.data[from.size - 1 - same] == to.data[to.size - 1 - same]) {
            same++;
        }
        for (; same > 0 && events[i].along == 0 && checks < CHECKS_MAX;
             same--) {
            const struct mirror_move d = {{from.data, from.size - same + 1},
                                          {to.data, to.size - same + 1}};
            if (!mirror_is_marker(d.to) ||
                (same > 1 && mirror_has_below(k, d.to))) {
                continue;
            }
            checks++;
            if (all_keys_move(k, events, count, d)) {
                return d;
            }
        }
    }
    return (struct mirror_move){.to = BYTES_NONE};
}

void mirror_complete_moves(const struct mirror *m,
                           const struct mirror_plan *own,
                           struct kv_event *events, size_t count)
{
    if (m->plain && own != NULL) {
        pair_by_plan(own, events, count);
    } else if (m->plain) {
        pair_by_value(&m->keys, events, count);
    }
    const struct mirror_move d =
        own != NULL ? own->directory : infer_directory(&m->keys, events, count);
    for (size_t i = 0; i < count && d.to.size > 0; i++) {
        struct kv_event *e = &events[i];
        if (e->along == 0) {
            e->along = along_of(e, d.from, d.to);
        }
        if (e->along == 0) {
            /* An exchange also moves keys in the opposite direction. */
            e->along = along_of(e, d.to, d.from);
        }
    }
}
