#include "cmd/common/child.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "lib/base/clock.h"

#define POLL_MS_MAX 16

static sigset_t ignored, blocked;

void child_init(void)
{
    struct sigaction given;
    for (int number = 1; number < NSIG; number++) {
        if (number != SIGPIPE && sigaction(number, NULL, &given) == 0 &&
            given.sa_handler == SIG_IGN) {
            (void)sigaddset(&ignored, number);
        }
    }
    (void)sigprocmask(SIG_BLOCK, NULL, &blocked);
    (void)signal(SIGCHLD, SIG_DFL); /* or exit statuses would be lost */
    (void)child_self();
}

const char *child_self(void)
{
    static char path[PATH_MAX];
    if (path[0] != '\0') {
        return path;
    }
    const char *called = (const char *)getauxval(AT_EXECFN);
    char *dir = called[0] != '/' ? get_current_dir_name() : NULL;
    const int size =
        snprintf(path, sizeof path, "%s%s%s", dir != NULL ? dir : "",
                 dir != NULL ? "/" : "", called);
    free(dir);
    /* The path of a descriptor means nothing to another process. */
    if (size >= PATH_MAX || path[0] != '/' || strncmp(path, "/proc/", 6) == 0 ||
        strncmp(path, "/dev/fd/", 8) == 0) {
        memset(path, 0, sizeof path);
        (void)!readlink("/proc/self/exe", path, sizeof path - 1);
    }
    return path;
}

bool child_ignores(int number)
{
    return sigismember(&ignored, number) == 1;
}

static bool redirect(int from, int to)
{
    if (from == CHILD_NULL) {
        from = open("/dev/null", O_RDWR | O_CLOEXEC);
    }
    return from == 0 || (from > 0 && dup2(from, to) == to);
}

[[noreturn]] static void run(const struct child *c, pid_t parent)
{
    const char *program = c->program != NULL ? c->program : c->words[0];
    if (c->orphan_signal != 0 &&
        (prctl(PR_SET_PDEATHSIG, c->orphan_signal) != 0 ||
         getppid() != parent)) {
        _exit(127);
    }
    if (!c->is_wrapped) {
        (void)unsetenv("NOTIFY_SOCKET");
    }
    if (redirect(c->input, STDIN_FILENO) &&
        redirect(c->output, STDOUT_FILENO) &&
        redirect(c->error, STDERR_FILENO) &&
        (c->prepare == NULL || c->prepare(c->arg))) {
        for (int number = 1; number < NSIG; number++) {
            (void)signal(number, child_ignores(number) ? SIG_IGN : SIG_DFL);
        }
        (void)sigprocmask(SIG_SETMASK, &blocked, NULL);
        (void)execvp(program, (char *const *)(uintptr_t)c->words);
    }
    const bool is_command_line =
        errno == ENOENT && strchr(program, ' ') != NULL;
    (void)dprintf(STDERR_FILENO, "Error: %s: %s\n", program, strerror(errno));
    if (is_command_line) {
        (void)dprintf(STDERR_FILENO,
                      "Fix: omit the quotes, or write: -- sh -c 'COMMAND'\n");
    }
    _exit(127);
}

/* glibc allows allocation after fork(), and no other thread changes the
 * environment, so prepare() may do both. */
pid_t child_start(const struct child *c)
{
    sigset_t all, before;
    const pid_t parent = getpid();
    (void)sigfillset(&all); /* the child must not run our handlers */
    (void)pthread_sigmask(SIG_SETMASK, &all, &before);
    const pid_t pid = fork();
    if (pid == 0) {
        run(c, parent);
    }
    (void)pthread_sigmask(SIG_SETMASK, &before, NULL); /* keeps errno */
    return pid;
}

int child_exit_status(int status)
{
    return WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
}

int child_wait(pid_t pid)
{
    int status = W_EXITCODE(127, 0);
    while (pid > 0 && waitpid(pid, &status, 0) < 0 && errno == EINTR) {
    }
    return child_exit_status(status);
}

