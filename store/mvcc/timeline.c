/* Finds the revision that was current at a given time.
 *
 * Commit times increase with the revision, except where a clock was set back.
 * The record `clock-steps` lists those revisions, and so divides the history
 * into runs, each of which allows a binary search. */

#include "store/mvcc/timeline.h"

#include "lib/base/codec.h"
#include "lib/kv/skew.h"
#include "store/budget.h"
#include "store/internal.h"
#include "store/mvcc/gaps.h"
#include "store/watch/events.h"

#define STEPS_RECORD "clock-steps"
#define STEPS_MAX    64

/* The commit time of `revision` is `back_ns` before that of its predecessor. */
struct step {
    int64_t revision;
    uint64_t back_ns;
};

struct clock_steps {
    struct step list[STEPS_MAX + 1];
    size_t count;
};

/* The first and the last revision of a run. */
struct run {
    int64_t first, last;
};

/* Revision 1 is the empty store. */
static int64_t oldest_revision(const struct store *s)
{
    const int64_t compacted = s->state.numbers.compact_revision;
    return compacted > 1 ? compacted : 1;
}

/* --- the steps --- */

/* Leaves out the steps that are compacted. */
static void read_steps(const struct store *s, struct clock_steps *ret)
{
    struct reader r = reader_of(store_record(s, STEPS_RECORD));
    int64_t previous = oldest_revision(s);
    ret->count = 0;
    while (reader_ok(&r) && !reader_done(&r) && ret->count < STEPS_MAX) {
        struct step step = {.revision = read_svarint(&r)};
        step.back_ns = read_varint(&r);
        if (reader_ok(&r) && step.revision > previous &&
            step.revision <= s->state.numbers.revision) {
            ret->list[ret->count++] = step;
            previous = step.revision;
        }
    }
}

static void add_step(struct store *s, struct step step)
{
    struct clock_steps steps;
    scoped_buf record = {0};
    struct fault fault;
    read_steps(s, &steps);
    steps.list[steps.count++] = step;
    /* If there are too many, forget the step that disorders the least. */
    size_t smallest = 0;
    for (size_t i = 1; i < steps.count; i++) {
        if (steps.list[i].back_ns < steps.list[smallest].back_ns) {
            smallest = i;
        }
    }
    for (size_t i = 0; i < steps.count; i++) {
        if (steps.count <= STEPS_MAX || i != smallest) {
            write_svarint(&record, steps.list[i].revision);
            write_varint(&record, steps.list[i].back_ns);
        }
    }
    /* Without the record, only searches by time are less exact. */
    (void)!store_set_record(s, STEPS_RECORD, buf_bytes(&record), &fault);
}

void timeline_add(struct store *s, int64_t revision, int64_t time_ns)
{
    const int64_t previous_ns = s->timeline.newest_ns;
    if (kv_time_is_ahead(previous_ns, time_ns, KV_COMMIT_SKEW_NS)) {
        add_step(s, (struct step){revision,
                                  (uint64_t)previous_ns - (uint64_t)time_ns});
    }
    s->timeline.newest_ns = time_ns;
}

/* There are steps->count + 1 runs. */
static struct run run_at(const struct store *s, const struct clock_steps *steps,
                         size_t index)
{
    return (struct run){index > 0 ? steps->list[index - 1].revision
                                  : oldest_revision(s),
                        index < steps->count ? steps->list[index].revision - 1
                                             : s->state.numbers.revision};
}

/* --- searching --- */

/* A skipped revision has the time of the last one before it. *ret is INT64_MIN
 * for any other revision without changes. */
static enum status time_of(const struct store *s, int64_t revision,
                           int64_t *ret, struct fault *reterr)
{
    scoped_arena a = {0};
    struct changes changes = {.count = 0};
    const struct changes_bounds one = {
        .cuts = true, .seen_max = 1, .bytes_max = 1};
    int64_t next;
    struct store_gap gap;
    if (store_find_gap(s, revision, &gap)) {
        *ret = gap.time_ns > 0 ? gap.time_ns : INT64_MIN;
        return ST_OK;
    }
    const enum status st = revision > 1
                               ? changes_read(s, revision, revision, one, &a,
                                              &changes, &next, reterr)
                               : ST_OK;
    *ret = st == ST_OK && changes.count > 0 ? changes.list[0].version.mtime_ns
                                            : INT64_MIN;
    return st;
}

