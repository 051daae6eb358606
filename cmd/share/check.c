#include "cmd/share/check.h"

#include <stdio.h>
#include <stdlib.h>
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

bool check_passes(const struct share_settings *s, void (*pause)(void *arg),
                  void *arg)
{
    scoped_buf output = {0}, text = {0};
    if (s->check[0] == '\0') {
        return true;
    }
    const struct child check = {
        .words = (const char *[]){"/bin/sh", "-c", s->check, NULL},
        .input = CHILD_NULL,
        .prepare = prepare,
        .arg = s->roots[0].local};
    const int status = child_await(
        &check, &(struct child_await){.deadline_ns = job_now_ns() + TIMEOUT_NS,
                                      .output = &output,
                                      .adds_errors = true,
                                      .output_max = OUTPUT_SIZE,
                                      .pause = pause,
                                      .arg = arg});
    if (status != 0) {
        quote_put(&text, buf_bytes(&output), QUOTE_LINES);
        (void)fputs(buf_text(&text), stderr);
        ctl_warn("the check of %s has %s: %s", s->roots[0].local,
                 status == CHILD_TIMED_OUT ? "taken over a minute" : "failed",
                 s->check);
    }
    return status == 0;
}
