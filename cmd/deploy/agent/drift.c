#include "cmd/deploy/agent/drift.h"

#include <stdio.h>
#include <sys/inotify.h>
#include <unistd.h>

#include "cmd/deploy/agent/inspection.h"
#include "cmd/service/service.h"
#include "lib/base/clock.h"

#define EVENTS                                                                 \
    (IN_CLOSE_WRITE | IN_ATTRIB | IN_CREATE | IN_DELETE | IN_MOVE |            \
     IN_DELETE_SELF | IN_MOVE_SELF | IN_ONLYDIR)
#define PAUSE_NS (200 * MS_NS)
/* The pause after a scan is at least so many times the scan's CPU time. */
#define PAUSE_FACTOR 50
/* inotify misses some changes, such as those through another hard link. */
#define WATCHED_NS   (600 * SECOND_NS)
#define UNWATCHED_NS (10 * SECOND_NS)

static void on_readable(void *arg, int fd)
{
    struct drift *d = arg;
    char events[4096];
    if (read(fd, events, sizeof events) > 0 && d->earliest_ns < d->due_ns) {
        d->due_ns = d->earliest_ns;
        loop_stop(d->loop);
    }
}

void drift_init(struct drift *d, struct loop *loop)
{
    *d = (struct drift){.loop = loop, .fd = -1};
}

void drift_fini(struct drift *d)
{
    loop_poll_stop(d->poll);
    if (d->fd >= 0) {
        (void)close(d->fd);
    }
}

/* Returns false if a directory cannot be watched. */
static bool watch(struct drift *d, const struct installation *i,
                  const struct release *found)
{
    int top;
    if (d->fd < 0 && (d->fd = inotify_init1(IN_CLOEXEC | IN_NONBLOCK)) >= 0) {
        d->poll = loop_poll_start(d->loop, d->fd, on_readable, d);
    }
    if (d->fd < 0 || inspection_open(i, &top, NULL) != ST_OK) {
        return false;
    }
    bool is_watched = true;
    for (size_t n = 0; n < found->count; n++) {
        char path[RELEASE_PATH_MAX + 64];
        (void)snprintf(path, sizeof path, "/proc/self/fd/%d/%s", top,
                       found->files[n].path);
        const int id = S_ISDIR(found->files[n].mode)
                           ? inotify_add_watch(d->fd, path, EVENTS)
                           : 0;
        is_watched &= id >= 0;
        d->newest_watch = id > d->newest_watch ? id : d->newest_watch;
    }
    (void)close(top);
    return is_watched;
}

void drift_scan(struct drift *d, const struct installation *i)
{
    const int64_t began_ns = clock_ns(CLOCK_THREAD_CPUTIME_ID);
    const int newest = d->newest_watch;
    struct plan p;
    struct fault why;
    bool is_watched = true;
    d->text[0] = '\0';
    if (inspection_plan(i, i->linked, &p, &why) == ST_OK) {
        plan_describe_drift(&p, d->text, sizeof d->text);
        is_watched = p.found.count > 0 && watch(d, i, &p.found);
    } else if (p.base.count > 0) {
        record_printable(bytes_of(why.text), d->text, sizeof d->text);
        is_watched = false;
    }
    plan_fini(&p);
    const int64_t now_ns = loop_now_ns();
    const int64_t pause_ns =
        PAUSE_NS +
        PAUSE_FACTOR * (clock_ns(CLOCK_THREAD_CPUTIME_ID) - began_ns);
    d->earliest_ns = now_ns + (pause_ns < WATCHED_NS ? pause_ns : WATCHED_NS);
    /* A file may have changed just before its directory was first watched. */
    d->due_ns = d->earliest_ns + (d->newest_watch != newest ? 0
                                  : is_watched              ? WATCHED_NS
                                                            : UNWATCHED_NS);
}
