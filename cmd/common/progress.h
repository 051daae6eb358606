/* Shows the progress of a long task as one line on standard error, but only if
 * that is a terminal:
 *
 * restoring: 540 MB of 1.2 GB, 85 MB/s, 8 s left
 *
 * There is one task at a time. A task that takes less than half a second shows
 * nothing. Call progress_hide() before printing anything else during a task. */
#ifndef CMD_COMMON_PROGRESS_H
#define CMD_COMMON_PROGRESS_H

#include <stdint.h>

/* Begins a task. `what` is its label, such as "restoring". `unit` names what is
 * counted, such as "keys"; NULL means bytes. Both strings must stay valid until
 * progress_end(). */
void progress_begin(const char *what, const char *unit);
/* Reports that `done` of `all` units are complete; `all` is 0 if unknown. If
 * both are 0, only the elapsed time is shown. A decrease in `done` starts a new
 * phase, and reaching `all` erases the line. Updates are rate-limited here.
 * `arg` is ignored, so that the function can serve as a callback. */
void progress_moved(void *arg, uint64_t done, uint64_t all);
/* Repeats the last report. A caller that waits does so at this interval. */
#define PROGRESS_TICK_NS INT64_C(250000000)
void progress_tick(void);
bool progress_has_task(void);
/* Both functions erase the line, if one is shown. After progress_hide(), the
 * next progress_moved() may show it again. */
void progress_hide(void);
void progress_end(void);
/* Returns true if standard error is a terminal. */
bool progress_is_seen(void);

/* Formats the progress line, without a newline, for a task that has run for
 * `seconds`. */
void progress_text(char *ret, unsigned size, uint64_t done, uint64_t all,
                   double seconds);

#endif
