/* Removes every file of the log that has ever held an entry (wal-L11).
 *
 *   BEGIN     The spares, which may be recycled segments, are deleted. From now
 *             on, a segment that is trimmed is deleted too.
 *   ROLLING   A segment of zeros is made in steps, and the log continues there.
 *   TRIMMING  Once the host has trimmed the entries from before that segment,
 *             the older segments are deleted.
 */

#include "raft/wal/internal.h"

static enum status remove_spares(struct wal *w, struct fault *reterr)
{
    struct fault why = {{0}};
    enum status st = ST_OK;
    while (st == ST_OK && w->spares_count > 0) {
        char name[SEGMENT_NAME_SIZE];
        segment_name(w->spares[--w->spares_count], name);
        st = w->disk->ops->remove(w->disk, name, &why);
    }
    st = st == ST_OK ? w->disk->ops->sync_names(w->disk, &why) : st;
    if (st != ST_OK) {
        return wal_fail(w, st, &why, reterr);
    }
    wal_publish_room(w);
    return ST_OK;
}

static enum status roll(struct wal *w, struct wal_erasure *e,
                        uint64_t bytes_max, struct fault *reterr)
{
    bool more;
    enum status st = wal_tend(w, bytes_max, &more, reterr);
    if (st != ST_OK || more) {
        return st;
    }
    st = wal_roll(w, 0, reterr);
    if (st == ST_OK) {
        wal_publish_room(w);
        w->erased_below = w->live[w->live_count - 1].id;
        *e = (struct wal_erasure){WAL_ERASURE_TRIMMING, w->last_index};
    }
    return st;
}

static enum status trim(struct wal *w, struct wal_erasure *e,
                        struct fault *reterr)
{
    size_t count = 0;
    /* A new leader has replaced the entries with fewer. The segment's header
     * still has the higher index, so an opening would need the older ones. */
    if (w->last_index < e->index) {
        e->phase = WAL_ERASURE_BEGIN;
        return ST_OK;
    }
    if (w->start_index < e->index) {
        return ST_OK;
    }
    /* The log's start must be durable before its segments go (wal-L5). */
    enum status st = wal_append_state(w, reterr);
    st = st == ST_OK ? wal_sync(w, reterr) : st;
    while (w->live[count].id < w->erased_below) {
        count++;
    }
    st = st == ST_OK ? wal_recycle(w, count, reterr) : st;
    e->phase = st == ST_OK ? WAL_ERASURE_DONE : e->phase;
    return st;
}

enum status wal_erase(struct wal *w, struct wal_erasure *e, uint64_t bytes_max,
                      struct fault *reterr)
{
    if (w->failed) {
        return wal_refuse(w, reterr);
    }
    switch (e->phase) {
    case WAL_ERASURE_BEGIN:
        w->erased_below = UINT32_MAX;
        e->phase = WAL_ERASURE_ROLLING;
        return remove_spares(w, reterr);
    case WAL_ERASURE_ROLLING:
        return roll(w, e, bytes_max, reterr);
    case WAL_ERASURE_TRIMMING:
        return trim(w, e, reterr);
    case WAL_ERASURE_DONE:
        break;
    }
    return ST_OK;
}
