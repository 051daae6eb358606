#include "cmd/share/service/check.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "cmd/common/child.h"
#include "cmd/common/job.h"
#include "cmd/ctl/message.h"
#include "cmd/local/daemon_units.h"
#include "cmd/share/local/records.h"
#include "cmd/share/state.h"
#include "lib/base/file.h"
#include "lib/base/quote.h"
#include "lib/base/time_units.h"

#define TIMEOUT_NS  (60 * SECOND_NS)
#define OUTPUT_SIZE ((size_t)2000)
#define PROVEN      "check"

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

static int run_words(const struct share_settings *s, const char **words,
                     struct child_await await)
{
    const struct child check = {.words = words,
                                .input = CHILD_NULL,
                                .prepare = prepare,
                                .arg = s->roots[0].local};
    await.deadline_ns = job_now_ns() + TIMEOUT_NS;
    await.adds_errors = true;
    await.output_max = OUTPUT_SIZE;
    return child_await(&check, &await);
}

static int run(const struct share_settings *s, const char *command,
               struct child_await await)
{
    return run_words(s, (const char *[]){"/bin/sh", "-c", command, NULL},
                     await);
}

int check_run(const struct share_settings *s, struct buf *output)
{
    return run(s, s->check, (struct child_await){.output = output});
}

void check_report(const struct share_settings *s, int status,
                  const struct buf *output)
{
    scoped_buf text = {0};
    quote_put(&text, buf_bytes(output), QUOTE_LINES);
    (void)fputs(buf_text(&text), stderr);
    ctl_warn("the check of %s has %s: %.*s%s", s->roots[0].local,
             status == CHILD_TIMED_OUT ? "taken over a minute" : "failed",
             (int)strcspn(s->check, "\n"), s->check,
             strchr(s->check, '\n') != NULL ? " ..." : "");
}

void check_keep_output(const struct share_settings *s, const struct buf *output)
{
    char dir[PATH_MAX];
    (void)!file_write(share_run_dir(share_machine_root(), s->name, dir),
                      SHARE_CHECK_OUTPUT, 0600, buf_bytes(output), NULL);
}

static bool counts(const struct share_settings *s, const struct records *r)
{
    scoped_buf proven = {0};
    return !s->has_known_check ||
           (records_read(r, PROVEN, &proven, NULL) == ST_OK &&
            bytes_equal(buf_bytes(&proven), bytes_of(s->check)));
}

bool check_applies(const struct share_settings *s)
{
    scoped_arena arena = {0};
    struct units daemons;
    if (!s->has_known_check || !s->has_service ||
        !daemons_read(&arena, s->units, &daemons)) {
        return s->check[0] != '\0';
    }
    bool is_in_use = false;
    for (size_t i = 0; i < daemons.count; i++) {
        const struct unit *unit = &daemons.all[i];
        const bool may_start =
            unit_state_of(unit) != UNIT_STOPPED || unit->triggered_by.size > 0;
        is_in_use |= may_start && !daemon_stands_by(share_machine_root(), unit);
    }
    return is_in_use;
}

bool check_passes(const struct share_settings *s, void (*pause)(void *arg),
                  void *arg)
{
    scoped_buf output = {0};
    struct records records;
    struct fault why;
    if (!check_applies(s)) {
        return true;
    }
    records_init(&records, s->name);
    const bool does_count = counts(s, &records);
    const int status = run(
        s, s->check,
        (struct child_await){.output = &output, .pause = pause, .arg = arg});
    if (status != 0) {
        check_report(s, status, &output);
        check_keep_output(s, &output);
    }
    if (status != 0 && !does_count) {
        ctl_warn("that check from the table of services has never passed here, "
                 "and is ignored: give another with 'keelfs share %s --check "
                 "COMMAND'",
                 s->name);
    }
    if (status == 0 && !does_count &&
        (records_create(&records, &why) != ST_OK ||
         file_write(records.directory, PROVEN, 0600, bytes_of(s->check),
                    &why) != ST_OK)) {
        ctl_warn("%s", why.text);
    }
    return status == 0 || !does_count;
}

bool check_compile(const struct share_settings *s, void (*pause)(void *arg),
                   void *arg)
{
    enum { FIXED = 4 };
    const char *words[FIXED + SHARE_ROOTS_MAX + 1] = {"/bin/sh", "-c",
                                                      s->compile, "sh"};
    scoped_buf output = {0}, text = {0};
    for (size_t i = 0; i < s->roots_count; i++) {
        words[FIXED + i] = s->roots[i].local;
    }
    const struct child_await await = {
        .output = &output, .pause = pause, .arg = arg};
    if (s->compile[0] == '\0' || run_words(s, words, await) == 0) {
        return true;
    }
    quote_put(&text, buf_bytes(&output), QUOTE_LINES);
    (void)fputs(buf_text(&text), stderr);
    ctl_warn("cannot build the files %s of %s", s->compiled, s->roots[0].local);
    check_keep_output(s, &output);
    return false;
}

void check_prove(const struct share_settings *s)
{
    struct records records;
    records_init(&records, s->name);
    if (!counts(s, &records)) {
        (void)check_passes(s, NULL, NULL);
    }
}

int check_run_reload(const struct share_settings *s, void (*pause)(void *arg),
                     void *arg)
{
    scoped_buf output = {0}, text = {0};
    const int status = run(
        s, s->reload,
        (struct child_await){.output = &output, .pause = pause, .arg = arg});
    if (status != 0) {
        quote_put(&text, buf_bytes(&output), QUOTE_LINES);
        (void)fputs(buf_text(&text), stderr);
    }
    return status;
}