int child_run(const struct child *c)
{
    return child_wait(child_start(c));
}

/* Reads only what the pipe holds now, so that a child that prints without end
 * still times out. Returns false if that is nothing. */
static bool take_output(int fd, const struct child_await *how)
{
    struct buf *to = how->output;
    int held = 0;
    if (fd < 0 || ioctl(fd, FIONREAD, &held) != 0 || held == 0) {
        return false;
    }
    const ssize_t size = read(fd, buf_reserve(to, (size_t)held), (size_t)held);
    (void)buf_extend(to, size > 0 ? (size_t)size : 0);
    if (how->output_max > 0 && to->size > how->output_max) {
        memmove(to->data, to->data + to->size - how->output_max,
                how->output_max);
        to->size = how->output_max;
    }
    return size > 0;
}

static bool is_overdue(const struct child_await *how, int64_t heard_ns)
{
    const int64_t now_ns = clock_ns(CLOCK_BOOTTIME);
    const bool is_late = how->deadline_ns != 0 && now_ns >= how->deadline_ns;
    const bool is_silent =
        how->silence_ns != 0 && now_ns - heard_ns >= how->silence_ns;
    return is_late || is_silent;
}

/* Shortens a wait so that it ends at the deadline. */
static int limit_wait_ms(const struct child_await *how, int wait_ms)
{
    const int64_t left_ns = how->deadline_ns - clock_ns(CLOCK_BOOTTIME);
    if (how->deadline_ns == 0 || left_ns >= wait_ms * MS_NS) {
        return wait_ms;
    }
    return left_ns > 0 ? (int)((left_ns + MS_NS - 1) / MS_NS) : 0;
}

static int await_exit(pid_t pid, int fd, const struct child_await *how)
{
    struct pollfd output = {.fd = fd, .events = POLLIN};
    int64_t heard_ns = clock_ns(CLOCK_BOOTTIME);
    int status = W_EXITCODE(127, 0), wait_ms = 1;
    while (waitpid(pid, &status, WNOHANG) == 0) {
        if (take_output(fd, how)) {
            heard_ns = clock_ns(CLOCK_BOOTTIME);
        }
        if (is_overdue(how, heard_ns)) {
            (void)kill(-pid, SIGKILL);
            (void)kill(pid, SIGKILL);
            (void)child_wait(pid);
            return CHILD_TIMED_OUT;
        }
        if (how->pause != NULL) {
            how->pause(how->arg);
        } else if (poll(&output, 1, limit_wait_ms(how, wait_ms)) == 0) {
            wait_ms = wait_ms < POLL_MS_MAX ? 2 * wait_ms : POLL_MS_MAX;
        } else if ((output.revents & POLLHUP) != 0) {
            output.fd = -1; /* the child is probably exiting */
            wait_ms = 1;
        }
    }
    return child_exit_status(status);
}

int child_await(const struct child *c, const struct child_await *how)
{
    struct child piped = *c;
    int ends[2] = {-1, -1};
    if (how->output != NULL) {
        if (pipe2(ends, O_CLOEXEC) != 0) {
            return 127;
        }
        piped.output = ends[1];
        piped.error = how->adds_errors ? ends[1] : c->error;
    }
    const pid_t pid = child_start(&piped);
    if (how->output != NULL) {
        (void)close(ends[1]);
    }
    const int status = pid > 0 ? await_exit(pid, ends[0], how) : 127;
    if (how->output != NULL) {
        (void)take_output(ends[0], how);
        (void)close(ends[0]);
    }
    return status;
}

bool child_capture(const char *const *words, struct buf *to)
{
    const struct child c = {.words = words, .error = CHILD_NULL};
    const struct child_await how = {.silence_ns = CHILD_SILENCE_NS,
                                    .output = to};
    return child_await(&c, &how) == 0;
}
