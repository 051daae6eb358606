/* What the loop watches: descriptors, timers, signals.
 *
 * Lifetime: libuv may touch a handle until its close callback, which runs at
 * the end of a turn; so stop() only closes, and the close callback frees.
 */

#include <signal.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <unistd.h>

#include "lib/net/loop_internal.h"

/* --- descriptors --- */

struct loop_poll {
    uv_poll_t uv;
    struct loop *loop;
    int fd;
    int events; /* of libuv; 0: none is waited for */
    enum loop_work does;
    bool stopped;
    void (*ready)(void *arg, int fd);
    void *arg;
};

static void poll_event(uv_poll_t *handle, int status, int events);

static void poll_begin(struct loop_poll *p)
{
    if (p->events == 0) {
        must(uv_poll_stop(&p->uv) == 0);
    } else {
        must(uv_poll_start(&p->uv, p->events, poll_event) == 0);
    }
}

void loop_poll_want(struct loop_poll *p, bool readable, bool writable)
{
    must(!p->stopped);
    const int events =
        (readable ? UV_READABLE : 0) | (writable ? UV_WRITABLE : 0);
    if (events != p->events) {
        p->events = events;
        poll_begin(p);
    }
}

static void poll_event(uv_poll_t *handle, int status, int events)
{
    (void)events;
    struct loop_poll *p = handle->data;
    must(!p->stopped); /* libuv drops the events of a closed handle */
    loop_begin_event(p->loop, p->does);
    p->ready(p->arg, p->fd);
    /* libuv stops at an error condition (a FUSE device whose mount is gone);
     * the owner learns it from read() and decides itself. */
    if (status < 0 && !p->stopped) {
        poll_begin(p);
    }
}

void loop_poll_does(struct loop_poll *p, enum loop_work what)
{
    p->does = what;
}

bool loop_can_poll(int fd)
{
    struct epoll_event event = {.events = EPOLLIN};
    const int set = epoll_create1(EPOLL_CLOEXEC);
    const bool can = set >= 0 && epoll_ctl(set, EPOLL_CTL_ADD, fd, &event) == 0;
    if (set >= 0) {
        (void)close(set);
    }
    return can;
}

struct loop_poll *loop_poll_start(struct loop *l, int fd,
                                  void (*ready)(void *arg, int fd), void *arg)
{
    must(fd >= 0);
    must(ready != NULL);
    struct loop_poll *p = xcalloc(1, sizeof *p);
    *p = (struct loop_poll){
        .loop = l, .fd = fd, .events = UV_READABLE, .ready = ready, .arg = arg};
    must(uv_poll_init(&l->uv, &p->uv, fd) == 0);
    p->uv.data = p;
    poll_begin(p);
    l->polls++;
    return p;
}

static void poll_closed(uv_handle_t *handle)
{
    free(handle->data);
}

void loop_poll_stop(struct loop_poll *p)
{
    if (p == NULL) {
        return;
    }
    must(!p->stopped);
    must(p->loop->polls > 0);
    p->stopped = true;
    p->loop->polls--;
    uv_close((uv_handle_t *)&p->uv, poll_closed);
}

/* --- timers --- */

struct loop_timer {
    struct heap_node due; /* in loop.timers while it is set */
    struct loop *loop;
    void (*fire)(void *arg);
    void *arg;
};

struct loop_timer *loop_timer_new(struct loop *l, void (*fire)(void *arg),
                                  void *arg)
{
    must(fire != NULL);
    struct loop_timer *t = xcalloc(1, sizeof *t);
    *t = (struct loop_timer){.loop = l, .fire = fire, .arg = arg};
    l->timers_alive++;
    return t;
}

void loop_run_timers(struct loop *l)
{
    struct heap_node *first = heap_first(&l->timers);
    if (first == NULL) {
        return;
    }
    l->fired_ns = loop_now_ns();
    while (first != NULL && first->at <= l->fired_ns) {
        struct loop_timer *t = container_of(first, struct loop_timer, due);
        heap_remove(&l->timers, first);
        loop_begin_event(l, LOOP_OTHER);
        t->fire(t->arg); /* may free it */
        first = heap_first(&l->timers);
    }
}

/* libuv before 1.45 may find it over before it polls; stopped, it does not
 * sleep. */
static void sleep_is_over(uv_timer_t *handle)
{
    uv_stop(handle->loop); /* only this call of uv_run() */
}

bool loop_set_alarm(struct loop *l)
{
    const struct heap_node *first = heap_first(&l->timers);
    if (first == NULL) {
        must(uv_timer_stop(&l->alarm) == 0);
        return true;
    }
    if (first->at <= loop_now_ns()) {
        return false;
    }
    /* libuv counts milliseconds of the same clock, rounded down: its count has
     * to reach the first whole one at or after that time. */
    uv_update_time(&l->uv);
    const uint64_t now_ms = uv_now(&l->uv);
    const uint64_t at_ms = ((uint64_t)first->at + 999999) / 1000000;
    const uint64_t wait_ms = at_ms > now_ms ? at_ms - now_ms : 0;
    must(uv_timer_start(&l->alarm, sleep_is_over, wait_ms, 0) == 0);
    return true;
}

void loop_timer_at(struct loop_timer *t, int64_t at_ns)
{
    loop_timer_clear(t);
    const int64_t next_ns = t->loop->fired_ns + 1; /* not in this turn */
    heap_push(&t->loop->timers, &t->due, at_ns > next_ns ? at_ns : next_ns);
}

void loop_timer_clear(struct loop_timer *t)
{
    heap_remove(&t->loop->timers, &t->due);
}

void loop_timer_free(struct loop_timer *t)
{
    if (t == NULL) {
        return;
    }
    must(t->loop->timers_alive > 0);
    loop_timer_clear(t);
    t->loop->timers_alive--;
    free(t);
}

/* --- signals --- */

static const int signals_watched[] = {SIGINT, SIGTERM};

static void signal_event(uv_signal_t *handle, int signal)
{
    struct loop *l = handle->data;
    loop_begin_event(l, LOOP_OTHER);
    for (size_t i = 0; i < count_of(signals_watched); i++) {
        must(uv_signal_stop(&l->signals.handles[i]) == 0);
    }
    l->signals.fire(l->signals.arg, signal);
}

enum status loop_on_signals(struct loop *l, void (*fire)(void *arg, int signal),
                            void *arg, struct fault *reterr)
{
    must(fire != NULL);
    must(!l->signals.used);
    must(signal(SIGPIPE, SIG_IGN) != SIG_ERR);
    int error = uv_signal_init(&l->uv, &l->signals.handles[0]);
    if (error < 0) {
        return fault_sys(reterr, -error, "cannot watch for signals");
    }
    /* The loop has its descriptors for signals now: this cannot fail. */
    must(uv_signal_init(&l->uv, &l->signals.handles[1]) == 0);
    l->signals.used = true;
    l->signals.fire = fire;
    l->signals.arg = arg;
    for (size_t i = 0; i < count_of(signals_watched); i++) {
        l->signals.handles[i].data = l;
        error = uv_signal_start(&l->signals.handles[i], signal_event,
                                signals_watched[i]);
        if (error < 0) {
            return fault_sys(reterr, -error, "cannot watch for signal %d",
                             signals_watched[i]);
        }
    }
    return ST_OK;
}

void loop_signals_close(struct loop *l)
{
    if (!l->signals.used) {
        return;
    }
    for (size_t i = 0; i < count_of(signals_watched); i++) {
        uv_close((uv_handle_t *)&l->signals.handles[i], NULL);
    }
}
