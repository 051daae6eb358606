/* Opens and edits add to their user's figure, and nothing subtracts from it.
 * When a figure seems to exceed the share, all handles are counted again. */

#include "fs/file/memory.h"

#include <stdlib.h>

#include "fs/core/shares.h"
#include "fs/file/handle.h"
#include "fs/file/inode_private.h"
#include "lib/base/shared_budget.h"

/* The other volumes of a driver cannot ask for a count, so with a shared budget
 * there is one after so many bytes, and after this time. */
#define RECOUNT_BYTES ((uint64_t)8 << 20)
#define RECOUNT_NS    INT64_C(1000000000)

/* A block of memory, and a user that keeps it in use. */
struct block {
    const void *address;
    uint64_t size;
    uint32_t uid;
    bool is_value;
};

static void add_block(struct buf *to, struct block b)
{
    if (b.size > 0) {
        buf_append(to, (struct bytes){(const void *)&b, sizeof b});
    }
}

static void add_value(struct buf *to, const struct payload *p, uint32_t uid)
{
    add_block(to, (struct block){p, payload_bytes(p).size, uid, true});
}

static void add_edits(struct buf *to, const struct buf *edits, uint32_t uid)
{
    add_block(to, (struct block){edits, edits->size, uid, false});
}

/* The highest uid comes first, so root pays only for what no user holds. */
static int by_address(const void *x, const void *y)
{
    const struct block *a = x, *b = y;
    const uintptr_t m = (uintptr_t)a->address, n = (uintptr_t)b->address;
    return m != n ? (m > n) - (m < n) : (a->uid < b->uid) - (a->uid > b->uid);
}

/* Returns each block once. The caller frees *ret. */
static size_t list_blocks(const struct fs *fs, struct block **ret)
{
    struct buf all = {.size = 0};
    list_each (at, &fs->handles) {
        const struct fs_handle *h = container_of(at, struct fs_handle, link);
        add_value(&all, h->pinned, h->opener.uid);
        if (h->writing != NULL) {
            add_value(&all, h->writing->base, h->opener.uid);
            add_edits(&all, &h->writing->draft.content, h->opener.uid);
            add_edits(&all, &h->writing->appends, h->opener.uid);
        }
    }
    struct block *blocks = *ret = (void *)all.data;
    const size_t count = all.size / sizeof *blocks;
    size_t kept = 0;
    if (count > 0) {
        qsort(blocks, count, sizeof *blocks, by_address);
    }
    for (size_t i = 0; i < count; i++) {
        if (kept == 0 || blocks[i].address != blocks[kept - 1].address) {
            blocks[kept++] = blocks[i];
        }
    }
    return kept;
}

uint64_t fs_memory_values_bytes(const struct fs *fs)
{
    struct block *blocks;
    const size_t count = list_blocks(fs, &blocks);
    uint64_t bytes = fs_shares_total(fs, FS_POOL_PAST);
    for (size_t i = 0; i < count; i++) {
        bytes += blocks[i].is_value ? blocks[i].size : 0;
    }
    free(blocks);
    return bytes;
}

static void count_again(struct fs *fs)
{
    struct block *blocks;
    const size_t count = list_blocks(fs, &blocks);
    fs->memory.uncounted_bytes = 0;
    fs_shares_clear(fs, FS_POOL_OPEN);
    for (size_t i = 0; i < count; i++) {
        fs_share_add(fs, FS_POOL_OPEN, blocks[i].uid, (int64_t)blocks[i].size);
    }
    free(blocks);
}

static void on_recount(struct fs *fs, struct fs_timer *timer)
{
    count_again(fs);
    if (fs_shares_total(fs, FS_POOL_OPEN) > 0) {
        fs_timer_set(fs, timer, fs->now_ns + RECOUNT_NS);
    } else {
        timer->fire = NULL;
    }
}

bool fs_memory_take(struct fs *fs, uint32_t uid, uint64_t more)
{
    if (more == 0) {
        return true;
    }
    /* The figures are still 0 for the handles of a handover. */
    if (fs_shares_total(fs, FS_POOL_OPEN) == 0 ||
        fs->memory.uncounted_bytes >= RECOUNT_BYTES ||
        !fs_share_has_room(fs, FS_POOL_OPEN, uid, more)) {
        count_again(fs);
    }
    if (shared_budget_exists()) {
        fs->memory.uncounted_bytes += more;
        if (fs->memory.recount.fire == NULL) {
            fs->memory.recount.fire = on_recount;
            fs_timer_set(fs, &fs->memory.recount, fs->now_ns + RECOUNT_NS);
        }
    }
    if (!fs_share_admits(fs, FS_POOL_OPEN, uid, more)) {
        return false;
    }
    fs_share_add(fs, FS_POOL_OPEN, uid, (int64_t)more);
    return true;
}

bool fs_memory_take_open(struct fs *fs, uint32_t uid, const struct fs_node *n,
                         const struct kv_item *item)
{
    const struct fs_handle *latest = n != NULL ? n->file->latest : NULL;
    return (latest != NULL && latest->pinned_revision == item->mod_revision &&
            payload_bytes(latest->pinned).size == item->value.size) ||
           fs_memory_take(fs, uid, item->value.size);
}

bool fs_memory_take_edit(const struct fs_handle *h, uint64_t end)
{
    const uint64_t held =
        h->writing != NULL ? h->writing->draft.content.size : 0;
    /* The first edit copies the value, except what an appender never fetched.
     */
    const uint64_t absent = h->access != FS_ACCESS_APPEND ? 0
                            : h->writing != NULL ? fs_writing_offset(h->writing)
                                                 : h->before.size;
    const uint64_t size = fs_handle_size(h) > end ? fs_handle_size(h) : end;
    return size <= held + absent ||
           fs_memory_take(h->fs, h->opener.uid, size - held - absent);
}
