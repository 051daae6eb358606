/* Log lines, as they come out of standard error. */

#include "lib/base/fatal.h"
#include "lib/base/log.h"
#include "lib/base/log_access.h"
#include "lib/base/log_limit.h"
#include "lib/base/must.h"
#include "tests/support/test.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

/* Standard error goes into a file while `say` runs; its bytes are returned. */
static size_t caught(void (*say)(void), char *to, size_t size)
{
    FILE *file = tmpfile();
    EXPECT(file != NULL);
    const int saved = dup(STDERR_FILENO);
    EXPECT(dup2(fileno(file), STDERR_FILENO) >= 0);
    say();
    EXPECT(dup2(saved, STDERR_FILENO) >= 0);
    (void)close(saved);
    rewind(file);
    const size_t got = fread(to, 1, size - 1, file);
    to[got] = '\0';
    (void)fclose(file);
    return got;
}

static void say_levels(void)
{
    log_debug("not yet");
    log_info("id %d", 7);
    log_set_level(LOG_DEBUG);
    log_debug("now");
    log_set_level(LOG_ERROR);
    log_warn("no longer");
    log_error("still");
    log_set_level(LOG_INFO);
}

/* "2026-01-31T23:59:59.123Z level text": what log collectors parse. */
TEST(log, lines_have_time_level_and_text_from_the_level_on)
{
    char text[1000];
    (void)caught(say_levels, text, sizeof text);
    static const char *const wanted[] = {"info  id 7", "debug now",
                                         "error still"};
    char *rest = text;
    for (size_t i = 0; i < 3; i++) {
        char *line = strsep(&rest, "\n");
        int year, month, day, hour, minute, second, ms, used = 0;
        EXPECT_INT(sscanf(line, "%4d-%2d-%2dT%2d:%2d:%2d.%3dZ %n", &year,
                          &month, &day, &hour, &minute, &second, &ms, &used),
                   7);
        EXPECT_INT(used, 25);
        EXPECT_TEXT(line + used, wanted[i]);
    }
    EXPECT_TEXT(rest, "");
}

static void say_hostile(void)
{
    log_info("key '%s'", "a\nerror forged line\x1B[2J");
}

/* Danger: a key with a newline forges a log line, one with an escape sequence
 * owns the administrator's terminal. */
TEST(log, one_event_is_one_line_whatever_it_holds)
{
    char text[1000];
    (void)caught(say_hostile, text, sizeof text);
    EXPECT(strchr(text, '\n') == text + strlen(text) - 1);
    EXPECT(strchr(text, '\x1B') == NULL);
    EXPECT(strstr(text, "key 'a?error forged line?[2J'") != NULL);
}

static void say_long(void)
{
    char long_text[5000];
    memset(long_text, 'x', sizeof long_text - 1);
    long_text[sizeof long_text - 1] = '\0';
    log_info("%s", long_text);
    log_info("next");
}

TEST(log, long_lines_are_cut_and_end)
{
    char text[6000];
    const size_t size = caught(say_long, text, sizeof text);
    EXPECT(size < 3000);
    char *end = strchr(text, '\n');
    EXPECT(end != NULL && strstr(end, "info  next\n") != NULL);
}

static void say_json(void)
{
    const struct log_output both[] = {{STDERR_FILENO, LOG_JSON, NULL},
                                      {STDERR_FILENO, LOG_TEXT, NULL}};
    const struct log_output usual = {STDERR_FILENO, LOG_TEXT, NULL};
    log_set_outputs(both, 2);
    log_warn("a \"b\" \\ \xc3\xa9 \xff %s", "\n");
    log_set_outputs(&usual, 1);
}

