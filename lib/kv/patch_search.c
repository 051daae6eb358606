/* Finds the ranges that two values have in common (kv_patch_find()).
 *
 * The new value is probed at intervals. A probe first tries the alignment of
 * the previous match, which finds the end of an edit in place. After an
 * insertion or a deletion that fails, and the probe looks for its bytes in an
 * index of every n-th position of the old value. Probes are n - 1 bytes apart,
 * so one of them meets an indexed position in every common range of n * n
 * bytes, whatever its shift. Values with nothing in common therefore cost far
 * less than a pass over their bytes. */

#include <stdlib.h>

#include "lib/base/hmap.h"
#include "lib/base/must.h"
#include "lib/kv/patch.h"

#define WINDOW      ((size_t)64)  /* the bytes that a probe looks for */
#define MATCH_MIN   ((size_t)512) /* a shorter range is not worth a split */
#define STRIDE_MIN  ((size_t)32)
#define ANCHORS_MAX ((size_t)128 << 10)
/* The index is built after this many bytes without a match. */
#define UNINDEXED_MAX ((size_t)16 << 10)
#define BLOCK         ((size_t)256)

struct match {
    size_t from; /* in the old value */
    size_t at;   /* in the new value */
    size_t size;
};

struct search {
    struct bytes old, value;
    size_t stride, match_min;
    uint32_t *index; /* by hash: 1 + a position / stride; 0: none */
    size_t index_mask;
    struct match *matches; /* ascending in both values */
    size_t count;
};

/* The two functions below compare in blocks, and then the bytes of the block
 * that differs. */
static size_t same_after(const struct search *s, size_t from, size_t at)
{
    const uint8_t *x = s->old.data + from, *y = s->value.data + at;
    const size_t left = s->old.size - from;
    const size_t max = left < s->value.size - at ? left : s->value.size - at;
    size_t size = 0;
    while (max - size >= BLOCK && memcmp(x + size, y + size, BLOCK) == 0) {
        size += BLOCK;
    }
    while (size < max && x[size] == y[size]) {
        size++;
    }
    return size;
}

/* Extends the match backwards, but not below `floor` in the new value. */
static struct match extended(const struct search *s, struct match m,
                             size_t floor)
{
    const uint8_t *x = s->old.data + m.from, *y = s->value.data + m.at;
    const size_t max = m.from < m.at - floor ? m.from : m.at - floor;
    size_t size = 0;
    while (max - size >= BLOCK &&
           memcmp(x - size - BLOCK, y - size - BLOCK, BLOCK) == 0) {
        size += BLOCK;
    }
    while (size < max && *(x - size - 1) == *(y - size - 1)) {
        size++;
    }
    return (struct match){m.from - size, m.at - size, m.size + size};
}

static uint32_t *slot_of(const struct search *s, const uint8_t *window)
{
    return &s->index[hash_bytes((struct bytes){window, WINDOW}, 0) &
                     s->index_mask];
}

static void build_index(struct search *s)
{
    size_t slots = 1;
    while (slots < 2 * (s->old.size / s->stride)) {
        slots *= 2;
    }
    s->index = xcalloc(slots, sizeof *s->index);
    s->index_mask = slots - 1;
    for (size_t from = 0; from + WINDOW <= s->old.size; from += s->stride) {
        *slot_of(s, s->old.data + from) = (uint32_t)(1 + from / s->stride);
    }
}

/* Returns the longest match that it finds at this position of the new value. */
static struct match probe(const struct search *s, size_t at)
{
    const struct match last =
        s->count > 0 ? s->matches[s->count - 1] : (struct match){0};
    struct match m = {.from = last.from + (at - last.at), .at = at};
    m.size = m.from < s->old.size ? same_after(s, m.from, at) : 0;
    const uint32_t anchor = m.size < s->match_min && s->index != NULL
                                ? *slot_of(s, s->value.data + at)
                                : 0;
    if (anchor != 0) {
        const size_t from = (anchor - 1) * s->stride;
        const size_t size = same_after(s, from, at);
        m = size > m.size ? (struct match){from, at, size} : m;
    }
    return m;
}

/* Adds a match. If it begins before the end of earlier ones in the old value,
 * either it or they are shortened, whichever loses fewer bytes. */
static void add_match(struct search *s, struct match m)
{
    struct match *all = s->matches;
    const size_t end =
        s->count > 0 ? all[s->count - 1].from + all[s->count - 1].size : 0;
    const size_t overlap = end > m.from ? end - m.from : 0;
    const size_t own_loss = overlap < m.size ? overlap : m.size;
    size_t count = s->count, loss = 0;
    while (count > 0 && all[count - 1].from >= m.from && loss < own_loss) {
        loss += all[--count].size;
    }
    const size_t rest_end =
        count > 0 ? all[count - 1].from + all[count - 1].size : 0;
    const size_t cut = rest_end > m.from ? rest_end - m.from : 0;
    if (loss + cut < own_loss) {
        s->count = count;
        if (cut > 0) {
            all[count - 1].size -= cut;
        }
    } else {
        m = (struct match){m.from + own_loss, m.at + own_loss,
                           m.size - own_loss};
    }
    if (m.size > 0) {
        all[s->count++] = m;
    }
}

/* Each match covers at least match_min bytes that no earlier one has covered,
 * which bounds their number. */
static void find_matches(struct search *s)
{
    const size_t step = s->stride - 1;
    size_t covered = 0;
    for (size_t at = 0; at + s->match_min <= s->value.size;) {
        if (s->index == NULL && at - covered > UNINDEXED_MAX) {
            build_index(s);
            at = (covered + step - 1) / step * step;
        }
        const struct match m = probe(s, at);
        if (m.size >= s->match_min) {
            add_match(s, extended(s, m, covered));
            covered = at + m.size;
        }
        at += (m.size / step + 1) * step;
    }
    const struct match tail =
        extended(s, (struct match){s->old.size, s->value.size, 0}, covered);
    if (tail.size >= s->match_min) {
        add_match(s, tail);
    }
}

bool kv_patch_find(struct bytes old, struct bytes value, struct kv_patch *ret)
{
    must(ret->kept == 0);
    if (old.size < MATCH_MIN || value.size < MATCH_MIN) {
        return false;
    }
    const size_t share = value.size / KV_PATCH_RANGES_MAX + 1;
    const size_t stride = old.size / ANCHORS_MAX + 1;
    struct search s = {.old = old,
                       .value = value,
                       .stride = stride > STRIDE_MIN ? stride : STRIDE_MIN,
                       .match_min = share > MATCH_MIN ? share : MATCH_MIN};
    s.matches = xcalloc(value.size / s.match_min, sizeof *s.matches);
    find_matches(&s);
    size_t kept = 0, at = 0;
    for (size_t i = 0; i < s.count; i++) {
        kept += s.matches[i].size;
    }
    /* The new bytes are copied, which a small saving does not pay for. */
    const bool pays = kept > value.size / 16;
    for (size_t i = 0; pays && i < s.count; i++) {
        const struct match *m = &s.matches[i];
        buf_append(&ret->fresh, (struct bytes){value.data + at, m->at - at});
        kv_patch_keep(ret, m->from, m->size);
        at = m->at + m->size;
    }
    if (pays) {
        buf_append(&ret->fresh, bytes_after(value, at));
    }
    free(s.index);
    free(s.matches);
    return pays;
}
