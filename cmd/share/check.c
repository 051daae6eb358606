#include "cmd/share/check.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#include "cmd/common/child.h"
#include "cmd/common/job.h"
#include "cmd/ctl/message.h"
#include "lib/base/quote.h"
#include "lib/base/time_units.h"

#define TIMEOUT_NS  (60 * SECOND_NS)
#define OUTPUT_SIZE ((size_t)2000)

/* The environment is the same under `keelfs share` and in the unit. Programs
 * such as Python load code from their working directory, so that is not the
 * share. */
static bool prepare(const void *directory)
{
    static const char path[] =
        "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
    return setpgid(0, 0) == 0 && chdir("/") == 0 && clearenv() == 0 &&
           setenv("PATH", path, 1) == 0 && setenv("HOME", "/root", 1) == 0 &&
           setenv("DIRECTORY", directory, 1) == 0;
}

/* Keeps the end of the output. It reads no more than a pipe holds, so that a
 * check that prints without end still times out. */
static void read_output(int fd, struct buf *output)
{
    const ssize_t size = read(fd, buf_reserve(output, 1 << 16), 1 << 16);
    (void)buf_extend(output, size > 0 ? (size_t)size : 0);
    if (output->size > OUTPUT_SIZE) {
        memmove(output->data, output->data + output->size - OUTPUT_SIZE,
                OUTPUT_SIZE);
        output->size = OUTPUT_SIZE;
    }
}

bool check_passes(const struct share_settings *s, void (*pause)(void *arg),
                  void *arg)
{
    scoped_buf output = {0}, text = {0};
    int ends[2], status = -1;
    if (s->check[0] == '\0') {
        return true;
    }
    if (pipe2(ends, O_CLOEXEC) != 0) {
        ctl_warn("cannot run the check: %s", strerror(errno));
        return false;
    }
    (void)fcntl(ends[0], F_SETFL, O_NONBLOCK);
    const int64_t deadline_ns = job_now_ns() + TIMEOUT_NS;
    const pid_t pid = child_start(&(struct child){
        .words = (const char *[]){"/bin/sh", "-c", s->check, NULL},
        .input = CHILD_NULL,
        .output = ends[1],
        .error = ends[1],
        .prepare = prepare,
        .arg = s->directory});
    (void)close(ends[1]);
    while (pid > 0 && waitpid(pid, &status, WNOHANG) == 0) {
        if (job_now_ns() >= deadline_ns) {
            (void)kill(-pid, SIGKILL);
        }
        pause(arg);
        read_output(ends[0], &output);
    }
    read_output(ends[0], &output);
    (void)close(ends[0]);
    if (status != 0) {
        quote_put(&text, buf_bytes(&output), QUOTE_LINES);
        (void)fputs(buf_text(&text), stderr);
        ctl_warn("the check of %s has %s: %s", s->directory,
                 job_now_ns() >= deadline_ns ? "taken over a minute" : "failed",
                 s->check);
    }
    return status == 0;
}
