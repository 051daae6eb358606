/* Shows the progress of a long request (cmd/common/progress.h) by polling the
 * member's metrics while the session waits for the response. */
#ifndef CMD_CTL_WAIT_PROGRESS_H
#define CMD_CTL_WAIT_PROGRESS_H

/* `what` and `unit` are as for progress_begin(). `done` and `all` name the
 * metrics for the completed and the total work. If `all` is NULL, `done` is a
 * counter, and its increase is shown. If the member lacks the metrics, only the
 * elapsed time is shown. */
void waiting_begin(const char *what, const char *unit, const char *done,
                   const char *all);
void waiting_end(void);

/* Like progress_begin(), for a command that prints results. It shows nothing if
 * they go to a pipe or have a format such as JSON. A pager may be reading them,
 * or a script under ssh -t, which mixes standard error into them. */
void waiting_begin_amid_output(const char *what, const char *unit);

#endif
