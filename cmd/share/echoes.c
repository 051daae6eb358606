#include "cmd/share/echoes.h"

#include "lib/base/time_units.h"

#define ECHO_NS        (2 * SECOND_NS) /* after the end of a reload */
#define FIRST_PAUSE    3
#define SECOND_PAUSE   4
#define ECHOES_MAX     5
#define PAUSE_NS       (3 * SECOND_NS)
#define GAP_MAX_NS     (10 * SECOND_NS) /* between the changes of a series */
#define SERIES_MAX_NS  (30 * SECOND_NS)
#define BRIEF_NS       (15 * SECOND_NS)
#define FADING_TIME_NS (300 * SECOND_NS)

void echoes_note(struct echoes *e, const struct last_reload *reload,
                 bool is_first, int64_t now_ns)
{
    const bool is_echo =
        reload->began_ns != 0 && (reload->ended_ns < reload->began_ns ||
                                  now_ns - reload->ended_ns <= ECHO_NS);
    if (e->count == ECHOES_MAX) {
        return;
    }
    if (is_first) {
        e->count = is_echo ? e->count + 1 : 0;
        e->first_ns = now_ns;
    } else if (!is_echo && e->count > FIRST_PAUSE) {
        e->count = FIRST_PAUSE; /* no reload has caused this change */
    }
    const int64_t gap_ns = now_ns - e->last_ns;
    if (e->last_ns == 0 || gap_ns >= GAP_MAX_NS) {
        e->series_ns = now_ns;
        e->gap_ns = 0;
    } else if (gap_ns > e->gap_ns) {
        e->gap_ns = gap_ns;
    }
    e->last_ns = now_ns;
}

enum file_hold echoes_hold(const struct echoes *e,
                           const struct last_reload *reload, int64_t now_ns)
{
    int64_t quiet_ns = 0;
    if (e->count == ECHOES_MAX) {
        return HOLD_FINAL;
    }
    if (e->count == FIRST_PAUSE) {
        quiet_ns = PAUSE_NS;
    } else if (e->count == SECOND_PAUSE) {
        /* Longer than the interval of any regular edits that look like echoes.
         */
        const int64_t reload_ns = reload->ended_ns - reload->began_ns;
        quiet_ns = 2 * PAUSE_NS + (reload_ns > 0 ? reload_ns : 0);
    }
    if (e->last_ns - e->series_ns >= SERIES_MAX_NS &&
        now_ns - e->last_ns < e->gap_ns + PAUSE_NS) {
        return HOLD_LONG;
    }
    if (now_ns - e->last_ns >= quiet_ns) {
        return HOLD_NONE;
    }
    return e->last_ns - e->first_ns < BRIEF_NS ? HOLD_BRIEF : HOLD_LONG;
}

bool echoes_have_faded(const struct echoes *e, int64_t now_ns)
{
    return e->count < ECHOES_MAX && now_ns - e->last_ns > FADING_TIME_NS;
}
