/* Whether anybody watches a filesystem with inotify or fanotify, as far as
 * /proc tells.  A guess that is allowed to be wrong: it decides how often the
 * modifications of a busy cluster are told, never whether (fs/notify/pace.h).
 */
#ifndef FS_PROC_WATCHERS_H
#define FS_PROC_WATCHERS_H

#include <stdbool.h>
#include <sys/types.h>

/* Searches all processes, so it must not run on the event loop. *budget is the
 * number of files that it may read, and is counted down. Also returns true if
 * the budget runs out, or if processes may be hidden. */
bool fs_watchers_exist(dev_t device, size_t *budget);

#endif
