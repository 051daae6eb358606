#include "cmd/ctl/wait_progress.h"

#include <math.h>

#include "cmd/common/progress.h"
#include "cmd/ctl/session.h"

#define LOOK_MS 500

static struct {
    struct loop_timer *timer; /* NULL: nobody waits, or nobody sees it */
    struct page *page;
    const char *done, *all; /* names; all: NULL: not known */
    double first;           /* of a counter; NAN: not known */
} waiting;

static void page_came(void *arg, struct bytes page, const char *why)
{
    (void)arg;
    (void)why; /* then there is nothing in it */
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

static void look(void *arg)
{
    (void)arg;
    if (waiting.page == NULL) {
        waiting.page = session_page(session_endpoint_now(), "/metrics", 5000,
                                    page_came, NULL);
    }
    loop_timer_at(waiting.timer, loop_now_ns() + LOOK_MS * INT64_C(1000000));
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
    waiting.timer = loop_timer_new(session_loop(), look, NULL);
    loop_timer_at(waiting.timer, loop_now_ns() + LOOK_MS * INT64_C(1000000));
}

void waiting_end(void)
{
    if (waiting.timer == NULL) {
        return;
    }
    page_drop(waiting.page);
    loop_timer_free(waiting.timer);
    waiting.page = NULL;
    waiting.timer = NULL;
    progress_end();
}
