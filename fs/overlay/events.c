/* The events that the inode table gets: those of local changes, and the store's
 * as they look through the overlay. */

#include "fs/core/target.h"
#include "fs/file/handle.h"
#include "fs/notify/watch.h"
#include "fs/overlay/state.h"

static void notify(struct fs_overlay *o, const struct kv_event *events,
                   size_t count, const void *maker)
{
    if (o->outer != NULL && count > 0) {
        o->outer->maker = maker;
        o->outer->on_events(o->outer, events, count, fs_status(o->fs).header);
    }
}

/* --- directories --- */

/* The longest prefix of the key that ends in '/'; empty: none. */
static struct bytes group_of(struct bytes key)
{
    while (key.size > 0 && key.data[key.size - 1] != '/') {
        key.size--;
    }
    return key;
}

static struct bytes group_above(struct bytes group)
{
    return group_of((struct bytes){group.data, group.size - 1});
}

/* How many of the key's groups, from the longest up, are empty now. */
static uint32_t groups_missing(const struct fs_overlay *o, struct bytes key)
{
    struct kv_item item;
    uint32_t count = 0;
    for (struct bytes g = group_of(key);
         g.size > 0 && !overlay_peek(o, g, &item); g = group_above(g)) {
        count++;
    }
    return count;
}

/* A group that has entries neither appears nor disappears with the store's,
 * unless it is in a directory that a move replaces. */
static void keep_groups(const struct fs_overlay *o, struct kv_event *e,
                        struct bytes replaced)
{
    uint32_t count = 0;
    for (struct bytes g = group_of(e->item.key);
         count < e->groups_changed && g.size > 0 &&
         (overlay_below(o, g) == NULL ||
          (replaced.size > 0 && bytes_starts_with(g, replaced)));
         g = group_above(g)) {
        count++;
    }
    e->groups_changed = count;
}

/* Removes the directory's local marker if that is its only entry. */
static void drop_lone_marker(struct fs_overlay *o, struct bytes directory)
{
    struct overlay_entry *marker = overlay_find(o, directory);
    const struct overlay_entry *next =
        marker == NULL ? NULL : overlay_next(marker);
    if (marker != NULL &&
        (next == NULL || !bytes_starts_with(next->node.key, directory))) {
        overlay_remove(o, marker);
        o->is_plan_stale = true;
    }
}

/* A directory that another client has emptied is no longer kept by its local
 * marker alone. */
static void drop_markers(struct fs_overlay *o, const struct kv_event *e)
{
    struct bytes g = group_of(e->item.key);
    for (uint32_t i = 0; i < e->groups_changed && g.size > o->fs->prefix.size;
         i++, g = group_above(g)) {
        drop_lone_marker(o, g);
    }
}

/* --- local changes --- */

static struct kv_event deletion(const struct fs_overlay *o, struct bytes key,
                                int64_t revision, struct bytes moved_to)
{
    return (struct kv_event){.type = KV_EVENT_DELETE,
                             .item = {.key = key, .mod_revision = revision},
                             .moved_to = moved_to,
                             .groups_changed = groups_missing(o, key)};
}

static void notify_move(struct fs_overlay *o, struct bytes from,
                        const struct overlay_entry *to, uint32_t groups_made,
                        uint32_t along)
{
    const struct kv_event events[] = {
        {.type = KV_EVENT_PUT,
         .item = overlay_item(to),
         .moved_from = from,
         .along = along,
         .groups_changed = groups_made},
        deletion(o, from, to->mod_revision, to->node.key)};
    notify(o, events, count_of(events), o->fs);
}

static void apply_put(struct fs_overlay *o, const struct kv_put *put)
{
    struct kv_event e = {.type = KV_EVENT_PUT,
                         .groups_changed = groups_missing(o, put->key),
                         .attrs_only = put->ignore_value};
    e.item = overlay_item(overlay_put(o, put));
    notify(o, &e, 1, o->fs);
}

static void apply_delete(struct fs_overlay *o, struct bytes key)
{
    struct overlay_entry *entry = overlay_find(o, key);
    if (entry != NULL) {
        overlay_remove(o, entry);
        const struct kv_event e = deletion(o, key, ++o->revision, BYTES_NONE);
        notify(o, &e, 1, o->fs);
    }
}

