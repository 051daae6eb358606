/* Reads part of a value, at a cost that does not depend on the other parts. */

#include "store/large/chunks.h"

/* Verifies the version's chunk list, and expands its nested lists. */
static enum status open_list(const struct store *s, struct arena *a,
                             struct bytes key, struct version *v,
                             struct fault *reterr)
{
    if (v->value_unchecked && !file_map_has(&s->view.map, v->value)) {
        return ST_BUSY;
    }
    const enum status st = version_check(s, key, v, reterr);
    return st == ST_OK ? value_flatten(s, a, key, v, reterr) : st;
}

/* Returns the number of leading bytes that two chunk lists share. A chunk grows
 * only at its end, so entries with equal IDs and offsets start with the same
 * bytes. */
static uint64_t shared_size(struct bytes one, struct bytes other)
{
    struct reader r = reader_of(one), q = reader_of(other);
    struct piece x, y;
    uint64_t size = 0;
    while (pieces_read(&r, &x) && pieces_read(&q, &y) && x.id == y.id &&
           x.offset == y.offset) {
        size += x.size < y.size ? x.size : y.size;
        if (x.size != y.size) {
            break;
        }
    }
    return size;
}

static enum status shared_with(const struct store *s, struct arena *a,
                               const struct kv_range_spec *spec,
                               struct bytes list, uint64_t *ret,
                               struct fault *reterr)
{
    const struct state_numbers *n = &s->state.numbers;
    const struct bytes key = spec->keys.key;
    const int64_t at = spec->value_base;
    struct version base;
    bool found = false;
    enum status st = ST_OK;
    if (at > 0 && at >= n->compact_revision && at <= n->revision) {
        st = find_live(s, key, at, &found, &base, reterr);
    }
    if (st == ST_OK && found && base.pieced && base.mod_revision == at) {
        st = open_list(s, a, key, &base, reterr);
        *ret = st == ST_OK ? shared_size(list, base.value) : 0;
    }
    return st;
}

static size_t part_size(const struct kv_range_spec *spec, uint64_t left)
{
    return (size_t)(left < spec->value_max ? left : spec->value_max);
}

enum status value_part(const struct store *s, struct arena *a,
                       const struct kv_range_spec *spec, struct version v,
                       struct bytes *ret, uint64_t *ret_offset,
                       struct fault *reterr)
{
    uint64_t from =
        spec->value_offset < v.value_size ? spec->value_offset : v.value_size;
    enum status st;
    if (!v.pieced) {
        st = value_whole(s, a, spec->keys.key, &v, reterr);
        *ret = bytes_after(v.value, (size_t)from);
        ret->size = part_size(spec, ret->size);
        *ret_offset = from;
        return st;
    }
    st = open_list(s, a, spec->keys.key, &v, reterr);
    if (st == ST_OK && from == 0) {
        st = shared_with(s, a, spec, v.value, &from, reterr);
    }
    if (st != ST_OK) {
        return st;
    }
    const size_t size = part_size(spec, v.value_size - from);
    uint8_t *to = arena_get(a, size + 1);
    struct reader r = reader_of(v.value);
    struct piece p;
    size_t done = 0;
    for (uint64_t at = 0; st == ST_OK && done < size && pieces_read(&r, &p);
         at += p.size) {
        struct bytes bytes;
        if (at + p.size <= from) {
            continue;
        }
        st = piece_find(s, a, &p, &bytes, reterr);
        if (st == ST_OK) {
            bytes = bytes_after(bytes, (size_t)(from + done - at));
            bytes.size = bytes.size < size - done ? bytes.size : size - done;
            memcpy(to + done, bytes.data, bytes.size);
            done += bytes.size;
        }
    }
    *ret = (struct bytes){to, size};
    *ret_offset = from;
    return st;
}
