/* Hands the queued replays over to the next process at a reload. */

#include <stdlib.h>

#include "fs/core/serialize.h"
#include "fs/notify/inode_private.h"
#include "fs/notify/op.h"
#include "lib/base/must.h"

static int by_order(const void *a, const void *b)
{
    const struct fs_op *x = *(struct fs_op *const *)a;
    const struct fs_op *y = *(struct fs_op *const *)b;
    return x->added < y->added ? -1 : x->added > y->added;
}

/* Returns all queued and delayed operations, oldest first. */
static struct fs_op **all_of(const struct fs_replay *r, size_t *ret_count)
{
    struct fs_op **all = (struct fs_op **)xcalloc(r->queued + 1, sizeof *all);
    size_t count = 0;
    list_each (at, &r->resting) {
        all[count++] = container_of(at, struct fs_op, rests);
    }
    list_each (d, &r->busy) {
        list_each (at, &fs_replay_directory(d)->notify->ops) {
            struct fs_place *p = container_of(at, struct fs_place, turn);
            if (p == &p->op->place || list_is_empty(&p->op->place.turn)) {
                all[count++] = p->op;
            }
        }
    }
    must(count == r->queued);
    qsort((void *)all, count, sizeof *all, by_order);
    *ret_count = count;
    return all;
}

static void carry_place(struct fs_carry *c, struct fs_op *op,
                        struct fs_place *p)
{
    p->op = op;
    fs_carry_held(c, &p->in);
    CARRY(c, p->name);
}

/* The kernel still has the old name of a file that the operation moves. */
static void note_renamed(const struct fs *fs, const struct fs_op *op,
                         struct fs_node *n)
{
    if (n != NULL && !n->directory && n->lookups > 0) {
        n->renamed_in = op->revision;
        n->renamed_ns = fs->now_ns;
    }
}

/* The operations are queued only after all are loaded, because dropping one may
 * free an inode that a later one refers to. */
void fs_ops_carry(struct fs_carry *c)
{
    struct fs *fs = c->fs;
    size_t count = 0;
    struct fs_op **all =
        c->loads || fs->replay == NULL ? NULL : all_of(fs->replay, &count);
    /* The next process queues its own FS_OP_POLL. */
    size_t carried = 0;
    for (size_t i = 0; i < count; i++) {
        if (all[i]->type != FS_OP_POLL) {
            all[carried++] = all[i];
        }
    }
    count = fs_carry_count(c, carried);
    if (c->loads) {
        all = (struct fs_op **)xcalloc(count + 1, sizeof *all);
    }
    for (size_t i = 0; i < count; i++) {
        struct fs_op *op = all[i] = c->loads ? fs_op_alloc() : all[i];
        CARRY(c, op->type);
        carry_place(c, op, &op->place);
        carry_place(c, op, &op->other);
        fs_carry_held(c, &op->node);
        fs_carry_held(c, &op->other_node);
        CARRY(c, op->revision);
        if (c->version >= FS_CARRY_END_REASONS) {
            CARRY(c, op->raises);
        }
    }
    for (size_t i = 0; c->loads && i < count; i++) {
        if (!fs_replays(fs) || !reader_ok(&c->from)) {
            fs_op_free(fs, all[i]);
            continue;
        }
        if (all[i]->type == FS_OP_STAT) {
            all[i]->node->notify->refresh_queued = true;
        }
        if (all[i]->other.in != NULL) {
            note_renamed(fs, all[i], all[i]->node);
        }
        if (all[i]->type == FS_OP_EXCHANGE) {
            note_renamed(fs, all[i], all[i]->other_node);
        }
        if (fs_op_is_notice(all[i])) {
            fs_replay_add_notice(fs, all[i]);
            fs_replay_dispatch(fs);
        } else {
            fs_replay_add(fs, all[i]);
        }
    }
    free((void *)all);
}
