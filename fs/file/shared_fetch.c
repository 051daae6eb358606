#include "fs/file/shared_fetch.h"

#include <stdlib.h>

#include "fs/core/target.h"
#include "fs/file/handle.h"
#include "fs/file/inode_private.h"

/* Smaller values are not worth a wait. */
#define SHARED_MIN ((uint64_t)64 << 10)

struct fetch {
    struct fs *fs;
    fs_step *next, *again;
    uint64_t bytes; /* in transit; 0 unless the call fetches the value */
    struct list waiters;
    /* The version that a handle had when the read began. */
    struct payload *value;
    int64_t revision;
    uint32_t sum;
    struct kv_item item; /* the result, with that value */
};

static void fetch_free(void *arg)
{
    struct fetch *f = arg;
    f->bytes = 0;
    if (!f->fs->stopping) {
        fs_call_wake(&f->waiters);
    }
    while (!list_is_empty(&f->waiters)) {
        (void)list_pop(&f->waiters);
    }
    payload_drop(f->value);
    free(f);
}

/* The waiters continue once the call has made its handle. */
static void finish(struct fs_call *c)
{
    struct fetch *f = c->kept;
    list_each (at, &f->waiters) {
        container_of(at, struct fs_call, waiting)->request.deadline_ns =
            c->fs->now_ns + c->fs->options.timeout_ms * 1000000;
    }
    c->kept = NULL;
    f->next(c);
    fetch_free(f);
}

static void resume(struct fs_call *c)
{
    fs_request_start(&c->request, c->request.deadline_ns);
    ((const struct fetch *)c->kept)->again(c);
}

/* Returns the fetch of the same file, or any if too much is in transit. */
static struct fetch *find_awaited(const struct fs_call *c)
{
    struct fetch *oldest = NULL;
    uint64_t bytes = 0;
    list_each (at, &c->fs->calls) {
        const struct fs_call *other = container_of(at, struct fs_call, link);
        struct fetch *f = other->kept;
        if (f == NULL || other->kept_free != fetch_free || f->bytes == 0) {
            continue;
        }
        if (other->node == c->node) {
            return f;
        }
        oldest = oldest != NULL ? oldest : f;
        bytes += f->bytes;
    }
    return bytes >= c->fs->views_max / 8 && c->node->size >= 16 * SHARED_MIN
               ? oldest
               : NULL;
}

static void fetch_or_wait(struct fs_call *c)
{
    struct fetch *f = c->kept, *awaited = find_awaited(c);
    if (awaited != NULL) {
        /* The other call times out, unless its transfer makes progress. */
        fs_request_stop(&c->request);
        fs_call_wait(c, &awaited->waiters, resume);
    } else {
        f->bytes = c->node->size;
        fs_call_ask_or_fail(c, finish);
    }
}

static void on_version(struct fs_call *c)
{
    struct fetch *f = c->kept;
    if (c->range.result.items_count == 0) {
        finish(c);
        return;
    }
    struct kv_item item = c->range.result.items[0];
    item.value = payload_bytes(f->value);
    if (item.mod_revision == f->revision && item.value_sum == f->sum &&
        item.value_size == item.value.size) {
        f->item = item;
        c->range.result.items = &f->item;
        finish(c);
    } else {
        const bool is_serializable = c->range.spec.serializable;
        fs_call_read(c, c->node)->serializable = is_serializable;
        fetch_or_wait(c);
    }
}

void fs_shared_fetch(struct fs_call *c, fs_step *next, fs_step *again)
{
    const struct fs_node *n = c->node;
    if (c->range.spec.keys_only || n->size < SHARED_MIN ||
        n->state != FS_NODE_STORED || !fs_is_remote(c->fs)) {
        fs_call_ask_or_fail(c, next);
        return;
    }
    struct fetch *f = xmalloc(sizeof *f);
    *f = (struct fetch){.fs = c->fs, .next = next, .again = again};
    list_init(&f->waiters);
    fs_call_keep(c, f, fetch_free);
    const struct fs_handle *h = n->file->latest;
    if (h == NULL || h->pinned_revision != n->mod_revision ||
        payload_bytes(h->pinned).size != n->size) {
        fetch_or_wait(c);
        return;
    }
    f->value = payload_hold(h->pinned);
    f->revision = h->pinned_revision;
    f->sum = h->pinned_sum;
    c->range.spec.keys_only = true;
    fs_call_ask_or_fail(c, on_version);
}
