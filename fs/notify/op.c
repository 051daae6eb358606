/* Creates and frees struct fs_op, which describes one replay. */

#include "fs/notify/op.h"

#include <stdlib.h>

#include "fs/core/shares.h"
#include "fs/core/target.h"
#include "lib/base/must.h"

void fs_place_in(struct fs_op *op, struct fs_place *p, struct fs_node *in,
                 struct bytes name)
{
    /* A queue can be long, so the name gets no spare capacity. */
    p->name =
        (struct buf){.data = xmalloc(name.size + 1), .capacity = name.size + 1};
    buf_append(&p->name, name);
    buf_append_byte(&p->name, 0);
    p->in = fs_node_hold(in);
    p->op = op;
}

/* Sets `p` to the key's directory and name. Returns false if no local program
 * has looked up that directory. With `always`, it is enough that the directory
 * exists. */
static bool place_set(struct fs *fs, struct fs_op *op, struct fs_place *p,
                      struct bytes key, bool value, bool always)
{
    struct buf directory = {.size = 0};
    struct bytes text = bytes_of(FS_VALUE_NAME);
    struct fs_name name;
    struct kv_item item;
    size_t size = 0;
    if (value && fs_key_is_marker(key)) {
        buf_append(&directory, key);
        text = bytes_of("%");
    } else if (value) {
        buf_append(&directory, key);
        buf_append_byte(&directory, '/');
    } else if (fs_path_split(buf_bytes(&fs->prefix), key,
                             !fs_key_is_marker(key), &size, &name)) {
        buf_append(&directory, (struct bytes){key.data, size});
        text = (struct bytes){(const uint8_t *)name.text, name.size};
    } else {
        return false;
    }
    struct fs_node *in = fs_node_find(fs, true, buf_bytes(&directory));
    if (always && !fs_node_is_seen(fs, in) &&
        kv_peek(fs->kv, buf_bytes(&directory), &item)) {
        in = fs_node_of_directory(fs, buf_bytes(&directory), &item);
        in->seen = true;
        fs_node_touch(fs, in);
    }
    buf_fini(&directory);
    if (fs_node_is_seen(fs, in)) {
        fs_place_in(op, p, in, text);
    }
    return p->in != NULL;
}

void fs_place_away(struct fs *fs, struct fs_op *op, struct fs_place *p)
{
    struct fs_replay *r = fs->replay;
    if (r->away == NULL) {
        r->away = fs_node_hold(fs_node_ghost(fs, true));
    }
    fs_op_touch(fs, op);
    fs_place_in(op, p, r->away, bytes_of(p == &op->place ? "from" : "to"));
}

void fs_op_set_node(struct fs *fs, struct fs_node **field, struct fs_node *n)
{
    struct fs_node *old = *field;
    *field = n == NULL ? NULL : fs_node_hold(n);
    fs_node_drop(fs, old);
}

void fs_place_fini(struct fs *fs, struct fs_place *p)
{
    must(list_is_empty(&p->turn));
    fs_node_drop(fs, p->in);
    buf_fini(&p->name);
    *p = (struct fs_place){.in = NULL};
    list_init(&p->turn);
    list_init(&p->same_name);
}

struct fs_op *fs_op_alloc(void)
{
    struct fs_op *op = xcalloc(1, sizeof *op);
    list_init(&op->rests);
    list_init(&op->move);
    list_init(&op->place.turn);
    list_init(&op->place.same_name);
    list_init(&op->other.turn);
    list_init(&op->other.same_name);
    return op;
}

struct fs_op *fs_op_new(struct fs *fs, enum fs_op_type type, struct bytes key,
                        bool value, struct fs_node *node)
{
    if (!fs_replays(fs)) {
        return NULL;
    }
    struct fs_op *op = fs_op_alloc();
    op->type = type;
    node = fs_inode_of(node);
    fs_op_set_node(fs, &op->node, node);
    if (place_set(fs, op, &op->place, key, value, false)) {
        return op;
    }
    /* No program has looked up the directory, but the inode itself may be
     * watched: a watch keeps its inode in the kernel, but not the parent. So
     * replay the change under a name in a hidden directory (fs-F15). */
    if (fs_node_is_seen(fs, node) && node != fs->root && type != FS_OP_CREATE) {
        fs_place_away(fs, op, &op->place);
        return op;
    }
    fs_op_free(fs, op);
    return NULL;
}

