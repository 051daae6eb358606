#include "cmd/share/watcher.h"

#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/inotify.h>
#include <unistd.h>

#include "cmd/common/job.h"
#include "lib/base/path.h"
#include "lib/base/text.h"
#include "lib/base/time_units.h"

#define QUIET_NS    (300 * MS_NS) /* merges the steps of a save */
#define POSTPONE_NS (2 * SECOND_NS)
#define LINK_NS     (2 * SECOND_NS)
#define EVENTS                                                                 \
    (IN_CLOSE_WRITE | IN_CREATE | IN_DELETE | IN_MODIFY | IN_MOVE |            \
     IN_ATTRIB | IN_ONLYDIR)

struct watch {
    struct omap_node node;
    int number;
    char path[];
};

static struct bytes key_of(const int *number)
{
    return (struct bytes){(const uint8_t *)number, sizeof *number};
}

static void forget(struct watcher *w, struct omap_node *node)
{
    if (node != NULL) {
        omap_remove(&w->watches, node);
        free(node);
    }
}

/* A directory that is watched already keeps its number, but may have moved. */
static int add_watch(void *arg, int fd, const char *path)
{
    struct watcher *w = arg;
    char link[32];
    if (path[0] == '\0' && fstat(fd, &w->top) != 0) {
        return errno;
    }
    (void)snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    const int number = inotify_add_watch(w->fd, link, EVENTS);
    w->watch_error = number < 0 ? errno : 0;
    if (number >= 0) {
        struct watch *watch = xcalloc(1, sizeof *watch + strlen(path) + 1);
        watch->number = number;
        watch->node.key = key_of(&watch->number);
        memcpy(watch->path, path, strlen(path) + 1);
        forget(w, omap_find(&w->watches, watch->node.key));
        (void)omap_insert(&w->watches, &watch->node);
    }
    return w->watch_error;
}

int watcher_open(struct watcher *w, struct inventory *inv,
                 const char *directory)
{
    while (w->watches.count > 0) {
        forget(w, omap_first(&w->watches));
    }
    if (w->inventory != NULL) {
        (void)close(w->fd);
    }
    *w = (struct watcher){.inventory = inv,
                          .directory = directory,
                          .fd = inotify_init1(IN_NONBLOCK | IN_CLOEXEC)};
    inv->on_directory = add_watch;
    inv->arg = w;
    inv->is_watched = true;
    inventory_expire(inv, ""); /* no directory has a watch yet */
    return w->fd < 0 ? errno : 0;
}

void watcher_schedule(struct watcher *w, int64_t pause_ns)
{
    const int64_t now_ns = job_now_ns();
    w->first_event_ns = w->due_ns == 0 ? now_ns : w->first_event_ns;
    const int64_t last_ns = w->first_event_ns + POSTPONE_NS;
    w->due_ns = now_ns + pause_ns < last_ns ? now_ns + pause_ns : last_ns;
}

void watcher_begin_scan(struct watcher *w)
{
    w->due_ns = 0;
}

bool watcher_is_due(const struct watcher *w)
{
    return w->due_ns != 0 && job_now_ns() >= w->due_ns;
}

bool watcher_has_events(const struct watcher *w)
{
    return poll(&(struct pollfd){.fd = w->fd, .events = POLLIN}, 1, 0) > 0;
}

static bool stat_below(const struct watcher *w, const char *path,
                       struct stat *ret)
{
    char whole[PATH_MAX];
    return lstat(path_join(w->directory, path, whole), ret) == 0;
}

bool watcher_has_lost_top(const struct watcher *w)
{
    struct stat now;
    return stat_below(w, "", &now) &&
           (now.st_dev != w->top.st_dev || now.st_ino != w->top.st_ino);
}

