/* A library that bench/pauses preloads into keelfs. It notes the most CPU time
 * that the main thread, which runs the event loop, uses between two polls. That
 * figure is in the first eight bytes of the file PAUSE_FILE, in nanoseconds. */

#include <fcntl.h>
#include <signal.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static volatile int64_t *longest_ns;
static pid_t loop_thread;
static int64_t polled_ns;

__attribute__((constructor)) static void map_file(void)
{
    const char *path = getenv("PAUSE_FILE");
    const int fd = path != NULL ? open(path, O_RDWR | O_CLOEXEC) : -1;
    void *map = mmap(NULL, sizeof *longest_ns, PROT_READ | PROT_WRITE,
                     MAP_SHARED, fd, 0);
    if (map == MAP_FAILED) {
        abort();
    }
    (void)close(fd);
    (void)unsetenv("LD_PRELOAD"); /* for child processes */
    longest_ns = map;
    loop_thread = gettid();
}

static int64_t cpu_ns(void)
{
    struct timespec now;
    (void)clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
    return now.tv_sec * INT64_C(1000000000) + now.tv_nsec;
}

int epoll_pwait(int fd, struct epoll_event *events, int count, int timeout_ms,
                const sigset_t *mask)
{
    if (gettid() == loop_thread) {
        const int64_t now_ns = cpu_ns();
        if (now_ns - polled_ns > *longest_ns) {
            *longest_ns = now_ns - polled_ns;
        }
        polled_ns = now_ns;
    }
    return (int)syscall(SYS_epoll_pwait, fd, events, count, timeout_ms, mask,
                        _NSIG / 8);
}

int epoll_wait(int fd, struct epoll_event *events, int count, int timeout_ms)
{
    return epoll_pwait(fd, events, count, timeout_ms, NULL);
}
