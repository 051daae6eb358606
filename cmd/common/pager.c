#include "cmd/common/pager.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "cmd/common/child.h"
#include "cmd/common/pager_program.h"
#include "cmd/common/progress.h"
#include "cmd/common/terminal.h"
#include "lib/base/buf.h"
#include "lib/base/file.h"
#include "lib/base/must.h"

#define TAB_COLUMNS 8

enum stage {
    STAGE_EMPTY,   /* there is no output yet */
    STAGE_HOLDING, /* the output still fits on the screen */
    STAGE_PAGING,
    STAGE_DIRECT /* the output goes to the terminal */
};

static struct {
    enum stage stage;
    struct child program;
    pid_t pid;
    int fd; /* the pager's input, or standard output */
    struct buf held, messages;
    FILE *message_stream; /* replaces stderr at the first output */
    struct winsize screen;
    size_t row, column; /* of the cursor after the held output */
    bool is_in_color;   /* within an escape sequence */
} pager;

static void advance_cursor(uint8_t byte)
{
    const bool continues_character = (byte & 0xc0) == 0x80;
    if (byte == '\033' || pager.is_in_color) {
        pager.is_in_color = byte != 'm';
    } else if (byte == '\n') {
        pager.row++;
        pager.column = 0;
    } else if (!continues_character) {
        if (pager.column >= pager.screen.ws_col) {
            pager.row++;
            pager.column = 0;
        }
        pager.column +=
            byte == '\t' ? TAB_COLUMNS - pager.column % TAB_COLUMNS : 1;
    }
}

/* The shell must not get the terminal back while the pager still uses it. */
static void wait_and_die(int number)
{
    (void)close(pager.fd);
    (void)child_wait(pager.pid);
    (void)raise(number);
}

static void start_pager(void)
{
    const struct sigaction action = {.sa_handler = wait_and_die,
                                     .sa_flags = SA_RESETHAND};
    int ends[2];
    must(pager.stage == STAGE_HOLDING);
    pager.stage = STAGE_DIRECT;
    if (pipe2(ends, O_CLOEXEC) != 0) {
        return;
    }
    pager.program.input = ends[0];
    pager.program.orphan_signal = SIGTERM;
    pager.pid = child_start(&pager.program);
    (void)close(ends[0]);
    if (pager.pid < 0) {
        (void)close(ends[1]);
        return;
    }
    pager.stage = STAGE_PAGING;
    pager.fd = ends[1];
    (void)signal(SIGPIPE, SIG_IGN);
    (void)sigaction(SIGINT, &action, NULL);
    (void)sigaction(SIGQUIT, &action, NULL);
}

static void finish(void)
{
    if (pager.stage == STAGE_PAGING) {
        (void)close(pager.fd);
        (void)child_wait(pager.pid);
    } else {
        (void)file_write_all(STDOUT_FILENO, buf_bytes(&pager.held));
    }
    (void)file_write_all(STDERR_FILENO, buf_bytes(&pager.messages));
    pager.stage = STAGE_DIRECT;
    pager.fd = STDOUT_FILENO;
    buf_fini(&pager.held);
    buf_fini(&pager.messages);
}

static ssize_t take_output(void *cookie, const char *data, size_t size)
{
    const struct bytes text = {(const uint8_t *)data, size};
    (void)cookie;
    if (pager.stage == STAGE_EMPTY) {
        pager.stage = STAGE_HOLDING;
        progress_end();
        stderr = pager.message_stream;
    }
    buf_append(&pager.held, text);
    if (pager.stage == STAGE_HOLDING) {
        for (size_t i = 0; i < size; i++) {
            advance_cursor(text.data[i]);
        }
        if (pager.row < pager.screen.ws_row) {
            return (ssize_t)size;
        }
        start_pager();
    }
    const bool is_written =
        file_write_all(pager.fd, buf_bytes(&pager.held)) == 0;
    pager.held.size = 0;
    if (!is_written && pager.stage == STAGE_PAGING) {
        finish();
        _exit(0); /* exit() would flush this stream again */
    }
    return is_written ? (ssize_t)size : 0;
}

static ssize_t take_message(void *cookie, const char *data, size_t size)
{
    const struct bytes text = {(const uint8_t *)data, size};
    (void)cookie;
    if (pager.stage == STAGE_DIRECT) {
        (void)file_write_all(STDERR_FILENO, text);
    } else {
        buf_append(&pager.messages, text);
    }
    return (ssize_t)size;
}

static void flush_and_finish(void)
{
    (void)fflush(stdout);
    finish();
}

static FILE *open_stream(cookie_write_function_t *take, int buffering)
{
    FILE *stream =
        fopencookie(NULL, "w", (cookie_io_functions_t){.write = take});
    must(stream != NULL && setvbuf(stream, NULL, buffering, 0) == 0);
    return stream;
}

void pager_begin(void)
{
    /* In a background job, a pager would stop as soon as it reads a key. */
    const bool is_interactive =
        terminal_is_capable() && tcgetpgrp(STDIN_FILENO) == getpgrp();
    const bool has_size =
        is_interactive &&
        ioctl(STDOUT_FILENO, TIOCGWINSZ, &pager.screen) == 0 &&
        pager.screen.ws_row > 0 && pager.screen.ws_col > 0;
    if (!has_size || !pager_program_choose(&pager.program)) {
        return;
    }
    (void)fflush(stdout);
    pager.fd = STDOUT_FILENO;
    pager.message_stream =
        isatty(STDERR_FILENO) ? open_stream(take_message, _IONBF) : stderr;
    stdout = open_stream(take_output, _IOLBF);
    must(atexit(flush_and_finish) == 0);
}
