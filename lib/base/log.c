/* Log lines: each is one write, so that lines of different threads do not mix.
 */

#include "lib/base/log.h"

#include <pthread.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

#include "lib/base/log_queue.h"
#include "lib/base/must.h"
#include "lib/base/plural.h"
#include "lib/base/stderr.h"
#include "lib/base/text.h"

#define TEXT_SIZE_MAX 2048
#define LINE_SIZE_MAX (6 * TEXT_SIZE_MAX + 128) /* "\ufffd" for each byte */

static _Atomic int level_min = LOG_INFO;
static struct log_output outputs[LOG_OUTPUTS_MAX] = {{.fd = STDERR_FILENO}};
static size_t outputs_count = 1;
static struct log_queue *_Atomic queues[LOG_OUTPUTS_MAX]; /* NULL: direct */
static _Atomic uint64_t dropped;

void log_set_level(enum log_level level)
{
    atomic_store(&level_min, (int)level);
}

void log_set_outputs(const struct log_output *list, size_t count)
{
    must(count <= LOG_OUTPUTS_MAX);
    (void)memcpy(outputs, list, count * sizeof list[0]);
    outputs_count = count;
}

static bool system_connects(const struct log_output *output)
{
    static const struct sockaddr_un journal = {AF_UNIX,
                                               "/run/systemd/journal/socket"};
    static const struct sockaddr_un syslog = {AF_UNIX, "/dev/log"};
    const void *address = output->format == LOG_JOURNAL ? &journal : &syslog;
    return connect(output->fd, address, sizeof journal) == 0;
}

/* A syslog daemon may start later, and has a new socket after a restart. */
static void system_reconnect(void)
{
    (void)system_connects(&outputs[1]); /* lost lines are counted */
}

void log_to_system(void)
{
    const int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    outputs[1] = (struct log_output){fd, LOG_JOURNAL, system_reconnect};
    outputs_count = fd >= 0 ? 2 : 1;
    if (!system_connects(&outputs[1])) {
        outputs[1].format = LOG_SYSLOG;
        system_reconnect();
    }
}

struct event {
    enum log_level level;
    struct timespec now;
    char text[TEXT_SIZE_MAX];
};

/* "2026-01-31T23:59:59.123Z", with as many digits of a second; its length. */
static size_t write_time(const struct timespec *now, int digits, char *to,
                         size_t size)
{
    struct tm parts;
    long fraction = now->tv_nsec;
    (void)gmtime_r(&now->tv_sec, &parts);
    for (int i = digits; i < 9; i++) {
        fraction /= 10;
    }
    const size_t used = strftime(to, size, "%Y-%m-%dT%H:%M:%S", &parts);
    return used + (size_t)snprintf(to + used, size - used, ".%0*ldZ", digits,
                                   fraction);
}

static size_t write_text(const struct event *e, char *to, size_t size)
{
    static const char *const names[] = {"debug", "info", "warn", "error"};
    const size_t used = write_time(&e->now, 3, to, size);
    return used + (size_t)snprintf(to + used, size - used, " %-5s %s\n",
                                   names[e->level], e->text);
}

static size_t write_json(const struct event *e, char *to, size_t size)
{
    static const char *const names[] = {"debug", "info", "warn", "error"};
    size_t used = (size_t)snprintf(to, size, "{\"level\":\"%s\",\"ts\":\"",
                                   names[e->level]);
    used += write_time(&e->now, 6, to + used, size - used);
    used += (size_t)snprintf(to + used, size - used, "\",\"msg\":\"");
    for (const char *p = e->text; *p != '\0';) {
        const size_t whole = text_character((const uint8_t *)p, SIZE_MAX);
        if (*p == '"' || *p == '\\') {
            to[used++] = '\\';
        }
        if (whole == 0) {
            used += (size_t)snprintf(to + used, size - used, "\\ufffd");
        }
        (void)memcpy(to + used, p, whole);
        used += whole;
        p += whole > 0 ? whole : 1;
    }
    return used + (size_t)snprintf(to + used, size - used, "\"}\n");
}

static const int priorities[] = {7, 6, 4, 3};

/* RFC 3164, with the facility "daemon". The receiver adds the time. */
static size_t write_syslog(const struct event *e, char *to, size_t size)
{
    return (size_t)snprintf(to, size, "<%d>keelfs[%ld]: %s\n",
                            3 * 8 + priorities[e->level], (long)getpid(),
                            e->text);
}

/* https://systemd.io/JOURNAL_NATIVE_PROTOCOL */
static size_t write_journal(const struct event *e, char *to, size_t size)
{
    return (size_t)snprintf(
        to, size, "PRIORITY=%d\nSYSLOG_IDENTIFIER=keelfs\nMESSAGE=%s\n",
        priorities[e->level], e->text);
}

static size_t write_as(const struct log_output *output, const struct event *e,
                       char *to, size_t size)
{
    const char *prefix =
        e->level < LOG_WARN
            ? ""
            : stderr_priority(output->fd, e->level == LOG_WARN ? "<4>" : "<3>");
    const size_t used = (size_t)snprintf(to, size, "%s", prefix);
    switch (output->format) {
    case LOG_TEXT:
        return used + write_text(e, to + used, size - used);
    case LOG_JSON:
        return used + write_json(e, to + used, size - used);
    case LOG_JOURNAL:
        return write_journal(e, to, size);
    case LOG_SYSLOG:
        return write_syslog(e, to, size);
    }
    must_not_reach("format of the log");
}