/* The verdict is an attribute of the top directory too, and needs no scan. */
static bool top_has_changed(struct watcher *w)
{
    const struct stat *old = &inventory_get(w->inventory, "")->stat;
    struct stat now;
    return !stat_below(w, "", &now) || now.st_mode != old->st_mode ||
           now.st_uid != old->st_uid || now.st_gid != old->st_gid;
}

/* Returns true if the event needs a scan. A file that is being written may be
 * incomplete until its CLOSE_WRITE. */
static bool note_file_event(struct watcher *w, const char *path, uint32_t mask)
{
    struct share_file *f = inventory_get(w->inventory, path);
    struct stat now;
    f->is_current = false;
    if ((mask & (IN_CREATE | IN_DELETE | IN_MOVE)) != 0) {
        inventory_expire(w->inventory, path);
    }
    if ((mask & IN_ATTRIB) != 0) {
        f->event = f->event == EVENT_NONE ? EVENT_ATTRIBUTES : f->event;
    } else if ((mask & IN_CREATE) != 0 && stat_below(w, path, &now) &&
               S_ISREG(now.st_mode) && now.st_nlink == 1) {
        f->event = EVENT_CREATED;
        w->links_due_ns =
            w->links_due_ns != 0 ? w->links_due_ns : job_now_ns() + LINK_NS;
        return false;
    } else if ((mask & IN_CLOSE_WRITE) == 0) { /* `touch` raises that too */
        f->event = EVENT_WRITTEN;
    }
    return (mask & IN_MODIFY) == 0;
}

static bool note_event(struct watcher *w, const struct inotify_event *e)
{
    struct omap_node *node = omap_find(&w->watches, key_of(&e->wd));
    scoped_buf path = {0};
    /* Without a watch, the kernel's queue has overflowed. */
    if (node == NULL || (e->len > 0 && strcmp(e->name, "%=events-lost") == 0)) {
        inventory_expire(w->inventory, "");
        return true;
    }
    const char *above = container_of(node, struct watch, node)->path;
    if ((e->mask & IN_IGNORED) != 0) {
        inventory_expire(w->inventory, above);
        forget(w, node);
        return true;
    }
    if (e->len == 0) {
        w->top_events += above[0] == '\0';
        return above[0] == '\0' && top_has_changed(w);
    }
    buf_printf(&path, "%s%s%s", above, above[0] != '\0' ? "/" : "", e->name);
    return !inventory_ignores(w->inventory, buf_text(&path)) &&
           note_file_event(w, buf_text(&path), e->mask);
}

static void read_events(struct watcher *w)
{
    static union {
        struct inotify_event aligned;
        uint8_t bytes[1 << 16];
    } events;
    const ssize_t size = read(w->fd, events.bytes, sizeof events.bytes);
    for (ssize_t at = 0; at < size;) {
        const struct inotify_event *e = (const void *)(events.bytes + at);
        if (note_event(w, e)) {
            watcher_schedule(w, QUIET_NS);
        }
        at += (ssize_t)(sizeof *e + e->len);
    }
}

/* A file that link(2) creates raises only CREATE, but has contents. */
static void find_links(struct watcher *w)
{
    struct stat now;
    w->links_due_ns = 0;
    inventory_each (f, w->inventory) {
        if (f->event == EVENT_CREATED && stat_below(w, f->path, &now) &&
            now.st_size > 0) {
            watcher_schedule(w, 0);
        }
    }
}

void watcher_wait(struct watcher *w, int64_t until_ns)
{
    struct pollfd events = {.fd = w->fd, .events = POLLIN};
    until_ns = w->due_ns != 0 && w->due_ns < until_ns ? w->due_ns : until_ns;
    const int64_t left_ns = until_ns - job_now_ns();
    if (poll(&events, 1, left_ns > 0 ? (int)(left_ns / MS_NS) + 1 : 0) > 0) {
        read_events(w);
    }
    if (w->links_due_ns != 0 && job_now_ns() >= w->links_due_ns) {
        find_links(w);
    }
}
