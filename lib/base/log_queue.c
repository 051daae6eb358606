/* The queue has two buffers: callers fill one while the log thread writes the
 * other. The mutex is never held during a system call that can block. */

#include "lib/base/log_queue.h"

#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "lib/base/stderr.h"

/* The end of each buffer is reserved for errors, because an error may explain
 * why the process exits. */
#define ERRORS_SIZE ((size_t)64 << 10)

struct batch {
    size_t size;
    uint64_t dropped; /* number of lines dropped after those in `lines` */
    bool flushes_stdout;
    char lines[LOG_QUEUE_SIZE]; /* each line ends with a NUL */
};

struct log_queue {
    struct log_output output;
    void (*report_dropped)(const struct log_output *, uint64_t);
    _Atomic uint64_t written; /* number of lines written so far */

    pthread_mutex_t mutex;
    pthread_cond_t filled, emptied;
    struct batch *filling;
    bool is_writing;
    struct batch batches[2];
};

void log_output_write(const struct log_output *output, const char *line,
                      size_t size)
{
    while (size > 0) {
        const int fd = output->fd == STDERR_FILENO ? stderr_fd() : output->fd;
        const ssize_t done = write(fd, line, size);
        if (done > 0) {
            line += done;
            size -= (size_t)done;
        } else if (done < 0 && errno == EAGAIN) {
            /* The descriptor was inherited with O_NONBLOCK, so wait until it is
             * writable. */
            struct pollfd writable = {.fd = fd, .events = POLLOUT};
            (void)poll(&writable, 1, -1);
        } else if (done == 0 || errno != EINTR) {
            return; /* a failure of the log cannot be logged */
        }
    }
}

static struct timespec in_seconds(int seconds)
{
    struct timespec at;
    (void)clock_gettime(CLOCK_MONOTONIC, &at); /* cannot fail for this clock */
    at.tv_sec += seconds;
    return at;
}

static bool is_empty(const struct batch *b)
{
    return b->size == 0 && b->dropped == 0 && !b->flushes_stdout;
}

/* Writes each line separately, because the journal needs one datagram per line,
 * and other processes may write to the same pipe. */
static void write_batch(struct log_queue *q, struct batch *b)
{
    for (size_t at = 0; at < b->size; q->written++) {
        const size_t size = strlen(b->lines + at);
        log_output_write(&q->output, b->lines + at, size);
        at += size + 1;
    }
    if (b->dropped > 0) {
        q->report_dropped(&q->output, b->dropped);
    }
    if (b->flushes_stdout) {
        (void)fflush(stdout); /* fails if stdout has no reader */
    }
    b->size = 0;
    b->dropped = 0;
    b->flushes_stdout = false;
}

/* Waits for lines, and returns their batch. If the output has a tend()
 * callback, it returns an empty batch after one second, so that tend() can
 * run. */
static struct batch *next_batch(struct log_queue *q)
{
    const struct timespec tend_at = in_seconds(1);
    (void)pthread_mutex_lock(&q->mutex);
    q->is_writing = false;
    (void)pthread_cond_broadcast(&q->emptied);
    for (int error = 0; error == 0 && is_empty(q->filling);) {
        error = q->output.tend == NULL
                    ? pthread_cond_wait(&q->filled, &q->mutex)
                    : pthread_cond_clockwait(&q->filled, &q->mutex,
                                             CLOCK_MONOTONIC, &tend_at);
    }
    struct batch *b = q->filling;
    q->filling = &q->batches[b == &q->batches[0]];
    q->is_writing = true;
    (void)pthread_mutex_unlock(&q->mutex);
    return b;
}

static void *thread_main(void *arg)
{
    struct log_queue *q = arg;
    time_t tended_s = -1;
    for (;;) {
        write_batch(q, next_batch(q));
        if (q->output.tend != NULL && in_seconds(0).tv_sec != tended_s) {
            tended_s = in_seconds(0).tv_sec;
            q->output.tend();
        }
    }
    return NULL;
}

struct log_queue *
log_queue_start(const struct log_output *output,
                void (*report_dropped)(const struct log_output *, uint64_t))
{
    pthread_t thread;
    sigset_t all, before;
    struct log_queue *q = calloc(1, sizeof *q);
    if (q == NULL) {
        return NULL;
    }
    q->output = *output;
    q->report_dropped = report_dropped;
    q->filling = &q->batches[0];
    (void)pthread_mutex_init(&q->mutex, NULL);
    (void)pthread_cond_init(&q->filled, NULL);
    (void)pthread_cond_init(&q->emptied, NULL);
    /* The thread blocks all signals, because a signal delivered to it would be
     * delayed while the thread waits for a disk. */
    (void)sigfillset(&all);
    (void)pthread_sigmask(SIG_SETMASK, &all, &before);
    const int error = pthread_create(&thread, NULL, thread_main, q);
    (void)pthread_sigmask(SIG_SETMASK, &before, NULL);
    if (error != 0) {
        free(q);
        return NULL;
    }
    (void)pthread_setname_np(thread, "keelfs-log");
    (void)pthread_detach(thread);
    return q;
}

bool log_queue_add(struct log_queue *q, enum log_level level, const char *line,
                   size_t size)
{
    (void)pthread_mutex_lock(&q->mutex);
    struct batch *b = q->filling;
    const bool fits =
        level == LOG_ERROR
            ? b->size + size < LOG_QUEUE_SIZE
            : b->size + size < LOG_QUEUE_SIZE - ERRORS_SIZE && b->dropped == 0;
    if (fits) {
        (void)memcpy(b->lines + b->size, line, size);
        b->lines[b->size + size] = '\0';
        b->size += size + 1;
    } else {
        b->dropped++;
    }
    (void)pthread_mutex_unlock(&q->mutex);
    (void)pthread_cond_signal(&q->filled);
    return fits;
}

void log_queue_flush_stdout(struct log_queue *q)
{
    (void)pthread_mutex_lock(&q->mutex);
    q->filling->flushes_stdout = true;
    (void)pthread_mutex_unlock(&q->mutex);
    (void)pthread_cond_signal(&q->filled);
}

bool log_queue_drain(struct log_queue *q)
{
    bool progresses = true;
    (void)pthread_mutex_lock(&q->mutex);
    while (progresses && (q->is_writing || !is_empty(q->filling))) {
        const uint64_t written = q->written;
        const struct timespec limit = in_seconds(LOG_DRAIN_S);
        progresses = pthread_cond_clockwait(&q->emptied, &q->mutex,
                                            CLOCK_MONOTONIC, &limit) == 0 ||
                     q->written != written;
    }
    (void)pthread_mutex_unlock(&q->mutex);
    return progresses;
}
