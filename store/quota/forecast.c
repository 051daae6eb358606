/* Computes how a transaction would change the usage of each quota (store-S26).
 *
 * The operations are played on a map that holds only the sizes of the keys that
 * they touch. A key's old charge is subtracted when it enters the map, and its
 * new charge is added at the end. */

#include "lib/kv/locks.h"
#include "lib/kv/prefix.h"
#include "store/apply.h"
#include "store/large/chunks.h"
#include "store/mvcc/link_cost.h"
#include "store/mvcc/link_index.h"
#include "store/mvcc/steps.h"
#include "store/quota/table.h"

struct contents {
    bool live;
    uint64_t value_bytes, attrs_bytes;
    struct kv_link link; /* count 0: the key is the file's only name */
};

/* A key, or a linked file that a put changes under all its names. */
struct entry {
    struct omap_node node;
    struct contents is;
};

struct forecast {
    const struct store *s;
    struct arena arena;
    struct omap keys, files;
    struct quota_growth growth;
    /* The first failure of the store. After it, all keys count as absent. */
    enum status status;
    struct fault *reterr;
};

static struct contents *insert(struct forecast *f, struct omap *map,
                               struct bytes key, const struct contents *is)
{
    struct entry *e = arena_get(&f->arena, sizeof *e);
    *e = (struct entry){.node = {.key = arena_copy(&f->arena, key)}, .is = *is};
    (void)omap_insert(map, &e->node);
    return &e->is;
}

static struct contents *find(const struct omap *map, struct bytes key)
{
    struct omap_node *node = omap_find(map, key);
    return node != NULL ? &container_of(node, struct entry, node)->is : NULL;
}

static struct contents *contents_of(struct forecast *f, struct bytes key)
{
    struct contents *known = find(&f->keys, key);
    if (known != NULL) {
        return known;
    }
    struct contents is = {.live = false};
    struct version v;
    if (f->status == ST_OK) {
        f->status = find_live(f->s, key, f->s->state.numbers.revision, &is.live,
                              &v, f->reterr);
    }
    if (f->status == ST_OK && is.live) {
        is.value_bytes = v.value_size;
        is.attrs_bytes = quota_attrs_charge(v.attrs);
        quota_growth_add(&f->growth, key, -(int64_t)quota_charge(key, &v));
        f->status = link_index_find(f->s, key, &v, &is.link, f->reterr);
    }
    return insert(f, &f->keys, key, &is);
}

static void play_put(struct forecast *f, const struct kv_put *put)
{
    struct contents *to = contents_of(f, put->key);
    if (to->link.count > 0 && kv_put_writes_in_place(put, &to->link)) {
        uint8_t id[LINK_ID_SIZE];
        struct contents *file = find(&f->files, link_id(&to->link, id));
        to = file != NULL ? file
                          : insert(f, &f->files, link_id(&to->link, id), to);
    } else {
        to->link.count = 0;
    }
    to->live = true;
    to->value_bytes = put->ignore_value ? to->value_bytes : put_value_size(put);
    to->attrs_bytes =
        put->set_attrs ? quota_attrs_charge(put->attrs) : to->attrs_bytes;
}

/* A key that cannot be a hard link becomes a file of its own. */
static struct contents arriving_at(struct bytes key, struct contents is)
{
    is.link.count = key_is_marker(key) || kv_is_lock(key) ? 0 : is.link.count;
    return is;
}

static void play_move(struct forecast *f, const struct kv_move *m)
{
    struct contents *from = contents_of(f, m->from);
    struct contents *to = contents_of(f, m->to);
    const struct contents replaced = *to;
    if (!from->live || (m->link && to->live)) {
        return;
    }
    *to = arriving_at(m->to, *from);
    if (m->exchange) {
        *from = arriving_at(m->from, replaced);
    } else if (!m->link) {
        from->live = false;
    }
}

/* Deletes the keys or, if `m` is not NULL, moves them to its prefix. */
static void play_range(struct forecast *f, const struct kv_keys *keys,
                       const struct kv_move *m)
{
    struct merge merge = {0};
    scoped_buf target = {0};
    f->status = merge_open_on(&merge, f->s, f->s->state.numbers.revision, keys,
                              &f->arena, f->reterr);
    while (f->status == ST_OK) {
        struct bytes key;
        struct version v;
        bool found;
        f->status = merge_next(&merge, &found, &key, &v, f->reterr);
        if (f->status != ST_OK || !found) {
            break;
        }
        if (m == NULL) {
            contents_of(f, key)->live = false;
            continue;
        }
        buf_clear(&target);
        buf_append(&target, m->to);
        buf_append(&target, bytes_after(key, m->from.size));
        play_move(f, &(struct kv_move){.from = key, .to = buf_bytes(&target)});
    }
    merge_close(&merge);
}

