/* Simulated remote mounts for bench/fleet: each has the connection, the mirror
 * and the watch of `keelfs mount`, without FUSE.
 *
 *   bench-fleet COUNT PREFIX ENDPOINT...
 *
 * Prints "ready" when all have loaded the prefix, and "KEY NS" when the last of
 * them has the event of a new key.  NS is CLOCK_MONOTONIC.  Only one key may be
 * in flight at a time.  Runs until it is killed.
 *
 * After SIGUSR1, each mount reads the key PREFIX + "file-0" once a second.
 * SIGUSR2 stops that, and prints "reads SUCCEEDED FAILED".
 */

#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/client.h"
#include "client/mirror/mirror.h"
#include "lib/base/buf.h"

#define COUNT_MAX        100000
#define TICKS_PER_SECOND 200

struct mount {
    struct mirror *mirror;
    struct kv_watch watch;
    struct kv_range read;
    bool is_ready, is_reading;
};

static struct kv_keys keys;
static long count, ready_count, notified_count;
static struct mount mounts[COUNT_MAX];

static volatile sig_atomic_t last_signal;
static struct loop_timer *read_timer;
static struct buf read_key;
static long ticks, reads_succeeded, reads_failed;

static void on_signal(int number)
{
    last_signal = number;
}

static void read_done(struct kv_call *call)
{
    struct mount *m = container_of(call, struct mount, read.call);
    m->is_reading = false;
    if (call->status == ST_OK && m->read.result.items_count == 1) {
        reads_succeeded++;
    } else {
        reads_failed++;
    }
}

static void on_tick(void *arg)
{
    (void)arg;
    loop_timer_at(read_timer, loop_now_ns() + 1000000000 / TICKS_PER_SECOND);
    if (last_signal == SIGUSR2) {
        last_signal = 0;
        (void)printf("reads %ld %ld\n", reads_succeeded, reads_failed);
    }
    for (long i = ticks++ % TICKS_PER_SECOND;
         last_signal == SIGUSR1 && i < count; i += TICKS_PER_SECOND) {
        struct mount *m = &mounts[i];
        if (!m->is_reading) {
            m->is_reading = true;
            m->read = (struct kv_range){
                .call = {.done = read_done, .any_revision = true},
                .spec.keys.key = buf_bytes(&read_key)};
            kv_range(mirror_kv(m->mirror), &m->read);
        }
    }
}

static void on_events(struct kv_watch *watch, const struct kv_event *events,
                      size_t events_count, struct kv_header header)
{
    (void)watch;
    (void)header;
    for (size_t i = 0; i < events_count; i++) {
        const struct kv_item *item = &events[i].item;
        if (events[i].type == KV_EVENT_PUT && item->version == 1 &&
            ++notified_count == count) {
            notified_count = 0;
            (void)printf("%.*s %" PRId64 "\n", (int)item->key.size,
                         (const char *)item->key.data, loop_now_ns());
        }
    }
}

static void on_state(void *arg, enum status st)
{
    struct mount *m = arg;
    if (st != ST_OK || m->is_ready) {
        return;
    }
    m->is_ready = true;
    m->watch =
        (struct kv_watch){.keys = keys, .first = true, .on_events = on_events};
    kv_watch(mirror_kv(m->mirror), &m->watch);
    if (++ready_count == count) {
        (void)puts("ready");
    }
}

static enum status start(struct loop *loop, struct mount *m,
                         const struct client_options *options,
                         struct fault *reterr)
{
    struct client *client;
    const enum status st = client_new(loop, options, &client, reterr);
    if (st == ST_OK) {
        const struct mirror_options o = {.keys = &keys,
                                         .keys_count = 1,
                                         .client = client,
                                         .lease_root = keys.key,
                                         .on_state = on_state,
                                         .arg = m};
        m->mirror = mirror_new(loop, client_kv(client), &o);
    }
    return st;
}

int main(int argc, char **argv)
{
    static struct buf end;
    struct loop *loop;
    struct fault fault;
    count = argc > 3 ? strtol(argv[1], NULL, 10) : 0;
    if (count < 1 || count > COUNT_MAX || argv[2][0] == '\0') {
        (void)fputs("usage: bench-fleet COUNT PREFIX ENDPOINT...\n", stderr);
        return 2;
    }
    (void)setvbuf(stdout, NULL, _IOLBF, 0);
    buf_append(&end, bytes_of(argv[2]));
    end.data[end.size - 1]++;
    keys = (struct kv_keys){bytes_of(argv[2]), buf_bytes(&end)};
    enum status st = loop_new(&(struct loop_options){0}, &loop, &fault);
    for (long i = 0; st == ST_OK && i < count; i++) {
        const struct client_options options = {
            .endpoints = (const char *const *)argv + 3,
            .endpoints_count = (size_t)argc - 3,
            .seed = (uint64_t)i + 1};
        st = start(loop, &mounts[i], &options, &fault);
    }
    if (st != ST_OK) {
        (void)fprintf(stderr, "bench-fleet: %s\n", fault.text);
        return 1;
    }
    buf_append(&read_key, keys.key);
    buf_append(&read_key, bytes_of("file-0"));
    (void)signal(SIGUSR1, on_signal);
    (void)signal(SIGUSR2, on_signal);
    read_timer = loop_timer_new(loop, on_tick, NULL);
    on_tick(NULL);
    loop_run(loop);
    return 0;
}
