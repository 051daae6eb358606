/* Passes signals from their handlers to the event loop through a pipe. */

#include "cmd/common/signals.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdatomic.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "lib/base/must.h"

/* Signals within this time of the first count as the same request to stop. */
#define GRACE_NS INT64_C(1000000000)

static const int watched[] = {SIGINT,  SIGTERM, SIGHUP,  SIGQUIT,
                              SIGUSR1, SIGUSR2, SIGALRM, SIGVTALRM,
                              SIGPROF, SIGXCPU, SIGPWR};

/* Global, because signal handlers take no context argument. */
static struct {
    int pipe[2];
    _Atomic int64_t first_ns; /* time of the first signal; 0 if none yet */
    _Atomic int first;
    void (*at_once)(void);
    struct loop_poll *poll;
    void (*fire)(void *arg, int signal);
    void *arg;
} state = {.pipe = {-1, -1}};

static void on_stop_signal(int number)
{
    const int error = errno;
    const int64_t now_ns = clock_ns(CLOCK_MONOTONIC);
    int64_t first_ns = 0;
    if (atomic_compare_exchange_strong(&state.first_ns, &first_ns, now_ns)) {
        const uint8_t byte = (uint8_t)number;
        atomic_store(&state.first, number);
        /* Only the first signal is written, so the pipe has space for it. */
        must(write(state.pipe[1], &byte, 1) == 1);
    } else if (now_ns - first_ns > GRACE_NS && number != SIGHUP) {
        state.at_once();
        (void)signal(number, SIG_DFL);
        (void)raise(number); /* delivered when this handler returns */
    }
    errno = error;
}

static void readable(void *arg, int fd)
{
    uint8_t number;
    (void)arg;
    if (read(fd, &number, 1) == 1) {
        state.fire(state.arg, number);
    }
}

/* Returns true if the signal's disposition must be left alone: SIGHUP if it is
 * ignored (nohup), and SIGUSR2 in a process that reloads on it. */
static bool is_left_alone(int number)
{
    struct sigaction now;
    must(sigaction(number, NULL, &now) == 0);
    return (number == SIGHUP && now.sa_handler == SIG_IGN) ||
           (number == SIGUSR2 && now.sa_handler != SIG_DFL);
}

enum status signals_watch(struct loop *l, void (*fire)(void *arg, int signal),
                          void *arg, void (*at_once)(void),
                          struct fault *reterr)
{
    must(state.poll == NULL);
    if (state.pipe[0] < 0 && pipe2(state.pipe, O_NONBLOCK | O_CLOEXEC) != 0) {
        return fault_sys(reterr, errno,
                         "cannot create a pipe for signal handling");
    }
    state.at_once = at_once;
    state.fire = fire;
    state.arg = arg;
    state.poll = loop_poll_start(l, state.pipe[0], readable, NULL);
    must(signal(SIGPIPE, SIG_IGN) != SIG_ERR);
    must(signal(SIGXFSZ, SIG_IGN) != SIG_ERR);
    for (size_t i = 0; i < count_of(watched); i++) {
        const struct sigaction action = {.sa_handler = on_stop_signal,
                                         .sa_flags = SA_RESTART};
        must(is_left_alone(watched[i]) ||
             sigaction(watched[i], &action, NULL) == 0);
    }
    return ST_OK;
}

static void on_kept_signal(int number)
{
    const int error = errno;
    const uint8_t byte = (uint8_t)number;
    /* If the pipe is full, the signal is dropped: many are queued already. */
    (void)!write(state.pipe[1], &byte, 1);
    errno = error;
}

void signals_keep(int number)
{
    const struct sigaction action = {.sa_handler = on_kept_signal,
                                     .sa_flags = SA_RESTART};
    must(sigaction(number, &action, NULL) == 0);
}

bool signals_came(void)
{
    return atomic_load(&state.first_ns) != 0;
}

int signals_first(void)
{
    return atomic_load(&state.first);
}

/* The handlers stay installed until the process exits, but the loop is no
 * longer notified. */
void signals_unwatch(void)
{
    loop_poll_stop(state.poll);
    state.poll = NULL;
}
