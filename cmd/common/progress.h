/* How far long work is: a line on standard error when that is a terminal, and
 * nothing in logs and pipes.
 *
 *   restoring: 540 MB of 1.2 GB, 85 MB/s, 8 s left
 *
 * One piece of work at a time; works that take less than a moment show nothing.
 * Whoever prints meanwhile calls progress_hide() before.
 */
#ifndef CMD_COMMON_PROGRESS_H
#define CMD_COMMON_PROGRESS_H

#include <stdbool.h>
#include <stdint.h>

/* what: "restoring"; unit: what is counted, "keys"; NULL: bytes.  Both are
 * borrowed until the end. */
void progress_begin(const char *what, const char *unit);
/* So much is done, of `all` (0: not known); nothing of nothing: it is waited
 * for.  Where less is done than before, another part of the work begins; the
 * line goes with the last piece.  Called as often as one likes; fits callbacks,
 * whose argument it ignores. */
void progress_moved(void *arg, uint64_t done, uint64_t all);
/* The line goes, until the next call; for good.  Harmless where there is none.
 */
void progress_hide(void);
void progress_end(void);
/* Somebody can see it. */
bool progress_is_seen(void);

/* The line, without an end, at so many seconds after the beginning. */
void progress_text(char *ret, unsigned size, uint64_t done, uint64_t all,
                   double seconds);

#endif
