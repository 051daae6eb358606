/* The metrics of a mount. They are read rarely, so some totals are computed
 * only here. */

#include "fs/cache/cache.h"
#include "fs/core/quorum.h"
#include "fs/core/shares.h"
#include "fs/file/handle.h"
#include "fs/file/memory.h"
#include "fs/notify/replay.h"

static uint64_t unsaved_bytes(const struct fs *fs)
{
    uint64_t bytes = 0;
    list_each (at, &fs->handles) {
        const struct fs_handle *h = container_of(at, struct fs_handle, link);
        if (fs_writing_is_first(h)) {
            bytes += h->writing->draft.content.capacity;
        }
    }
    return bytes;
}

static uint64_t length(const struct list *l)
{
    uint64_t count = 0;
    list_each (at, l) {
        count++;
    }
    return count;
}

void fs_figures(const struct fs *fs, struct fs_figures *ret)
{
    struct kv_status status;
    kv_status(fs->kv, &status);
    *ret = (struct fs_figures){
        .revision = (uint64_t)status.header.revision,
        .has_leader = status.leader != 0,
        .stale_since_s = (uint64_t)fs_stale_since_s(fs, &status),
        .nodes = fs->nodes_by_id.count,
        .files = length(&fs->handles),
        .values_bytes = fs_memory_values_bytes(fs) +
                        (fs->options.no_open ? fs->last_values_bytes : 0),
        .unsaved_bytes = unsaved_bytes(fs),
        .failed_saves = fs->saves.failed,
        .early_closes = fs->saves.early_closes,
        .listings_bytes = fs->listings_bytes,
        .changes_bytes = fs->logs_bytes,
        .txns_bytes = fs->txns_bytes,
        .requests = fs->calls_count,
        .requests_total = fs->requests_read,
        .memory_refusals = fs->memory.refusals,
        .replays_bytes = fs_shares_total(fs, FS_POOL_REPLAYS),
        .replays_dropped = fs->replay != NULL ? fs->replay->dropped : 0,
        .replays = fs->replay != NULL ? fs->replay->queued : 0};
    fs_cache_figures(fs, ret);
}
