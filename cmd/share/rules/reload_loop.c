#include "cmd/share/rules/reload_loop.h"

#include "lib/base/time_units.h"

#define REWRITE_NS (10 * SECOND_NS) /* after the end of a reload */
/* An independent writer rarely hits a reload itself, but may well follow one.
 */
#define WEIGHT_DURING        10
#define WEIGHT_AFTER_RESTART 3
#define WEIGHT_AFTER_RELOAD  1
#define WEIGHT_MAX           30

#define ANY_REWRITE_NS (20 * SECOND_NS)
#define ANY_WEIGHT_MAX 36

#define PAUSES        2 /* the levels that only pause */
#define PAUSE_NS      (3 * SECOND_NS)
#define BACKOFF_NS    (60 * SECOND_NS)
#define DOUBLINGS_MAX 10

#define GAP_MAX_NS    (10 * SECOND_NS) /* between the changes of a series */
#define SERIES_MAX_NS (30 * SECOND_NS)

/* How long the file must be quiet before it causes a reload. */
static int64_t quiet_ns(const struct reload_loop *e)
{
    if (e->level <= PAUSES) {
        return e->level * (PAUSE_NS + e->delay_ns);
    }
    const unsigned doublings = e->level - PAUSES - 1;
    return BACKOFF_NS << (doublings < DOUBLINGS_MAX ? doublings
                                                    : DOUBLINGS_MAX);
}

static void note_rewrite(struct reload_loop *e,
                         const struct last_reload *reload, int64_t made_ns)
{
    const bool is_during =
        reload->ended_ns < reload->began_ns || made_ns <= reload->ended_ns;
    if (e->weight < WEIGHT_MAX) {
        e->weight += is_during               ? WEIGHT_DURING
                     : reload->has_restarted ? WEIGHT_AFTER_RESTART
                                             : WEIGHT_AFTER_RELOAD;
    }
    e->level += e->weight >= WEIGHT_MAX;
    e->reload_ns = reload->began_ns;
    e->rewrite_ns = made_ns;
    if (made_ns - reload->began_ns > e->delay_ns) {
        e->delay_ns = made_ns - reload->began_ns;
    }
}

static void note_local(struct reload_loop *e, const struct last_reload *reload,
                       int64_t made_ns)
{
    const bool is_running = reload->ended_ns < reload->began_ns;
    const bool follows_reload =
        reload->began_ns != 0 &&
        (is_running || made_ns - reload->ended_ns <= REWRITE_NS);
    if (follows_reload && e->reload_ns != reload->began_ns) {
        note_rewrite(e, reload, made_ns);
        return;
    }
    /* A service may write at its stop, and again at its start. */
    const bool is_same_rewrite =
        follows_reload &&
        (is_running || made_ns - reload->ended_ns <= SECOND_NS / 2 ||
         made_ns - e->rewrite_ns <= SECOND_NS / 2);
    if (!is_same_rewrite && e->level <= PAUSES) {
        e->weight = e->level = 0; /* no reload has caused this change */
        e->delay_ns = 0;
    }
}

void reload_loop_note(struct reload_loop *e, const struct last_reload *reload,
                      struct seen_change change)
{
    const int64_t gap_ns = change.seen_ns - e->last_ns;
    const bool is_other_program =
        change.program != 0 && e->program != 0 && change.program != e->program;
    const bool has_faded = gap_ns > quiet_ns(e) + BACKOFF_NS;
    if (is_other_program || has_faded || e->last_ns == 0) {
        *e = (struct reload_loop){.series_ns = change.seen_ns};
    } else if (gap_ns >= GAP_MAX_NS) {
        e->series_ns = change.seen_ns;
        e->gap_ns = 0;
    } else if (gap_ns > e->gap_ns) {
        e->gap_ns = gap_ns;
    }
    e->program = change.program != 0 ? change.program : e->program;
    e->last_ns = change.seen_ns;
    if (change.is_local) {
        note_local(e, reload, change.made_ns);
    }
}

void reload_loop_note_any(struct reload_loop *e,
                          const struct last_reload *reload,
                          struct seen_change change)
{
    const bool follows_reload =
        reload->began_ns != 0 &&
        (reload->ended_ns < reload->began_ns ||
         change.made_ns - reload->ended_ns <= ANY_REWRITE_NS);
    const bool has_faded =
        change.seen_ns - e->last_ns > quiet_ns(e) + BACKOFF_NS;
    if (has_faded || (change.is_local && !follows_reload)) {
        *e = (struct reload_loop){0};
    }
    if (change.is_local && follows_reload && e->reload_ns != reload->began_ns) {
        e->weight +=
            reload->has_restarted ? WEIGHT_AFTER_RESTART : WEIGHT_AFTER_RELOAD;
        e->level += e->weight >= ANY_WEIGHT_MAX;
        e->reload_ns = reload->began_ns;
    }
    e->last_ns = change.seen_ns;
}

enum file_hold reload_loop_hold(const struct reload_loop *e, int64_t now_ns,
                                bool has_trial)
{
    const int64_t since_ns = now_ns - e->last_ns;
    const bool never_pauses = has_trial &&
                              e->last_ns - e->series_ns >= SERIES_MAX_NS &&
                              since_ns < e->gap_ns + PAUSE_NS;
    if (since_ns < quiet_ns(e) && e->level > PAUSES) {
        return HOLD_LOOP;
    }
    if (never_pauses) {
        return HOLD_LONG;
    }
    return since_ns < quiet_ns(e) ? HOLD_BRIEF : HOLD_NONE;
}
