#include "cmd/csi/mount_log.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/log.h"

#define TIME_SIZE  (sizeof "2026-01-31T23:59:59.123Z " - 1)
#define LEVEL_SIZE (sizeof "error " - 1)

/* A line that is not in the log's format reports a failure to start. */
static void copy_line(struct mount_log *l)
{
    static const char *const names[] = {"debug ", "info  ", "warn  ", "error "};
    const char *text = l->line;
    enum log_level level = LOG_ERROR;
    l->line[l->size] = '\0';
    for (size_t i = 0; i < count_of(names) && l->size > TIME_SIZE; i++) {
        if (strncmp(l->line + TIME_SIZE, names[i], LEVEL_SIZE) == 0) {
            level = (enum log_level)i;
            text = l->line + TIME_SIZE + LEVEL_SIZE;
        }
    }
    log_line(level, "pod %s: %s", l->pod, text);
    if (level == LOG_ERROR) {
        (void)snprintf(l->error.text, sizeof l->error.text, "%.*s",
                       (int)sizeof l->error.text - 1, text);
    }
    l->size = 0;
}

void mount_log_read(struct mount_log *l)
{
    char chunk[1 << 16]; /* the capacity of a pipe */
    const ssize_t size = read(l->output, chunk, sizeof chunk);
    for (ssize_t i = 0; i < size; i++) {
        if (chunk[i] == '\n') {
            copy_line(l);
        } else if (l->size < sizeof l->line - 1) {
            l->line[l->size++] = chunk[i];
        }
    }
}

static void on_readable(void *arg, int fd)
{
    (void)fd;
    mount_log_read(arg);
}

enum status mount_log_open(struct mount_log *l, struct loop *loop,
                           const char *pod, struct fault *reterr)
{
    int ends[2];
    if (pipe2(ends, O_CLOEXEC) != 0) {
        return fault_sys(reterr, errno, "cannot create a pipe");
    }
    must(fcntl(ends[0], F_SETFL, O_NONBLOCK) == 0);
    *l = (struct mount_log){.input = ends[1], .output = ends[0], .pod = pod};
    l->poll = loop_poll_start(loop, l->output, on_readable, l);
    return ST_OK;
}

void mount_log_close(struct mount_log *l)
{
    if (l->poll != NULL) {
        loop_poll_stop(l->poll);
        l->poll = NULL;
        (void)close(l->input);
        (void)close(l->output);
    }
}