static void play_delete(struct forecast *f, const struct kv_keys *keys)
{
    if (keys_single(keys)) {
        contents_of(f, keys->key)->live = false;
    } else if (keys_unbounded(keys) ||
               bytes_compare(keys->key, keys->end) < 0) {
        play_range(f, keys, NULL);
    }
}

static void play(struct forecast *f, const struct path *path)
{
    for (size_t i = 0; i < path->ops_count && f->status == ST_OK; i++) {
        const struct kv_op *op = &path->ops[i];
        const struct kv_move *m = &op->move;
        switch (op->type) {
        case KV_OP_RANGE:
            break;
        case KV_OP_PUT:
            play_put(f, &op->put);
            break;
        case KV_OP_DELETE_RANGE:
            play_delete(f, &op->delete_range.keys);
            break;
        case KV_OP_TXN:
            play(f, &path->inner[i]);
            break;
        case KV_OP_MOVE:
            if (bytes_equal(m->from, m->to)) {
                break;
            }
            if (m->prefix) {
                const struct bytes end = prefix_end(&f->arena, m->from);
                play_range(f, &(struct kv_keys){m->from, end}, m);
            } else {
                play_move(f, m);
            }
            break;
        }
    }
}

/* Brings all names of the changed linked files into the map. */
static void add_other_names(struct forecast *f)
{
    for (struct omap_node *at = omap_first(&f->files);
         at != NULL && f->status == ST_OK; at = omap_next(at)) {
        struct link_names names = {.count = 0};
        f->status = link_index_names(
            f->s, &container_of(at, struct entry, node)->is.link,
            f->s->state.numbers.revision, &f->arena, &names, f->reterr);
        for (size_t i = 0; i < names.count; i++) {
            (void)contents_of(f, names.keys[i]);
        }
    }
}

static void add_new_charges(struct forecast *f)
{
    for (struct omap_node *at = omap_first(&f->keys);
         at != NULL && f->status == ST_OK; at = omap_next(at)) {
        const struct contents *is = &container_of(at, struct entry, node)->is;
        uint8_t id[LINK_ID_SIZE];
        const struct contents *file =
            is->link.count > 0 ? find(&f->files, link_id(&is->link, id)) : NULL;
        if (is->live) {
            is = file != NULL ? file : is;
            quota_growth_add(
                &f->growth, at->key,
                (int64_t)(at->key.size + is->value_bytes + is->attrs_bytes));
        }
        f->status = steps_pass(f->s, 1);
    }
}

/* Whether any operation can add to a quota. A put can do so through a link. */
static bool may_grow(const struct store *s, const struct quota_table *t,
                     const struct path *path)
{
    bool may = false;
    for (size_t i = 0; i < path->ops_count && !may; i++) {
        const struct kv_op *op = &path->ops[i];
        if (op->type == KV_OP_PUT) {
            may = quota_table_find(t, op->put.key) < t->count ||
                  linked_bytes(s) > 0;
        } else if (op->type == KV_OP_MOVE) {
            may = quota_table_overlaps(t, op->move.to) ||
                  (op->move.exchange && quota_table_overlaps(t, op->move.from));
        } else if (op->type == KV_OP_TXN) {
            may = may_grow(s, t, &path->inner[i]);
        }
    }
    return may;
}

static void discard_uploads(struct store *s, const struct path *path)
{
    for (size_t i = 0; i < path->ops_count; i++) {
        const struct kv_op *op = &path->ops[i];
        if (op->type == KV_OP_TXN) {
            discard_uploads(s, &path->inner[i]);
        } else if (op->type == KV_OP_PUT && op->put.splice != NULL) {
            staged_remove(s, op->put.splice->member, op->put.splice->staged);
        }
    }
}

static enum status forecast(const struct store *s, const struct path *path,
                            bool *ret_fits, struct fault *reterr)
{
    const struct quota_table t = quota_table(s);
    *ret_fits = true;
    if (t.count == 0 || !may_grow(s, &t, path)) {
        return ST_OK;
    }
    struct forecast f = {.s = s, .reterr = reterr};
    f.growth = (struct quota_growth){.table = t, .arena = &f.arena};
    play(&f, path);
    add_other_names(&f);
    add_new_charges(&f);
    *ret_fits = f.status != ST_OK || quota_growth_fits(&f.growth);
    arena_fini(&f.arena);
    return f.status;
}

enum status quota_admit(struct store *s, const struct path *path,
                        bool *ret_fits, struct fault *reterr)
{
    const enum status st = forecast(s, path, ret_fits, reterr);
    if (!*ret_fits) {
        discard_uploads(s, path);
    }
    return st;
}

bool store_put_exceeds_quota(const struct store *s, const struct kv_put *put)
{
    const struct kv_op op = {.type = KV_OP_PUT, .put = *put};
    const struct path path = {.ops = &op, .ops_count = 1};
    struct fault fault; /* applying the transaction reports it */
    bool fits;
    return forecast(s, &path, &fits, &fault) == ST_OK && !fits;
}
