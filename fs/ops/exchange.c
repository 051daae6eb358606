/* RENAME_EXCHANGE where at least one side is a directory.
 *
 * All that is called by one name changes places with all that is called by the
 * other: the keys A and A/… with B and B/…, in one transaction.  A key that has
 * a counterpart is exchanged with it, the others move.  The store takes only so
 * many operations at once; beyond that it is EXDEV.
 */

#include <errno.h>
#include <stdlib.h>

#include "fs/core/path.h"
#include "fs/core/target.h"
#include "fs/ops/names.h"
#include "lib/base/must.h"

#define OPS_MAX 96 /* below the store's limit */

struct side {
    struct bytes suffixes[OPS_MAX + 1]; /* behind the name; borrowed, sorted */
    size_t count;
    int64_t mod_revision; /* of the name's own key; 0: none */
};

struct fs_exchange {
    struct kv_op ops[2 * OPS_MAX + 2];
    struct buf keys[2 * (2 * OPS_MAX + 2)];
    size_t ops_count;
};

static void release(void *exchange)
{
    struct fs_exchange *x = exchange;
    for (size_t i = 0; i < count_of(x->keys); i++) {
        buf_fini(&x->keys[i]);
    }
    free(x);
}

/* The name's key and all below it; false: too many. */
static bool take_side(struct side *s, const struct fs_target *t,
                      const struct kv_op_result *own,
                      const struct kv_op_result *below)
{
    if (below->range.items_count > OPS_MAX - 1) {
        return false;
    }
    if (own->range.items_count > 0) {
        s->mod_revision = own->range.items[0].mod_revision;
        s->suffixes[s->count++] = BYTES_NONE;
    }
    for (size_t i = 0; i < below->range.items_count; i++) {
        s->suffixes[s->count++] =
            bytes_after(below->range.items[i].key, t->key.size);
    }
    return true;
}

static struct bytes full_key(struct fs_exchange *x, const struct fs_target *t,
                             struct bytes suffix, size_t which)
{
    struct buf *key = &x->keys[2 * x->ops_count + which];
    buf_append(key, buf_bytes(&t->key));
    buf_append(key, suffix);
    return buf_bytes(key);
}

static void add_move(struct fs_exchange *x, const struct fs_target *from,
                     const struct fs_target *to, struct bytes suffix,
                     bool exchange)
{
    const struct kv_move move = {.from = full_key(x, from, suffix, 0),
                                 .to = full_key(x, to, suffix, 1),
                                 .exchange = exchange,
                                 .along = (uint32_t)suffix.size};
    x->ops[x->ops_count++] = (struct kv_op){.type = KV_OP_MOVE, .move = move};
}

/* Both sides are sorted: one walk finds the pairs. */
static void pair_up(struct fs_call *c, struct fs_exchange *x,
                    const struct side *a, const struct side *b)
{
    size_t i = 0;
    size_t j = 0;
    while (i < a->count || j < b->count) {
        const int order = i == a->count ? 1
                          : j == b->count
                              ? -1
                              : bytes_compare(a->suffixes[i], b->suffixes[j]);
        if (order < 0) {
            add_move(x, &c->target, &c->other, a->suffixes[i++], false);
        } else if (order > 0) {
            add_move(x, &c->other, &c->target, b->suffixes[j++], false);
        } else {
            add_move(x, &c->target, &c->other, a->suffixes[i++], true);
            j++;
        }
    }
}

/* A directory without a marker ends with its last key, even within a
 * transaction. So the first move comes from the side whose parent has another
 * key, and the second from the other side; then each parent has one to keep. */
static void keep_parents(struct fs_exchange *x, const struct fs_target *first)
{
    for (size_t at = 0; at < 2; at++) {
        for (size_t i = at; i < x->ops_count; i++) {
            const struct kv_op op = x->ops[i];
            const bool from_first =
                bytes_equal(op.move.from, buf_bytes(&first->key)) ||
                bytes_starts_with(op.move.from, buf_bytes(&first->below));
            if (from_first == (at == 0)) {
                memmove(&x->ops[at + 1], &x->ops[at], (i - at) * sizeof op);
                x->ops[at] = op;
                break;
            }
        }
    }
}

