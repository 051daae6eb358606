/* Commit times, history by time and the minimum age under wrong clocks. */

#include "lib/base/must.h"
#include "store/budget.h"
#include "store/mvcc/gaps.h"
#include "tests/store/rig.h"

#define SECOND INT64_C(1000000000)
#define YEAR   (365 * INT64_C(86400))
#define EPOCH  (50 * YEAR)

static const int64_t errors_s[] = {YEAR, 3600, 120, -120, -3600, -YEAR};

static int64_t time_ns(int64_t s)
{
    return (EPOCH + s) * SECOND;
}

static void begin(struct rig *r)
{
    rig_begin(r);
    r->format = 5;
}

static int64_t put_at(struct rig *r, int64_t s)
{
    r->time_ns = time_ns(s);
    (void)rig_do(r, "put /d/k v");
    return store_revision(r->store);
}

static int64_t revision_at(struct rig *r, int64_t s)
{
    int64_t revision = 0;
    const enum status st =
        store_revision_at(r->store, time_ns(s), &revision, &r->fault);
    return st == ST_OK ? revision : -1;
}

/* The wall clock is `error_s` ahead, `s` seconds into the test. */
static int64_t aged_at(struct rig *r, int64_t s, int64_t error_s)
{
    const struct store_age age = {.now_ns = s * SECOND,
                                  .wall_ns = time_ns(s + error_s),
                                  .age_ns = 20 * SECOND};
    store_note_time(r->store, &age);
    return store_aged_revision(r->store, &age);
}

TEST(timeline, a_wrong_stretch_spoils_no_other)
{
    for (size_t e = 0; e < count_of(errors_s); e++) {
        struct rig r;
        int64_t revisions[40];
        begin(&r);
        for (int s = 0; s < 40; s++) {
            const bool is_wrong = s >= 5 && s < 30;
            revisions[s] = put_at(&r, s + (is_wrong ? errors_s[e] : 0));
        }
        for (int restarts = 0; restarts < 2; restarts++) {
            for (int s = 0; s < 40; s = s == 4 ? 30 : s + 1) {
                EXPECT_INT(revision_at(&r, s), revisions[s]);
            }
            rig_flush(&r);
            rig_restart(&r);
        }
        rig_deliver(&r);
        EXPECT_INT(rig_compact(&r, revisions[3]), ST_OK);
        EXPECT_INT(revision_at(&r, 2), -1);
        EXPECT_INT(revision_at(&r, 35), revisions[35]);
        rig_end(&r);
    }
}

TEST(timeline, a_correction_across_a_restart_is_noticed)
{
    struct rig r;
    begin(&r);
    for (int s = 0; s < 20; s++) {
        (void)put_at(&r, s + YEAR);
    }
    rig_flush(&r);
    rig_restart(&r);
    const int64_t first = put_at(&r, 30);
    (void)put_at(&r, 40);
    EXPECT_INT(revision_at(&r, 35), first);
    rig_end(&r);
}

TEST(timeline, many_small_steps_do_not_displace_a_large_one)
{
    struct rig r;
    begin(&r);
    for (int s = 0; s < 500; s++) {
        (void)put_at(&r, s + YEAR);
    }
    const int64_t corrected = put_at(&r, 0);
    for (int s = 100; s < 300; s++) {
        (void)put_at(&r, s + s % 2 * 5);
    }
    EXPECT_INT(revision_at(&r, 50), corrected);
    EXPECT(store_record(r.store, "clock-steps").size < 1024);
    rig_end(&r);
}

/* Replaying the log of 0.4.0 must give what 0.4.0 stored. */
TEST(timeline, only_format_5_lets_times_go_back)
{
    struct rig r;
    begin(&r);
    r.format = 4;
    (void)put_at(&r, YEAR);
    EXPECT_INT(store_revision_time_ns(r.store, put_at(&r, 0)),
               time_ns(YEAR) + 1);
    r.format = 5;
    const int64_t revision = put_at(&r, 1);
    EXPECT_INT(store_revision_time_ns(r.store, revision), time_ns(1));
    EXPECT_INT(store_revision_time_ns(r.store, put_at(&r, 1)), time_ns(1) + 1);
    EXPECT_INT(revision_at(&r, 2), revision + 1);
    rig_end(&r);
}

