/* Finds the bytes that a new value shares with the stored one. */

#include "lib/base/codec.h"
#include "lib/base/must.h"
#include "lib/kv/patch.h"
#include "store/command.h"
#include "store/large/chunks.h"

/* Bytes are compared in blocks, and one by one within the block that
 * differs. */
#define BLOCK ((size_t)256)

static size_t common_begin(struct bytes a, struct bytes b)
{
    const size_t size = a.size < b.size ? a.size : b.size;
    size_t at = 0;
    while (size - at >= BLOCK && memcmp(a.data + at, b.data + at, BLOCK) == 0) {
        at += BLOCK;
    }
    while (at < size && a.data[at] == b.data[at]) {
        at++;
    }
    return at;
}

static size_t common_end(struct bytes a, struct bytes b)
{
    const size_t size = a.size < b.size ? a.size : b.size;
    const uint8_t *x = a.data + a.size;
    const uint8_t *y = b.data + b.size;
    size_t at = 0;
    while (size - at >= BLOCK &&
           memcmp(x - at - BLOCK, y - at - BLOCK, BLOCK) == 0) {
        at += BLOCK;
    }
    while (at < size && x[-1 - (ptrdiff_t)at] == y[-1 - (ptrdiff_t)at]) {
        at++;
    }
    return at;
}

/* The chunks of the stored value. A small value counts as one chunk. */
struct parts {
    struct bytes *list;
    size_t count;
};

static enum status find_parts(const struct store *s, struct arena *a,
                              const struct version *v, struct parts *ret,
                              struct fault *reterr)
{
    struct reader r = reader_of(v->value);
    struct piece p;
    enum status st = ST_OK;
    if (!v->pieced) {
        ret->list = arena_get(a, sizeof *ret->list);
        ret->list[ret->count++] = v->value;
        return ST_OK;
    }
    while (pieces_read(&r, &p)) {
        ret->count++;
    }
    ret->list = arena_get(a, ret->count * sizeof *ret->list);
    r = reader_of(v->value);
    for (size_t i = 0; st == ST_OK && pieces_read(&r, &p); i++) {
        st = piece_find(s, a, &p, &ret->list[i], reterr);
    }
    return st;
}

static void compare(const struct parts *stored, struct bytes value,
                    struct store_splice *ret)
{
    struct bytes left = value;
    for (size_t i = 0; i < stored->count; i++) {
        const size_t same = common_begin(stored->list[i], left);
        ret->head += same;
        left = bytes_after(left, same);
        if (same < stored->list[i].size) {
            break;
        }
    }
    /* Size of the stored value after the common prefix. */
    uint64_t unmatched = 0;
    for (size_t i = 0; i < stored->count; i++) {
        unmatched += stored->list[i].size;
    }
    unmatched -= ret->head;
    for (size_t i = stored->count; i > 0 && unmatched > 0; i--) {
        struct bytes part = stored->list[i - 1];
        const size_t skip =
            part.size > unmatched ? part.size - (size_t)unmatched : 0;
        part = bytes_after(part, skip);
        const size_t same = common_end(part, left);
        ret->tail += same;
        left.size -= same;
        unmatched -= same;
        if (same < part.size) {
            break;
        }
    }
}

/* Replaces the splice's head and tail by a patch, if one is found. */
static void find_patch(const struct parts *stored, struct bytes value,
                       struct kv_patch *patch, struct store_splice *splice)
{
    scoped_buf old = {0};
    for (size_t i = 0; i < stored->count; i++) {
        buf_append(&old, stored->list[i]);
    }
    if (kv_patch_find(buf_bytes(&old), value, patch)) {
        *splice = (struct store_splice){.head = patch->kept,
                                        .ranges = buf_bytes(&patch->ranges)};
    }
}

enum status value_compare(const struct store *s, struct bytes key,
                          struct version v, struct bytes value,
                          struct kv_patch *patch, struct store_splice *ret,
                          struct fault *reterr)
{
    scoped_arena arena = {0};
    struct parts stored = {.count = 0};
    *ret = (struct store_splice){.base = 0};
    enum status st = version_check(s, key, &v, reterr);
    if (st == ST_OK && v.pieced) {
        st = value_flatten(s, &arena, key, &v, reterr);
    }
    if (st == ST_OK) {
        st = find_parts(s, &arena, &v, &stored, reterr);
    }
    if (st == ST_OK) {
        compare(&stored, value, ret);
        if (patch != NULL && ret->head < v.value_size) {
            find_patch(&stored, value, patch, ret);
        }
        ret->base = ret->head + ret->tail > 0 ? v.mod_revision : 0;
    }
    return st;
}

enum status store_find_splice(const struct store *s, const struct kv_put *put,
                              struct kv_patch *patch, struct store_splice *ret,
                              struct fault *reterr)
{
    struct version v;
    bool found;
    *ret = (struct store_splice){.base = 0};
    const enum status st =
        find_live(s, put->key, s->state.numbers.revision, &found, &v, reterr);
    if (st != ST_OK || !found ||
        (!v.pieced && v.value_size < STORE_LARGE_MIN)) {
        return st;
    }
    return value_compare(s, put->key, v, put->value,
                         store_format(s) >= STORE_PATCH_FORMAT ? patch : NULL,
                         ret, reterr);
}

/* Returns the mod revision that the transaction's compares require `key` to
 * have, or 0 if they require none. */
static int64_t required_revision(const struct kv_txn_spec *txn,
                                 struct bytes key)
{
    for (size_t i = 0; i < txn->compares_count; i++) {
        const struct kv_compare *c = &txn->compares[i];
        if (c->target == KV_COMPARE_MOD && c->result == KV_COMPARE_EQUAL &&
            c->keys.end.size == 0 && bytes_equal(c->keys.key, key)) {
            return c->number;
        }
    }
    return 0;
}

bool store_find_append(const struct store *s, const struct store_stamp *stamp,
                       const struct kv_txn_spec *txn, struct store_splice *ret)
{
    if (stamp->format < FORMAT_APPENDS || txn->success_count == 0 ||
        txn->success[0].type != KV_OP_PUT ||
        txn->success[0].put.edit.size > 0) {
        return false;
    }
    const struct kv_put *put = &txn->success[0].put;
    const int64_t base = required_revision(txn, put->key);
    struct fault fault; /* ignored; readers of the value report it */
    struct version v;
    bool found;
    return put->value.size >= APPENDED_SIZE_MIN && put->key.size > 0 &&
           base > 0 && base <= s->state.numbers.revision &&
           find_live(s, put->key, base, &found, &v, &fault) == ST_OK && found &&
           v.mod_revision == base && v.value_size > 0 &&
           v.value_size < put->value.size &&
           value_compare(s, put->key, v, put->value, NULL, ret, &fault) ==
               ST_OK &&
           ret->head == v.value_size;
}
