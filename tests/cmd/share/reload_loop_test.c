#include "cmd/share/rules/reload_loop.h"

#include "lib/base/text.h"
#include "lib/base/time_units.h"
#include "tests/support/test.h"

#define TICK_NS (100 * MS_NS)

/* A file and the reloads that it causes, on virtual time. */
struct world {
    struct reload_loop loop;
    struct last_reload reload;
    int64_t now_ns, reload_ns;
    bool has_trial, is_changed;
    bool is_rewritten; /* by each reload */
    int reloads;
};

static struct world new_world(int64_t reload_ns)
{
    return (struct world){
        .now_ns = 1000 * SECOND_NS, .reload_ns = reload_ns, .has_trial = true};
}

static void change(struct world *w)
{
    reload_loop_note(&w->loop, &w->reload,
                     (struct seen_change){.made_ns = w->now_ns,
                                          .seen_ns = w->now_ns,
                                          .program = 1,
                                          .is_local = true});
    w->is_changed = true;
}

static enum file_hold hold(const struct world *w)
{
    return reload_loop_hold(&w->loop, w->now_ns, w->has_trial);
}

static void pass(struct world *w, int64_t time_ns)
{
    for (const int64_t end_ns = w->now_ns + time_ns; w->now_ns < end_ns;) {
        w->now_ns += TICK_NS;
        const bool is_reloading = w->reload.ended_ns < w->reload.began_ns;
        if (is_reloading && w->now_ns - w->reload.began_ns >= w->reload_ns) {
            if (w->is_rewritten) {
                change(w);
            }
            w->reload.ended_ns = w->now_ns;
        } else if (!is_reloading && w->is_changed && hold(w) == HOLD_NONE) {
            w->is_changed = false;
            w->reload.began_ns = w->now_ns;
            w->reloads++;
        }
    }
}

static const int64_t reload_times_ns[] = {TICK_NS, SECOND_NS, 8 * SECOND_NS};

TEST(reload_loop, reloads_become_rare_if_each_one_rewrites_the_file)
{
    for (size_t i = 0; i < count_of(reload_times_ns); i++) {
        struct world w = new_world(reload_times_ns[i]);
        w.is_rewritten = true;
        change(&w);
        pass(&w, 3600 * SECOND_NS);
        const int reloads = w.reloads;
        EXPECT(reloads <= 12);
        EXPECT_INT(hold(&w), HOLD_LOOP);
        pass(&w, SECOND_NS * 24 * 3600);
        EXPECT(w.reloads > reloads && w.reloads <= reloads + 6);
    }
}

TEST(reload_loop, the_last_of_any_regular_edits_is_loaded)
{
    for (size_t i = 0; i < count_of(reload_times_ns); i++) {
        for (int64_t gap_ns = TICK_NS; gap_ns <= 15 * SECOND_NS;
             gap_ns += TICK_NS) {
            for (int edits = 1; edits <= 20; edits++) {
                struct world w = new_world(reload_times_ns[i]);
                for (int k = 0; k < edits; k++) {
                    change(&w);
                    pass(&w, gap_ns);
                }
                pass(&w, 30 * SECOND_NS);
                if (w.is_changed) {
                    fail_msg("%d edits, %d ms apart, with reloads of %d ms",
                             edits, (int)(gap_ns / MS_NS),
                             (int)(w.reload_ns / MS_NS));
                }
            }
        }
    }
}

TEST(reload_loop, occasional_edits_never_wait)
{
    struct world w = new_world(SECOND_NS);
    for (int i = 1; i <= 50; i++) {
        change(&w);
        EXPECT_INT(hold(&w), HOLD_NONE);
        pass(&w, 12 * SECOND_NS);
        EXPECT_INT(w.reloads, i);
    }
}

TEST(reload_loop, a_file_that_changes_every_few_seconds_waits_until_it_is_quiet)
{
    for (int64_t gap_ns = SECOND_NS; gap_ns <= 9 * SECOND_NS;
         gap_ns += SECOND_NS) {
        struct world w = new_world(TICK_NS);
        int reloads = 0;
        for (int i = 0; i < 100; i++) {
            reloads = i * gap_ns <= 40 * SECOND_NS ? w.reloads : reloads;
            change(&w);
            pass(&w, gap_ns);
        }
        EXPECT_INT(hold(&w), HOLD_LONG);
        EXPECT_INT(w.reloads, reloads);
        pass(&w, 15 * SECOND_NS);
        EXPECT_INT(w.reloads, reloads + 1);
    }
}

TEST(reload_loop, without_a_trial_frequent_edits_are_loaded)
{
    for (int64_t gap_ns = SECOND_NS; gap_ns <= 9 * SECOND_NS;
         gap_ns += SECOND_NS) {
        struct world w = new_world(TICK_NS);
        w.has_trial = false;
        for (int i = 0; i < 100; i++) {
            change(&w);
            EXPECT(hold(&w) < HOLD_LONG);
            pass(&w, gap_ns);
        }
        EXPECT(w.reloads >= 90);
    }
}

/* Returns the restarts within an hour. Each is followed by a write at both of
 * these delays. */
static int count_restarts(int64_t first_ns, int64_t second_ns)
{
    struct world w = new_world(0);
    w.has_trial = false; /* as for the record of the whole share */
    w.reload.has_restarted = true;
    w.is_changed = true;
    for (int64_t end_ns = w.now_ns + 3600 * SECOND_NS; w.now_ns < end_ns;
         w.now_ns += TICK_NS) {
        const int64_t since_ns = w.now_ns - w.reload.began_ns;
        if (since_ns == first_ns || since_ns == second_ns) {
            reload_loop_note_any(&w.loop, &w.reload,
                                 (struct seen_change){.made_ns = w.now_ns,
                                                      .seen_ns = w.now_ns,
                                                      .is_local = true});
            w.is_changed = true;
        }
        if (w.is_changed && hold(&w) == HOLD_NONE) {
            w.is_changed = false;
            w.reload.began_ns = w.reload.ended_ns = w.now_ns;
            w.reloads++;
        }
    }
    return w.reloads;
}

TEST(reload_loop, restarts_become_rare_if_the_service_writes_late_or_twice)
{
    EXPECT(count_restarts(TICK_NS, 2 * SECOND_NS) <= 20);
    EXPECT(count_restarts(12 * SECOND_NS, 19 * SECOND_NS) <= 20);
}

TEST(reload_loop, changes_long_after_each_restart_are_never_held)
{
    EXPECT_INT(count_restarts(30 * SECOND_NS, 30 * SECOND_NS), 120);
}
