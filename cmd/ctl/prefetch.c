#include "cmd/ctl/prefetch.h"

#include <stdlib.h>
#include <string.h>

#include "cmd/ctl/session_internal.h"
#include "lib/base/must.h"
#include "lib/base/omap.h"

#define RANGE_PATH "/etcdserverpb.KV/Range"

struct prefetched_read {
    struct omap_node node; /* its key is `request` */
    struct buf request;
    struct channel_call call;
    struct prefetched_read *next;
};

static struct omap reads;

void prefetch_range(struct prefetch *p, Etcdserverpb__RangeRequest request)
{
    struct channel *ch = &session.cluster->channel;
    struct buf encoded = {0};
    request.base.descriptor = &etcdserverpb__range_request__descriptor;
    session_pack(&encoded, &request.base);
    if (!channel_is_ready(ch) ||
        omap_find(&reads, buf_bytes(&encoded)) != NULL) {
        buf_fini(&encoded);
        return;
    }
    struct prefetched_read *r = xcalloc(1, sizeof *r);
    r->request = encoded;
    r->node.key = buf_bytes(&r->request);
    r->next = p->reads;
    p->reads = r;
    (void)omap_insert(&reads, &r->node);
    channel_ask(ch, &r->call, RANGE_PATH, session.timeout_ms, r->node.key);
}

void prefetch_drop(struct prefetch *p)
{
    while (p->reads != NULL) {
        struct prefetched_read *r = p->reads;
        p->reads = r->next;
        omap_remove(&reads, &r->node);
        grpc_client_cancel(&r->call.call);
        buf_fini(&r->call.reply);
        buf_fini(&r->request);
        free(r);
    }
}

struct channel_call *prefetch_find(const char *path, struct bytes request)
{
    struct omap_node *node = reads.count > 0 && strcmp(path, RANGE_PATH) == 0
                                 ? omap_find(&reads, request)
                                 : NULL;
    return node != NULL
               ? &container_of(node, struct prefetched_read, node)->call
               : NULL;
}
