/* Tells the thread sanitizer what it cannot see. Only its build has this file,
 * and the linker redirects calls here (--wrap in meson.build). */

#include <dlfcn.h>
#include <fcntl.h>
#include <linux/kcmp.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdint.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

void tsan_acquire(void *address) __asm__("__tsan_acquire");
void tsan_release(void *address) __asm__("__tsan_release");
const char *tsan_options(void) __asm__("__tsan_default_options");

/* By default, any use of a file or socket orders threads, and hides races. */
const char *tsan_options(void)
{
    return "io_sync=0";
}

#define WRAP(type, name, ...)                                                  \
    type real_##name(__VA_ARGS__) __asm__("__real_" #name);                    \
    type wrap_##name(__VA_ARGS__) __asm__("__wrap_" #name);                    \
    type wrap_##name(__VA_ARGS__)

/* --- waits that the sanitizer knows only with the real-time clock --- */

static struct timespec real_time(clockid_t clock, const struct timespec *until)
{
    const int64_t second = 1000000000;
    struct timespec now, real;
    (void)clock_gettime(clock, &now);
    (void)clock_gettime(CLOCK_REALTIME, &real);
    const int64_t ns = (real.tv_sec + until->tv_sec - now.tv_sec) * second +
                       real.tv_nsec + until->tv_nsec - now.tv_nsec;
    return (struct timespec){ns / second, ns % second};
}

WRAP(int, pthread_clockjoin_np, pthread_t thread, void **ret, clockid_t clock,
     const struct timespec *until)
{
    const struct timespec at = real_time(clock, until);
    return pthread_timedjoin_np(thread, ret, &at);
}

WRAP(int, sem_clockwait, sem_t *s, clockid_t clock,
     const struct timespec *until)
{
    const struct timespec at = real_time(clock, until);
    return sem_timedwait(s, &at);
}

/* --- descriptors ---
 *
 * The sanitizer assumes one descriptor table, but a mount's workers have their
 * own. Their calls therefore bypass it, and a pipe is known by its inode. */

static bool has_own_table(void)
{
    return syscall(SYS_kcmp, getpid(), gettid(), KCMP_FILES, 0L, 0L) > 0;
}

static void order_by_pipe(int fd, void (*order)(void *address))
{
    static uint64_t pipes[65521];
    struct stat file;
    if (syscall(SYS_fstat, fd, &file) == 0 && S_ISFIFO(file.st_mode)) {
        order(&pipes[file.st_ino % (sizeof pipes / sizeof *pipes)]);
    }
}

WRAP(ssize_t, read, int fd, void *to, size_t size)
{
    const ssize_t got = has_own_table() ? syscall(SYS_read, fd, to, size)
                                        : real_read(fd, to, size);
    if (got > 0) {
        order_by_pipe(fd, tsan_acquire);
    }
    return got;
}

WRAP(ssize_t, write, int fd, const void *from, size_t size)
{
    order_by_pipe(fd, tsan_release);
    return has_own_table() ? syscall(SYS_write, fd, from, size)
                           : real_write(fd, from, size);
}

WRAP(int, openat64, int at, const char *path, int flags, mode_t mode)
{
    return has_own_table() ? (int)syscall(SYS_openat, at, path, flags, mode)
                           : real_openat64(at, path, flags, mode);
}

WRAP(int, open64, const char *path, int flags, mode_t mode)
{
    return has_own_table() ? wrap_openat64(AT_FDCWD, path, flags, mode)
                           : real_open64(path, flags, mode);
}

WRAP(int, dup3, int from, int to, int flags)
{
    return has_own_table() ? (int)syscall(SYS_dup3, from, to, flags)
                           : real_dup3(from, to, flags);
}

WRAP(int, close, int fd)
{
    return has_own_table() ? (int)syscall(SYS_close, fd) : real_close(fd);
}

/* libuv closes descriptors with syscall(), so a reused number would pass for
 * the old file. --wrap does not reach a shared library. */
long any_syscall(long number, long a, long b, long c, long d, long e,
                 long f) __asm__("syscall");

__attribute__((visibility("default"))) long
any_syscall(long number, long a, long b, long c, long d, long e, long f)
{
    static thread_local union {
        void *symbol;
        long (*call)(long number, ...);
    } next;
    if (next.symbol == NULL) {
        next.symbol = dlsym(RTLD_NEXT, "syscall");
    }
    return number == SYS_close && !has_own_table()
               ? real_close((int)a)
               : next.call(number, a, b, c, d, e, f);
}
