/* The index of queued replays by directory and name. */

#include "fs/notify/name_index.h"

#include "fs/notify/backlog.h"

static uint64_t hash_of(const struct fs_node *in, const char *name)
{
    return hash_bytes(bytes_of(name), in->id);
}

static struct fs_place *find(const struct fs_replay *r,
                             const struct fs_node *in, const char *name)
{
    for (struct hmap_node *at = hmap_first(&r->names, hash_of(in, name));
         at != NULL; at = hmap_next(at)) {
        struct fs_place *p = container_of(at, struct fs_place, by_name);
        if (fs_place_is(p, in, name)) {
            return p;
        }
    }
    return NULL;
}

void fs_name_index_add(struct fs_replay *r, struct fs_place *p)
{
    if (p->oldest || !list_is_empty(&p->same_name)) {
        return;
    }
    const char *name = (const char *)p->name.data;
    struct fs_place *oldest = find(r, p->in, name);
    /* An unpacked replay can be older than those in the index. */
    if (oldest != NULL && oldest->op->added <= p->op->added) {
        struct list *at = oldest->same_name.prev;
        while (container_of(at, struct fs_place, same_name)->op->added >
               p->op->added) {
            at = at->prev;
        }
        list_insert_before(at->next, &p->same_name);
        return;
    }
    if (oldest != NULL) {
        list_insert_before(&oldest->same_name, &p->same_name);
        oldest->oldest = false;
        hmap_remove(&r->names, &oldest->by_name);
    }
    p->oldest = true;
    hmap_insert(&r->names, &p->by_name, hash_of(p->in, name));
}

void fs_name_index_remove(struct fs_replay *r, struct fs_place *p)
{
    if (p->oldest) {
        struct fs_place *next = fs_name_index_next(p);
        p->oldest = false;
        hmap_remove(&r->names, &p->by_name);
        if (next != NULL) {
            next->oldest = true;
            hmap_insert(&r->names, &next->by_name, p->by_name.hash);
        }
    }
    list_remove(&p->same_name);
}

struct fs_place *fs_name_index_first(const struct fs *fs,
                                     const struct fs_target *t)
{
    if (fs->replay != NULL) {
        fs_backlog_unpack_name(fs->replay->fs, t);
    }
    return fs->replay == NULL || fs->replay->names.count == 0
               ? NULL
               : find(fs->replay, t->parent, (const char *)t->name.data);
}

struct fs_place *fs_name_index_next(const struct fs_place *p)
{
    struct fs_place *next =
        container_of(p->same_name.next, struct fs_place, same_name);
    return next->oldest ? NULL : next;
}
