/* LMDB has no hook in its commit, but it calls writev(2) and fdatasync(2). This
 * file defines both for the whole process: the linker prefers a program's
 * symbols to those of libc. If that ever fails, commits are just not paced. */

#include "store/backend/write_pacing.h"

#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "lib/base/must.h"

#define WORK_NS      1000000 /* work time between two sleeps */
#define SLEEP_NS_MAX 10000000
/* A write call takes whole iovecs until it has this many bytes. */
#define COPY_SIZE  ((size_t)64 << 10)
#define CHUNK_SIZE ((off_t)128 << 10) /* bytes per sync_file_range() call */
#define CHUNKS_MIN 32 /* a file with fewer chunks is synced in one call */
#define CHUNKS_MAX 16384
/* Limits for larger chunks, used when the thread may not sleep. */
#define URGENT_SIZE_MIN ((off_t)1 << 20)
#define URGENT_CHUNKS   512
#define WRITE_CHUNK                                                            \
    (SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE |                     \
     SYNC_FILE_RANGE_WAIT_AFTER)

static thread_local struct {
    const atomic_bool *may_rest; /* NULL outside pace_begin()/pace_end() */
    int64_t since_ns;            /* start of the current work; 0 if not timed */
} pace;

static const atomic_bool never;

void pace_begin(const atomic_bool *may_rest)
{
    pace.may_rest = may_rest != NULL ? may_rest : &never;
    pace.since_ns = 0;
}

void pace_end(void)
{
    pace.may_rest = NULL;
}

static bool may_sleep(void)
{
    return pace.may_rest != NULL && atomic_load(pace.may_rest);
}

/* Whether the flush is urgent: pace_begin() was given a flag, and that flag now
 * forbids sleeping. */
static bool is_urgent(void)
{
    return pace.may_rest != &never && !may_sleep();
}

void pace_rest(void)
{
    if (!may_sleep() || pace.since_ns == 0) {
        pace.since_ns = may_sleep() ? clock_ns(CLOCK_MONOTONIC) : 0;
        return;
    }
    const int64_t took_ns = clock_ns(CLOCK_MONOTONIC) - pace.since_ns;
    if (took_ns >= WORK_NS) {
        const struct timespec rest = {
            .tv_nsec = 2 * took_ns < SLEEP_NS_MAX ? 2 * took_ns : SLEEP_NS_MAX};
        (void)nanosleep(&rest, NULL);
        pace.since_ns = clock_ns(CLOCK_MONOTONIC);
    }
}

ssize_t writev(int fd, const struct iovec *parts, int count)
{
    if (!may_sleep()) {
        return syscall(SYS_writev, fd, parts, count);
    }
    ssize_t done = 0;
    for (int at = 0; at < count;) {
        const int first = at;
        size_t size = 0;
        while (at < count && size < COPY_SIZE) {
            size += parts[at++].iov_len;
        }
        const ssize_t written =
            syscall(SYS_writev, fd, parts + first, at - first);
        if (written < 0) {
            return done > 0 ? done : -1;
        }
        done += written;
        if ((size_t)written < size) {
            break;
        }
        pace_rest();
    }
    return done;
}

static int write_chunks(int fd)
{
    struct stat file;
    if (fstat(fd, &file) != 0) {
        return -1;
    }
    off_t size = CHUNK_SIZE;
    while (file.st_size / size >= CHUNKS_MAX) {
        size *= 2;
    }
    if (file.st_size < CHUNKS_MIN * CHUNK_SIZE) {
        return 0;
    }
    /* When the flush is urgent, sync larger ranges of the file per call. In a
     * large file, a range of the normal size has only a few dirty pages, and
     * syncing so little at a time would keep writers waiting for seconds. */
    off_t urgent_size = URGENT_SIZE_MIN;
    while (file.st_size / urgent_size > URGENT_CHUNKS) {
        urgent_size *= 2;
    }
    for (off_t at = 0, step; at < file.st_size; at += step) {
        step = is_urgent() ? urgent_size : size;
        if (sync_file_range(fd, at, step, WRITE_CHUNK) != 0) {
            /* The kernel reports a write error only once, so fail now instead
             * of leaving it to fdatasync(). Ignore the error only if
             * sync_file_range() is unavailable. */
            return errno == ENOSYS || errno == EPERM ? 0 : -1;
        }
        pace_rest();
    }
    return 0;
}

int fdatasync(int fd)
{
    return pace.may_rest != NULL && write_chunks(fd) != 0
               ? -1
               : (int)syscall(SYS_fdatasync, fd);
}
