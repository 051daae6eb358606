#include "fs/core/shares.h"

#include <stdlib.h>
#include <unistd.h>

#include "fs/core/listing.h"
#include "lib/base/shared_budget.h"

/* A user that holds memory. */
struct share {
    struct hmap_node node; /* hash_u64() of the uid, which is a permutation */
    struct list link;
    uint64_t bytes[FS_POOLS];
};

struct fs_shares {
    struct hmap by_uid;
    struct list all;
    uint64_t totals[FS_POOLS];
};

static struct share *find(const struct fs_shares *s, uint32_t uid)
{
    struct hmap_node *node =
        s != NULL ? hmap_first(&s->by_uid, hash_u64(uid)) : NULL;
    return node != NULL ? container_of(node, struct share, node) : NULL;
}

static void free_if_empty(struct fs_shares *s, struct share *share)
{
    for (int pool = 0; pool < FS_POOLS; pool++) {
        if (share->bytes[pool] != 0) {
            return;
        }
    }
    hmap_remove(&s->by_uid, &share->node);
    list_remove(&share->link);
    free(share);
}

void fs_share_add(struct fs *fs, enum fs_pool pool, uint32_t uid,
                  int64_t change)
{
    if (change == 0) {
        return;
    }
    if (fs->shares == NULL) {
        fs->shares = xcalloc(1, sizeof *fs->shares);
        list_init(&fs->shares->all);
    }
    struct share *share = find(fs->shares, uid);
    if (share == NULL) {
        share = xcalloc(1, sizeof *share);
        hmap_insert(&fs->shares->by_uid, &share->node, hash_u64(uid));
        list_push(&fs->shares->all, &share->link);
    }
    share->bytes[pool] += (uint64_t)change;
    shared_budget_add(change);
    fs->shares->totals[pool] += (uint64_t)change;
    free_if_empty(fs->shares, share);
}

void fs_shares_clear(struct fs *fs, enum fs_pool pool)
{
    if (fs->shares == NULL) {
        return;
    }
    shared_budget_add(-(int64_t)fs->shares->totals[pool]);
    fs->shares->totals[pool] = 0;
    list_each_safe (at, &fs->shares->all) {
        struct share *share = container_of(at, struct share, link);
        share->bytes[pool] = 0;
        free_if_empty(fs->shares, share);
    }
}

void fs_shares_free(struct fs *fs)
{
    for (int pool = 0; pool < FS_POOLS; pool++) {
        fs_shares_clear(fs, (enum fs_pool)pool);
    }
    if (fs->shares != NULL) {
        hmap_fini(&fs->shares->by_uid);
        free(fs->shares);
        fs->shares = NULL;
    }
}

uint64_t fs_shares_total(const struct fs *fs, enum fs_pool pool)
{
    return fs->shares != NULL ? fs->shares->totals[pool] : 0;
}

static uint64_t counted(const uint64_t bytes[FS_POOLS], enum fs_pool pool)
{
    return pool <= FS_POOL_PAST ? bytes[FS_POOL_OPEN] + bytes[FS_POOL_PAST]
                                : bytes[pool];
}

bool fs_share_has_room(const struct fs *fs, enum fs_pool pool, uint32_t uid,
                       uint64_t more)
{
    const struct share *share = find(fs->shares, uid);
    const uint64_t own = share != NULL ? counted(share->bytes, pool) : 0;
    uint64_t total = fs->shares != NULL ? counted(fs->shares->totals, pool) : 0;
    uint64_t max = fs->views_max;
    if (pool == FS_POOL_LISTINGS) {
        total = fs->listings_bytes; /* a noopen mount has more than listings */
        max = max / 2 < FS_LISTINGS_BYTES_MAX ? max / 2 : FS_LISTINGS_BYTES_MAX;
    }
    if (!shared_budget_fits(more)) {
        return false;
    }
    if (uid == 0 || uid == geteuid()) {
        return total + more <= max;
    }
    /* What is asked for counts only once, so that a user who holds nothing can
     * have one file of any size that fits. */
    return total + own + more <= max - max / 8;
}

bool fs_share_admits(struct fs *fs, enum fs_pool pool, uint32_t uid,
                     uint64_t more)
{
    if (fs_share_has_room(fs, pool, uid, more)) {
        return true;
    }
    fs->memory.refusals++;
    fs->memory.refused_uid = uid;
    return false;
}

uint64_t fs_memory_refusals(const struct fs *fs, uint32_t *ret_last_uid)
{
    *ret_last_uid = fs->memory.refused_uid;
    return fs->memory.refusals;
}