/* What is logged may hold a user's bytes: one event stays one line. */
static void replace_controls(char *text)
{
    for (char *p = text; *p != '\0'; p++) {
        if ((unsigned char)*p < 0x20 || *p == 0x7F) {
            *p = '?';
        }
    }
}

void log_line(enum log_level level, const char *format, ...)
{
    if ((int)level < atomic_load(&level_min)) {
        return;
    }
    struct event e;
    e.level = level;
    (void)clock_gettime(CLOCK_REALTIME,
                        &e.now); /* cannot fail for this clock */
    va_list args;
    va_start(args, format);
    if (vsnprintf(e.text, sizeof e.text, format, args) < 0) {
        e.text[0] = '\0';
    }
    va_end(args);
    replace_controls(e.text);
    for (size_t i = 0; i < outputs_count; i++) {
        char line[LINE_SIZE_MAX];
        const size_t size = write_as(&outputs[i], &e, line, sizeof line);
        if (queues[i] != NULL) {
            log_queue_add(queues[i], level, line, size);
        } else if (!log_output_write(&outputs[i], line, size)) {
            dropped++;
        }
    }
}

/* The write function of a stream whose cookie is a struct log_output. */
static ssize_t write_lines(void *cookie, const char *data, size_t size)
{
    const struct log_output *output = cookie;
    struct event e = {.level =
                          output->fd == STDOUT_FILENO ? LOG_INFO : LOG_ERROR};
    char line[LINE_SIZE_MAX];
    (void)clock_gettime(CLOCK_REALTIME, &e.now);
    for (size_t at = 0; at < size;) {
        const char *end = memchr(data + at, '\n', size - at);
        const size_t length =
            end != NULL ? (size_t)(end - data) - at : size - at;
        (void)snprintf(e.text, sizeof e.text, "%.*s", (int)length, data + at);
        replace_controls(e.text);
        dropped += !log_output_write(output, line,
                                     write_as(output, &e, line, sizeof line));
        at += length + 1;
    }
    return (ssize_t)size;
}

static FILE *open_json_stream(struct log_output *output, char buffer[BUFSIZ])
{
    FILE *stream =
        fopencookie(output, "w", (cookie_io_functions_t){.write = write_lines});
    must(stream != NULL);
    (void)setvbuf(stream, buffer, _IOLBF, BUFSIZ); /* the mode is valid */
    return stream;
}

void log_use_json(void)
{
    static struct log_output standard[] = {{STDOUT_FILENO, LOG_JSON, NULL},
                                           {STDERR_FILENO, LOG_JSON, NULL}};
    static char buffers[2][BUFSIZ]; /* "out of memory" is printed there too */
    outputs[0].format = LOG_JSON;
    stderr_enable_capture();
    stdout = open_json_stream(&standard[0], buffers[0]);
    stderr = open_json_stream(&standard[1], buffers[1]);
}

static bool report_dropped(const struct log_output *output, uint64_t count)
{
    struct event e = {.level = LOG_WARN};
    char line[LINE_SIZE_MAX];
    (void)clock_gettime(CLOCK_REALTIME, &e.now);
    (void)snprintf(e.text, sizeof e.text,
                   "%llu %s dropped, because the log's reader or "
                   "disk did not keep up, or the disk was full",
                   (unsigned long long)count,
                   plural(count, "log line was", "log lines were"));
    return log_output_write(output, line,
                            write_as(output, &e, line, sizeof line));
}

static void forget_threads(void)
{
    for (size_t i = 0; i < outputs_count; i++) {
        queues[i] = NULL;
    }
}

void log_start_threads(void)
{
    if (queues[0] == NULL) {
        (void)pthread_atfork(NULL, NULL, forget_threads);
    }
    for (size_t i = 0; i < outputs_count; i++) {
        if (queues[i] == NULL) {
            queues[i] =
                log_queue_start(&outputs[i], LOG_QUEUE_LINES, report_dropped);
        }
    }
}

void log_flush_stdout(void)
{
    /* By the thread of the output that is most likely the same file. */
    size_t i = outputs_count - 1;
    while (i > 0 && outputs[i].fd > STDERR_FILENO) {
        i--;
    }
    if (queues[i] != NULL) {
        log_queue_flush_stdout(queues[i]);
    } else {
        (void)fflush(stdout); /* it may have no reader */
    }
}

bool log_drain(void)
{
    bool is_drained = true;
    for (size_t i = 0; i < outputs_count; i++) {
        is_drained &= queues[i] == NULL || log_queue_drain(queues[i]);
    }
    return is_drained;
}

uint64_t log_dropped(void)
{
    uint64_t sum = dropped;
    for (size_t i = 0; i < outputs_count; i++) {
        sum += queues[i] != NULL ? log_queue_dropped(queues[i]) : 0;
    }
    return sum;
}
