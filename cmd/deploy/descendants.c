#include "cmd/deploy/descendants.h"

#include <dirent.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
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

static _Noreturn void kill_all(pid_t command)
{
    (void)kill(-command, SIGKILL);
    for (int waited_ms = 0; waited_ms < WAIT_MS; waited_ms += PAUSE_MS) {
        pid_t pid;
        kill_children();
        while ((pid = waitpid(-1, NULL, WNOHANG)) > 0) {
        }
        if (pid < 0) {
            break;
        }
        (void)poll(NULL, 0, PAUSE_MS);
    }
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

void descendants_supervise(pid_t parent)
{
    sigset_t all;
    (void)sigfillset(&all);
    (void)sigprocmask(SIG_SETMASK, &all, NULL);
    (void)setpgid(0, 0);
    (void)prctl(PR_SET_CHILD_SUBREAPER, 1);
    (void)prctl(PR_SET_PDEATHSIG, SIGTERM);
    const pid_t command = getppid() == parent ? fork() : -1;
    if (command < 0) {
        _exit(127);
    }
    (void)setpgid(command, command);
    if (command == 0) {
        return;
    }
    closefrom(0); /* such as the parent's locks and connections */
    while (sigwaitinfo(&all, NULL) != SIGTERM) {
        int status;
        for (pid_t pid; (pid = waitpid(-1, &status, WNOHANG)) > 0;) {
            if (pid == command) {
                end_with(status);
            }
        }
    }
    kill_all(command);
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