int64_t store_revision_time_ns(const struct store *s, int64_t revision)
{
    struct fault fault; /* ignored; a read of the revision reports it */
    int64_t at;
    if (revision < 1 || revision < s->state.numbers.compact_revision ||
        revision > s->state.numbers.revision) {
        return 0;
    }
    const enum status st = time_of(s, revision, &at, &fault);
    return st == ST_OK && at > 0 ? at : 0;
}

/* The last revision of a run that was committed by some time. */
struct match {
    int64_t revision; /* run.first - 1: there is none */
    int64_t time_ns;
    int64_t next_ns; /* of the next revision, if that is in the run */
};

static enum status search(const struct store *s, struct run run,
                          int64_t time_ns, struct match *ret,
                          struct fault *reterr)
{
    enum status st = ST_OK;
    int64_t high = run.last;
    *ret = (struct match){run.first - 1, INT64_MIN, INT64_MAX};
    while (st == ST_OK && ret->revision < high) {
        const int64_t middle = high - (high - ret->revision) / 2;
        int64_t at;
        st = time_of(s, middle, &at, reterr);
        if (at <= time_ns) {
            ret->revision = middle;
            ret->time_ns = at;
        } else {
            high = middle - 1;
            ret->next_ns = at;
        }
    }
    return st;
}

enum status store_revision_at(const struct store *s, int64_t time_ns,
                              int64_t *ret, struct fault *reterr)
{
    struct clock_steps steps;
    struct match best = {.revision = 0, .time_ns = INT64_MIN};
    read_steps(s, &steps);
    for (size_t i = 0; i <= steps.count; i++) {
        const struct run run = run_at(s, &steps, i);
        struct match m;
        const enum status st = search(s, run, time_ns, &m, reterr);
        if (st != ST_OK) {
            return st;
        }
        if (m.revision >= run.first && m.time_ns >= best.time_ns) {
            best = m;
        } else if (i == 0 && m.next_ns <= s->timeline.newest_ns) {
            /* The time precedes the history. Only a clock that was behind can
             * have shown it in a later run. */
            break;
        }
    }
    *ret = best.revision;
    return best.revision > 0 ? ST_OK
                             : fault_set(reterr, ST_COMPACTED, "%s",
                                         status_text(ST_COMPACTED));
}

bool store_times_go_back(const struct store *s)
{
    return store_record(s, STEPS_RECORD).size > 0;
}

/* --- the age of revisions --- */

void store_note_time(struct store *s, const struct store_age *age)
{
    struct timeline *t = &s->timeline;
    if (t->newer.revision == 0) {
        /* A clock that shows less than the newest commit time may be behind,
         * and is then expected to jump forward. */
        const bool is_behind =
            t->newest_ns > age->wall_ns && t->newest_ns < INT64_MAX / 2;
        t->wall_offset_ns =
            (is_behind ? t->newest_ns : age->wall_ns) - age->now_ns;
    } else if (age->now_ns - t->newer.now_ns < age->age_ns) {
        return;
    }
    t->older = t->newer;
    t->newer = (struct timeline_sample){s->state.numbers.revision, age->now_ns};
}

int64_t store_aged_revision(const struct store *s, const struct store_age *age)
{
    const struct timeline *t = &s->timeline;
    /* A clock that jumps forward makes no revision older. */
    const int64_t steady_ns = age->now_ns + t->wall_offset_ns;
    const int64_t wall_ns = age->wall_ns < steady_ns ? age->wall_ns : steady_ns;
    /* The monotonic clock proves the age of revisions with any commit time. */
    int64_t aged =
        age->now_ns - t->older.now_ns >= age->age_ns ? t->older.revision : 0;
    struct clock_steps steps;
    read_steps(s, &steps);
    for (size_t i = 0; i <= steps.count; i++) {
        struct run run = run_at(s, &steps, i);
        struct fault fault; /* ignored; a read of the revision reports it */
        struct match m;
        run.first = run.first > aged ? run.first : aged + 1;
        if (search(s, run, wall_ns - age->age_ns, &m, &fault) != ST_OK) {
            break;
        }
        aged = m.revision >= run.first ? m.revision : aged;
        /* Stop at a young revision. One from the future says nothing about its
         * age, but is older than the revisions of later runs. */
        if (m.revision < run.last &&
            !kv_time_is_ahead(m.next_ns, age->wall_ns, KV_COMMIT_SKEW_NS)) {
            break;
        }
    }
    return aged;
}
