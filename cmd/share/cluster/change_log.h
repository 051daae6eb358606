/* Reads a mount's change logs (docs/reference/CONTROL.md) for a directory on
 * that mount. The functions return 0 or an errno. */
#ifndef CMD_SHARE_CLUSTER_CHANGE_LOG_H
#define CMD_SHARE_CLUSTER_CHANGE_LOG_H

#include <stdint.h>

/* Reports each key below the directory, with its last revision. */
int change_log_list(const char *mount, const char *directory,
                    void (*on_key)(void *arg, char *key, int64_t revision),
                    void *arg);
/* Starts a thread that adds to the eventfd after each change, and whenever it
 * may have missed one: each second while the log cannot be opened. */
int change_log_watch(const char *mount, const char *directory, int eventfd);

#endif
