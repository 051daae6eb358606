#include "cmd/common/progress.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "lib/base/must.h"

#define FIRST_S 0.5
#define NEXT_S  0.2

static struct {
    const char *what, *unit; /* `what` is NULL between tasks */
    /* When the current phase began, and when the line was last drawn. began_s
     * is 0 before the first update; shown_s is 0 while the line is hidden. */
    double began_s, shown_s;
    uint64_t done, all;
    bool is_seen;
} work;

static double now_s(void)
{
    return (double)clock_ns(CLOCK_MONOTONIC) / 1e9;
}

bool progress_is_seen(void)
{
    return isatty(STDERR_FILENO) == 1;
}

/* --- formatting --- */

static void add_amount(char *to, unsigned size, double amount)
{
    static const char *const units[] = {"B", "kB", "MB", "GB", "TB"};
    unsigned unit = 0;
    const size_t used = strlen(to);
    if (work.unit != NULL) {
        (void)snprintf(to + used, size - used, "%.0f", amount);
        return;
    }
    for (; amount >= 999.5 && unit + 1 < count_of(units); unit++) {
        amount /= 1000;
    }
    (void)snprintf(to + used, size - used,
                   unit > 0 && amount < 9.95 ? "%.1f %s" : "%.0f %s", amount,
                   units[unit]);
}

static void add(char *to, unsigned size, const char *text)
{
    const size_t used = strlen(to);
    (void)snprintf(to + used, size - used, "%s", text);
}

static void add_time(char *to, unsigned size, double seconds)
{
    const size_t used = strlen(to);
    const unsigned s = seconds < 1e6 ? (unsigned)(seconds + 0.5) : 1000000;
    if (s < 100) {
        (void)snprintf(to + used, size - used, "%u s", s);
    } else if (s < 6000) {
        (void)snprintf(to + used, size - used, "%u min", (s + 30) / 60);
    } else {
        (void)snprintf(to + used, size - used, "%u h", (s + 1800) / 3600);
    }
}

void progress_text(char *ret, unsigned size, uint64_t done, uint64_t all,
                   double seconds)
{
    const double rate = seconds > 0 ? (double)done / seconds : 0;
    const bool is_known = all > 0 && done <= all;
    (void)snprintf(ret, size, "%s: ", work.what);
    if (done == 0 && all == 0) {
        add_time(ret, size, seconds);
        return;
    }
    add_amount(ret, size, (double)done);
    if (is_known) {
        add(ret, size, " of ");
        add_amount(ret, size, (double)all);
    }
    if (work.unit != NULL) {
        add(ret, size, " ");
        add(ret, size, work.unit);
    }
    if (rate > 0) {
        add(ret, size, ", ");
        add_amount(ret, size, rate);
        add(ret, size, "/s");
    }
    if (rate > 0 && is_known) {
        add(ret, size, ", ");
        add_time(ret, size, (double)(all - done) / rate);
        add(ret, size, " left");
    }
}

/* --- showing and hiding the progress line --- */

void progress_begin(const char *what, const char *unit)
{
    progress_end();
    work.what = what;
    work.unit = unit;
    work.is_seen = progress_is_seen();
    work.done = work.all = 0;
    work.began_s = 0;
}

void progress_hide(void)
{
    if (work.shown_s > 0) {
        (void)fputs("\r\033[K", stderr);
        work.shown_s = 0;
    }
}

void progress_moved(void *arg, uint64_t done, uint64_t all)
{
    (void)arg;
    if (work.what == NULL || !work.is_seen) {
        return;
    }
    const double now = now_s();
    if (work.began_s == 0 || done < work.done) {
        work.began_s = now;
    }
    work.done = done;
    work.all = all;
    if (done == all && all > 0) {
        progress_hide();
        return;
    }
    if (now - work.began_s < FIRST_S || now - work.shown_s < NEXT_S) {
        return;
    }
    char text[256];
    progress_text(text, sizeof text, done, all, now - work.began_s);
    (void)fprintf(stderr, "\r%s\033[K", text);
    work.shown_s = now;
}

void progress_tick(void)
{
    progress_moved(NULL, work.done, work.all);
}

bool progress_has_task(void)
{
    return work.what != NULL;
}

void progress_end(void)
{
    progress_hide();
    work.what = NULL;
}
