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
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#define SILENCE_MS 10000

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

static _Noreturn void run(const struct child *c, pid_t parent)
{
    const char *program = c->program != NULL ? c->program : c->words[0];
    if (c->orphan_signal != 0 &&
        (prctl(PR_SET_PDEATHSIG, c->orphan_signal) != 0 ||
         getppid() != parent)) {
        _exit(127);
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

bool child_capture(const char *const *words, struct buf *to)
{
    int ends[2];
    if (pipe2(ends, O_CLOEXEC) != 0) {
        return false;
    }
    const pid_t pid = child_start(&(struct child){
        .words = words, .output = ends[1], .error = CHILD_NULL});
    (void)close(ends[1]);
    struct pollfd output = {.fd = ends[0], .events = POLLIN};
    uint8_t part[4096];
    ssize_t size = -1;
    while (poll(&output, 1, SILENCE_MS) > 0 &&
           (size = read(ends[0], part, sizeof part)) > 0) {
        buf_append(to, (struct bytes){part, (size_t)size});
    }
    if (pid > 0 && size != 0) {
        (void)kill(pid, SIGKILL);
    }
    (void)close(ends[0]);
    return pid > 0 && child_wait(pid) == 0 && size == 0;
}
