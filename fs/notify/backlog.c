#include "fs/notify/backlog.h"

#include <limits.h>
#include <stdlib.h>

#include "fs/core/shares.h"
#include "fs/core/target.h"
#include "fs/notify/inode_private.h"
#include "fs/notify/name_index.h"
#include "fs/notify/op.h"
#include "lib/base/shared_budget.h"
#include "lib/kv/links.h"

/* An inode with its parts, indexes and journal record, but without its key. */
#define INODE_BYTES  1280
#define MALLOC_BYTES 16
/* A record's key is its directory's ID, its name, a NUL and a sequence number,
 * which is 0 while it rests. */
#define NAME_AT 8
#define KEY_MAX (NAME_AT + NAME_MAX + 1 + 8)

/* One name of a packed replay. */
struct record {
    /* These two are as in struct fs_place, but `op` is NULL. */
    struct list turn;
    struct fs_op *op;
    struct omap_node by_name;
    struct record *twin; /* the other name of a rename, or NULL */
    uint64_t after_move;
    uint64_t id, ino; /* of its inode; 0 if it has none */
    int64_t revision;
    uint32_t raises;
    uint8_t type; /* enum fs_op_type */
    bool is_target, has_rested;
    uint8_t key[];
};

static_assert(offsetof(struct record, op) == offsetof(struct fs_place, op) &&
                  offsetof(struct fs_place, turn) == 0,
              "a queue holds both records and places");

/* --- records --- */

static struct bytes make_key(uint8_t to[KEY_MAX], const struct fs_node *in,
                             const struct buf *name, uint64_t added)
{
    const size_t size = name->size <= NAME_MAX ? name->size : NAME_MAX + 1;
    put_u64_be(to, in->id);
    memcpy(to + NAME_AT, name->data, size);
    put_u64_be(to + NAME_AT + size, added);
    return (struct bytes){to, NAME_AT + size + 8};
}

static uint64_t added_of(const struct record *p)
{
    return get_u64_be(p->key + p->by_name.key.size - 8);
}

static struct fs_node *directory_of(const struct fs *fs, const struct record *p)
{
    return fs_node_numbered(fs, get_u64_be(p->key));
}

/* The name's resting record, or else its oldest one, or NULL. */
static struct record *find(const struct fs *fs, const struct fs_node *in,
                           const struct buf *name)
{
    uint8_t text[KEY_MAX];
    if (in == NULL || in->notify->packed == 0 || name->size == 0) {
        return NULL;
    }
    struct bytes key = make_key(text, in, name, 0);
    key.size -= 8;
    struct omap_node *at = omap_from(&fs->replay->packed, key);
    return at != NULL && bytes_starts_with(at->key, key)
               ? container_of(at, struct record, by_name)
               : NULL;
}

/* Records are not in the journal. Instead their directory has an overtaken
 * replay there, which makes a recovery report lost events. */
static void add_marker(struct fs *fs, struct fs_node *in)
{
    struct fs_op *op = in->notify->marker = fs_op_alloc();
    op->type = FS_OP_UNLINK;
    op->overtaken[0] = true;
    op->added = fs->replay->added;
    fs_place_in(op, &op->place, in, bytes_of(FS_LOST_NAME));
    list_push(&fs->replay->markers, &op->move);
    fs_op_touch(fs, op);
}

static int64_t size_of(const struct record *p)
{
    return (int64_t)(sizeof *p + p->by_name.key.size + MALLOC_BYTES);
}

static struct record *record_new(struct fs *fs, struct fs_place *place)
{
    const struct fs_op *op = place->op;
    const bool rests = !list_is_empty(&op->rests);
    uint8_t text[KEY_MAX];
    const struct bytes key =
        make_key(text, place->in, &place->name, rests ? 0 : op->added);
    struct record *p = xmalloc(sizeof *p + key.size);
    *p = (struct record){.after_move = op->after_move,
                         .id = op->node != NULL ? op->node->id : 0,
                         .ino = op->node != NULL ? op->node->ino : 0,
                         .revision = op->revision,
                         .raises = op->raises,
                         .type = (uint8_t)op->type,
                         .is_target = place == &op->other,
                         .has_rested = op->rested != 0};
    p->by_name.key = (struct bytes){memcpy(p->key, text, key.size), key.size};
    must(omap_insert(&fs->replay->packed, &p->by_name) == NULL);
    list_init(&p->turn);
    if (rests) {
        list_push(&fs->replay->packed_resting, &p->turn);
    } else if (!list_is_empty(&place->turn)) {
        list_insert_before(&place->turn, &p->turn);
    }
    if (place->in->notify->packed++ == 0) {
        add_marker(fs, place->in);
    }
    fs_share_add(fs, FS_POOL_REPLAYS, 0, size_of(p));
    return p;
}

static void free_one(struct fs *fs, struct record *p)
{
    struct fs_notify_part *in = directory_of(fs, p)->notify;
    fs_share_add(fs, FS_POOL_REPLAYS, 0, -size_of(p));
    omap_remove(&fs->replay->packed, &p->by_name);
    list_remove(&p->turn);
    free(p);
    if (--in->packed == 0) {
        list_remove(&in->marker->move);
        fs_op_free(fs, in->marker);
    }
}

