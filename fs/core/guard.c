#include "fs/core/guard.h"

#include "fs/core/inode.h"
#include "fs/core/path.h"
#include "lib/base/must.h"

void fs_guard_put(struct fs *fs, struct fs_guard *g, struct bytes below,
                  struct kv_txn_spec *change)
{
    const struct fs_node *n = fs_node_find(fs, true, below);
    if (n == fs->root || (n != NULL && n->empty) || below.size == 0 ||
        fs_path_is_continued(below)) {
        return;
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
    g->state = FS_GUARD_SET;
}

void fs_guard_take(struct fs_guard *g, struct kv_txn_result *answer)
{
    if (answer->succeeded) {
        g->state = FS_GUARD_MISSED;
        return;
    }
    must(answer->results_count == 1);
    *answer = *answer->results[0].txn;
}

void fs_guard_fini(struct fs_guard *g)
{
    buf_fini(&g->below);
    buf_fini(&g->end);
}
