/* Hands the queued replays over to the next process at a reload. */

#include <stdlib.h>

#include "fs/core/serialize.h"
#include "fs/notify/backlog.h"
#include "fs/notify/inode_private.h"
#include "fs/notify/op.h"
#include "lib/base/must.h"

static int by_order(const void *a, const void *b)
{
    const struct fs_op *x = *(struct fs_op *const *)a;
    const struct fs_op *y = *(struct fs_op *const *)b;
    return x->added < y->added ? -1 : x->added > y->added;
}

/* Returns all queued and delayed operations that are not packed, oldest first.
 */
static struct fs_op **all_of(const struct fs_replay *r, size_t *ret_count)
{
    struct fs_op **all = (struct fs_op **)xcalloc(r->queued + 1, sizeof *all);
    size_t count = 0;
    list_each (at, &r->resting) {
        all[count++] = container_of(at, struct fs_op, rests);
    }
    list_each (d, &r->busy) {
        list_each (at, &fs_replay_directory(d)->notify->ops) {
            if (fs_backlog_op_at(at) == NULL) {
                continue;
            }
            struct fs_place *p = container_of(at, struct fs_place, turn);
            if (p == &p->op->place || list_is_empty(&p->op->place.turn)) {
                all[count++] = p->op;
            }
        }
    }
    must(count == r->queued || r->packed.count > 0);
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

/* Records that the kernel still has the old name of a file that the operation
 * moves. */
static void note_renamed(const struct fs *fs, const struct fs_op *op,
                         struct fs_node *n)
{
    if (n != NULL && !n->directory && n->lookups > 0) {
        n->renamed_in = op->revision;
        n->renamed_ns = fs->now_ns;
    }
}

static void carry_op(struct fs_carry *c, struct fs_op *op)
{
    CARRY(c, op->type);
    carry_place(c, op, &op->place);
    carry_place(c, op, &op->other);
    fs_carry_held(c, &op->node);
    fs_carry_held(c, &op->other_node);
    CARRY(c, op->revision);
    CARRY(c, op->raises);
    if (c->is_journal) {
        CARRY(c, op->added);
        CARRY(c, op->told);
        CARRY(c, op->overtaken[0]);
        CARRY(c, op->overtaken[1]);
    }
}

void fs_op_save(struct fs_carry *c, struct fs_op *op)
{
    if (op->added != 0 && op->type != FS_OP_POLL) {
        carry_op(c, op);
    }
}

void fs_op_load(struct fs_carry *c)
{
    struct fs_op *op = fs_op_alloc();
    /* A handover saves replays in order, so number them as they are loaded. */
    op->added = c->ops.size;
    carry_op(c, op);
    memcpy(buf_extend(&c->ops, sizeof op), (void *)&op, sizeof op);
}

void fs_ops_touch(struct fs *fs)
{
    size_t count = 0;
    struct fs_op **all = fs->replay == NULL ? NULL : all_of(fs->replay, &count);
    for (size_t i = 0; i < count; i++) {
        fs_op_touch(fs, all[i]);
    }
    if (fs->replay != NULL) {
        list_each (at, &fs->replay->markers) {
            fs_op_touch(fs, container_of(at, struct fs_op, move));
        }
    }
    free((void *)all);
}

static void requeue(struct fs *fs, struct fs_op *op)
{
    /* If op->told is set, the previous process crashed during this replay, and
     * may have raised its events. Repeating a modification is harmless, but
     * repeating a move is not. So drop such a move, and report lost events
     * instead. Do the same for a replay whose name a local call has changed
     * since. */
    if ((op->told && op->other.in != NULL) || fs_op_is_overtaken(op)) {
        fs_replay_lost(fs, op->place.in);
        fs_replay_lost(fs, op->other.in);
        fs_op_free(fs, op);
        return;
    }
    op->told = false;
    if (op->type == FS_OP_STAT) {
        op->node->notify->refresh_queued = true;
    }
    if (op->other.in != NULL) {
        note_renamed(fs, op, op->node);
    }
    if (op->type == FS_OP_EXCHANGE) {
        note_renamed(fs, op, op->other_node);
    }
    if (fs_op_is_notice(op)) {
        fs_replay_add_notice(fs, op);
        fs_replay_dispatch(fs);
    } else {
        fs_replay_add(fs, op);
    }
}

/* The operations are queued only after all are loaded, because dropping one may
 * free an inode that a later one refers to. */
void fs_ops_requeue(struct fs_carry *c)
{
    struct fs_op **all = (struct fs_op **)(void *)c->ops.data;
    const size_t count = c->ops.size / sizeof *all;
    if (count > 0) {
        qsort((void *)all, count, sizeof *all, by_order);
    }
    for (size_t i = 0; i < count; i++) {
        if (fs_replays(c->fs) && reader_ok(&c->from)) {
            requeue(c->fs, all[i]);
            fs_backlog_pack(c->fs);
        } else {
            fs_op_free(c->fs, all[i]);
        }
    }
    buf_fini(&c->ops);
}

void fs_ops_carry(struct fs_carry *c)
{
    struct fs *fs = c->fs;
    size_t count = 0;
    struct fs_op **all =
        c->loads || fs->replay == NULL ? NULL : all_of(fs->replay, &count);
    /* Leave out FS_OP_POLL operations, because the next process queues its
     * own. */
    size_t carried = 0;
    for (size_t i = 0; i < count; i++) {
        if (all[i]->type != FS_OP_POLL) {
            all[carried++] = all[i];
        }
    }
    count = fs_carry_count(c, carried);
    for (size_t i = 0; i < count; i++) {
        all == NULL ? fs_op_load(c) : carry_op(c, all[i]);
    }
    fs_ops_requeue(c);
    free((void *)all);
}
