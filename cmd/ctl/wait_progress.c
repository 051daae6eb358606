#include "cmd/ctl/wait_progress.h"

#include <math.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cmd/common/progress.h"
#include "cmd/ctl/metrics_page.h"
#include "cmd/ctl/session_internal.h"

#define POLL_MS 500

static struct {
    struct loop_timer *timer; /* NULL unless progress is being shown */
    struct http_fetch *page;
    const char *done, *all; /* metric names; `all` may be NULL */
    double first;           /* the counter's first value; NAN until read */
} waiting;

static void on_metrics(void *arg, struct bytes page, const char *why)
{
    (void)arg;
    (void)why; /* after a failure, the page is empty */
    const double done = page_number(page, waiting.done, NULL);
    const double all =
        waiting.all != NULL ? page_number(page, waiting.all, NULL) : 0;
    waiting.page = NULL;
    if (isnan(waiting.first)) {
        waiting.first = waiting.all != NULL ? 0 : done;
    }
    const bool is_known = done > waiting.first && all >= 0;
    progress_moved(NULL, is_known ? (uint64_t)(done - waiting.first) : 0,
                   is_known ? (uint64_t)all : 0);
}

static void poll_metrics(void *arg)
{
    (void)arg;
    if (waiting.page == NULL) {
        waiting.page = session_page(session_current_endpoint(), "/metrics",
                                    5000, on_metrics, NULL);
    }
    loop_timer_at(waiting.timer, loop_now_ns() + POLL_MS * INT64_C(1000000));
}

void waiting_begin(const char *what, const char *unit, const char *done,
                   const char *all)
{
    if (!progress_is_seen()) {
        return;
    }
    progress_begin(what, unit);
    waiting.done = done;
    waiting.all = all;
    waiting.first = NAN;
    waiting.timer = loop_timer_new(session_loop(), poll_metrics, NULL);
    loop_timer_at(waiting.timer, loop_now_ns() + POLL_MS * INT64_C(1000000));
}

void waiting_end(void)
{
    if (waiting.timer == NULL) {
        return;
    }
    http_fetch_cancel(waiting.page);
    loop_timer_free(waiting.timer);
    waiting.page = NULL;
    waiting.timer = NULL;
    progress_end();
}

void waiting_begin_amid_output(const char *what, const char *unit)
{
    const char *format = args_text(session.args, "write-out");
    const bool is_for_people =
        strcmp(format, "simple") == 0 || strcmp(format, "table") == 0;
    struct stat out;
    if (is_for_people && fstat(STDOUT_FILENO, &out) == 0 &&
        !S_ISFIFO(out.st_mode)) {
        progress_begin(what, unit);
    }
}
