/* Both a change of /etc and a request reach the thread as SIGIO. Changes come
 * from dnotify, because a user has only 128 inotify instances, and a machine
 * may have that many mounts. Where dnotify is missing, or the files are mounted
 * over, only requests cause a reading. */

#include "lib/kv/account_watch.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <unistd.h>

#include "lib/base/must.h"

#define AWAIT_STEP_US 250
#define AWAIT_STEPS   4000

struct reading {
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

/* --- the thread --- */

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
