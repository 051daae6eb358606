/* The directory that `keelfs deploy` reads, and for --follow, its changes. */
#ifndef CMD_CTL_DEPLOY_SOURCE_H
#define CMD_CTL_DEPLOY_SOURCE_H

#include "cmd/ctl/deploy/release.h"
#include "cmd/ctl/deploy/service.h"

/* Reads the directory; on a keelfs mount, as it was at one revision. The caller
 * finalizes *ret, even after a failure. */
enum status source_read(const char *path, struct release *ret,
                        struct fault *reterr) MUST_USE;

struct source_watch {
    struct service *service;
    char *path;
    struct loop_poll *poll;
    int fd;
    int parent, newest; /* inotify's watch descriptors */
    int64_t due_ns;     /* when to read the source; NEVER_NS: it is unchanged */
};

void source_watch_begin(struct source_watch *w, struct service *c,
                        const char *path);
void source_watch_end(struct source_watch *w);
/* Waits until the source has changed and then been quiet, and reads it. The
 * first call does not wait. ST_CANCELED: a termination signal has arrived. */
enum status source_watch_next(struct source_watch *w, struct release *ret,
                              struct fault *reterr) MUST_USE;
/* Makes the next call read the source after a pause, even if it is unchanged.
 */
void source_watch_retry(struct source_watch *w);

#endif
