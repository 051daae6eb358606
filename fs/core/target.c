/* Names in directories, and the keys that they stand for. */

#include "fs/core/target.h"

#include <string.h>

#include "fs/core/local.h"
#include "fs/core/path.h"
#include "lib/base/must.h"

int fs_target_resolve_in(const struct fs *fs, struct fs_target *t,
                         struct bytes directory, const char *name)
{
    const struct bytes text = bytes_of(name);
    if (text.size > FS_NAME_MAX) {
        return ENAMETOOLONG;
    }
    enum fs_name_kind kind;
    if (fs_path_resolve(buf_bytes(&fs->prefix), directory, text, &kind,
                        &t->key) != ST_OK) {
        return EINVAL;
    }
    buf_clear(&t->name);
    buf_append(&t->name, text);
    buf_append_byte(&t->name, 0);
    buf_clear(&t->below);
    switch (kind) {
    case FS_NAME_ORDINARY:
        t->kind = FS_TARGET_KEY;
        buf_append(&t->below, buf_bytes(&t->key));
        buf_append_byte(&t->below, '/');
        fs_path_end(buf_bytes(&t->below), &t->end);
        break;
    case FS_NAME_VALUE:
        t->kind = FS_TARGET_VALUE;
        break;
    case FS_NAME_CONTINUED:
    case FS_NAME_ROOT:
        t->kind = FS_TARGET_DIRECTORY;
        buf_append(&t->below, buf_bytes(&t->key));
        fs_path_end(buf_bytes(&t->below), &t->end);
        break;
    }
    return 0;
}

int fs_target_resolve(struct fs_call *c, struct fs_target *t, fuse_ino_t parent,
                      const char *name)
{
    struct fs_node *n = fs_node_of(c->fs, parent);
    if (n == NULL) {
        return ESTALE;
    }
    if (!n->directory) {
        return ENOTDIR;
    }
    const int error = fs_target_resolve_in(c->fs, t, fs_node_key(n), name);
    if (error == 0) {
        must(t->parent == NULL);
        t->parent = fs_node_hold(n);
        t->alias = n->id != parent ? parent : 0;
    }
    return error;
}

bool fs_target_is_current(const struct fs *fs, const struct fs_target *t)
{
    struct buf key = {.size = 0};
    const struct bytes name = {t->name.data, t->name.size - 1};
    enum fs_name_kind kind;
    const bool same =
        fs_path_resolve(buf_bytes(&fs->prefix), fs_node_key(t->parent), name,
                        &kind, &key) == ST_OK &&
        bytes_equal(buf_bytes(&key), buf_bytes(&t->key));
    buf_fini(&key);
    return same;
}

int fs_target_walk_again(const struct fs_call *c, const struct fs_target *t)
{
    struct fs_last_lookup *last = fs_last_lookup_of(c->fs, c->who.thread);
    const bool is_back = last->left == t->parent->id;
    /* A directory that still exists may get that path again. */
    last->left = is_back && !fs_node_is_gone(t->parent) ? 0 : t->parent->id;
    return is_back ? ENOENT : ESTALE;
}

int fs_target_gone_errno(const struct fs_call *c, const struct fs_target *t)
{
    struct fs_last_lookup *last = fs_last_lookup_of(c->fs, c->who.thread);
    const bool by_path = last->entered == t->parent->id;
    last->entered = by_path ? 0 : last->entered;
    if (!fs_node_is_gone(t->parent)) {
        return 0;
    }
    const int error = fs_gone_errno(c->fs, t->parent);
    const struct bytes directory = fs_node_key(t->parent);
    struct kv_item item;
    return error == ENOENT && by_path && fs_key_is_marker(directory) &&
                   kv_peek(c->fs->kv, directory, &item)
               ? fs_target_walk_again(c, t)
               : error;
}

bool fs_target_is_pending(struct fs *fs, const struct fs_target *t)
{
    const struct fs_node *n = fs_target_file(fs, t);
    return n != NULL && n->state == FS_NODE_NEW;
}

void fs_target_clear(struct fs *fs, struct fs_target *t)
{
    fs_node_drop(fs, t->parent);
    t->parent = NULL;
    t->alias = 0;
}

void fs_target_fini(struct fs_target *t)
{
    buf_fini(&t->name);
    buf_fini(&t->key);
    buf_fini(&t->below);
    buf_fini(&t->end);
}

struct kv_keys fs_target_key(const struct fs_target *t)
{
    must(t->kind != FS_TARGET_DIRECTORY);
    return (struct kv_keys){.key = buf_bytes(&t->key)};
}

struct kv_keys fs_target_below(const struct fs_target *t)
{
    must(t->kind != FS_TARGET_VALUE);
    return (struct kv_keys){.key = buf_bytes(&t->below),
                            .end = buf_bytes(&t->end)};
}

bool fs_key_is_marker(struct bytes key)
{
    return key.size > 0 && key.data[key.size - 1] == '/';
}

bool fs_item_is_file(const struct kv_item *item)
{
    return !item->group &&
           !(fs_key_is_marker(item->key) && item->value_size == 0);
}

struct kv_op fs_op_key(struct kv_keys keys)
{
    return (struct kv_op){.type = KV_OP_RANGE,
                          .range = {.keys = keys, .keys_only = true}};
}

struct kv_op fs_op_keys(struct kv_keys keys, int64_t limit)
{
    struct kv_op op = fs_op_key(keys);
    op.range.limit = limit;
    op.range.count_bounded = true;
    return op;
}

