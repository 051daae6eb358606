#include "admin/status/overview_cache.h"

#include <pthread.h>
#include <signal.h>
#include <stdlib.h>

#include "admin/status/service_groups.h"
#include "lib/base/must.h"
#include "lib/net/loop.h"

#define REFRESH_NS INT64_C(1000000000)
#define STALE_NS   (10 * REFRESH_NS)
/* A scrape gets the result that the previous one requested. */
#define METRICS_REFRESH_NS (3 * REFRESH_NS)
#define METRICS_STALE_NS   (900 * REFRESH_NS)

struct result {
    struct overview *overview;
    struct buf json, metrics;
    int64_t at_ns;
};

struct overview_cache {
    const char *dir, *peer_url;
    struct result last;
    struct result next; /* the collecting thread owns this while it runs */
    pthread_t thread;
    bool has_thread;
};

static void result_fini(struct result *r)
{
    if (r->overview != NULL) {
        overview_fini(r->overview);
        free(r->overview);
    }
    buf_fini(&r->json);
    buf_fini(&r->metrics);
}

static void *collect(void *arg)
{
    struct overview_cache *c = arg;
    struct overview *o = c->next.overview = xcalloc(1, sizeof *o);
    overview_collect(c->dir, c->peer_url, OVERVIEW_TIMEOUT_MS, o);
    service_groups_gather(o);
    overview_write_metrics(o, &c->next.metrics);
    service_groups_diagnose(o, SEVERITY_NOTE, NULL);
    overview_write_json(o, &c->next.json);
    c->next.at_ns = loop_now_ns();
    return NULL;
}

/* Starts a collection if the last result is too old. Returns its age. */
static int64_t refresh(struct overview_cache *c, int64_t age_max_ns)
{
    if (c->has_thread && pthread_tryjoin_np(c->thread, NULL) == 0) {
        c->has_thread = false;
        result_fini(&c->last);
        c->last = c->next;
        c->next = (struct result){.at_ns = 0};
    }
    const int64_t age_ns = loop_now_ns() - c->last.at_ns;
    if (!c->has_thread && age_ns > age_max_ns) {
        sigset_t all, old;
        (void)sigfillset(&all);
        must(pthread_sigmask(SIG_SETMASK, &all, &old) == 0);
        c->has_thread = pthread_create(&c->thread, NULL, collect, c) == 0;
        must(pthread_sigmask(SIG_SETMASK, &old, NULL) == 0);
    }
    return age_ns;
}

void overview_cache_read(struct overview_cache *c, struct buf *to)
{
    if (refresh(c, REFRESH_NS) < STALE_NS) {
        buf_append(to, buf_bytes(&c->last.json));
    }
}

const struct overview *overview_cache_get(struct overview_cache *c)
{
    return refresh(c, REFRESH_NS) < STALE_NS ? c->last.overview : NULL;
}

void overview_cache_metrics(struct overview_cache *c, struct buf *to)
{
    if (refresh(c, METRICS_REFRESH_NS) < METRICS_STALE_NS) {
        buf_append(to, buf_bytes(&c->last.metrics));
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
    result_fini(&c->last);
    result_fini(&c->next);
    free(c);
}