static void apply_move(struct fs_overlay *o, struct bytes from, struct bytes to)
{
    struct overlay_entry *e = overlay_find(o, from);
    if (e != NULL) {
        const uint32_t groups = groups_missing(o, to);
        overlay_rename(o, e, to);
        notify_move(o, from, e, groups, 0);
    }
}

/* One entry's events are enough to move the directory in the inode table. */
static int64_t apply_move_prefix(struct fs_overlay *o, struct arena *a,
                                 struct bytes from, struct bytes to)
{
    const struct overlay_entry *first = overlay_below(o, from);
    if (first == NULL) {
        return 0;
    }
    const struct bytes old = arena_copy(a, first->node.key);
    uint32_t groups = groups_missing(o, to);
    for (size_t i = from.size; i < old.size; i++) {
        groups += old.data[i] == '/' ? 1 : 0;
    }
    const int64_t count = overlay_move_prefix(o, from, to);
    notify_move(o, old, first, groups, (uint32_t)(old.size - from.size + 1));
    return count;
}

static void apply_hold(struct fs_overlay *o, const struct kv_item *item,
                       struct bytes to)
{
    const uint32_t groups = groups_missing(o, to);
    overlay_remove(o, overlay_find(o, to));
    struct overlay_entry *e =
        overlay_put(o, &(struct kv_put){.key = to,
                                        .value = item->value,
                                        .set_attrs = true,
                                        .attrs = item->attrs});
    e->mtime_ns = item->written_ns != 0 ? item->written_ns : item->mtime_ns;
    struct overlay_hold *h = overlay_add_hold(o);
    buf_append(&h->key, item->key);
    buf_append(&h->author, o->active != NULL ? o->active_author : BYTES_NONE);
    h->mod_revision = item->mod_revision;
    h->lease = item->lease;
    h->backup = e->ino;
    h->due_ns = o->fs->now_ns + OVERLAY_HOLD_NS;
    notify_move(o, item->key, e, groups, 0);
}

void overlay_apply(struct fs_overlay *o, struct arena *a,
                   struct overlay_effect *effect, const struct kv_item *read)
{
    effect->applied = true;
    effect->count = 1;
    switch (effect->type) {
    case OVERLAY_NOTHING:
        effect->count = 0;
        break;
    case OVERLAY_PUT:
        apply_put(o, &effect->op->put);
        break;
    case OVERLAY_DELETE:
    case OVERLAY_PUBLISH: /* the store's event came without its originator */
        apply_delete(o, effect->from);
        apply_delete(o, effect->to);
        break;
    case OVERLAY_MOVE:
        apply_move(o, effect->from, effect->to);
        break;
    case OVERLAY_MOVE_PREFIX:
        effect->count = apply_move_prefix(o, a, effect->from, effect->to);
        break;
    case OVERLAY_HOLD:
        apply_hold(o, read, effect->to);
        break;
    }
}

/* --- the store's events --- */

/* Open files follow a key by its revisions, which are the store's from now. */
static void rebase_handles(struct fs_overlay *o, const struct overlay_entry *e,
                           const struct kv_item *stored)
{
    const struct fs_node *n = fs_node_find(o->fs, false, e->node.key);
    const bool same = stored->value_size == payload_bytes(e->value).size &&
                      stored->value_sum == e->sum;
    if (n == NULL) {
        return;
    }
    list_each (at, &n->handles) {
        struct fs_handle *h = container_of(at, struct fs_handle, node_link);
        if (h->pinned_revision >= OVERLAY_REVISION_MIN) {
            const bool current = same && h->pinned_revision == e->mod_revision;
            h->pinned_revision = stored->mod_revision - (current ? 0 : 1);
        }
    }
}

/* The put of an entry is a move to the inode table, even within one name: the
 * inode and its open files get the key's identity.  Returns the new count. */