struct kv_op fs_op_group(struct bytes below, struct bytes end)
{
    return (struct kv_op){.type = KV_OP_RANGE,
                          .range = {.keys = {.key = below, .end = end},
                                    .keys_only = true,
                                    .limit = 1,
                                    .count_bounded = true,
                                    .grouped = true,
                                    .group_from = (uint32_t)below.size - 1}};
}

size_t fs_target_look(const struct fs_target *t, struct kv_op *ops)
{
    must(t->kind != FS_TARGET_DIRECTORY);
    ops[0] = fs_op_key(fs_target_key(t));
    if (t->kind == FS_TARGET_VALUE) {
        return 1;
    }
    ops[1] = fs_op_group(buf_bytes(&t->below), buf_bytes(&t->end));
    return 2;
}

struct fs_found fs_target_found(const struct fs_target *t,
                                const struct kv_op_result *results)
{
    struct fs_found found = {.file = NULL};
    if (results[0].range.items_count > 0 &&
        fs_item_is_file(&results[0].range.items[0])) {
        found.file = &results[0].range.items[0];
    }
    if (t->kind == FS_TARGET_KEY && results[1].range.items_count > 0) {
        found.directory = &results[1].range.items[0];
    }
    return found;
}

struct fs_found fs_call_found(const struct fs_call *c,
                              const struct fs_target *t,
                              const struct kv_op_result *results)
{
    struct fs_found found = fs_target_found(t, results);
    const struct bytes key = buf_bytes(&t->key);
    if (found.directory == NULL && t->kind == FS_TARGET_KEY &&
        fs_local_needs(c->fs, buf_bytes(&t->below))) {
        found.file = NULL; /* an EMPTY directory has the name */
    } else if (fs_local_hides(c->fs, key)) {
        const struct fs_node *n = fs_local_find(c->fs, key);
        found.file = n != NULL ? &n->local->item : NULL;
    }
    return found;
}

/* --- building a call's request --- */

struct kv_keys fs_call_key(struct fs_call *c, const struct fs_node *n)
{
    buf_clear(&c->target.key);
    buf_append(&c->target.key, fs_node_key(n));
    return (struct kv_keys){.key = buf_bytes(&c->target.key)};
}

struct kv_range_spec *fs_call_read(struct fs_call *c, const struct fs_node *n)
{
    fs_call_range(c)->keys = fs_call_key(c, n);
    return &c->range.spec;
}

void fs_call_stat(struct fs_call *c)
{
    struct kv_range_spec *range = fs_call_read(c, c->node);
    range->keys_only = true;
    if (c->node->directory) {
        fs_path_end(range->keys.key, &c->target.end);
        *range = fs_op_group(range->keys.key, buf_bytes(&c->target.end)).range;
    }
    range->serializable = c->kind == FS_CALL_READS &&
                          c->fs->options.consistency == FS_SERIALIZABLE;
}

void fs_call_if(struct fs_call *c, struct kv_keys keys,
                enum kv_compare_target target, enum kv_compare_result result,
                int64_t number)
{
    struct kv_compare *compare = &c->compares[c->txn.spec.compares_count++];
    *compare = (struct kv_compare){
        .keys = keys, .target = target, .result = result, .number = number};
    fs_local_translate(c->fs, compare);
}

void fs_call_if_absent(struct fs_call *c, struct kv_keys keys)
{
    fs_call_if(c, keys, KV_COMPARE_CREATE, KV_COMPARE_EQUAL, 0);
}

void fs_call_if_no_directory(struct fs_call *c, const struct fs_target *t)
{
    if (t->kind == FS_TARGET_KEY) {
        fs_call_if_absent(c, fs_target_below(t));
    }
}

void fs_call_if_file(struct fs_call *c, const struct fs_target *t)
{
    const struct kv_keys key = fs_target_key(t);
    if (fs_key_is_marker(key.key)) {
        /* With an empty value it is the directory's marker, not a file. */
        fs_call_if(c, key, KV_COMPARE_VALUE, KV_COMPARE_NOT_EQUAL, 0);
    } else {
        fs_call_if(c, key, KV_COMPARE_CREATE, KV_COMPARE_GREATER, 0);
    }
    fs_call_if_no_directory(c, t);
}

void fs_call_then(struct fs_call *c, struct kv_op op)
{
    c->success[c->txn.spec.success_count++] = op;
}

void fs_call_else(struct fs_call *c, struct kv_op op)
{
    c->failure[c->txn.spec.failure_count++] = op;
}

void fs_call_else_look(struct fs_call *c, const struct fs_target *t)
{
    size_t *count = &c->txn.spec.failure_count;
    *count += fs_target_look(t, c->failure + *count);
}

void fs_call_then_create(struct fs_call *c, struct bytes key,
                         struct bytes value, const struct fs_record *record)
{
    buf_clear(&c->data);
    fs_record_write(record, &c->data);
    fs_call_then(c, (struct kv_op){.type = KV_OP_PUT,
                                   .put = {.key = key,
                                           .value = value,
                                           .set_attrs = true,
                                           .attrs = buf_bytes(&c->data)}});
}

void fs_call_set_record(struct fs_call *c, int64_t revision,
                        const struct fs_record *record)
{
    const struct kv_keys key = {.key = buf_bytes(&c->target.key)};
    (void)fs_call_txn(c);
    fs_call_if(c, key, KV_COMPARE_MOD, KV_COMPARE_EQUAL, revision);
    fs_call_then_create(c, key.key, BYTES_NONE, record);
    c->success[0].put.ignore_value = revision != 0;
    c->success[0].put.keep_lease = true;
    fs_call_else(c, fs_op_key(key));
}
