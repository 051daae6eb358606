/* A member works on what it was asked, for long: cmd/common/progress.h shows it
 * while the session waits for the answer. */
#ifndef CMD_CTL_WAIT_PROGRESS_H
#define CMD_CTL_WAIT_PROGRESS_H

/* what, unit: as progress_begin()'s.  done: of the member's metrics, that says
 * how much is done, of how much: another one; NULL: nothing says that, and done
 * is a counter.  Where they are missing the time is shown. */
void waiting_begin(const char *what, const char *unit, const char *done,
                   const char *all);
void waiting_end(void);

#endif
