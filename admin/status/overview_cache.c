#include "admin/status/overview_cache.h"

#include <pthread.h>
#include <signal.h>
#include <stdlib.h>

#include "admin/status/overview.h"
#include "lib/base/must.h"
#include "lib/net/loop.h"

#define REFRESH_NS INT64_C(1000000000)
#define STALE_NS   (10 * REFRESH_NS)

struct result {
    struct buf json;
    int64_t at_ns;
};

struct overview_cache {
    const char *dir, *peer_url;
    struct result last;
    struct result next; /* the collecting thread owns this while it runs */
    pthread_t thread;
    bool has_thread;
};

static void *collect(void *arg)
{
    struct overview_cache *c = arg;
    struct overview o;
    overview_collect(c->dir, c->peer_url, OVERVIEW_TIMEOUT_MS, &o);
    overview_write_json(&o, &c->next.json);
    overview_fini(&o);
    c->next.at_ns = loop_now_ns();
    return NULL;
}

void overview_cache_read(struct overview_cache *c, struct buf *to)
{
    if (c->has_thread && pthread_tryjoin_np(c->thread, NULL) == 0) {
        c->has_thread = false;
        buf_fini(&c->last.json);
        c->last = c->next;
        c->next = (struct result){.at_ns = 0};
    }
    const int64_t age_ns = loop_now_ns() - c->last.at_ns;
    if (age_ns < STALE_NS) {
        buf_append(to, buf_bytes(&c->last.json));
    }
    if (!c->has_thread && age_ns > REFRESH_NS) {
        sigset_t all, old;
        (void)sigfillset(&all);
        must(pthread_sigmask(SIG_SETMASK, &all, &old) == 0);
        c->has_thread = pthread_create(&c->thread, NULL, collect, c) == 0;
        must(pthread_sigmask(SIG_SETMASK, &old, NULL) == 0);
    }
}

struct overview_cache *overview_cache_new(const char *dir, const char *peer_url)
{
    struct overview_cache *c = xcalloc(1, sizeof *c);
    c->dir = dir;
    c->peer_url = peer_url;
    return c;
}

void overview_cache_free(struct overview_cache *c)
{
    if (c == NULL) {
        return;
    }
    if (c->has_thread) {
        must(pthread_join(c->thread, NULL) == 0);
    }
    buf_fini(&c->last.json);
    buf_fini(&c->next.json);
    free(c);
}
