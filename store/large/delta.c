/* What a new value has in common with the one that is there. */

#include "lib/base/codec.h"
#include "lib/base/must.h"
#include "store/large/chunks.h"

/* Bytes are compared in blocks, and in the block that differs one by one. */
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

/* The pieces of the value that is there, one for a small one. */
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
        st = piece_find(s, &p, &ret->list[i], reterr);
    }
    return st;
}

static void compare(const struct parts *there, struct bytes value,
                    struct store_splice *ret)
{
    struct bytes left = value;
    for (size_t i = 0; i < there->count; i++) {
        const size_t same = common_begin(there->list[i], left);
        ret->head += same;
        left = bytes_after(left, same);
        if (same < there->list[i].size) {
            break;
        }
    }
    uint64_t room = 0; /* of what is there, behind the head */
    for (size_t i = 0; i < there->count; i++) {
        room += there->list[i].size;
    }
    room -= ret->head;
    for (size_t i = there->count; i > 0 && room > 0; i--) {
        struct bytes part = there->list[i - 1];
        const size_t skip = part.size > room ? part.size - (size_t)room : 0;
        part = bytes_after(part, skip);
        const size_t same = common_end(part, left);
        ret->tail += same;
        left.size -= same;
        room -= same;
        if (same < part.size) {
            break;
        }
    }
}

enum status store_find_splice(const struct store *s, const struct kv_put *put,
                              struct store_splice *ret, struct fault *reterr)
{
    struct arena arena = {0};
    struct version v;
    bool found;
    *ret = (struct store_splice){.base = 0};
    enum status st =
        find_live(s, put->key, s->state.numbers.revision, &found, &v, reterr);
    if (st != ST_OK || !found ||
        (!v.pieced && v.value_size < STORE_LARGE_MIN)) {
        return st;
    }
    st = version_check(put->key, &v, reterr);
    struct parts there = {.count = 0};
    if (st == ST_OK) {
        st = find_parts(s, &arena, &v, &there, reterr);
    }
    if (st == ST_OK) {
        compare(&there, put->value, ret);
        ret->base = ret->head + ret->tail > 0 ? v.mod_revision : 0;
    }
    arena_fini(&arena);
    return st;
}