static size_t publish(struct fs_overlay *o, const struct overlay_effect *effect,
                      struct kv_event *events, size_t count)
{
    struct overlay_entry *from = overlay_find(o, effect->from);
    const bool moves = from != NULL && !bytes_equal(effect->from, effect->to);
    for (size_t i = 0; from != NULL && i < count; i++) {
        if (bytes_equal(events[i].item.key, effect->to) &&
            !fs_key_is_marker(effect->from)) {
            events[i].moved_from = effect->from;
            rebase_handles(o, from, &events[i].item);
        }
    }
    overlay_remove(o, from);
    overlay_remove(o, overlay_find(o, effect->to));
    if (moves) {
        events[count++] =
            deletion(o, effect->from, events[0].item.mod_revision, effect->to);
    }
    return count;
}

/* The active transaction has made this revision.  Effects that belong to its
 * writes take place with it.  Returns the new count. */
static size_t apply_with_revision(struct fs_overlay *o, struct kv_event *events,
                                  size_t count)
{
    for (size_t i = 0; i < o->active_plan->effects_count; i++) {
        struct overlay_effect *effect = &o->active_plan->effects[i];
        effect->count = 1;
        if (effect->type == OVERLAY_PUBLISH) {
            count = publish(o, effect, events, count);
        } else if (effect->type == OVERLAY_MOVE_PREFIX) {
            effect->count = overlay_move_prefix(o, effect->from, effect->to);
        } else if (effect->type == OVERLAY_DELETE) {
            overlay_remove(o, overlay_find(o, effect->from));
        } else {
            continue;
        }
        effect->applied = true;
    }
    return count;
}

static bool is_hidden(const struct fs_overlay *o, struct bytes key)
{
    return !fs_key_is_marker(key) && overlay_find(o, key) != NULL;
}

/* Another client's move is none here if the overlay stays behind. */
static void break_move(const struct fs_overlay *o, struct kv_event *e)
{
    struct bytes *other =
        e->type == KV_EVENT_PUT ? &e->moved_from : &e->moved_to;
    if (other->size > 0 &&
        (is_hidden(o, *other) || overlay_find_hold(o, *other) != NULL ||
         (fs_key_is_marker(*other) &&
          (overlay_below(o, *other) != NULL ||
           overlay_below(o, e->item.key) != NULL)))) {
        *other = BYTES_NONE;
    }
}

/* A change of the store's key ends its hold, and replaces a local marker. */
static void give_way(struct fs_overlay *o, struct kv_event *e, bool with_prefix)
{
    struct overlay_hold *h = overlay_find_hold(o, e->item.key);
    struct overlay_entry *entry = overlay_find(o, e->item.key);
    if (h != NULL && with_prefix) {
        h->mod_revision = e->item.mod_revision; /* it has moved along */
        return;
    }
    if (h != NULL) {
        e->item.version = entry == NULL ? 1 : e->item.version;
        e->attrs_only = false;
        overlay_remove_hold(o, h);
    }
    if (h != NULL || (entry != NULL && e->type == KV_EVENT_PUT &&
                      fs_key_is_marker(e->item.key))) {
        overlay_remove(o, entry);
        o->is_plan_stale = true;
    }
}

/* Whether the directory exists only here, and holds nothing but directories. */
static bool is_empty_and_local(const struct fs_overlay *o, struct bytes below)
{
    struct kv_item item;
    const struct overlay_entry *e = overlay_below(o, below);
    if (e == NULL || kv_peek(o->fs->store, below, &item) ||
        fs_has_pending_below(o->fs, below)) {
        return false;
    }
    for (; e != NULL && bytes_starts_with(e->node.key, below);
         e = overlay_next(e)) {
        if (!fs_key_is_marker(e->node.key)) {
            return false;
        }
    }
    return true;
}

/* Another client cannot see such a directory, and has given its name to a key.
 * If the directory stayed, only this mount would show that key as %value. */
static void drop_directory(struct fs_overlay *o, struct bytes name,
                           const void *maker)
{
    struct buf below = {.size = 0};
    struct buf key = {.size = 0};
    buf_append(&below, name);
    buf_append_byte(&below, '/');
    if (is_empty_and_local(o, buf_bytes(&below))) {
        const int64_t revision = ++o->revision;
        struct overlay_entry *marker;
        while ((marker = overlay_below(o, buf_bytes(&below))) != NULL) {
            buf_clear(&key);
            buf_append(&key, marker->node.key);
            overlay_remove(o, marker);
            const struct kv_event e =
                deletion(o, buf_bytes(&key), revision, BYTES_NONE);
            notify(o, &e, 1, maker);
        }
        o->is_plan_stale = true;
    }
    buf_fini(&below);
    buf_fini(&key);
}