/* One write a second, with a minimum age of 20 s. */
TEST(timeline, the_minimum_age_holds_and_ends_under_a_wrong_clock)
{
    for (size_t e = 0; e < count_of(errors_s); e++) {
        struct rig r;
        int64_t revisions[100];
        begin(&r);
        for (int s = 0; s < 100; s++) {
            const int64_t error_s = s >= 5 && s < 10 ? errors_s[e] : 0;
            revisions[s] = put_at(&r, s + error_s);
            const int64_t aged = aged_at(&r, s, error_s);
            /* The wrong stretch itself may pass for older than it is. */
            EXPECT(aged <= (s < 20   ? 1
                            : s < 24 ? revisions[s - 20]
                            : s < 30 ? revisions[9]
                                     : revisions[s - 20]));
            EXPECT(s < 40 || aged == revisions[s - 20]);
        }
        rig_end(&r);
    }
}

/* A full store takes no write that could mark the correction. */
TEST(timeline, history_from_the_future_ages_without_a_write)
{
    struct rig r;
    begin(&r);
    const int64_t revision = put_at(&r, YEAR);
    for (int s = 0; s < 20; s++) {
        EXPECT(aged_at(&r, s, 0) < revision);
    }
    EXPECT_INT(aged_at(&r, 20, 0), revision);
    rig_end(&r);
}

/* Skipping works from 2026 on. */
#define LATER (8 * YEAR)

static int64_t skip_at(struct rig *r, int64_t s)
{
    EXPECT_INT(store_skip_revisions(r->store, time_ns(s), &r->fault), ST_OK);
    return store_revision(r->store);
}

TEST(timeline, skipped_revisions_disturb_no_search_and_do_not_count)
{
    struct rig r;
    begin(&r);
    const int64_t first = put_at(&r, LATER), second = put_at(&r, LATER + 10);
    (void)put_at(&r, LATER + 20);
    const int64_t raised = skip_at(&r, LATER + 30);
    EXPECT_INT(put_at(&r, LATER + 40), raised + 1);
    const int64_t again = skip_at(&r, LATER + 50);
    EXPECT_INT(put_at(&r, LATER + 60), again + 1);
    EXPECT_INT(revision_at(&r, LATER + 5), first);
    EXPECT_INT(revision_at(&r, LATER + 15), second);
    EXPECT_INT(revision_at(&r, LATER + 35), raised);
    EXPECT_INT(revision_at(&r, LATER + 65), again + 1);
    EXPECT_INT(store_revisions_after(r.store, first), 4);
    EXPECT_INT(store_later_revision(r.store, first, 1), second);
    EXPECT_INT(store_later_revision(r.store, first, 3), raised + 1);
    EXPECT_INT(store_later_revision(r.store, first, 4), again + 1);
    EXPECT_INT(store_later_revision(r.store, raised - 5, 1), raised + 1);
    rig_end(&r);
}

TEST(timeline, an_older_copy_is_raised_above_an_earlier_restore)
{
    struct rig newer, older;
    begin(&newer);
    begin(&older);
    (void)put_at(&older, LATER);
    (void)put_at(&newer, LATER + 3600);
    (void)skip_at(&newer, LATER + 7200);
    const int64_t reached = skip_at(&newer, LATER + 7201);
    EXPECT(skip_at(&older, LATER + 7202) > reached + 50000);
    const int64_t before = store_revision(newer.store);
    EXPECT(skip_at(&newer, 0) >= before + 1000000000); /* a clock is behind */
    rig_end(&older);
    rig_end(&newer);
}
