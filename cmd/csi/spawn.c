#include "cmd/csi/spawn.h"

#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "cmd/common/child.h"
#include "lib/base/text.h"

#define FIRST_FD 3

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
    (void)setenv("LISTEN_FDNAMES", buf_text(&names), 1);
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

static bool prepare(const void *arg)
{
    const struct spawn_options *o = arg;
    /* A terminal's signals reach the child only through its supervisor. */
    (void)setpgid(0, 0);
    set_environment(o);
    return place_descriptors(o->stored);
}

pid_t spawn_keelfs(const struct spawn_options *o)
{
    size_t count = 0;
    while (o->arguments[count] != NULL) {
        count++;
    }
    const char **argv = xcalloc(count + 2, sizeof *argv);
    argv[0] = "keelfs";
    memcpy((void *)(argv + 1), (const void *)o->arguments,
           count * sizeof *argv);
    const pid_t pid = child_start(&(struct child){.words = argv,
                                                  .program = child_self(),
                                                  .error = o->log,
                                                  .orphan_signal = SIGKILL,
                                                  .prepare = prepare,
                                                  .arg = o});
    free((void *)argv);
    return pid;
}
