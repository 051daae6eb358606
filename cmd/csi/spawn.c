#include "cmd/csi/spawn.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "lib/base/text.h"
#include "lib/pki/fields.h"

#define FIRST_FD 3

/* The path is read once, because an upgrade may replace the file. */
static const char *program(void)
{
    static char path[PATH_MAX];
    if (path[0] == '\0') {
        /* If this fails, so does execve(). */
        (void)!readlink("/proc/self/exe", path, sizeof path - 1);
    }
    return path;
}

static void set_number(const char *name, long long number)
{
    char text[24];
    (void)snprintf(text, sizeof text, "%lld", number);
    (void)setenv(name, text, 1);
}

static void set_environment(const struct spawn_options *o)
{
    struct buf names = {0};
    descriptors_write_names(o->stored, &names);
    (void)setenv("LISTEN_FDNAMES", fields_text(&names), 1);
    (void)setenv("NOTIFY_SOCKET", o->notify_socket, 1);
    (void)unsetenv("WATCHDOG_PID");
    set_number("WATCHDOG_USEC", o->watchdog_ns / 1000);
    set_number("LISTEN_PID", getpid());
    set_number("LISTEN_FDS", (long long)o->stored->count);
    set_number("FDSTORE", DESCRIPTORS_MAX);
}

/* Copies them all out of the way first, since the two ranges may overlap. */
static bool place_descriptors(const struct descriptors *d)
{
    int copies[DESCRIPTORS_MAX];
    const int count = (int)d->count;
    for (int i = 0; i < count; i++) {
        copies[i] = fcntl(d->fds[i], F_DUPFD_CLOEXEC, FIRST_FD + count);
    }
    for (int i = 0; i < count; i++) {
        if (dup2(copies[i], FIRST_FD + i) < 0) {
            return false;
        }
    }
    return true;
}

/* glibc allows allocation after fork(), and no other thread of the parent
 * touches the environment. */
static _Noreturn void run_child(const struct spawn_options *o, pid_t parent,
                                const sigset_t *mask)
{
    size_t count = 0;
    while (o->arguments[count] != NULL) {
        count++;
    }
    const char **argv = xcalloc(count + 2, sizeof *argv);
    argv[0] = "keelfs";
    memcpy((void *)(argv + 1), (const void *)o->arguments,
           count * sizeof *argv);
    for (int number = 1; number < NSIG; number++) {
        (void)signal(number, SIG_DFL); /* fails for SIGKILL and SIGSTOP */
    }
    /* A terminal's signals reach the child only through its supervisor. */
    (void)setpgid(0, 0);
    set_environment(o);
    if (prctl(PR_SET_PDEATHSIG, SIGKILL) == 0 && getppid() == parent &&
        dup2(o->log, STDERR_FILENO) >= 0 && place_descriptors(o->stored) &&
        sigprocmask(SIG_SETMASK, mask, NULL) == 0) {
        (void)execv(program(), (char *const *)(uintptr_t)argv);
    }
    (void)dprintf(STDERR_FILENO, "cannot run '%s': %s\n", program(),
                  strerror(errno));
    _exit(127);
}

pid_t spawn_keelfs(const struct spawn_options *o)
{
    sigset_t all, before;
    const pid_t parent = getpid();
    (void)program();
    /* The child must not run this process's signal handlers. */
    (void)sigfillset(&all);
    must(sigprocmask(SIG_SETMASK, &all, &before) == 0);
    const pid_t pid = fork();
    if (pid == 0) {
        run_child(o, parent, &before);
    }
    const int error = errno;
    must(sigprocmask(SIG_SETMASK, &before, NULL) == 0);
    errno = error;
    return pid;
}