static void swapped(struct fs_call *c)
{
    const enum status st = fs_call_status(c);
    if (st == ST_OLD_MEMBER) {
        fs_reply_errno(c, EXDEV); /* as for any move that the store lacks */
    } else if (st != ST_OK && st != ST_KEY_NOT_FOUND) {
        fs_reply_status(c, st);
    } else if (st == ST_OK && c->txn.result.succeeded) {
        fs_names_done(c);
    } else {
        fs_exchange_names(c); /* somebody was faster */
    }
}

static void looked(struct fs_call *c)
{
    struct side a = {.count = 0};
    struct side b = {.count = 0};
    const struct kv_op_result *results = c->txn.result.results;
    const int64_t revision = fs_call_revision(c);
    struct fs_exchange *x = xcalloc(1, sizeof *x);
    fs_call_keep(c, x, release);
    if (fs_call_fails(c, fs_call_is_current(c) ? 0 : ESTALE)) {
        return; /* the kernel walks again */
    }
    if (!take_side(&a, &c->target, &results[0], &results[1]) ||
        !take_side(&b, &c->other, &results[2], &results[3])) {
        fs_reply_errno(c, EXDEV);
        return;
    }
    if (a.count == 0 || b.count == 0) {
        fs_reply_errno(c, ENOENT);
        return;
    }
    pair_up(c, x, &a, &b);
    if (x->ops_count > OPS_MAX) {
        fs_reply_errno(c, EXDEV);
        return;
    }
    /* A key that is exchanged keeps both parents by itself. */
    if (x->ops_count == a.count + b.count &&
        c->target.parent != c->other.parent) {
        const bool alone = a.count == 1 && c->txn.result.results_count > 4 &&
                           results[4].range.items_count == 1;
        keep_parents(x, alone || a.count < b.count ? &c->other : &c->target);
    }
    struct kv_txn_spec *txn = fs_call_txn(c);
    fs_call_if(c, fs_target_key(&c->target), KV_COMPARE_MOD, KV_COMPARE_EQUAL,
               a.mod_revision);
    fs_call_if(c, fs_target_key(&c->other), KV_COMPARE_MOD, KV_COMPARE_EQUAL,
               b.mod_revision);
    fs_call_if(c, fs_target_below(&c->target), KV_COMPARE_MOD, KV_COMPARE_LESS,
               revision + 1);
    fs_call_if(c, fs_target_below(&c->other), KV_COMPARE_MOD, KV_COMPARE_LESS,
               revision + 1);
    txn->success = x->ops;
    txn->success_count = x->ops_count;
    fs_call_ask(c, swapped);
}

void fs_exchange_names(struct fs_call *c)
{
    struct kv_txn_spec *txn = fs_call_txn(c);
    const struct fs_target *targets[] = {&c->target, &c->other};
    if (c->target.kind != FS_TARGET_KEY || c->other.kind != FS_TARGET_KEY ||
        fs_key_is_marker(buf_bytes(&c->target.key)) ||
        fs_key_is_marker(buf_bytes(&c->other.key))) {
        fs_reply_errno(c, EINVAL); /* names that stand for one key only */
        return;
    }
    for (size_t i = 0; i < count_of(targets); i++) {
        c->success[2 * i] = fs_op_key(fs_target_key(targets[i]));
        c->success[2 * i + 1] = fs_op_key(fs_target_below(targets[i]));
        c->success[2 * i + 1].range.limit = OPS_MAX;
    }
    txn->success_count = 4;
    /* For keep_parents(). A user of the store may lack the right to ask. */
    const struct fs_node *parent = c->target.parent;
    if (c->fs->users == NULL && parent != c->fs->root &&
        bytes_starts_with(buf_bytes(&c->target.key), fs_node_key(parent)) &&
        !fs_directory_is_virtual(c->fs, parent)) {
        buf_clear(&c->data);
        fs_path_end(fs_node_key(parent), &c->data);
        const struct kv_keys keys = {
            .key = {c->target.key.data, fs_node_key(parent).size},
            .end = buf_bytes(&c->data)};
        fs_call_then(c, fs_op_keys(keys, 2));
    }
    fs_call_ask_or_fail(c, looked);
}
