/* Runs a share's check. The command comes from this machine's settings or from
 * the table of services, and from the store only if root has confirmed it.
 *
 * A check from the table may not fit this machine, as when the daemon has its
 * files elsewhere. It therefore counts only once it has passed here. */
#ifndef CMD_SHARE_SERVICE_CHECK_H
#define CMD_SHARE_SERVICE_CHECK_H

#include "cmd/share/settings.h"

#define CHECK_NO_PROGRAM 127

/* The table's check is skipped while the service is stopped, because a standby
 * may lack what the files refer to, such as a floating address. */
bool check_applies(const struct share_settings *s);
/* Returns the result of child_await(), and appends the end of the output. */
int check_run(const struct share_settings *s, struct buf *output);
void check_report(const struct share_settings *s, int status,
                  const struct buf *output);
/* Writes SHARE_CHECK_OUTPUT, as each failed check does. */
void check_keep_output(const struct share_settings *s,
                       const struct buf *output);

/* Returns true if the check passes within a minute, does not count, or does
 * not apply. It reports a failure. pause() is called while the check runs, and
 * should return within a fraction of a second. */
bool check_passes(const struct share_settings *s, void (*pause)(void *arg),
                  void *arg);
/* Builds the files that the table of services names as compiled, also while the
 * service is stopped. It reports a failure like that of a check. */
bool check_compile(const struct share_settings *s, void (*pause)(void *arg),
                   void *arg);
/* Runs a check that does not count yet, so that it does for the next change. */
void check_prove(const struct share_settings *s);

/* Runs the --reload of a path's share in the same way as a check, and logs the
 * output of a failure. Returns the result of child_await(). */
int check_run_reload(const struct share_settings *s, void (*pause)(void *arg),
                     void *arg);

#endif
