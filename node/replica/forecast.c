#include "node/replica/forecast.h"

#include "lib/base/codec.h"
#include "node/replica/replica_internal.h"
#include "store/standby.h"
#include "store/write_limits.h"

void replica_encode_forecast(struct kv *kv, const struct kv_caller *caller,
                             struct buf *to)
{
    const struct replica *r = container_of(kv, struct replica, kv);
    const struct kv_keys none = {.key = BYTES_NONE};
    struct store_stats stats;
    store_stats(r->store, &stats);
    kv_forecast_add(to, KV_FORECAST_USED, none, stats.charged_bytes);
    if (r->disk_full || r->space.refused_bytes > 0 ||
        store_has_alarm(r->store, 0, ADMIN_ALARM_NOSPACE)) {
        kv_forecast_add(to, KV_FORECAST_FULL, none, 0);
    }
    if (r->space.limit < stats.quota_bytes) {
        kv_forecast_add(to, KV_FORECAST_QUOTA, none,
                        r->space.limit > stats.occupied_bytes
                            ? r->space.limit - stats.occupied_bytes
                            : 0);
    }
    struct reader standbys = reader_of(store_standbys(r->store));
    while (!reader_done(&standbys)) {
        kv_forecast_add(to, KV_FORECAST_STANDBY,
                        (struct kv_keys){.key = read_sized(&standbys)}, 0);
    }
    store_write_limits(r->store, caller->user, to);
}

struct kv_forecast replica_forecast(struct kv *kv, struct bytes key)
{
    const struct replica *r = container_of(kv, struct replica, kv);
    struct reader standbys = reader_of(store_standbys(r->store));
    struct kv_forecast f = {.is_known = false};
    while (!reader_done(&standbys)) {
        f.may_be_denied |= bytes_starts_with(key, read_sized(&standbys));
    }
    return f;
}

/* Estimates whether compacting all history would free `missing` bytes. */
static enum status check_history(struct replica *r,
                                 const struct store_stats *stats,
                                 uint64_t missing)
{
    struct store_history_bytes history;
    const bool is_known =
        store_history_bytes(r->store, r->space.limit, &history);
    const uint64_t excess = r->budget.excess_bytes;
    if (missing <=
        history.rows +
            (history.chunks > excess ? history.chunks - excess : 0)) {
        return ST_OK;
    }
    if (is_known && stats->memtable_bytes <= stats->quota_bytes / 100) {
        replica_note_full(r);
        return ST_NO_SPACE;
    }
    r->flush_wanted |= !store_is_flushing(r->store); /* which measures it */
    return ST_TOO_MANY;
}

/* Only a compaction shows exactly how much space it frees. But a file that
 * keeps growing would cost all history before it is refused, so an estimate
 * decides once the file exceeds what the budget normally keeps free. */
enum status replica_check_probe(struct replica *r, uint64_t size)
{
    struct store_stats stats;
    store_stats(r->store, &stats);
    const struct kv_history history = replica_history(r, &stats);
    if (history.budget && history.min_age_s == 0 && !r->disk_full &&
        size > stats.quota_bytes / 4 &&
        stats.used_bytes + size > stats.quota_bytes) {
        return check_history(r, &stats,
                             stats.used_bytes + size - stats.quota_bytes);
    }
    const struct kv_op put = {.type = KV_OP_PUT,
                              .put.key = bytes_of("/"),
                              .put.value.size = (size_t)size};
    return replica_check_room(
        r, &(struct kv_txn_spec){.success = &put, .success_count = 1});
}
