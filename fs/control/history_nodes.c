/* The node numbers of at/ and log/, and what they stand for. */

#include <stdlib.h>
#include <unistd.h>

#include "fs/control/history.h"
#include "fs/core/serialize.h"
#include "lib/base/must.h"

#define PLACES (UINT64_C(1) << 40)

struct known {
    struct hmap_node by_place, by_what;
    struct fs_past what;
    struct buf key;
    struct stat attr;
    uint64_t place;
    uint64_t lookups;
};

struct fs_pasts {
    struct hmap by_place, by_what;
    uint64_t place_last;
};

struct fs_pasts *fs_pasts_new(void)
{
    return xcalloc(1, sizeof(struct fs_pasts));
}

static void forget(struct fs_pasts *p, struct known *k)
{
    hmap_remove(&p->by_place, &k->by_place);
    hmap_remove(&p->by_what, &k->by_what);
    buf_fini(&k->key);
    free(k);
}

void fs_pasts_free(struct fs_pasts *p)
{
    struct hmap_node *n;
    while ((n = hmap_any(&p->by_place)) != NULL) {
        forget(p, container_of(n, struct known, by_place));
    }
    hmap_fini(&p->by_place);
    hmap_fini(&p->by_what);
    free(p);
}

static struct known *by_place(const struct fs_pasts *p, fuse_ino_t id)
{
    const uint64_t place = id - FS_PAST_ID_FIRST;
    for (struct hmap_node *n = hmap_first(&p->by_place, hash_u64(place));
         n != NULL; n = hmap_next(n)) {
        struct known *k = container_of(n, struct known, by_place);
        if (k->place == place) {
            return k;
        }
    }
    return NULL;
}

static uint64_t hash_of(const struct fs_past *what)
{
    const unsigned kind = (what->log ? 1u : 0u) | (what->top ? 2u : 0u) |
                          (what->directory ? 4u : 0u) | (what->all ? 8u : 0u);
    return hash_bytes(what->key, hash_u64((uint64_t)what->revision) + kind);
}

static bool is_same(const struct fs_past *a, const struct fs_past *b)
{
    return a->log == b->log && a->top == b->top &&
           a->directory == b->directory && a->all == b->all &&
           a->revision == b->revision && bytes_equal(a->key, b->key);
}

uint64_t fs_past_number(const struct fs_past *what)
{
    /* The tree's are below 2^52 (fs_number_of_directory()). */
    return hash_of(what) >> 2 | UINT64_C(1) << 61;
}

fuse_ino_t fs_past_id(struct fs *fs, const struct fs_past *what,
                      const struct stat *attr)
{
    struct fs_pasts *p = fs->pasts;
    struct known *k = NULL;
    for (struct hmap_node *n = hmap_first(&p->by_what, hash_of(what));
         n != NULL && k == NULL; n = hmap_next(n)) {
        struct known *one = container_of(n, struct known, by_what);
        k = is_same(&one->what, what) ? one : NULL;
    }
    if (k == NULL) {
        k = xcalloc(1, sizeof *k);
        buf_append(&k->key, what->key);
        k->what = *what;
        k->what.key = buf_bytes(&k->key);
        do {
            p->place_last = p->place_last % (PLACES - 1) + 1;
        } while (by_place(p, FS_PAST_ID_FIRST + p->place_last) != NULL);
        k->place = p->place_last;
        hmap_insert(&p->by_place, &k->by_place, hash_u64(k->place));
        hmap_insert(&p->by_what, &k->by_what, hash_of(what));
    }
    k->attr = *attr;
    k->attr.st_ino = fs_past_number(what);
    k->lookups++;
    return FS_PAST_ID_FIRST + k->place;
}

void fs_past_forget(struct fs *fs, fuse_ino_t id, uint64_t lookups)
{
    struct known *k = by_place(fs->pasts, id);
    if (k == NULL) {
        return;
    }
    k->lookups -= lookups < k->lookups ? lookups : k->lookups;
    if (k->lookups == 0) {
        forget(fs->pasts, k);
    }
}

const struct fs_past *fs_past_of(const struct fs *fs, fuse_ino_t id)
{
    const struct known *k = by_place(fs->pasts, id);
    return k == NULL ? NULL : &k->what;
}

const struct stat *fs_past_attr(const struct fs *fs, fuse_ino_t id)
{
    const struct known *k = by_place(fs->pasts, id);
    return k == NULL ? NULL : &k->attr;
}

/* --- to another process --- */

static void carry_one(struct fs_carry *c, struct known *k)
{
    CARRY(c, k->key);
    CARRY(c, k->what.log);
    CARRY(c, k->what.top);
    CARRY(c, k->what.directory);
    CARRY(c, k->what.all);
    CARRY(c, k->what.revision);
    CARRY(c, k->place);
    CARRY(c, k->lookups);
    CARRY(c, k->attr.st_ino);
    CARRY(c, k->attr.st_mode);
    CARRY(c, k->attr.st_nlink);
    CARRY(c, k->attr.st_uid);
    CARRY(c, k->attr.st_gid);
    CARRY(c, k->attr.st_rdev);
    CARRY(c, k->attr.st_size);
    CARRY(c, k->attr.st_blksize);
    CARRY(c, k->attr.st_blocks);
    CARRY(c, k->attr.st_atim.tv_sec);
    CARRY(c, k->attr.st_atim.tv_nsec);
    CARRY(c, k->attr.st_mtim.tv_sec);
    CARRY(c, k->attr.st_mtim.tv_nsec);
    CARRY(c, k->attr.st_ctim.tv_sec);
    CARRY(c, k->attr.st_ctim.tv_nsec);
}

void fs_pasts_carry(struct fs_carry *c)
{
    struct fs_pasts *p = c->fs->pasts;
    const size_t count = fs_carry_count(c, p->by_place.count);
    size_t bucket = 0;
    struct hmap_node *at = NULL;
    for (size_t i = 0; i < count; i++) {
        while (!c->loads && at == NULL) {
            at = p->by_place.buckets[bucket++];
        }
        struct known *k = c->loads ? xcalloc(1, sizeof *k)
                                   : container_of(at, struct known, by_place);
        carry_one(c, k);
        if (c->loads) {
            k->what.key = buf_bytes(&k->key);
            hmap_insert(&p->by_place, &k->by_place, hash_u64(k->place));
            hmap_insert(&p->by_what, &k->by_what, hash_of(&k->what));
        }
        at = c->loads ? NULL : at->next;
    }
    CARRY(c, p->place_last);
}
