/* The crew that works on a real mount: threads, and the pipes to and from
 * them. */

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

#include "fs/mount.h"
#include "fs/notify/empty_dirs.h"
#include "fs/notify/helper.h"
#include "fs/proc/worker_process.h"
#include "lib/base/must.h"

struct fs_helpers {
    struct fs_crew crew;
    struct fs_replay *replay;
    int results[2];
    struct fs_worker workers[FS_HELPERS];
    struct fs_worker page_workers[FS_PAGE_WORKERS];
    struct fs_worker looker; /* touches nothing of the mount */
    struct fs_worker holder; /* of the private mount */
    struct fs_worker_root root;
};

static void perform(struct fs_crew *crew, struct fs_helper *h)
{
    struct fs_helpers *all = container_of(crew, struct fs_helpers, crew);
    const struct fs_order *order = &h->op->order;
    const struct fs_worker *w = &all->workers[h - all->replay->helpers];
    const ssize_t written = write(w->orders[1], &order, sizeof order);
    must(written == sizeof order); /* one at a time fits into a pipe */
}

static void begin_look(struct fs_crew *crew, struct fs_look *look)
{
    struct fs_helpers *all = container_of(crew, struct fs_helpers, crew);
    const ssize_t written = write(all->looker.orders[1], &look, sizeof look);
    must(written == sizeof look);
}

void fs_helpers_start_page_job(struct fs *fs, size_t worker, uint64_t id)
{
    const ssize_t written =
        write(fs->helpers->page_workers[worker].orders[1], &id, sizeof id);
    must(written == sizeof(uint64_t));
}

size_t fs_helpers_page_worker(const struct fs *fs, uint32_t thread)
{
    for (size_t i = 0; fs->helpers != NULL && i < FS_PAGE_WORKERS; i++) {
        if (fs->helpers->page_workers[i].page_thread == thread) {
            return i;
        }
    }
    return FS_PAGE_WORKERS;
}

int fs_helpers_fd(const struct fs *fs)
{
    return fs->helpers == NULL ? -1 : fs->helpers->results[0];
}

const char *fs_helpers_private_root(const struct fs *fs)
{
    return fs->helpers != NULL && fs->helpers->root.has_private
               ? fs->helpers->root.private_path
               : NULL;
}

size_t fs_helpers_on_readable(struct fs *fs)
{
    struct fs_worker *done[FS_HELPERS + 1];
    const ssize_t size = read(fs->helpers->results[0], done, sizeof done);
    if (size <= 0) {
        return 0;
    }
    const size_t count = (size_t)size / sizeof done[0];
    for (size_t i = 0; i < count; i++) {
        if (done[i] == &fs->helpers->looker) {
            fs_linger_looked(fs);
        } else if (done[i] == &fs->helpers->holder) {
            fs->hooks->unmounted(fs);
        } else if (done[i]->page_thread != 0) {
            fs->hooks->page_job_finished(
                fs, (size_t)(done[i] - fs->helpers->page_workers));
        } else {
            fs_replay_done(fs, done[i]->helper);
        }
    }
    return count;
}

static enum status start_worker(struct fs_helpers *all, struct fs_worker *w,
                                void *(*run)(void *worker),
                                struct fault *reterr)
{
    w->results = all->results[1];
    w->root = &all->root;
    if (pipe2(w->orders, O_CLOEXEC) != 0) {
        w->orders[0] = w->orders[1] = -1;
        return fault_sys(reterr, errno,
                         "cannot create the pipe that the mount needs to "
                         "generate inotify events");
    }
    const int error = fs_worker_process_thread(all->replay->fs->worker_process,
                                               &w->thread, run, w);
    if (error != 0) {
        return fault_sys(reterr, error,
                         "cannot start the thread that generates inotify "
                         "events for the mount");
    }
    w->started = true;
    /* It says who it is, once it has let go of all descriptors. */
    struct fs_worker *self = NULL;
    ssize_t size;
    do {
        size = read(all->results[0], &self, sizeof self);
    } while (size < 0 && errno == EINTR);
    must(size == sizeof self);
    if (!w->isolated) {
        return fault_set(reterr, ST_DENIED,
                         "cannot generate inotify events, because the unshare "
                         "or close_range system call failed: use Linux 5.9 or "
                         "later and allow both calls in the seccomp filter, or "
                         "mount with events=off");
    }
    return ST_OK;
}

