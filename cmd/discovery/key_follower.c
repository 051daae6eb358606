#include "cmd/discovery/key_follower.h"

#include <string.h>

#include "cmd/ctl/message.h"

#define RETRY_MIN_NS (200 * MS_NS)
#define WATCH_MAX_NS (5 * SECOND_NS)

void follower_touch(struct follower *f)
{
    f->last_ns = loop_now_ns();
    f->first_ns = f->first_ns != NEVER_NS ? f->first_ns : f->last_ns;
}

static void wake(struct follower *f)
{
    follower_touch(f);
    loop_stop(f->service.loop);
}

static void on_events(struct kv_watch *watch, const struct kv_event *events,
                      size_t count, struct kv_header header)
{
    (void)events;
    (void)header;
    if (count > 0) {
        wake(container_of(watch, struct follower, watch));
    }
}

static void on_end(struct kv_watch *watch, enum status why, int64_t compacted)
{
    struct follower *f = container_of(watch, struct follower, watch);
    (void)why;
    (void)compacted;
    f->is_watching = false;
    f->retry_ns =
        backoff_next(&f->backoff, loop_now_ns(), RETRY_MIN_NS, WATCH_MAX_NS);
    wake(f);
}

static void on_gap(void *arg)
{
    struct follower *f = arg;
    f->has_gap = true;
    wake(f);
}

void follower_open(struct follower *f, const struct args *a,
                   struct kv_keys keys, int64_t ttl_s)
{
    *f = (struct follower){.watch = {.keys = keys,
                                     .no_values = true,
                                     .on_events = on_events,
                                     .on_end = on_end}};
    service_open(
        &f->service, a, NULL,
        (struct client_options){.request_ms = ttl_s < 10 ? ttl_s * 700 : 0});
    f->service.timeout_ms = args_ms(a, "command-timeout");
    client_on_gap(f->service.client, on_gap, f);
}

enum status follower_read(struct follower *f, struct arena *arena,
                          struct response *ret, struct fault *reterr)
{
    struct service *c = &f->service;
    if (f->has_gap && f->is_watching) {
        kv_unwatch(c->kv, &f->watch);
        f->is_watching = false;
    }
    f->has_gap = false;
    f->first_ns = NEVER_NS;
    const enum status st = service_read(
        c, (struct kv_range_spec){.keys = f->watch.keys}, arena, ret, reterr);
    if (st == ST_OK && !f->is_watching) {
        f->watch.start_revision = ret->revision + 1;
        f->is_watching = true;
        kv_watch(c->kv, &f->watch);
    }
    return st;
}

void follower_fail(struct follower *f, const struct fault *why,
                   int64_t delay_max_ns)
{
    if (!f->service.is_stopping && strcmp(why->text, f->reported.text) != 0) {
        ctl_warn("%s", why->text);
        ctl_explain(why->text);
    }
    f->reported = *why;
    f->retry_ns =
        backoff_next(&f->backoff, loop_now_ns(), RETRY_MIN_NS, delay_max_ns);
    follower_touch(f);
}

bool follower_recover(struct follower *f)
{
    const bool had_failed = f->reported.text[0] != '\0';
    f->reported.text[0] = '\0';
    return had_failed;
}
