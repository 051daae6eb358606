/* Reconciles the store's events with the names that exist only on this mount,
 * and with delayed renames (fs/core/local.h). */

#include "fs/core/local.h"
#include "fs/core/target.h"
#include "fs/file/handle.h"
#include "fs/notify/empty_dirs.h"
#include "fs/notify/revision.h"

bool fs_revision_collides(const struct fs_revision *t)
{
    scoped_buf key = {.size = 0};
    bool collides = false;
    const struct fs_node *n = fs_local_find(t->fs, t->to);
    while (!t->swaps && !collides &&
           (n = fs_local_next(t->fs, t->to, n)) != NULL) {
        buf_clear(&key);
        buf_append(&key, t->from);
        buf_append(&key, bytes_after(fs_node_key(n), t->to.size));
        collides = (n->directory
                        ? fs_local_find(t->fs, buf_bytes(&key))
                        : fs_node_find(t->fs, false, buf_bytes(&key))) != NULL;
    }
    return collides;
}

static void release(struct fs *fs, struct fs_node *n)
{
    fs_local_release(fs, fs_node_hold(n));
    fs_node_drop(fs, n);
}

/* Handles the put that gives a local file a key in the store. The event is
 * turned into a move from `from`, even if the name stays the same, so that the
 * inode and its handles get the key's identity and revisions. */
static void store(struct fs *fs, struct fs_node *n, struct kv_event *e,
                  struct bytes from)
{
    const bool same =
        e->item.value_size == n->size && e->item.value_sum == n->sum;
    list_each (at, &n->handles) {
        struct fs_handle *h = container_of(at, struct fs_handle, node_link);
        if (h->pinned_revision >= FS_LOCAL_REVISION_MIN) {
            const bool current = same && h->pinned_revision == n->mod_revision;
            h->pinned_revision = e->item.mod_revision - (current ? 0 : 1);
            fs_journal_touch(fs, FS_JOURNAL_HANDLE, &h->journal);
        }
    }
    e->moved_from = from;
    release(fs, n);
}

/* Returns the call that is renaming a local file to `key`, or NULL. */
static struct fs_call *rename_to(const struct fs *fs, struct bytes key)
{
    list_each (at, &fs->calls) {
        struct fs_call *c = container_of(at, struct fs_call, link);
        if (c->request.sent && c->other.parent != NULL && c->node != NULL &&
            c->node->local != NULL &&
            bytes_equal(buf_bytes(&c->other.key), key)) {
            return c;
        }
    }
    return NULL;
}

static void take_own_put(struct fs *fs, struct kv_event *e)
{
    struct fs_node *there = fs_local_find(fs, e->item.key);
    struct fs_call *c = rename_to(fs, e->item.key);
    if (c != NULL) {
        /* Refresh the source's key, because its directory may have moved. */
        (void)fs_call_key(c, c->node);
        store(fs, c->node, e, buf_bytes(&c->target.key));
    }
    if (there != NULL && e->moved_from.size == 0) {
        store(fs, there, e, e->item.key);
    } else if (there != NULL) {
        release(fs, there); /* a rename replaces the local file */
    }
}

/* Ends a delayed rename because its key has changed in the store. The key
 * becomes visible on this mount again. */
static void end_hold(struct fs *fs, struct fs_hold *h, struct kv_event *e)
{
    struct fs_node *empty = fs_local_find(fs, e->item.key);
    if (empty != NULL) {
        release(fs, empty);
    } else if (fs_node_find(fs, false, e->item.key) == NULL) {
        e->item.version = 1; /* for watchers on this mount it is a new file */
    }
    e->attrs_only = false;
    fs_hold_remove(fs, h);
}

struct kv_event *fs_revision_filter(struct fs_revision *t)
{
    struct fs *fs = t->fs;
    if (fs->local.names.count + fs->local.holds_count == 0) {
        return NULL;
    }
    struct kv_event *events = xcalloc(t->count, sizeof *events);
    memcpy(events, t->events, t->count * sizeof *events);
    t->partner = t->partner != NULL ? events + (t->partner - t->events) : NULL;
    t->events = events;
    free((void *)t->moves); /* the index points into the original events */
    t->moves = NULL;
    t->moves_count = 0;
    /* If another client moves a key that a local file hides, the local file
     * stays. So treat the move as a separate deletion and creation. */
    for (struct kv_event *e = events; !t->own && e < events + t->count; e++) {
        struct bytes *other =
            e->type == KV_EVENT_PUT ? &e->moved_from : &e->moved_to;
        if (!fs_revision_moves_along(t, e) && fs_local_hides(fs, *other)) {
            *other = BYTES_NONE;
        }
    }
    for (struct kv_event *e = events; e < events + t->count; e++) {
        struct fs_hold *h = fs_hold_find(fs, e->item.key);
        struct fs_node *n = fs_local_find(fs, e->item.key);
        if (fs_revision_moves_along(t, e)) {
            if (h != NULL) {
                h->mod_revision = e->item.mod_revision;
                fs_holds_touch(fs);
            }
            continue;
        }
        if (e->type == KV_EVENT_PUT && n != NULL && n->directory) {
            release(fs, n); /* the marker has the attributes from now on */
        } else if (e->type == KV_EVENT_PUT && t->own) {
            take_own_put(fs, e);
        }
        if (h != NULL) {
            end_hold(fs, h, e);
        }
    }
    return events;
}

void fs_local_keep_directories(struct fs *fs)
{
    struct kv_item item;
    struct fs_node *n = NULL;
    while ((n = fs_local_next(fs, BYTES_NONE, n)) != NULL) {
        if (n->state == FS_NODE_EMPTY &&
            kv_peek(fs->kv, fs_node_key(n), &item)) {
            fs_linger_back(fs, n);
        }
        struct bytes in;
        for (size_t i = 0;
             (in = fs_key_group(fs_node_key(n), i)).size > 0 &&
             !fs_holds_root(fs, in) && !kv_peek(fs->kv, in, &item);
             i++) {
            fs_linger_keep(fs, in);
        }
    }
}
