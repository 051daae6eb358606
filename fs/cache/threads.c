/* The threads that grant and revoke cache leases; see fs/cache/threads.h. */

#include "fs/cache/threads.h"

#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "fs/proc/procfs.h"
#include "lib/base/must.h"

static void close_if_open(int fd)
{
    if (fd >= 0) {
        (void)close(fd);
    }
}

/* --- performing jobs --- */

/* Opens the root of the private mount. Its path is a link in /proc that is
 * valid only while that mount exists, so the device of the result is
 * checked. */
static int open_root(const struct fs_cache_threads *all)
{
    const int fd = open(all->root, O_PATH | O_CLOEXEC);
    if (fd >= 0 && fs_device_at(fd, "") != all->device) {
        (void)close(fd);
        return -1;
    }
    return fd;
}

static void force_stat(int at, const char *name)
{
    struct statx stx;
    (void)statx(at, name, AT_SYMLINK_NOFOLLOW | AT_STATX_FORCE_SYNC,
                STATX_BASIC_STATS, &stx);
}

static void pin(struct fs_cache_job *job)
{
    const int fd =
        openat(job->directory, job->name, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0) {
        return;
    }
    if (job->fd < 0) {
        job->fd = fd;
        return;
    }
    /* Keep the descriptor's number, because the revoking thread may be using it
     * as the directory in a statx() call. */
    (void)dup3(fd, job->fd, O_CLOEXEC);
    (void)close(fd);
}

static void perform(const struct fs_cache_threads *all,
                    struct fs_cache_job *job)
{
    switch (job->action) {
    case FS_CACHE_ROOT:
        job->fd = open_root(all);
        break;
    case FS_CACHE_PIN:
        pin(job);
        break;
    case FS_CACHE_REVOKE:
        force_stat(job->directory, job->name);
        close_if_open(job->fd);
        job->fd = -1;
        break;
    case FS_CACHE_CLOSE:
        close_if_open(job->fd);
        job->fd = -1;
        break;
    }
}

/* --- the threads --- */

/* Sent instead of a thread's index if the threads cannot start. */
#define NOT_STARTED UINT8_MAX

static void report(const struct fs_cache_threads *all, uint8_t byte)
{
    /* The write cannot be interrupted, because the thread blocks all
     * signals. */
    (void)!write(all->reports[1], &byte, 1);
}

/* A thread's main loop. It writes its index to `reports` at the start and after
 * each job, and ends when the event loop closes its wakeup pipe. */
static void *work(void *arg)
{
    struct fs_cache_thread *t = arg;
    const uint8_t index = (uint8_t)(t - t->all->of);
    uint8_t byte;
    t->id = (uint32_t)gettid();
    report(t->all, index);
    while (read(t->wakeups[0], &byte, 1) == 1) {
        perform(t->all, &t->job);
        report(t->all, index);
    }
    return NULL;
}

/* Gives the calling thread its own descriptor table, with only the pipes and
 * standard streams. If the threads kept the FUSE device open and the process
 * was killed, their calls on the mount could block forever. */
static bool isolate(const struct fs_cache_threads *all)
{
    unsigned from = STDERR_FILENO + 1;
    if (unshare(CLONE_FILES) != 0) {
        return false;
    }
    for (;;) {
        unsigned next = ~0U;
        for (size_t i = 0; i <= FS_CACHE_THREADS; i++) {
            const unsigned fd =
                (unsigned)(i < FS_CACHE_THREADS ? all->of[i].wakeups[0]
                                                : all->reports[1]);
            next = fd >= from && fd < next ? fd : next;
        }
        if (next > from && close_range(from, next - 1, 0) != 0) {
            return false;
        }
        if (next == ~0U) {
            return true;
        }
        from = next + 1;
    }
}

/* The main function of the first thread. It starts the other threads, which
 * inherit its descriptor table, signal mask and name. */
static void *keeper_main(void *arg)
{
    struct fs_cache_threads *all = arg;
    size_t count = 1;
    sigset_t signals;
    (void)sigfillset(&signals);
    (void)pthread_sigmask(SIG_SETMASK, &signals, NULL);
    (void)prctl(PR_SET_NAME, "keelfs-cache");
    if (!isolate(all)) {
        report(all, NOT_STARTED);
        return NULL;
    }
    while (count < FS_CACHE_THREADS &&
           pthread_create(&all->of[count].thread, NULL, work,
                          &all->of[count]) == 0) {
        count++;
    }
    if (count == FS_CACHE_THREADS) {
        (void)work(&all->of[FS_CACHE_KEEPER]);
    } else {
        report(all, NOT_STARTED);
    }
    while (--count > 0) {
        (void)pthread_join(all->of[count].thread, NULL);
    }
    (void)close_range(STDERR_FILENO + 1, ~0U, 0);
    return NULL;
}

/* --- called by the event loop --- */

bool fs_cache_threads_start(struct fs_cache_threads *all,
                            struct fs_worker_process *process, const char *root,
                            dev_t device)
{
    *all = (struct fs_cache_threads){
        .root = root, .device = device, .reports = {-1, -1}};
    bool ok = pipe2(all->reports, O_CLOEXEC) == 0;
    for (size_t i = 0; i < FS_CACHE_THREADS; i++) {
        all->of[i] = (struct fs_cache_thread){.all = all, .wakeups = {-1, -1}};
        ok = ok && pipe2(all->of[i].wakeups, O_CLOEXEC) == 0;
    }
    ok = ok &&
         fs_worker_process_thread(process, &all->of[FS_CACHE_KEEPER].thread,
                                  keeper_main, all) == 0;
    all->started = ok;
    for (size_t i = 0; ok && i < FS_CACHE_THREADS; i++) {
        uint8_t byte = NOT_STARTED;
        while (read(all->reports[0], &byte, 1) < 0 && errno == EINTR) {
        }
        ok = byte != NOT_STARTED;
    }
    /* The threads have their own copies of the pipes' read ends now. */
    for (size_t i = 0; ok && i < FS_CACHE_THREADS; i++) {
        (void)close(all->of[i].wakeups[0]);
    }
    all->running = ok;
    return ok && fcntl(all->reports[0], F_SETFL, O_NONBLOCK) == 0;
}

void fs_cache_threads_stop(struct fs_cache_threads *all)
{
    for (size_t i = 0; i < FS_CACHE_THREADS; i++) {
        close_if_open(all->of[i].wakeups[1]);
    }
    if (all->started) {
        (void)pthread_join(all->of[FS_CACHE_KEEPER].thread, NULL);
    }
    for (size_t i = 0; !all->running && i < FS_CACHE_THREADS; i++) {
        close_if_open(all->of[i].wakeups[0]);
    }
    close_if_open(all->reports[0]);
    close_if_open(all->reports[1]);
}

void fs_cache_thread_run(struct fs_cache_thread *t, struct fs_cache_job job)
{
    static const uint8_t byte = 1;
    t->job = job;
    const ssize_t written = write(t->wakeups[1], &byte, 1);
    must(written == 1); /* the pipe is empty */
}