/* Collectors throw away a line that is no JSON, and what it warned about. */
TEST(log, lines_can_be_json_and_go_to_several_places)
{
    char text[1000];
    (void)caught(say_json, text, sizeof text);
    char *rest = text;
    const char *json = strsep(&rest, "\n");
    static const char head[] = "{\"level\":\"warn\",\"ts\":\"";
    static const char time[] = "2026-01-31T23:59:59.123456Z";
    EXPECT(strncmp(json, head, sizeof head - 1) == 0);
    EXPECT_TEXT(json + sizeof head - 1 + sizeof time - 1,
                "\",\"msg\":\"a \\\"b\\\" \\\\ \xc3\xa9 \\ufffd ?\"}");
    const char *plain = strsep(&rest, "\n");
    EXPECT(strstr(plain, " warn  a \"b\" \\ \xc3\xa9 \xff ?") != NULL);
    EXPECT_TEXT(rest, "");
}

#define FLOOD_LINES 100000 /* several times the queue's size */

/* A child logs to a pipe that is read only after all lines have been logged. */
static FILE *flood(void (*end)(void), pid_t *ret_child)
{
    int log[2], logged[2];
    char byte = 0;
    EXPECT(pipe(log) == 0 && pipe(logged) == 0);
    *ret_child = fork();
    if (*ret_child == 0) {
        (void)dup2(log[1], STDERR_FILENO);
        log_start_threads();
        for (int i = 0; i < FLOOD_LINES; i++) {
            log_info("line %d", i);
        }
        log_error("dropped %llu", (unsigned long long)log_dropped());
        (void)!write(logged[1], &byte, 1);
        end();
    }
    (void)close(log[1]);
    (void)close(logged[1]);
    EXPECT_INT(read(logged[0], &byte, 1), 1);
    (void)close(logged[0]);
    return fdopen(log[0], "r");
}

/* Returns the last line of the log. */
static const char *expect_all_lines_accounted_for(FILE *log)
{
    static char line[200];
    long next = 0, reported = 0, counted = -1;
    while (fgets(line, sizeof line, log) != NULL) {
        const char *text = line + sizeof "2026-01-31T23:59:59.123Z level";
        if (strstr(line, " info  line ") != NULL) {
            EXPECT_INT(strtol(text + strlen("line"), NULL, 10), next);
            next++;
        } else if (strstr(line, " dropped, because the log") != NULL) {
            next += strtol(text, NULL, 10);
            reported += strtol(text, NULL, 10);
        } else if (strstr(line, " error dropped ") != NULL) {
            counted = strtol(text + strlen("dropped"), NULL, 10);
        }
    }
    (void)fclose(log);
    EXPECT_INT(next, FLOOD_LINES);
    EXPECT(reported > 0);
    EXPECT_INT(counted, reported);
    return line;
}

static void exit_drained(void)
{
    _exit(log_drain() ? 0 : 7);
}

TEST(log, a_blocked_output_drops_and_counts_lines_but_keeps_errors)
{
    pid_t child;
    int status;
    (void)expect_all_lines_accounted_for(flood(exit_drained, &child));
    EXPECT(waitpid(child, &status, 0) == child && status == 0);
}

static void break_invariant(void)
{
    (void)setrlimit(RLIMIT_CORE, &(struct rlimit){0, 0});
    must_not_reach("on purpose");
}

TEST(log, queued_lines_are_written_before_a_fatal_error)
{
    pid_t child;
    const char *last =
        expect_all_lines_accounted_for(flood(break_invariant, &child));
    EXPECT(strstr(last, "on purpose") != NULL);
    EXPECT(waitpid(child, NULL, 0) == child);
}

static void fail_in_a_library(void)
{
    fatal_exit("on %s", "purpose");
}

TEST(log, queued_lines_are_written_before_a_fatal_exit)
{
    pid_t child;
    int status;
    const char *last =
        expect_all_lines_accounted_for(flood(fail_in_a_library, &child));
    EXPECT(strcmp(last, "on purpose\n") == 0);
    EXPECT(waitpid(child, &status, 0) == child);
    EXPECT_INT(WEXITSTATUS(status), 1);
}

