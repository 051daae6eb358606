#include "cmd/common/descendants.h"

#include <dirent.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/timerfd.h>
#include <sys/wait.h>
#include <unistd.h>

#define PAUSE_MS 5
#define WAIT_MS  5000

/* Returns 0 if the process does not exist. */
static long parent_of(long pid)
{
    char path[64], text[256] = "";
    (void)snprintf(path, sizeof path, "/proc/%ld/stat", pid);
    const int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd >= 0) {
        (void)!read(fd, text, sizeof text - 1);
        (void)close(fd);
    }
    /* The text is "PID (NAME) STATE PARENT ...". */
    const char *end = strrchr(text, ')');
    return end != NULL && strlen(end) > 4 ? strtol(end + 4, NULL, 10) : 0;
}

/* Only children are killed, because their IDs cannot be reused before they are
 * reaped. Their own children then become children of this process. */
static void kill_children(void)
{
    DIR *all = opendir("/proc");
    const struct dirent *entry;
    while (all != NULL && (entry = readdir(all)) != NULL) {
        const long pid = strtol(entry->d_name, NULL, 10);
        if (pid > 0 && parent_of(pid) == getpid()) {
            (void)kill(-(pid_t)pid, SIGKILL);
            (void)kill((pid_t)pid, SIGKILL);
        }
    }
    if (all != NULL) {
        (void)closedir(all);
    }
}

void descendants_kill_own(void)
{
    for (int waited_ms = 0; waited_ms < WAIT_MS; waited_ms += PAUSE_MS) {
        pid_t pid;
        while ((pid = waitpid(-1, NULL, WNOHANG)) > 0) {
        }
        if (pid < 0) {
            break;
        }
        kill_children();
        (void)poll(NULL, 0, PAUSE_MS);
    }
}

static _Noreturn void kill_all(pid_t command)
{
    (void)kill(-command, SIGKILL);
    descendants_kill_own();
    _exit(128 + SIGTERM);
}

static _Noreturn void end_with(int status)
{
    if (WIFSIGNALED(status)) {
        sigset_t none;
        (void)prctl(PR_SET_DUMPABLE, 0);
        (void)signal(WTERMSIG(status), SIG_DFL);
        (void)sigemptyset(&none);
        (void)sigprocmask(SIG_SETMASK, &none, NULL);
        (void)kill(getpid(), WTERMSIG(status));
    }
    _exit(WIFEXITED(status) ? WEXITSTATUS(status) : 127);
}

/* Blocks all signals, and forks the command. */
static pid_t become_supervisor(pid_t parent, int orphan_signal, sigset_t *all)
{
    (void)sigfillset(all);
    (void)sigprocmask(SIG_SETMASK, all, NULL);
    (void)prctl(PR_SET_CHILD_SUBREAPER, 1);
    (void)prctl(PR_SET_PDEATHSIG, orphan_signal);
    const pid_t command = getppid() == parent ? fork() : -1;
    if (command < 0) {
        _exit(127);
    }
    return command;
}

/* Reaps children. Returns true if the command was among them. */
static bool has_ended(pid_t command, int *ret_status)
{
    pid_t pid;
    while ((pid = waitpid(-1, ret_status, WNOHANG)) > 0 && pid != command) {
    }
    return pid == command;
}

void descendants_supervise(void)
{
    sigset_t all;
    const pid_t command = become_supervisor(getppid(), SIGTERM, &all);
    (void)setpgid(0, 0);
    (void)setpgid(command, command);
    if (command == 0) {
        return;
    }
    closefrom(0); /* such as the parent's locks and connections */
    while (sigwaitinfo(&all, NULL) != SIGTERM) {
        int status;
        if (has_ended(command, &status)) {
            end_with(status);
        }
    }
    kill_all(command);
}

/* Waits until the command has ended or must be killed, and returns its status.
 * SIGUSR2 reports the parent's death. SIGTERM is ignored, because a service
 * manager sends it to the command too. */
static int await_fence(pid_t command, int timer, int signals, int grace_ms)
{
    const struct itimerspec grace = {
        .it_value = {grace_ms / 1000, grace_ms % 1000 * 1000000L}};
    struct pollfd events[] = {{.fd = signals, .events = POLLIN},
                              {.fd = timer, .events = POLLIN}};
    struct signalfd_siginfo got = {0};
    int status;
    while (got.ssi_signo != SIGUSR2) {
        (void)poll(events, 2, -1);
        if (events[1].revents != 0) {
            /* The parent cannot postpone this second timer. */
            if (events[1].fd != timer ||
                (events[1].fd = timerfd_create(CLOCK_BOOTTIME, 0)) < 0 ||
                timerfd_settime(events[1].fd, 0, &grace, NULL) != 0) {
                break;
            }
            (void)kill(command, SIGTERM);
        }
        if (read(signals, &got, sizeof got) > 0 && got.ssi_signo == SIGUSR1) {
            (void)kill(command, SIGTERM);
        }
        if (has_ended(command, &status)) {
            return events[1].fd == timer ? status : W_EXITCODE(1, 0);
        }
    }
    return W_EXITCODE(1, 0);
}

void descendants_fence(pid_t parent, int timer, int grace_ms)
{
    const pid_t self = getpid();
    sigset_t all;
    (void)prctl(PR_SET_NAME, "fence"); /* it must survive `pkill keelfs` */
    const pid_t command = become_supervisor(parent, SIGUSR2, &all);
    if (command == 0) {
        (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
        if (getppid() != self) {
            _exit(127);
        }
        return;
    }
    (void)setsid(); /* it must survive a signal to the process group */
    (void)dup2(timer, 0);
    closefrom(1);
    const int signals = signalfd(-1, &all, SFD_NONBLOCK);
    const int status = signals >= 0 ? await_fence(command, 0, signals, grace_ms)
                                    : W_EXITCODE(127, 0);
    descendants_kill_own();
    _exit(WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status));
}

void descendants_kill(pid_t supervisor)
{
    (void)kill(supervisor, SIGTERM);
    for (int waited_ms = 0;
         waited_ms < WAIT_MS && waitpid(supervisor, NULL, WNOHANG) == 0;
         waited_ms += PAUSE_MS) {
        (void)poll(NULL, 0, PAUSE_MS);
    }
}