struct fs_op *fs_op_on(struct fs *fs, enum fs_op_type type, struct fs_node *n)
{
    struct buf below = {.size = 0};
    if (!fs_replays(fs) || fs_node_is_gone(n)) {
        return NULL;
    }
    buf_append(&below, fs_node_key(n));
    buf_append_byte(&below, '/');
    const bool value = fs_key_is_marker(fs_node_key(n))
                           ? !n->directory
                           : fs_node_find(fs, true, buf_bytes(&below)) != NULL;
    buf_fini(&below);
    return fs_op_new(fs, type, fs_node_key(n), value, n);
}

struct fs_op *fs_op_new_move(struct fs *fs, enum fs_op_type type,
                             struct fs_move_end from, struct fs_move_end to,
                             struct fs_node *node, struct fs_node *replaced)
{
    if (!fs_replays(fs)) {
        return NULL;
    }
    const bool exchange = type == FS_OP_EXCHANGE;
    replaced = fs_inode_of(replaced);
    struct fs_op *op = fs_op_alloc();
    op->type = type;
    fs_op_set_node(fs, &op->node, node);
    fs_op_set_node(fs, &op->other_node, replaced);
    /* If no program has looked up the destination directory, a rename is
     * normally replayed into a hidden directory (fs-F15). But an inode that a
     * program may be using is moved to its real destination, so that getcwd()
     * and ".." remain correct. */
    const bool source = place_set(fs, op, &op->place, from.key, from.value,
                                  exchange && fs_node_is_seen(fs, replaced));
    const bool target = place_set(fs, op, &op->other, to.key, to.value,
                                  fs_node_is_seen(fs, node));
    if (!source && !target && !fs_node_is_seen(fs, node) &&
        !fs_node_is_seen(fs, replaced)) {
        fs_op_free(fs, op);
        return NULL;
    }
    if (!source) {
        fs_place_away(fs, op, &op->place);
    }
    if (!target) {
        fs_place_away(fs, op, &op->other);
    }
    if (node == NULL || (!target && !fs_node_is_seen(fs, node))) {
        fs_op_set_node(
            fs, &op->node,
            fs_node_ghost(fs, !from.value && fs_key_is_marker(from.key)));
    }
    if (exchange &&
        (replaced == NULL || (!source && !fs_node_is_seen(fs, replaced)))) {
        fs_op_set_node(
            fs, &op->other_node,
            fs_node_ghost(fs, !to.value && fs_key_is_marker(to.key)));
    }
    return op;
}

void fs_op_free(struct fs *fs, struct fs_op *op)
{
    if (op == NULL) {
        return;
    }
    must(!op->running);
    must(list_is_empty(&op->rests));
    fs_journal_forget(fs, &op->journal);
    fs_place_fini(fs, &op->place);
    fs_place_fini(fs, &op->other);
    fs_node_drop(fs, op->node);
    fs_node_drop(fs, op->other_node);
    fs_share_add(fs, FS_POOL_REPLAYS, 0, -(int64_t)op->bytes);
    free(op);
}

bool fs_place_is(const struct fs_place *p, const struct fs_node *in,
                 const char *name)
{
    return p->in == in && strcmp((const char *)p->name.data, name) == 0;
}

bool fs_op_opens_for_writing(const struct fs_op *op)
{
    return op->node != NULL &&
           (op->type == FS_OP_CREATE || op->type == FS_OP_MODIFY);
}

static uint32_t events_of(const struct fs_op *op)
{
    return op->type == FS_OP_COMMIT ? FS_RAISES_MODIFY
                                    : fs_write_events(op->raises);
}

void fs_op_merge(struct fs_op *op, const struct fs_op *other)
{
    op->raises = FS_RAISES_NOTHING | events_of(op) | events_of(other);
    if (other->type != FS_OP_COMMIT) {
        op->type = FS_OP_MODIFY;
    }
}

bool fs_op_is_notice(const struct fs_op *op)
{
    return strcmp((const char *)op->place.name.data, FS_LOST_NAME) == 0;
}