TEST(log, a_blocked_output_does_not_keep_the_process_from_ending)
{
    pid_t child;
    int status;
    FILE *log = flood(exit_drained, &child);
    EXPECT(waitpid(child, &status, 0) == child);
    EXPECT_INT(WEXITSTATUS(status), 7);
    (void)fclose(log);
}

static void print_like_a_library(void)
{
    const pid_t child = fork(); /* the streams stay changed */
    if (child == 0) {
        log_use_json();
        errno = ENODEV;
        perror("fuse: \"device\"");
        (void)fputs("two ", stderr);
        (void)fputs("parts\nsecond line\n", stderr);
        _exit(0);
    }
    EXPECT_INT(waitpid(child, NULL, 0), child);
}

TEST(log, with_json_each_line_on_stderr_is_json)
{
    static const char start[] = "{\"level\":\"error\",\"ts\":\"";
    static const char *const ends[] = {
        "\"msg\":\"fuse: \\\"device\\\": No such device\"}",
        "\"msg\":\"two parts\"}", "\"msg\":\"second line\"}"};
    char text[1000];
    (void)caught(print_like_a_library, text, sizeof text);
    char *rest = text;
    for (size_t i = 0; i < count_of(ends); i++) {
        const char *line = strsep(&rest, "\n");
        EXPECT(line != NULL && strncmp(line, start, sizeof start - 1) == 0);
        EXPECT_TEXT(strstr(line, "\"msg\""), ends[i]);
    }
    EXPECT_TEXT(rest, "");
}

TEST(log, a_recurring_event_is_logged_less_and_less_often)
{
    const int64_t second = 1000000000;
    struct log_limit l = {0};
    int lines = 0, hourly = 0;
    for (int64_t s = 1; s <= 100; s++) {
        lines += log_limit_allows(&l, 1, 3, s * second);
        hourly += log_limit_allows(&l, 2, LOG_LIMIT_HOURLY, s * second);
    }
    EXPECT_INT(lines, 6); /* at 1, 2, 3, 13, 33 and 73 s */
    EXPECT_INT(hourly, 1);
    EXPECT(log_limit_allows(&l, 3, 1, 100 * second));
    EXPECT(log_limit_allows(&l, 2, LOG_LIMIT_HOURLY, 161 * second));
}

TEST(log, an_access_record_escapes_every_byte_at_every_position)
{
    static const char plain[] = " !#[]~ !#[]~ !#[]~ ";
    for (unsigned byte = 0; byte < 256; byte++) {
        char shown[16], expected[80];
        (void)snprintf(shown, sizeof shown,
                       byte > 0x7f || byte == '\\'                 ? "\\\\x%02x"
                       : byte < ' ' || byte == '"' || byte == 0x7f ? "\\u%04x"
                                                                   : "%c",
                       byte);
        for (int at = 0; plain[at] != '\0'; at++) {
            struct buf found = {0};
            uint8_t key[sizeof plain - 1];
            memcpy(key, plain, sizeof key);
            key[at] = (uint8_t)byte;
            access_log_text(&found, "key", (struct bytes){key, sizeof key});
            buf_append_byte(&found, 0);
            (void)snprintf(expected, sizeof expected, ",\"key\":\"%.*s%s%s\"",
                           at, plain, shown, plain + at + 1);
            EXPECT_TEXT((const char *)found.data, expected);
            buf_fini(&found);
        }
    }
}

TEST(log, an_access_record_has_numbers_of_any_length)
{
    static const uint64_t numbers[] = {0, 9, 10, 99, 100, UINT64_MAX};
    struct buf found = {0};
    for (size_t i = 0; i < count_of(numbers); i++) {
        access_log_number(&found, "n", numbers[i]);
    }
    buf_append_byte(&found, 0);
    EXPECT_TEXT((const char *)found.data,
                ",\"n\":0,\"n\":9,\"n\":10,\"n\":99,\"n\":100,\"n\":"
                "18446744073709551615");
    buf_fini(&found);
}
