#include "cmd/local/pulser.h"

#include <pthread.h>
#include <stdlib.h>

#include "admin/status/failed_saves.h"
#include "admin/status/service_report.h"
#include "client/channel.h"
#include "lib/base/time_units.h"
#include "lib/pki/certificates.h"

#define RETRY_NS (2 * SECOND_NS)
/* The pause after a member has corrected the estimate of its clock. */
#define REPEAT_NS      (SECOND_NS / 20)
#define INTERVAL_S_MAX 30

struct pulser {
    struct loop *loop;
    struct client *client;
    void (*renew)(void *arg);
    void *arg;
    struct loop_timer *timer;
    struct loop_post resume;
    struct channel_call call;
    int64_t started_ns;
    int64_t offset_ms;  /* the member's monotonic clock minus this machine's */
    int64_t overdue_ns; /* without a counted pulse, a renewal is then due */

    pthread_mutex_t lock; /* protects the fields below */
    struct pulse pulse;
    int64_t interval_s;
};

int64_t pulser_interval_s(struct pulser *p)
{
    must(pthread_mutex_lock(&p->lock) == 0);
    const int64_t interval_s = p->pulse.files != 0 ? p->interval_s : 0;
    must(pthread_mutex_unlock(&p->lock) == 0);
    return interval_s;
}

/* The jitter spreads the pulses of a fleet that has reconnected together. One
 * pulse may fail before a renewal takes its place, so that a short outage costs
 * the members no handshakes. */
static void wait_for_interval(struct pulser *p)
{
    const int64_t now_ns = loop_now_ns();
    const int64_t interval_ns = pulser_interval_s(p) * SECOND_NS;
    p->overdue_ns = now_ns + 2 * interval_ns;
    loop_timer_at(p->timer,
                  now_ns + interval_ns - now_ns % 1000 * (interval_ns / 10000));
}

static void resume(struct loop_post *post)
{
    wait_for_interval(container_of(post, struct pulser, resume));
}

static void on_response(struct channel_call *q)
{
    struct pulser *p = container_of(q, struct pulser, call);
    struct pulse_response r;
    if (q->code != GRPC_OK || !pulse_response_read(buf_bytes(&q->reply), &r)) {
        return; /* the timer retries */
    }
    p->offset_ms = r.clock_ms - loop_now_ns() / 1000000;
    if (r.interval_s == 0) {
        loop_timer_at(p->timer, loop_now_ns() + REPEAT_NS);
        return;
    }
    must(pthread_mutex_lock(&p->lock) == 0);
    p->interval_s =
        r.interval_s < INTERVAL_S_MAX ? r.interval_s : INTERVAL_S_MAX;
    must(pthread_mutex_unlock(&p->lock) == 0);
    wait_for_interval(p);
    if (r.must_renew) {
        p->renew(p->arg);
    }
}

static void send_pulse(void *arg)
{
    struct pulser *p = arg;
    scoped_buf message = {0};
    const int64_t now_ns = loop_now_ns();
    const int64_t interval_s = pulser_interval_s(p);
    grpc_client_cancel(&p->call.call);
    if (interval_s == 0) {
        return;
    }
    /* Only a renewal tells whether this machine was removed. */
    if (now_ns >= p->overdue_ns ||
        client_reach(p->client, NULL) == CLIENT_REFUSED_REVOKED) {
        p->overdue_ns = now_ns + interval_s * SECOND_NS;
        p->renew(p->arg);
    }
    scoped_buf services = {0};
    service_report_read(&services);
    must(pthread_mutex_lock(&p->lock) == 0);
    p->pulse.clock_ms = now_ns / 1000000 + p->offset_ms;
    p->pulse.uptime_ms = (now_ns - p->started_ns) / 1000000;
    p->pulse.time_s = pki_now_s();
    p->pulse.failed_save_s = failed_saves_age_s() + 1;
    p->pulse.services = buf_bytes(&services);
    pulse_write(&p->pulse, &message);
    must(pthread_mutex_unlock(&p->lock) == 0);
    if (!client_ask(p->client, &p->call, PULSE_PATH, buf_bytes(&message))) {
        pulser_set_blocked(p, false);
    }
    const int64_t retry_ns = now_ns + RETRY_NS;
    loop_timer_at(p->timer,
                  retry_ns < p->overdue_ns ? retry_ns : p->overdue_ns);
}

void pulser_follow(struct pulser *p, const struct pulse *renewal,
                   int64_t interval_s)
{
    must(pthread_mutex_lock(&p->lock) == 0);
    if (p->pulse.files == 0) {
        loop_post(p->loop, &p->resume);
    }
    p->pulse = *renewal;
    p->interval_s = interval_s;
    must(pthread_mutex_unlock(&p->lock) == 0);
}

void pulser_set_blocked(struct pulser *p, bool is_blocked)
{
    must(pthread_mutex_lock(&p->lock) == 0);
    p->pulse.is_blocked = is_blocked;
    must(pthread_mutex_unlock(&p->lock) == 0);
}

struct pulser *pulser_new(struct loop *loop, struct client *client,
                          int64_t started_ns, void (*renew)(void *arg),
                          void *arg)
{
    struct pulser *p = xcalloc(1, sizeof *p);
    p->loop = loop;
    p->client = client;
    p->started_ns = started_ns;
    p->renew = renew;
    p->arg = arg;
    p->timer = loop_timer_new(loop, send_pulse, p);
    p->resume.run = resume;
    p->call.done = on_response;
    must(pthread_mutex_init(&p->lock, NULL) == 0);
    return p;
}

void pulser_free(struct pulser *p)
{
    loop_post_cancel(p->loop, &p->resume);
    loop_timer_free(p->timer);
    grpc_client_cancel(&p->call.call);
    buf_fini(&p->call.reply);
    must(pthread_mutex_destroy(&p->lock) == 0);
    free(p);
}
