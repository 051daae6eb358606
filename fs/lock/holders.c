#include "fs/lock/holders.h"

#include <stdlib.h>

struct fs_holder *fs_holder_find(const struct fs_locks *s, uint32_t process,
                                 uint32_t opener, uint32_t uid)
{
    for (struct hmap_node *at = hmap_first(&s->by_process, hash_u64(process));
         at != NULL; at = hmap_next(at)) {
        struct fs_holder *h = container_of(at, struct fs_holder, by_process);
        if (h->process == process && h->opener == opener && h->uid == uid) {
            return h;
        }
    }
    return NULL;
}

static void drop_all(struct fs_locks *s, struct list *holdings)
{
    list_each_safe (at, holdings) {
        struct fs_holding *g = container_of(at, struct fs_holding, file_link);
        list_remove(&g->holder_link);
        if (--g->holder->count == 0) {
            hmap_remove(&s->by_process, &g->holder->by_process);
            hmap_remove(&s->by_opener, &g->holder->by_opener);
            free(g->holder);
        }
        free(g);
    }
    list_init(holdings);
}

void fs_holders_forget(struct fs_locked *l)
{
    drop_all(l->fs->locks, &l->holdings);
    list_remove(&l->index_link);
}

/* Adds the lock's holder to l->holdings, reusing an entry that it had. */
static void add(struct fs_locked *l, const struct fs_lock *lock)
{
    struct fs_locks *s = l->fs->locks;
    struct fs_holder *h =
        fs_holder_find(s, lock->process, lock->opener, lock->uid);
    if (h == NULL) {
        h = xmalloc(sizeof *h);
        *h = (struct fs_holder){
            .process = lock->process, .opener = lock->opener, .uid = lock->uid};
        list_init(&h->holdings);
        hmap_insert(&s->by_process, &h->by_process, hash_u64(h->process));
        hmap_insert(&s->by_opener, &h->by_opener, hash_u64(h->opener));
    }
    if (h->updated != s->updates) {
        h->updated = s->updates;
        h->current = xmalloc(sizeof *h->current);
        *h->current =
            (struct fs_holding){.holder = h, .file = l, .since = s->updates};
        list_init(&h->current->file_link);
        list_push(&h->holdings, &h->current->holder_link);
        h->count++;
    }
    list_remove(&h->current->file_link);
    list_push(&l->holdings, &h->current->file_link);
}

void fs_holders_update(struct fs_locks *s)
{
    for (struct list *f; (f = list_pop(&s->unindexed)) != NULL;) {
        struct fs_locked *l = container_of(f, struct fs_locked, index_link);
        struct list former = {&former, &former};
        l->updated = ++s->updates;
        list_splice(&former, &l->holdings);
        list_each (at, &former) {
            struct fs_holding *g =
                container_of(at, struct fs_holding, file_link);
            g->holder->updated = s->updates;
            g->holder->current = g;
        }
        for (size_t i = 0; i < l->own.count; i++) {
            if (l->own.locks[i].kind != FS_LOCK_MAPPING) {
                add(l, &l->own.locks[i]);
            }
        }
        drop_all(s, &former);
        if (!list_is_empty(&l->holdings)) {
            list_push(&s->indexed, f);
        }
    }
}
