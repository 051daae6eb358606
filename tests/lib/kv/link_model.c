#include "tests/lib/kv/link_model.h"

#define HALF (LINK_KEYS / 2)

const char *const link_keys[LINK_KEYS] = {"/d/0", "/d/1", "/d/2", "/d/3",
                                          "/e/0", "/e/1", "/e/2", "/e/3"};
const uint8_t link_zeros[5000];

static void move_name(struct link_model *t, size_t from, size_t to)
{
    if (t->inode[from] != 0 && from != to) {
        t->inode[to] = t->inode[from];
        t->inode[from] = 0;
    }
}

/* Moves or deletes the directory that begins at link_keys[first]. */
static struct kv_op directory_op(struct link_model *t, size_t first, bool moves)
{
    const struct bytes from = bytes_of(first == 0 ? "/d/" : "/e/");
    for (size_t i = first; i < first + HALF; i++) {
        move_name(t, i, moves ? i ^ HALF : i);
        t->inode[i] = 0;
    }
    if (moves) {
        return (struct kv_op){.type = KV_OP_MOVE,
                              .move = {from,
                                       bytes_of(first == 0 ? "/e/" : "/d/"),
                                       .prefix = true}};
    }
    return (struct kv_op){
        .type = KV_OP_DELETE_RANGE,
        .delete_range = {{from, bytes_of(first == 0 ? "/d0" : "/e0")}}};
}

static struct kv_op random_op(struct link_model *t, struct prng *p)
{
    const size_t x = prng_next(p) % LINK_KEYS, y = prng_next(p) % LINK_KEYS;
    const size_t inode = t->inode[x];
    const uint64_t kind = prng_next(p) % 16;
    const bool flag = prng_next(p) % 4 != 0;
    const struct bytes key = bytes_of(link_keys[x]);
    struct kv_move m = {key, bytes_of(link_keys[y]), .prefix = false};
    if (kind < 3) {
        t->inode[x] = flag && inode != 0 ? inode : ++t->inodes;
        t->size[t->inode[x]] = prng_next(p) % sizeof link_zeros;
        return (struct kv_op){.type = KV_OP_PUT,
                              .put = {key,
                                      {link_zeros, t->size[t->inode[x]]},
                                      .keep_lease = flag}};
    }
    /* Kinds 3 and 7 fail unless their keys exist. */
    switch ((kind == 3 || kind == 7) && (inode == 0 || t->inode[y] == 0)
                ? 8
                : kind) {
    case 3:
        return (struct kv_op){.type = KV_OP_PUT,
                              .put = {key, .ignore_value = true}};
    case 4:
        t->inode[x] = 0;
        return (struct kv_op){.type = KV_OP_DELETE_RANGE,
                              .delete_range = {{.key = key}}};
    case 5:
        return directory_op(t, x & HALF, flag);
    case 6:
        move_name(t, x, y);
        break;
    case 7:
        m.exchange = true;
        t->inode[x] = t->inode[y];
        t->inode[y] = inode;
        break;
    default:
        m.link = true;
        t->inode[y] = t->inode[y] != 0 ? t->inode[y] : inode;
    }
    return (struct kv_op){.type = KV_OP_MOVE, .move = m};
}

size_t link_model_step(struct link_model *t, link_model_check *accepts,
                       const void *store, struct prng *p,
                       struct kv_op ops[LINK_OPS_MAX])
{
    static struct link_model next;
    struct kv_txn_spec txn = {.success = ops};
    do {
        next = *t;
        txn.success_count = 1 + prng_next(p) % LINK_OPS_MAX;
        for (size_t i = 0; i < txn.success_count; i++) {
            ops[i] = random_op(&next, p);
        }
    } while (!accepts(store, &txn));
    *t = next;
    return txn.success_count;
}
