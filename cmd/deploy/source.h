/* Reads the source directory of `keelfs deploy` and, for --follow, watches it
 * for changes. */
#ifndef CMD_DEPLOY_SOURCE_H
#define CMD_DEPLOY_SOURCE_H

#include "cmd/deploy/release.h"
#include "cmd/service/service.h"

bool source_is_file(const char *path);
/* Reads the directory, or a single file, into *ret. On a keelfs mount, all
 * files are read at one revision. A link in `path` that another user could have
 * placed is an error. Call release_fini() on *ret even after a failure. */
enum status source_read(const struct service *c, const char *path,
                        struct release *ret, struct fault *reterr) MUST_USE;

struct source_watch {
    struct service *service;
    char *path;
    struct stat pinned; /* the directory that `path` named at first */
    struct loop_poll *poll;
    int fd;
    /* inotify watch descriptors. `parent` watches the source's parent
     * directory. `newest` is the highest descriptor so far, so a higher one
     * reveals a directory that was not watched before. */
    int parent, newest;
    /* When to read the source next; NEVER_NS if it has not changed. */
    int64_t due_ns;
};

void source_watch_begin(struct source_watch *w, struct service *c,
                        const char *path);
void source_watch_end(struct source_watch *w);
/* Waits until the source has changed and then stayed unchanged for a moment,
 * and reads it. The first call does not wait. ST_CANCELED: a termination signal
 * has arrived. */
enum status source_watch_next(struct source_watch *w, struct release *ret,
                              struct fault *reterr) MUST_USE;
/* Makes the next source_watch_next() read the source after a pause, even if it
 * has not changed. */
void source_watch_retry(struct source_watch *w);

#endif
