/* READ on a noopen mount. It fills the page cache from the inode's value, which
 * never changes (fs-O1). */

#include <errno.h>
#include <stdlib.h>

#include "fs/core/target.h"
#include "fs/noopen/noopen.h"
#include "fs/noopen/state.h"
#include "lib/base/shared_budget.h"

#define CACHE_BYTES_MAX (UINT64_C(64) << 20)
/* This many values are cached even if they exceed CACHE_BYTES_MAX. */
#define CACHE_COUNT_MIN 4

/* Removes the oldest entry from the cache of values, and frees its value. The
 * value of a replaced or removed file is freed only if the memory limit is
 * exceeded, because after a compaction it could not be fetched again. */
static void evict_oldest(struct fs *fs)
{
    struct fs_noopen *s = fs->noopen;
    struct fs_node *n = fs_node_numbered(fs, s->values[s->values_first].id);
    s->values_bytes -= s->values[s->values_first].size;
    s->values_first = (s->values_first + 1) % FS_NOOPEN_VALUES_MAX;
    s->values_count--;
    if (n != NULL && !fs_node_is_report(n) &&
        (!fs_node_is_gone(n) || fs->last_values_bytes > fs->views_max)) {
        fs_node_set_last_value(fs, n, NULL);
    }
}

void fs_noopen_drop_values(struct fs *fs)
{
    while (fs->noopen != NULL && fs->noopen->values_count > 0) {
        evict_oldest(fs);
    }
}

static void cache_value(struct fs *fs, struct fs_node *n, struct bytes value)
{
    struct fs_noopen *s = fs->noopen;
    while (s->values_count == FS_NOOPEN_VALUES_MAX ||
           (s->values_count >= CACHE_COUNT_MIN &&
            (s->values_bytes + value.size > CACHE_BYTES_MAX ||
             !shared_budget_fits(value.size)))) {
        evict_oldest(fs);
    }
    const size_t at =
        (s->values_first + s->values_count++) % FS_NOOPEN_VALUES_MAX;
    s->values[at].id = n->id;
    s->values[at].size = value.size;
    s->values_bytes += value.size;
    fs_node_set_last_value(fs, n, payload_copy_of(value));
}

static bool has_value(const struct fs_node *n)
{
    return payload_bytes(n->last_value).size == n->size;
}

static void reply_slice(struct fs_call *c)
{
    fs_reply_bytes(c, fs_slice(payload_bytes(c->node->last_value),
                               (uint64_t)c->offset, c->size));
}

static void on_value(struct fs_call *c);

/* Requests the inode's value; c->flags counts the attempts. The first attempt
 * reads the current value, which needs no history. Later ones read at the
 * inode's revision. */
static void fetch(struct fs_call *c)
{
    struct kv_range_spec *range = fs_call_read(c, c->node);
    range->revision = c->flags++ == 0 ? 0 : fs_node_value_revision(c->node);
    range->serializable = true;
    fs_call_ask(c, on_value);
}

/* Whether the item is the inode's value. Size and checksum are compared too,
 * because after a restore the same revision can have another value. */
static bool is_value_of(const struct fs_node *n, const struct kv_item *item)
{
    return item != NULL && item->mod_revision == n->mod_revision &&
           item->value.size == n->size && item->value_sum == n->sum;
}

static void on_value(struct fs_call *c)
{
    struct fs_node *n = c->node;
    const enum status st = fs_call_status(c);
    const struct kv_item *item =
        st == ST_OK ? fs_first(&c->range.result) : NULL;
    const int64_t requested = c->range.spec.revision;
    if (!has_value(n) && is_value_of(n, item)) {
        cache_value(c->fs, n, item->value);
    }
    if (has_value(n)) {
        reply_slice(c);
    } else if (st != ST_OK && st != ST_COMPACTED && st != ST_FUTURE_REVISION) {
        fs_reply_status(c, st);
    } else if (requested != fs_node_value_revision(n)) {
        /* Retry at the inode's revision, which a rename or chmod may have
         * changed. */
        fetch(c);
    } else {
        fs_node_invalidate(c->fs, n);
        fs_reply_errno(c, ESTALE);
    }
}

struct fetching {
    struct fs *fs;
    struct fs_node *node; /* a counted reference */
};

/* Wakes the reads that wait for the value. Runs when the fetching call ends,
 * even if it fails. */
static void end_fetching(void *arg)
{
    struct fetching *f = arg;
    f->node->fetching = false;
    if (!f->fs->stopping) {
        fs_call_wake(&f->node->waiters);
    }
    fs_node_drop(f->fs, f->node);
    free(f);
}

/* Replies with the requested bytes. Readahead sends many requests at once, so
 * one fetches the value and the others wait. */
static void read_value(struct fs_call *c)
{
    struct fs_node *n = c->node;
    if (has_value(n)) {
        reply_slice(c);
    } else if (n->fetching) {
        fs_call_wait(c, &n->waiters, read_value);
    } else {
        struct fetching *f = xmalloc(sizeof *f);
        *f = (struct fetching){c->fs, fs_node_hold(n)};
        n->fetching = true;
        fs_call_keep(c, f, end_fetching);
        fetch(c);
    }
}

void fs_noopen_read(fuse_req_t req, fuse_ino_t id, size_t size, off_t offset,
                    struct fuse_file_info *file)
{
    (void)file;
    struct fs_call *c = fs_call_begin_on(req, FS_CALL_READS, id);
    if (c != NULL && !fs_call_fails(c, c->node->directory ? EISDIR : 0)) {
        c->size = size;
        c->offset = offset;
        read_value(c);
    }
}