static void record_free(struct fs *fs, struct record *p)
{
    if (p->twin != NULL) {
        free_one(fs, p->twin);
    }
    free_one(fs, p);
}

struct fs_op *fs_backlog_op_at(const struct list *turn)
{
    return *(
        struct fs_op *const *)(const void *)((const char *)turn +
                                             offsetof(struct fs_place, op));
}

bool fs_backlog_is_before(const struct list *turn, uint64_t added)
{
    const struct record *p = (const void *)turn;
    return !p->has_rested && added_of(p) <= added;
}

/* --- packing --- */

void fs_backlog_note(struct fs *fs, struct fs_op *op)
{
    if (op->bytes == 0) {
        const struct fs_node *n = op->node;
        op->bytes =
            (uint32_t)(sizeof *op + op->place.name.size + op->other.name.size +
                       (n != NULL && !n->seen ? INODE_BYTES + n->name.capacity
                                              : 0));
        fs_share_add(fs, FS_POOL_REPLAYS, 0, op->bytes);
    }
    if (fs->replay->queued >= fs->replay->pack_from &&
        list_is_empty(&op->move)) {
        list_push(&fs->replay->noted, &op->move);
    }
}

bool fs_backlog_is_full(const struct fs *fs)
{
    return fs_shares_total(fs, FS_POOL_REPLAYS) >= fs->replay->bytes_max ||
           !shared_budget_fits(0);
}

static bool is_unused(const struct fs_node *n)
{
    return n == NULL || (!n->seen && n->special == 0 && n->link == NULL &&
                         n->local == NULL && n->alias_of == NULL);
}

static bool is_ordinary(const struct fs_place *p)
{
    return !fs_node_is_away(p->in) && p->in->alias_of == NULL &&
           p->name.size <= NAME_MAX + 1 && p->in->notify->ops.next != &p->turn;
}

static bool can_pack(const struct fs *fs, const struct fs_op *op)
{
    if (op->running || op->looks || op->failures > 0 || fs_op_is_notice(op) ||
        !is_unused(op->node) || !is_unused(op->other_node) ||
        !is_ordinary(&op->place)) {
        return false;
    }
    if (op->type == FS_OP_RENAME) {
        return !op->node->directory && is_ordinary(&op->other) &&
               !fs_place_is(&op->other, op->place.in,
                            (const char *)op->place.name.data);
    }
    if (op->type == FS_OP_RMDIR) { /* it may have to wait for the directory */
        return op->node == NULL || list_is_empty(&op->node->notify->ops);
    }
    if (op->type == FS_OP_MODIFY && !list_is_empty(&op->rests)) {
        const struct record *p = find(fs, op->place.in, &op->place.name);
        return p == NULL || added_of(p) != 0;
    }
    return op->type == FS_OP_MKDIR || op->type == FS_OP_UNLINK ||
           (op->node != NULL && !op->node->directory &&
            (fs_op_opens_for_writing(op) || op->type == FS_OP_REPLACE ||
             op->type == FS_OP_ATTRIB));
}

void fs_backlog_pack(struct fs *fs)
{
    struct fs_replay *r = fs->replay;
    while (r != NULL && !list_is_empty(&r->noted)) {
        struct fs_op *op =
            container_of(list_pop(&r->noted), struct fs_op, move);
        if (!can_pack(fs, op)) {
            continue;
        }
        struct record *p = record_new(fs, &op->place);
        if (op->other.in != NULL) {
            p->twin = record_new(fs, &op->other);
            p->twin->twin = p;
        }
        r->queued++;
        fs_op_finish(fs, op);
    }
}

/* --- unpacking --- */

/* Returns the inode that the replay had, or NULL if its file is gone. */
static struct fs_node *find_inode(struct fs *fs, const struct record *p,
                                  bool is_directory)
{
    struct fs_node *n = fs_node_numbered(fs, p->id);
    if (n != NULL && n->directory == is_directory && n->ino == p->ino &&
        n->alias_of == NULL && n->special == 0) {
        return fs_inode_of(n);
    }
    const struct fs_node *in = directory_of(fs, p);
    struct fs_target t = {.parent = NULL};
    struct kv_item item;
    n = NULL;
    if (!fs_node_is_gone(in) &&
        fs_target_resolve_in(fs, &t, fs_node_key(in),
                             (const char *)p->key + NAME_AT) == 0) {
        const struct bytes key = buf_bytes(is_directory ? &t.below : &t.key);
        n = fs_node_find(fs, is_directory, key);
        if (n != NULL) {
            n = !is_directory && n->ino == p->ino && n->special == 0
                    ? fs_inode_of(n)
                    : NULL;
        } else if (kv_peek(fs->kv, key, &item)) {
            item.key = key;
            if (is_directory && fs_number_of_directory(key, &item) == p->id) {
                n = fs_node_of_directory(fs, key, &item);
            } else if (!is_directory && !item.group &&
                       fs_ino_of(&item) == p->ino &&
                       fs_item_special(&item) == 0 &&
                       kv_item_link(&item).count <= 1) {
                n = fs_node_of_item(fs, &item);
            }
        }
    }
    fs_target_fini(&t);
    return n;
}

