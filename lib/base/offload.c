#include "lib/base/offload.h"

#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "lib/base/must.h"

#define POLL_MS 10

enum { IDLE, BUSY, RELEASED };

static void *thread_main(void *arg)
{
    struct offload *o = arg;
    o->thread_id = gettid();
    o->work(o);
    if (atomic_exchange(&o->state, IDLE) == RELEASED) {
        o->destroy(o);
    }
    return NULL;
}

/* Returns true if the thread is blocked, rather than running or waiting for a
 * CPU. Without /proc, every thread counts as blocked. */
static bool is_asleep(int thread_id)
{
    char path[64], text[128] = "";
    if (thread_id == 0) {
        return false; /* the thread has not started running yet */
    }
    (void)snprintf(path, sizeof path, "/proc/self/task/%d/stat", thread_id);
    const int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd >= 0) {
        (void)!read(fd, text, sizeof text - 1);
        (void)close(fd);
    }
    const char *name_end = strrchr(text, ')');
    return name_end == NULL || strncmp(name_end, ") R", 3) != 0;
}

static bool joins_soon(pthread_t thread)
{
    const struct timespec until = clock_after(CLOCK_MONOTONIC, POLL_MS * MS_NS);
    return pthread_clockjoin_np(thread, NULL, CLOCK_MONOTONIC, &until) == 0;
}

/* Returns false if no thread could be started. The work is then done. */
static bool start(struct offload *o, void (*work)(struct offload *o),
                  pthread_t *ret)
{
    sigset_t all, before;
    must(o->state == IDLE);
    o->work = work;
    o->thread_id = 0;
    o->state = BUSY;
    (void)sigfillset(&all);
    (void)pthread_sigmask(SIG_SETMASK, &all, &before);
    const int error = pthread_create(ret, NULL, thread_main, o);
    (void)pthread_sigmask(SIG_SETMASK, &before, NULL);
    if (error != 0) {
        (void)thread_main(o);
    }
    return error == 0;
}

void offload_start(struct offload *o, void (*work)(struct offload *o))
{
    pthread_t thread;
    if (start(o, work, &thread)) {
        (void)pthread_detach(thread);
    }
}

bool offload_run(struct offload *o, void (*work)(struct offload *o))
{
    pthread_t thread;
    if (!start(o, work, &thread)) {
        return true;
    }
    for (int slept_ms = 0; !joins_soon(thread);) {
        slept_ms += is_asleep(o->thread_id) ? POLL_MS : 0;
        if (slept_ms >= OFFLOAD_SLEEP_MS) {
            (void)pthread_detach(thread);
            break;
        }
    }
    return !offload_is_busy(o);
}

bool offload_is_busy(const struct offload *o)
{
    return o->state != IDLE;
}

void offload_release(struct offload *o, void (*destroy)(struct offload *o))
{
    o->destroy = destroy;
    if (atomic_exchange(&o->state, RELEASED) == IDLE) {
        destroy(o);
    }
}
