#include "fs/core/guard.h"

#include <errno.h>

#include "fs/core/call.h"
#include "fs/core/path.h"
#include "lib/base/must.h"

bool fs_guard_put(struct fs *fs, struct fs_guard *g, struct bytes below,
                  struct kv_txn_spec *change)
{
    const struct fs_node *n = fs_node_find(fs, true, below);
    if (n == fs->root || (n != NULL && n->empty) || below.size == 0 ||
        fs_path_is_continued(below)) {
        return false;
    }
    buf_clear(&g->below);
    buf_append(&g->below, below);
    fs_path_end(below, &g->end);
    g->inner = *change;
    g->change = (struct kv_op){.type = KV_OP_TXN, .txn = &g->inner};
    g->nothing = (struct kv_compare){
        .keys = {.key = buf_bytes(&g->below), .end = buf_bytes(&g->end)},
        .target = KV_COMPARE_CREATE,
        .number = 0};
    *change = (struct kv_txn_spec){.compares = &g->nothing,
                                   .compares_count = 1,
                                   .failure = &g->change,
                                   .failure_count = 1};
    return true;
}

bool fs_guard_take(struct kv_txn_result *answer)
{
    if (answer->succeeded) {
        return false;
    }
    must(answer->results_count == 1);
    *answer = *answer->results[0].txn;
    return true;
}

void fs_guard_fini(struct fs_guard *g)
{
    buf_fini(&g->below);
    buf_fini(&g->end);
}

static void answered(struct fs_call *c)
{
    if (fs_call_status(c) == ST_OK && !fs_guard_take(&c->txn.result)) {
        fs_reply_errno(c, ESTALE); /* the kernel walks again */
        return;
    }
    c->guard.next(c);
}

void fs_call_ask_within(struct fs_call *c, const struct fs_node *directory,
                        void (*next)(struct fs_call *c))
{
    c->guard.next = next;
    fs_call_ask(
        c, fs_guard_put(c->fs, &c->guard, fs_node_key(directory), &c->txn.spec)
               ? answered
               : next);
}
