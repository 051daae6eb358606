/* Recognizes a file that the service keeps rewriting, so that its reloads do
 * not go on for ever.
 *
 * The writer cannot be asked: it has often exited, or runs on another machine.
 * So this goes by time. An echo is a change during or just after a reload.
 * After three in a row, the next reload waits until the file has been quiet for
 * a while. If an echo follows two such pauses, reloads cause the changes. A
 * file that changes every few seconds for another reason waits until it is
 * quiet. */
#ifndef CMD_SHARE_ECHOES_H
#define CMD_SHARE_ECHOES_H

#include <stdbool.h>
#include <stdint.h>

struct last_reload {
    int64_t began_ns;
    int64_t ended_ns; /* less than began_ns while it runs */
};

struct echoes {
    unsigned count;            /* echoes in a row */
    int64_t first_ns, last_ns; /* the changes since the last reload */
    /* When the present series of changes began, and its longest gap. */
    int64_t series_ns, gap_ns;
};

enum file_hold {
    HOLD_NONE,
    HOLD_BRIEF, /* until the file is quiet */
    HOLD_LONG,  /* likewise, but that has lasted long enough for a warning */
    HOLD_FINAL
};

/* Notes a change. `is_first` tells that the service had loaded the last one. */
void echoes_note(struct echoes *e, const struct last_reload *reload,
                 bool is_first, int64_t now_ns);
enum file_hold echoes_hold(const struct echoes *e,
                           const struct last_reload *reload, int64_t now_ns);
/* Whether the record has no effect on later changes any more. */
bool echoes_have_faded(const struct echoes *e, int64_t now_ns);

#endif
