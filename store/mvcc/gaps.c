/* The new revision follows the clock, and not only the backup's age. Otherwise
 * a restore of an older backup could fall below an earlier restore. */

#include "store/mvcc/gaps.h"

#include "lib/base/codec.h"
#include "store/budget.h"
#include "store/internal.h"
#include "store/snapshot/load.h"

#define GAPS_MAX 64
/* No cluster sustains 100,000 revisions a second. At that rate, revisions stay
 * exact in JavaScript for over 2,000 years. */
#define NS_PER_REVISION 10000
#define EPOCH_NS        INT64_C(1767225600000000000) /* the start of 2026 */
#define SKIP_MIN        1000
/* If the clock is behind, the lost time is unknown. */
#define BLIND_SKIP 1000000000

struct gaps {
    struct store_gap list[GAPS_MAX];
    size_t count;
};

/* Leaves out the gaps that are compacted. */
static void read_gaps(const struct store *s, struct gaps *ret)
{
    const struct state_numbers *n = &s->state.numbers;
    struct reader r = reader_of(store_record(s, STORE_GAPS_RECORD));
    int64_t previous = 1;
    ret->count = 0;
    while (reader_ok(&r) && !reader_done(&r) && ret->count < GAPS_MAX) {
        struct store_gap g = {.from = read_svarint(&r)};
        g.to = read_svarint(&r);
        g.time_ns = read_svarint(&r);
        const bool is_valid = reader_ok(&r) && previous <= g.from &&
                              g.from < g.to && g.to <= n->revision;
        if (is_valid && g.to >= n->compact_revision) {
            ret->list[ret->count++] = g;
            previous = g.to;
        }
    }
}

static void write_gap(struct buf *to, const struct store_gap *g)
{
    write_svarint(to, g->from);
    write_svarint(to, g->to);
    write_svarint(to, g->time_ns);
}

static int64_t end_of_gap(const struct store_gap *g, bool follows_gap,
                          int64_t wall_ns)
{
    const int64_t known_ns = g->time_ns > EPOCH_NS ? g->time_ns : EPOCH_NS;
    if (wall_ns < known_ns) {
        return g->from + BLIND_SKIP;
    }
    const int64_t age_ns = g->time_ns > 0 ? wall_ns - known_ns : 0;
    const int64_t by_age = g->from + SKIP_MIN + age_ns / NS_PER_REVISION;
    const int64_t by_clock = (wall_ns - EPOCH_NS) / NS_PER_REVISION;
    /* The previous gap has already covered most of that age. */
    if (follows_gap && g->from <= by_clock) {
        return by_clock + SKIP_MIN;
    }
    return by_age > by_clock ? by_age : by_clock;
}

enum status store_skip_revisions(struct store *s, int64_t wall_ns,
                                 struct fault *reterr)
{
    struct gaps gaps;
    scoped_buf record = {0};
    struct store_gap added = {.from = store_revision(s)};
    if (added.from > INT64_MAX / 4 * 3) {
        return fault_set(reterr, ST_INVALID,
                         "the revision %lld is too large to be raised",
                         (long long)added.from);
    }
    added.time_ns = store_revision_time_ns(s, added.from);
    read_gaps(s, &gaps);
    const bool follows_gap =
        gaps.count > 0 && gaps.list[gaps.count - 1].to == added.from;
    added.to = end_of_gap(&added, follows_gap, wall_ns);
    for (size_t i = gaps.count == GAPS_MAX ? 1 : 0; i < gaps.count; i++) {
        write_gap(&record, &gaps.list[i]);
    }
    write_gap(&record, &added);
    const enum status st =
        store_set_record(s, STORE_GAPS_RECORD, buf_bytes(&record), reterr);
    if (st != ST_OK) {
        return st;
    }
    s->state.numbers.revision = added.to;
    return store_flush_all(s, reterr);
}

bool store_find_gap(const struct store *s, int64_t revision,
                    struct store_gap *ret)
{
    struct gaps gaps;
    read_gaps(s, &gaps);
    for (size_t i = 0; i < gaps.count; i++) {
        if (gaps.list[i].from < revision && revision <= gaps.list[i].to) {
            *ret = gaps.list[i];
            return true;
        }
    }
    return false;
}

/* Returns how many of the gap's revisions come after `revision`. */
static int64_t skipped_after(const struct store_gap *g, int64_t revision)
{
    const int64_t from = g->from > revision ? g->from : revision;
    return g->to > from ? g->to - from : 0;
}

int64_t store_revisions_after(const struct store *s, int64_t revision)
{
    struct gaps gaps;
    int64_t count = store_revision(s) - revision;
    read_gaps(s, &gaps);
    for (size_t i = 0; i < gaps.count; i++) {
        count -= skipped_after(&gaps.list[i], revision);
    }
    return count;
}

int64_t store_later_revision(const struct store *s, int64_t revision,
                             int64_t count)
{
    struct gaps gaps;
    int64_t later = revision + count;
    read_gaps(s, &gaps);
    for (size_t i = 0; i < gaps.count && later > gaps.list[i].from; i++) {
        later += skipped_after(&gaps.list[i], revision);
    }
    return later;
}

int64_t store_earlier_revision(const struct store *s, int64_t count)
{
    const int64_t oldest = store_compact_revision(s);
    return store_later_revision(s, oldest,
                                store_revisions_after(s, oldest) - count);
}