/* Entries follow another client's directory, unless one would get the name of
 * another. */
static struct fs_move move_to_follow(const struct fs_overlay *o,
                                     const struct kv_event *events,
                                     size_t count)
{
    const struct fs_move none = {.swaps = false};
    const struct fs_move move = o->entries.count > 0 || o->holds_count > 0
                                    ? fs_feed_find_move(o->fs, events, count)
                                    : none;
    if (move.to.size == 0) {
        return none;
    }
    struct buf key = {.size = 0};
    bool collides = false;
    for (const struct overlay_entry *e = overlay_below(o, move.to);
         !move.swaps && !collides && e != NULL &&
         bytes_starts_with(e->node.key, move.to);
         e = overlay_next(e)) {
        buf_clear(&key);
        buf_append(&key, move.from);
        buf_append(&key, bytes_after(e->node.key, move.to.size));
        collides = key.size > move.from.size &&
                   overlay_find(o, buf_bytes(&key)) != NULL;
    }
    buf_fini(&key);
    return collides ? none : move;
}

static void follow(struct fs_overlay *o, const struct fs_move *move)
{
    static const uint8_t unused[] = {0, 0, '/'};
    const struct bytes aside = {unused, sizeof unused};
    if (move->swaps) {
        (void)overlay_move_prefix(o, move->to, aside);
    }
    (void)overlay_move_prefix(o, move->from, move->to);
    if (move->swaps) {
        (void)overlay_move_prefix(o, aside, move->from);
    }
    o->is_plan_stale = true;
}

static void take_revision(struct fs_overlay *o, const struct kv_event *stored,
                          size_t count, const void *maker)
{
    const struct overlay_plan *p =
        maker != NULL && maker == o->active ? o->active_plan : NULL;
    const bool own = p != NULL || fs_is_maker(o->fs, maker);
    const struct fs_move move =
        own ? (struct fs_move){0} : move_to_follow(o, stored, count);
    const bool follows = move.to.size > 0;
    const bool with_prefix =
        follows || (p != NULL && p->effects_count > 0 &&
                    p->effects[0].type == OVERLAY_MOVE_PREFIX);
    struct kv_event *events =
        xcalloc(count + (p != NULL ? p->effects_count : 0), sizeof *events);
    memcpy(events, stored, count * sizeof *events);
    for (size_t i = 0; i < count; i++) {
        if (events[i].type == KV_EVENT_PUT) {
            keep_groups(o, &events[i], move.to);
        }
    }
    if (follows) {
        follow(o, &move);
    }
    for (size_t i = 0; !own && !move.swaps && i < count; i++) {
        if (events[i].type == KV_EVENT_DELETE) {
            drop_markers(o, &events[i]);
        }
    }
    for (size_t i = 0; !own && !follows && i < count; i++) {
        break_move(o, &events[i]);
    }
    count = p != NULL ? apply_with_revision(o, events, count) : count;
    size_t kept = 0;
    for (size_t i = 0; i < count; i++) {
        struct kv_event e = events[i];
        give_way(o, &e, with_prefix);
        if (e.type == KV_EVENT_DELETE) {
            keep_groups(o, &e, BYTES_NONE);
        }
        if (!is_hidden(o, e.item.key) || with_prefix) {
            events[kept++] = e;
        }
    }
    notify(o, events, kept, p != NULL ? o->fs : maker);
    for (size_t i = 0; !own && o->entries.count > 0 && i < kept; i++) {
        if (events[i].type == KV_EVENT_PUT &&
            !fs_key_is_marker(events[i].item.key)) {
            drop_directory(o, events[i].item.key, maker);
        }
    }
    free(events);
}

void overlay_on_events(struct kv_watch *watch, const struct kv_event *events,
                       size_t count, struct kv_header header)
{
    struct fs_overlay *o = container_of(watch, struct fs_overlay, feed);
    (void)header;
    for (size_t first = 0, end = 0; first < count; first = end) {
        while (end < count && events[end].item.mod_revision ==
                                  events[first].item.mod_revision) {
            end++;
        }
        take_revision(o, events + first, end - first, watch->maker);
    }
}