static enum status start_all(struct fs *fs, struct fault *reterr)
{
    const bool only_polls = fs->options.events == FS_EVENTS_OFF;
    struct fs_helpers *all = xcalloc(1, sizeof *all);
    all->crew.perform = perform;
    all->crew.look = only_polls ? NULL : begin_look;
    all->results[0] = all->results[1] = -1;
    fs_replay_begin(fs, &all->crew);
    all->replay = fs->replay;
    for (size_t i = 0; i < FS_HELPERS; i++) {
        all->workers[i].helper = &fs->replay->helpers[i];
        all->workers[i].orders[0] = all->workers[i].orders[1] = -1;
    }
    for (size_t i = 0; i < FS_PAGE_WORKERS; i++) {
        all->page_workers[i].orders[0] = all->page_workers[i].orders[1] = -1;
    }
    all->looker.orders[0] = all->looker.orders[1] = -1;
    all->holder.orders[0] = all->holder.orders[1] = -1;
    all->root = (struct fs_worker_root){.mount_point = fs->mount_point,
                                        .device = fs->device,
                                        .read_only = fs->options.no_open};
    fs->helpers = all;
    if (pipe2(all->results, O_CLOEXEC) != 0) {
        return fault_sys(reterr, errno,
                         "cannot create the pipe that the mount needs to "
                         "generate inotify events");
    }
    for (size_t i = 0; i < (only_polls ? 1 : FS_HELPERS); i++) {
        const enum status st =
            start_worker(all, &all->workers[i], fs_worker_main, reterr);
        if (st != ST_OK) {
            return st;
        }
    }
    enum status st =
        only_polls ? ST_OK
                   : start_worker(all, &all->looker, fs_worker_main, reterr);
    for (size_t i = 0; st == ST_OK && i < FS_PAGE_WORKERS; i++) {
        st = start_worker(all, &all->page_workers[i], fs_page_worker_main,
                          reterr);
    }
    if (st == ST_OK) { /* last, because it reports again by itself */
        st = start_worker(all, &all->holder, fs_mount_holder_main, reterr);
    }
    if (st == ST_OK && all->root.read_only && !all->root.has_private) {
        st = fault_set(
            reterr, ST_DENIED,
            "cannot mount '%s' with the option noopen: keelfs could not create "
            "an internal mount that this option needs; mount without noopen",
            fs->mount_point);
    }
    if (st != ST_OK) {
        return st;
    }
    if (fcntl(all->results[0], F_SETFL, O_NONBLOCK) != 0) {
        return fault_sys(reterr, errno,
                         "cannot configure the pipe that the mount needs to "
                         "generate inotify events");
    }
    return ST_OK;
}

enum status fs_helpers_start(struct fs *fs, struct fault *reterr)
{
    if (fs->options.identity.size > 0) {
        fs->worker_process = fs_worker_process_new();
    }
    if (fs->options.events != FS_EVENTS_OFF) {
        return start_all(fs, reterr);
    }
    /* Such a mount also works where threads cannot unshare descriptors. */
    if (start_all(fs, NULL) != ST_OK) {
        fs_helpers_stop(fs);
    }
    return ST_OK;
}

static void close_if_open(int fd)
{
    if (fd >= 0) {
        (void)close(fd);
    }
}

static void stop_worker(struct fs_worker *w)
{
    close_if_open(w->orders[1]);
    if (w->started) {
        (void)pthread_join(w->thread, NULL);
    }
    close_if_open(w->orders[0]);
}

void fs_helpers_stop(struct fs *fs)
{
    struct fs_helpers *all = fs->helpers;
    if (all == NULL) {
        return;
    }
    /* The device is closed: what a helper waits for has been refused. */
    for (size_t i = 0; i < FS_HELPERS; i++) {
        stop_worker(&all->workers[i]);
    }
    for (size_t i = 0; i < FS_PAGE_WORKERS; i++) {
        stop_worker(&all->page_workers[i]);
    }
    stop_worker(&all->looker);
    stop_worker(&all->holder);
    close_if_open(all->results[0]);
    close_if_open(all->results[1]);
    fs_replay_end(fs);
    fs->helpers = NULL;
    free(all);
}
