/* Helps to grant leases for names that programs look up constantly.
 *
 * A worker grants a lease by opening the name; the reply to its LOOKUP sets the
 * dentry's timeout. If a program's LOOKUP is in flight at that moment, the
 * reply to it resets the timeout, and the lease is lost. A program in a tight
 * loop nearly always has a LOOKUP in flight. So after such a loss, the mount
 * delays the next request of each program thread involved until the worker has
 * retried. This affects only speed. */

#include <linux/fuse.h>
#include <stdlib.h>
#include <string.h>

#include "fs/cache/state.h"

/* The longest time that a request is delayed. A limit is needed because the
 * thread that retries the grant may block. */
#define HOLD_NS 10000000LL
/* After a delay has reached HOLD_NS, no request is delayed for this long. */
#define BACKOFF_NS 100000000LL
/* The most files whose attributes provoke_requests() invalidates. */
#define FILES_MAX 16

struct held {
    struct list link;
    size_t size;
    alignas(uint64_t) uint8_t bytes[];
};

static size_t index_of(const struct fs_contention *c, uint32_t thread)
{
    size_t i = 0;
    while (i < c->threads_count && c->threads[i] != thread) {
        i++;
    }
    return i;
}

/* Invalidates the attributes of some leased files below the directory, so that
 * a program that accesses them must send a FUSE request. The mount can pause a
 * program only by delaying a request, and a fully cached file causes none. */
static void provoke_requests(const struct fs_pin *directory)
{
    struct omap_node *at = omap_next(&directory->by_key);
    for (size_t i = 0; i < FILES_MAX && at != NULL &&
                       bytes_starts_with(at->key, directory->by_key.key);
         i++, at = omap_next(at)) {
        fs_pin_invalidate_attr(container_of(at, struct fs_pin, by_key));
    }
}

static void on_timeout(struct fs *fs, struct fs_timer *timer)
{
    struct fs_contention *c = container_of(timer, struct fs_contention, timer);
    c->backoff_ns = fs->now_ns + BACKOFF_NS;
    while (!list_is_empty(&c->pins)) {
        fs_contention_end(container_of(c->pins.next, struct fs_pin, contended));
    }
    fs_contention_release(fs->cache);
}

void fs_contention_note(struct fs_pin *p, uint32_t thread)
{
    struct fs *fs = p->cache->fs;
    struct fs_contention *c = &p->cache->contention;
    if (thread == 0 || fs->now_ns < c->backoff_ns) {
        return;
    }
    if (c->threads_count == 0) {
        fs_timer_set(fs, &c->timer, fs->now_ns + HOLD_NS);
    }
    if (index_of(c, thread) == c->threads_count &&
        c->threads_count < count_of(c->threads)) {
        c->threads[c->threads_count++] = thread;
    }
    if (list_is_empty(&p->contended)) {
        list_push(&c->pins, &p->contended);
        p->node->contended = true;
        if (p->node->directory) {
            provoke_requests(p);
        }
    }
}

void fs_contention_end(struct fs_pin *p)
{
    list_remove(&p->contended);
    p->node->contended = false;
}

bool fs_cache_holds(struct fs *fs, struct bytes request)
{
    struct fs_contention *c = fs->cache != NULL ? &fs->cache->contention : NULL;
    struct fuse_in_header header;
    if (c == NULL || c->threads_count == 0 || request.size < sizeof header) {
        return false;
    }
    memcpy(&header, request.data, sizeof header);
    if ((header.opcode != FUSE_LOOKUP && header.opcode != FUSE_GETATTR &&
         header.opcode != FUSE_OPEN) ||
        index_of(c, header.pid) == c->threads_count) {
        return false;
    }
    struct held *h = xmalloc(sizeof *h + request.size);
    list_init(&h->link);
    h->size = request.size;
    memcpy(h->bytes, request.data, request.size);
    list_push(&c->held, &h->link);
    return true;
}

void fs_contention_release(struct fs_cache *cache)
{
    struct fs_contention *c = &cache->contention;
    if (c->threads_count == 0 || !list_is_empty(&c->pins)) {
        return;
    }
    c->threads_count = 0;
    fs_timer_stop(cache->fs, &c->timer);
    for (struct list *at; (at = list_pop(&c->held)) != NULL;) {
        struct held *h = container_of(at, struct held, link);
        const struct fuse_buf request = {.size = h->size, .mem = h->bytes};
        fuse_session_process_buf(cache->fs->session, &request);
        free(h);
    }
}

void fs_contention_init(struct fs_cache *cache)
{
    list_init(&cache->contention.pins);
    list_init(&cache->contention.held);
    cache->contention.timer.fire = on_timeout;
}

void fs_contention_fini(struct fs_cache *cache)
{
    fs_timer_stop(cache->fs, &cache->contention.timer);
    for (struct list *at; (at = list_pop(&cache->contention.held)) != NULL;) {
        free(container_of(at, struct held, link));
    }
}
