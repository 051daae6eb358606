/* Both a change of /etc and a request reach the thread as SIGIO. Changes come
 * from dnotify, because a user has only 128 inotify instances, and a machine
 * may have that many mounts. Where dnotify is missing, or the files are mounted
 * over, only requests cause a reading. */

#include "lib/kv/account_watch.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <time.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "lib/base/must.h"

#define AWAIT_STEP_US 250
#define AWAIT_STEPS   4000

/* A further change within a tick of the clock could leave a file's ctime as it
 * is. */
#define SETTLED_NS (2 * SECOND_NS)
#define FRESH_NS   SECOND_NS

static const char *const paths[] = {"/etc/passwd", "/etc/group"};

/* Identifies a version of a file. It is zeroed if the file is missing. */
struct stamp {
    uint64_t inode;
    int64_t changed_ns;
};

struct reading {
    struct stamp stamps[count_of(paths)]; /* from just before it */
    int64_t began_ns; /* Unix time; 0 if the stamps prove nothing */
    struct accounts accounts;
    uint64_t ticket; /* the last one that was issued before it began */
    int error;
};

struct account_watch {
    _Atomic uint64_t requested;
    _Atomic(struct reading *) newer;
    _Atomic bool is_stopped;

    /* Only the loop uses these. */
    pthread_t thread;
    bool has_thread;
    struct reading last; /* but with the last accounts that could be read */
};

static void reading_free(struct reading *r)
{
    if (r != NULL) {
        accounts_fini(&r->accounts);
        free(r);
    }
}

/* It sends no request to a file that is mounted there from FUSE or NFS. */
static struct stamp stamp_of(const char *path)
{
    struct statx s;
    if (statx(AT_FDCWD, path, AT_SYMLINK_NOFOLLOW | AT_STATX_DONT_SYNC,
              STATX_INO | STATX_CTIME, &s) != 0) {
        return (struct stamp){0};
    }
    return (struct stamp){s.stx_ino,
                          s.stx_ctime.tv_sec * SECOND_NS + s.stx_ctime.tv_nsec};
}

/* --- the thread --- */

/* The loop must not look a name up in a mount that it may be serving itself. */
static void take_stamps(int directory, struct reading *r)
{
    struct statfs etc;
    const int64_t now_ns = clock_ns(CLOCK_REALTIME);
    bool are_proof =
        fstatfs(directory, &etc) == 0 && etc.f_type != FUSE_SUPER_MAGIC;
    for (size_t i = 0; i < count_of(paths); i++) {
        r->stamps[i] = stamp_of(paths[i]);
        are_proof &= r->stamps[i].changed_ns < now_ns - SETTLED_NS;
    }
    r->began_ns = are_proof ? now_ns : 0;
}

static int watch_directory(void)
{
    const struct f_owner_ex self = {.type = F_OWNER_TID, .pid = gettid()};
    const int fd = open("/etc", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd >= 0 && fcntl(fd, F_SETOWN_EX, &self) == 0) {
        /* DN_CREATE includes a rename into the directory. */
        (void)fcntl(fd, F_NOTIFY, DN_CREATE | DN_MODIFY | DN_MULTISHOT);
    }
    return fd;
}

static void *thread_main(void *arg)
{
    struct account_watch *w = arg;
    const int directory = watch_directory();
    sigset_t wake;
    (void)sigemptyset(&wake);
    (void)sigaddset(&wake, SIGIO);
    while (!w->is_stopped) {
        struct reading *r = xcalloc(1, sizeof *r);
        r->ticket = w->requested;
        take_stamps(directory, r);
        r->error = accounts_read(&r->accounts);
        reading_free(atomic_exchange(&w->newer, r));
        (void)sigwaitinfo(&wake, NULL);
    }
    if (directory >= 0) {
        (void)close(directory);
    }
    reading_free(w->newer);
    free(w);
    return NULL;
}

/* --- the loop --- */

/* A failure counts as a failed reading. The next request retries. */
static void start(struct account_watch *w)
{
    sigset_t all, before;
    (void)sigfillset(&all);
    (void)pthread_sigmask(SIG_SETMASK, &all, &before);
    const int error = pthread_create(&w->thread, NULL, thread_main, w);
    (void)pthread_sigmask(SIG_SETMASK, &before, NULL);
    w->has_thread = error == 0;
    if (error != 0) {
        w->last.ticket = w->requested;
        w->last.error = error;
    }
}

struct account_watch *account_watch_new(void)
{
    struct account_watch *w = xcalloc(1, sizeof *w);
    w->last.error = EINPROGRESS;
    start(w);
    return w;
}

/* The thread may be stalled, so it is not joined, and frees `w` itself. */
void account_watch_free(struct account_watch *w)
{
    if (w == NULL) {
        return;
    }
    accounts_fini(&w->last.accounts);
    if (!w->has_thread) {
        free(w);
        return;
    }
    const pthread_t thread = w->thread;
    w->is_stopped = true;
    (void)pthread_kill(thread, SIGIO);
    (void)pthread_detach(thread);
}

const struct accounts *account_watch_get(struct account_watch *w)
{
    struct reading *r = atomic_exchange(&w->newer, NULL);
    if (r != NULL) {
        if (r->error == 0) {
            accounts_fini(&w->last.accounts);
        } else {
            r->accounts = w->last.accounts;
        }
        w->last = *r;
        free(r);
    }
    return &w->last.accounts;
}

bool account_watch_is_current(struct account_watch *w)
{
    (void)account_watch_get(w);
    const int64_t age_ns = clock_ns(CLOCK_REALTIME) - w->last.began_ns;
    bool is_current = w->last.error == 0 && age_ns >= 0 && age_ns < FRESH_NS;
    for (size_t i = 0; i < count_of(paths) && is_current; i++) {
        const struct stamp now = stamp_of(paths[i]), then = w->last.stamps[i];
        is_current =
            now.inode == then.inode && now.changed_ns == then.changed_ns;
    }
    return is_current;
}

uint64_t account_watch_request(struct account_watch *w)
{
    const uint64_t ticket = ++w->requested;
    if (w->has_thread) {
        (void)pthread_kill(w->thread, SIGIO);
    } else {
        start(w);
    }
    return ticket;
}

int account_watch_result(struct account_watch *w, uint64_t ticket)
{
    (void)account_watch_get(w);
    return w->last.ticket < ticket ? EINPROGRESS : w->last.error;
}

void account_watch_await(struct account_watch *w)
{
    for (int i = 0;
         i < AWAIT_STEPS && account_watch_result(w, 0) == EINPROGRESS; i++) {
        (void)usleep(AWAIT_STEP_US);
    }
}
