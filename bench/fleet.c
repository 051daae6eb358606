/* Simulated remote mounts for bench/fleet: each has the connection, the mirror
 * and the watch of `keelfs mount`, without FUSE.
 *
 *   bench-fleet COUNT PREFIX ENDPOINT...
 *
 * Prints "ready" when all have loaded the prefix, and "KEY NS" when the last of
 * them has the event of a new key.  NS is CLOCK_MONOTONIC.  Only one key may be
 * in flight at a time.  Runs until it is killed.
 */

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/client.h"
#include "client/mirror/mirror.h"
#include "lib/base/buf.h"

#define COUNT_MAX 100000

struct mount {
    struct mirror *mirror;
    struct kv_watch watch;
    bool is_ready;
};

static struct kv_keys keys;
static long count, ready_count, notified_count;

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
                                         .on_state = on_state,
                                         .arg = m};
        m->mirror = mirror_new(loop, client_kv(client), &o);
    }
    return st;
}

int main(int argc, char **argv)
{
    static struct buf end;
    static struct mount mounts[COUNT_MAX];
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
    loop_run(loop);
    return 0;
}
