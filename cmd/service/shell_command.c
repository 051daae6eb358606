#include "cmd/service/shell_command.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "admin/deploy/records.h"
#include "cmd/common/child.h"
#include "cmd/common/descendants.h"

#define PIPE_BYTES 65536

/* Hides this process's credentials from the command. */
static bool set_environment(const char *release)
{
    size_t kept = 0;
    for (size_t i = 0; environ[i] != NULL; i++) {
        if (strncmp(environ[i], "ETCDCTL_", 8) != 0 &&
            strncmp(environ[i], "KEELFS_RELEASE=", 15) != 0) {
            environ[kept++] = environ[i];
        }
    }
    environ[kept] = NULL;
    return release == NULL || setenv("KEELFS_RELEASE", release, 1) == 0;
}

static bool enter_mount_namespace(void)
{
    return unshare(CLONE_NEWNS) == 0 &&
           mount(NULL, "/", NULL, MS_REC | MS_SLAVE, NULL) == 0;
}

static bool try_mount_namespace(const void *arg)
{
    (void)arg;
    _exit(enter_mount_namespace() ? 0 : 1);
}

bool command_may_mount(void)
{
    return child_run(&(struct child){.program = "",
                                     .prepare = try_mount_namespace}) == 0;
}

/* Runs in the child. Bind-mounts the new release over the service's directory,
 * if that is permitted, and returns the command's working directory. */
static const char *enter_candidate(const struct command *c)
{
    const char *path = c->directory;
    struct stat s;
    if (!enter_mount_namespace()) {
        path = c->candidate;
    } else if (mount(c->candidate, c->directory, NULL, MS_BIND, NULL) != 0) {
        perror("warning: cannot mount the new files for the check");
        path = c->candidate;
    } else if (c->unlinks_candidate) {
        (void)unlink(c->candidate);
    }
    return stat(path, &s) == 0 && S_ISREG(s.st_mode) ? dirname(strdup(path))
                                                     : path;
}

static bool prepare(const void *arg)
{
    const struct command *c = arg;
    descendants_supervise();
    return set_environment(c->release) &&
           chdir(c->candidate != NULL ? enter_candidate(c) : "/") == 0;
}

static void read_output(void *arg, int fd)
{
    struct command *c = arg;
    char all[COMMAND_OUTPUT_MAX + PIPE_BYTES];
    const ssize_t got = read(fd, all + c->output_size, PIPE_BYTES);
    if (got == 0) {
        loop_poll_stop(c->poll);
        c->poll = NULL;
    } else if (got > 0) {
        const size_t size = c->output_size + (size_t)got;
        memcpy(all, c->output, c->output_size);
        c->output_size = size < sizeof c->output ? size : sizeof c->output;
        memcpy(c->output, all + size - c->output_size, c->output_size);
    }
}

enum status command_start(struct command *c, struct loop *loop,
                          struct fault *reterr)
{
    int ends[2];
    if (pipe2(ends, O_CLOEXEC) != 0) {
        return fault_sys(reterr, errno, "cannot run %s", c->name);
    }
    c->pid = child_start(
        &(struct child){.words = (const char *[]){"sh", "-c", c->text, NULL},
                        .program = "/bin/sh",
                        .input = c->files != NULL ? c->files[0] : CHILD_NULL,
                        .output = c->files != NULL ? c->files[1] : ends[1],
                        .error = ends[1],
                        .orphan_signal = SIGTERM,
                        .prepare = prepare,
                        .arg = c});
    const int error = errno;
    (void)close(ends[1]);
    if (c->pid < 0) {
        (void)close(ends[0]);
        return fault_sys(reterr, error, "cannot run %s", c->name);
    }
    (void)fcntl(ends[0], F_SETFL, O_NONBLOCK);
    c->output_fd = ends[0];
    c->poll = loop_poll_start(loop, ends[0], read_output, c);
    return ST_OK;
}

bool command_has_ended(struct command *c)
{
    if (c->pid != 0 && waitpid(c->pid, &c->status, WNOHANG) == c->pid) {
        c->pid = 0;
    }
    return c->pid == 0;
}

/* Formats the command's output as one line of printable text. */
static void describe_output(struct command *c, char ret[COMMAND_OUTPUT_MAX + 1])
{
    for (size_t i = 0; i < c->output_size; i++) {
        if (c->output[i] >= '\t' && c->output[i] <= '\r') {
            c->output[i] = ' ';
        }
    }
    while (c->output_size > 0 && c->output[c->output_size - 1] == ' ') {
        c->output_size--;
    }
    record_printable((struct bytes){(uint8_t *)c->output, c->output_size}, ret,
                     COMMAND_OUTPUT_MAX + 1);
}

static bool detach(const void *arg)
{
    (void)arg;
    return setpgid(0, 0) == 0 && chdir("/") == 0 && clearenv() == 0;
}

/* Discards the output of processes that the command has left running, which
 * would otherwise die of SIGPIPE when they print. A separate process reads the
 * pipe, because they may outlive the agent. */
static void discard_later_output(int fd)
{
    struct pollfd end = {.fd = fd, .events = POLLIN};
    if (poll(&end, 1, 0) >= 0 && (end.revents & POLLHUP) == 0 &&
        fcntl(fd, F_SETFL, 0) == 0) {
        (void)child_start(&(struct child){
            .words = (const char *[]){"/bin/sh", "-c", "exec cat", NULL},
            .input = fd,
            .output = CHILD_NULL,
            .error = CHILD_NULL,
            .prepare = detach});
    }
}

/* Reaps the commands that were killed earlier. */
static void reap_others(const struct command *c)
{
    siginfo_t ended = {0};
    while (waitid(P_ALL, 0, &ended, WEXITED | WNOHANG | WNOWAIT) == 0 &&
           ended.si_pid != 0 && ended.si_pid != c->sibling) {
        (void)waitpid(ended.si_pid, NULL, 0);
        ended.si_pid = 0;
    }
}

enum status command_finish(struct command *c, struct fault *reterr)
{
    char output[COMMAND_OUTPUT_MAX + 1];
    const bool has_ended = command_has_ended(c);
    if (!has_ended) {
        descendants_kill(c->pid);
    }
    reap_others(c);
    read_output(c, c->output_fd);
    loop_poll_stop(c->poll);
    if (has_ended) {
        discard_later_output(c->output_fd);
    }
    (void)close(c->output_fd);
    describe_output(c, output);
    if (!has_ended) {
        return fault_set(reterr, ST_TIMEOUT, "%s timed out%s%s", c->name,
                         output[0] != '\0' ? ": " : "", output);
    }
    if (c->status == 0) {
        return ST_OK;
    }
    if (output[0] == '\0') {
        const bool has_exited = WIFEXITED(c->status);
        (void)snprintf(output, sizeof output, "%s %d",
                       has_exited ? "exit status" : "signal",
                       has_exited ? WEXITSTATUS(c->status)
                                  : WTERMSIG(c->status));
    }
    return fault_set(reterr, ST_INVALID, "%s failed: %s", c->name, output);
}
