/* Finds the revision that was current at a given time, by binary search.
 *
 * Every change has its commit time, and these times do not decrease with the
 * revision, unless a clock was wrong. */

#include "lib/base/must.h"
#include "store/budget.h"
#include "store/internal.h"
#include "store/watch/events.h"

static enum status time_of(const struct store *s, int64_t revision,
                           struct arena *a, int64_t *ret, struct fault *reterr)
{
    struct changes changes;
    int64_t next;
    arena_clear(a);
    const enum status st = changes_read(
        s, revision, revision,
        (struct changes_bounds){.cuts = true, .seen_max = 1, .bytes_max = 1}, a,
        &changes, &next, reterr);
    *ret = st == ST_OK && changes.count > 0 ? changes.list[0].version.mtime_ns
                                            : INT64_MIN;
    return st;
}

int64_t store_revision_time_ns(const struct store *s, int64_t revision)
{
    struct arena a = {0};
    struct fault fault; /* ignored; a read of the revision reports it */
    int64_t at;
    if (revision < 1 || revision < s->state.numbers.compact_revision ||
        revision > s->state.numbers.revision) {
        return 0;
    }
    const enum status st = time_of(s, revision, &a, &at, &fault);
    arena_fini(&a);
    return st == ST_OK && at > 0 ? at : 0;
}

enum status store_revision_at(const struct store *s, int64_t time_ns,
                              int64_t *ret, struct fault *reterr)
{
    const int64_t compacted = s->state.numbers.compact_revision;
    struct arena a = {0};
    /* Revision 1 is the empty store. */
    int64_t low = compacted > 0 ? compacted : 1;
    int64_t high = s->state.numbers.revision;
    int64_t at = INT64_MIN;
    enum status st = low > 1 ? time_of(s, low, &a, &at, reterr) : ST_OK;
    if (st == ST_OK && at > time_ns) {
        st = fault_set(reterr, ST_COMPACTED, "%s", status_text(ST_COMPACTED));
    }
    while (st == ST_OK && low < high) {
        const int64_t middle = high - (high - low) / 2;
        st = time_of(s, middle, &a, &at, reterr);
        if (at <= time_ns) {
            low = middle;
        } else {
            high = middle - 1;
        }
    }
    arena_fini(&a);
    *ret = low;
    return st;
}