static void restore_place(struct fs *fs, struct record *p, struct fs_op *op)
{
    struct fs_place *place = p->is_target ? &op->other : &op->place;
    fs_place_in(op, place, directory_of(fs, p),
                bytes_of((const char *)p->key + NAME_AT));
    fs_name_index_add(fs->replay, place);
    if (added_of(p) != 0 && !list_is_empty(&p->turn)) {
        list_insert_before(&p->turn, &place->turn);
    }
}

static struct fs_op *unpack(struct fs *fs, struct record *p)
{
    struct fs_op *op = fs_op_alloc();
    op->type = (enum fs_op_type)p->type;
    op->raises = p->raises;
    op->revision = p->revision;
    op->after_move = p->after_move;
    op->rested = p->has_rested;
    op->added = added_of(p) != 0 ? added_of(p) : ++fs->replay->added;
    restore_place(fs, p, op);
    if (p->twin != NULL) {
        restore_place(fs, p->twin, op);
        p = p->is_target ? p : p->twin;
    }
    if (op->type != FS_OP_UNLINK && op->type != FS_OP_RMDIR) {
        const bool is_directory = op->type == FS_OP_MKDIR;
        struct fs_node *n = find_inode(fs, p, is_directory);
        op->node =
            fs_node_hold(n != NULL ? n : fs_node_ghost(fs, is_directory));
        if ((op->type == FS_OP_CREATE || p->twin != NULL) &&
            op->node->notify->named_by < op->added) {
            op->node->notify->named_by = op->added;
        }
    }
    record_free(fs, p);
    fs_op_touch(fs, op);
    fs_backlog_note(fs, op);
    list_remove(&op->move); /* it stays unpacked */
    return op;
}

bool fs_backlog_merge(struct fs *fs, struct fs_op *op)
{
    const struct fs_place *const places[] = {&op->place, &op->other};
    for (size_t i = 0; i < count_of(places); i++) {
        struct record *p = find(fs, places[i]->in, &places[i]->name);
        if (p == NULL || added_of(p) != 0) {
            continue;
        }
        if (op->type == FS_OP_MODIFY && op->node != NULL &&
            is_unused(op->node) && op->node->ino == p->ino) {
            fs_op_merge(
                op, &(struct fs_op){.type = FS_OP_MODIFY, .raises = p->raises});
            p->raises = op->raises;
            p->revision =
                op->revision > p->revision ? op->revision : p->revision;
            fs_op_free(fs, op);
            return true;
        }
        fs_op_enter(fs, unpack(fs, p));
    }
    return false;
}

struct fs_op *fs_backlog_next_resting(struct fs *fs)
{
    struct list *all = &fs->replay->packed_resting;
    return list_is_empty(all)
               ? NULL
               : unpack(fs, container_of(all->next, struct record, turn));
}

void fs_backlog_unpack_head(struct fs *fs, const struct fs_node *directory)
{
    struct list *queue = &directory->notify->ops;
    if (!list_is_empty(queue) && fs_backlog_op_at(queue->next) == NULL) {
        (void)unpack(fs, container_of(queue->next, struct record, turn));
    }
}

/* Unpacking may exceed the limit by half, since a full queue needs it too. */
static void unpack_or_drop(struct fs *fs, struct record *p)
{
    struct fs_replay *r = fs->replay;
    if (fs_shares_total(fs, FS_POOL_REPLAYS) >= r->bytes_max / 2 * 3) {
        fs_replay_lost(fs, directory_of(fs, p));
        fs_replay_lost(fs, p->twin != NULL ? directory_of(fs, p->twin) : NULL);
        record_free(fs, p);
        r->queued--;
        r->dropped++;
        r->overflowed = true;
    } else if (added_of(p) == 0) {
        struct fs_op *op = unpack(fs, p);
        fs_op_enter(fs, op); /* the alarm of pace.c dispatches it */
        list_remove(&op->move);
    } else {
        (void)unpack(fs, p);
    }
}

void fs_backlog_unpack_name(struct fs *fs, const struct fs_target *t)
{
    struct record *p;
    while ((p = find(fs, t->parent, &t->name)) != NULL) {
        unpack_or_drop(fs, p);
    }
}

static struct record *any_record(const struct fs *fs)
{
    struct omap_node *at =
        fs->replay != NULL ? omap_from(&fs->replay->packed, BYTES_NONE) : NULL;
    return at != NULL ? container_of(at, struct record, by_name) : NULL;
}

void fs_backlog_unpack_all(struct fs *fs)
{
    for (struct record *p; (p = any_record(fs)) != NULL;) {
        unpack_or_drop(fs, p);
    }
}

void fs_backlog_clear(struct fs *fs)
{
    for (struct record *p; (p = any_record(fs)) != NULL;) {
        record_free(fs, p);
        fs->replay->queued--;
    }
}
