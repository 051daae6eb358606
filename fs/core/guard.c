#include "fs/core/guard.h"

#include "fs/core/inode.h"
#include "fs/core/local.h"
#include "fs/core/path.h"
#include "lib/base/must.h"

void fs_guard_wrap(struct fs_guard_layer *layer, struct kv_keys keys,
                   enum kv_compare_result result, int64_t revision,
                   struct kv_txn_spec *change)
{
    layer->inner = *change;
    layer->otherwise = (struct kv_op){.type = KV_OP_TXN, .txn = &layer->inner};
    layer->refuses = (struct kv_compare){.keys = keys,
                                         .target = KV_COMPARE_CREATE,
                                         .result = result,
                                         .number = revision};
    *change = (struct kv_txn_spec){.compares = &layer->refuses,
                                   .compares_count = 1,
                                   .failure = &layer->otherwise,
                                   .failure_count = 1};
}

void fs_guard_put(struct fs *fs, struct fs_guard *g, struct bytes below,
                  struct kv_txn_spec *change)
{
    /* A directory that continues a long name moves with the one around it. */
    below.size = fs_path_component(below);
    const struct fs_node *n = fs_node_find(fs, true, below);
    /* So does one that only local names keep, with the nearest that has keys. A
     * user of the store may lack the right to ask for that one. */
    while (n != NULL && n->state == FS_NODE_EMPTY && fs->users == NULL &&
           fs_local_needs(fs, below)) {
        below = fs_node_parent_key(fs, n);
        below.size = fs_path_component(below);
        n = fs_node_find(fs, true, below);
    }
    if (bytes_starts_with(buf_bytes(&fs->prefix), below) ||
        (n != NULL && n->state == FS_NODE_EMPTY)) {
        return;
    }
    buf_clear(&g->below);
    buf_append(&g->below, below);
    fs_path_end(below, &g->end);
    const struct kv_keys keys = {buf_bytes(&g->below), buf_bytes(&g->end)};
    g->directory = n != NULL ? n->id : 0;
    struct fs_guard_layer *layer = g->layers;
    if (g->directory != 0) {
        fs_guard_wrap(layer++, keys, KV_COMPARE_GREATER, fs->seen_revision,
                      change);
    }
    fs_guard_wrap(layer, keys, KV_COMPARE_EQUAL, 0, change);
    g->state = FS_GUARD_SET;
}

void fs_guard_unwrap(struct kv_txn_result *answer)
{
    must(answer->results_count == 1);
    *answer = *answer->results[0].txn;
}

bool fs_guard_take(struct fs *fs, struct fs_guard *g, struct kv_txn *txn)
{
    if (g->directory != 0 && !txn->result.succeeded) {
        fs_guard_unwrap(&txn->result);
        const struct fs_node *n = fs_node_find(fs, true, buf_bytes(&g->below));
        if (txn->result.succeeded && n != NULL && n->id == g->directory) {
            fs->seen_revision = txn->call.header.revision;
            g->layers[0].refuses.number = fs->seen_revision;
            return false;
        }
    }
    if (txn->result.succeeded) {
        g->state = FS_GUARD_MISSED;
    } else {
        fs_guard_unwrap(&txn->result);
    }
    return true;
}

void fs_guard_fini(struct fs_guard *g)
{
    buf_fini(&g->below);
    buf_fini(&g->end);
}
