/* The queue has two buffers: callers fill one while the log thread writes the
 * other. The mutex is never held during a system call that can block. */

#include "lib/base/log_queue.h"

#include <limits.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "lib/base/log_file.h"

/* The end of each buffer is reserved for errors, because an error may explain
 * why the process exits. */
#define ERRORS_SIZE ((size_t)64 << 10)

#define BULK_SIZE      (4 * LOG_QUEUE_SIZE)
#define FILE_WRITE_MAX ((size_t)256 << 10)
#define BULK_PAUSE_US  5000

struct batch {
    size_t size;
    uint64_t dropped; /* number of lines dropped after those in `lines` */
    bool flushes_stdout;
    char *lines; /* in LOG_QUEUE_LINES, a NUL follows each line */
};

struct log_queue {
    struct log_output output;
    enum log_queue_kind kind;
    size_t capacity; /* of a batch */
    log_gap_writer *report_dropped;
    _Atomic uint64_t written; /* number of writes so far */
    _Atomic uint64_t dropped;
    _Atomic int64_t dropped_s; /* the monotonic time of the last drop */
    uint64_t gap; /* lines that the thread has yet to report as dropped */

    pthread_mutex_t mutex;
    pthread_cond_t filled, emptied;
    struct batch *filling;
    bool is_writing;
    struct batch batches[2];
    char space[];
};

bool log_output_write(const struct log_output *output, const char *line,
                      size_t size)
{
    return log_file_write(output->fd, line, size) == size;
}

static int64_t monotonic_s(void)
{
    return clock_ns(CLOCK_MONOTONIC) / SECOND_NS;
}

static bool is_empty(const struct batch *b)
{
    return b->size == 0 && b->dropped == 0 && !b->flushes_stdout;
}

static void count_drop(struct log_queue *q)
{
    q->dropped_s = monotonic_s();
    q->dropped++;
}

/* Returns false while a gap is unreported. No line may follow until then. */
static bool close_gap(struct log_queue *q)
{
    if (q->gap > 0 && q->report_dropped(&q->output, q->gap)) {
        q->gap = 0;
    }
    return q->gap == 0;
}

/* Returns the size of the next write. The journal needs one datagram per line,
 * and a pipe that has other writers keeps only PIPE_BUF bytes together. A
 * followed output is a regular file. */
static size_t next_size(const struct log_queue *q, const char *lines,
                        size_t left)
{
    if (q->kind == LOG_QUEUE_LINES) {
        return strlen(lines);
    }
    const size_t most =
        log_file_is_followed(q->output.fd) ? FILE_WRITE_MAX : PIPE_BUF;
    const char *end = memrchr(lines, '\n', left < most ? left : most);
    end = end != NULL ? end : memchr(lines, '\n', left);
    return (size_t)(end - lines) + 1;
}

static void write_batch(struct log_queue *q, struct batch *b)
{
    const bool has_file = log_file_reopen(q->output.fd, true);
    for (size_t at = 0; at < b->size; q->written++) {
        const char *lines = b->lines + at;
        const size_t size = next_size(q, lines, b->size - at);
        const size_t done = has_file && close_gap(q)
                                ? log_file_write(q->output.fd, lines, size)
                                : 0;
        for (size_t i = done; i < size; i++) {
            if (q->kind == LOG_QUEUE_BULK ? lines[i] == '\n' : i == done) {
                count_drop(q);
                q->gap++;
            }
        }
        at += size + (q->kind == LOG_QUEUE_LINES);
    }
    q->gap += b->dropped;
    if (has_file) {
        (void)close_gap(q);
    }
    if (b->flushes_stdout) {
        (void)fflush(stdout); /* fails if stdout has no reader */
    }
    b->size = 0;
    b->dropped = 0;
    b->flushes_stdout = false;
}

/* Waits for lines, and returns their batch. If the output has periodic work, it
 * returns an empty batch after one second. */
static struct batch *next_batch(struct log_queue *q)
{
    const struct timespec tend_at = clock_after(CLOCK_MONOTONIC, SECOND_NS);
    (void)pthread_mutex_lock(&q->mutex);
    q->is_writing = false;
    (void)pthread_cond_broadcast(&q->emptied);
    for (int error = 0; error == 0 && is_empty(q->filling);) {
        error = q->output.tend == NULL && q->gap == 0 &&
                        !log_file_is_followed(q->output.fd)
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
        if (q->output.tend != NULL && monotonic_s() != tended_s) {
            tended_s = monotonic_s();
            q->output.tend();
        }
        if (q->kind == LOG_QUEUE_BULK) {
            (void)usleep(BULK_PAUSE_US);
        }
    }
    return NULL;
}

struct log_queue *log_queue_start(const struct log_output *output,
                                  enum log_queue_kind kind,
                                  log_gap_writer *report_dropped)
{
    pthread_t thread;
    sigset_t all, before;
    const size_t capacity = kind == LOG_QUEUE_BULK ? BULK_SIZE : LOG_QUEUE_SIZE;
    struct log_queue *q = calloc(1, sizeof *q + 2 * capacity);
    if (q == NULL) {
        return NULL;
    }
    q->output = *output;
    q->kind = kind;
    q->capacity = capacity;
    q->batches[0].lines = q->space;
    q->batches[1].lines = q->space + capacity;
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

void log_queue_add(struct log_queue *q, enum log_level level, const char *line,
                   size_t size)
{
    (void)pthread_mutex_lock(&q->mutex);
    struct batch *b = q->filling;
    const bool was_empty = is_empty(b);
    const bool fits =
        level == LOG_ERROR
            ? b->size + size < q->capacity
            : b->size + size < q->capacity - ERRORS_SIZE && b->dropped == 0;
    if (fits) {
        (void)memcpy(b->lines + b->size, line, size);
        b->lines[b->size + size] = '\0';
        b->size += size + (q->kind == LOG_QUEUE_LINES);
    } else {
        b->dropped++;
        count_drop(q);
    }
    (void)pthread_mutex_unlock(&q->mutex);
    if (was_empty) {
        (void)pthread_cond_signal(&q->filled);
    }
}

uint64_t log_queue_dropped(const struct log_queue *q)
{
    return q->dropped;
}

bool log_queue_dropped_within(const struct log_queue *q, int seconds)
{
    return q->dropped > 0 && monotonic_s() - seconds < q->dropped_s;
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
        const struct timespec limit =
            clock_after(CLOCK_MONOTONIC, LOG_DRAIN_S * SECOND_NS);
        progresses = pthread_cond_clockwait(&q->emptied, &q->mutex,
                                            CLOCK_MONOTONIC, &limit) == 0 ||
                     q->written != written;
    }
    (void)pthread_mutex_unlock(&q->mutex);
    return progresses;
}
