#include "cmd/share/merge.h"

#include <ctype.h>
#include <stdlib.h>

#include "lib/base/arena.h"
#include "lib/base/omap.h"
#include "lib/base/text.h"

struct lines {
    const struct bytes *all; /* each has its newline */
    size_t count;
};

/* It replaces the lines of the base from `start` up to `end`. */
struct hunk {
    size_t start, end;
    struct lines added;
    size_t order;
    bool yields, is_dropped;
};

struct hunks {
    struct hunk *all;
    size_t count, capacity;
};

bool merge_accepts(struct bytes text)
{
    return text.size == 0 || (text.data[text.size - 1] == '\n' &&
                              memchr(text.data, 0, text.size) == NULL);
}

static struct lines split(struct arena *arena, struct bytes text)
{
    struct bytes *all = NULL;
    size_t count = 0, capacity = 0;
    while (text.size > 0) {
        const uint8_t *end = memchr(text.data, '\n', text.size);
        const size_t size =
            end != NULL ? (size_t)(end + 1 - text.data) : text.size;
        all = arena_grow(arena, all, count, &capacity, sizeof *all);
        all[count++] = (struct bytes){text.data, size};
        text = bytes_after(text, size);
    }
    return (struct lines){all, count};
}

/* --- reading a diff --- */

/* Parses "START[,COUNT]". An empty range follows the line START. */
static bool take_range(const char **text, size_t limit, size_t *ret_start,
                       size_t *ret_count)
{
    char *end;
    const unsigned long start = strtoul(*text, &end, 10);
    *ret_count = *end == ',' ? strtoul(end + 1, &end, 10) : 1;
    *ret_start = start - (*ret_count > 0);
    *text = end;
    return *ret_start <= limit && *ret_count <= limit - *ret_start;
}

static bool read_hunks(struct arena *arena, size_t base_count,
                       struct edited_text edit, struct hunks *to)
{
    const struct lines text = split(arena, edit.text);
    const struct lines diff = split(arena, edit.diff);
    size_t size = base_count;
    for (size_t i = 0; i < diff.count; i++) {
        struct hunk h = {.order = to->count, .yields = edit.yields};
        size_t removed, first;
        if (!bytes_starts_with(diff.all[i], bytes_of("@@ -"))) {
            continue;
        }
        const char *at = arena_text(arena, bytes_after(diff.all[i], 4));
        if (!take_range(&at, base_count, &h.start, &removed) ||
            strncmp(at, " +", 2) != 0) {
            return false;
        }
        at += 2;
        if (!take_range(&at, text.count, &first, &h.added.count)) {
            return false;
        }
        h.end = h.start + removed;
        h.added.all = h.added.count > 0 ? text.all + first : NULL;
        size += h.added.count - removed;
        to->all =
            arena_grow(arena, to->all, to->count, &to->capacity, sizeof h);
        to->all[to->count++] = h;
    }
    return size == text.count;
}

static int compare_hunks(const void *one, const void *other)
{
    const struct hunk *a = one, *b = other;
    if (a->start != b->start) {
        return a->start < b->start ? -1 : 1;
    }
    if (a->end != b->end) {
        return a->end < b->end ? -1 : 1;
    }
    return a->order < b->order ? -1 : 1;
}

/* --- combining --- */

/* The hunks of each edit are in order. */
static void drop_overwritten(struct hunks *hunks)
{
    size_t kept = 0, other = 0;
    for (size_t i = 0; i < hunks->count; i++) {
        struct hunk *h = &hunks->all[i];
        if (!h->yields || h->added.count > h->end - h->start) {
            continue;
        }
        while (other < hunks->count &&
               (hunks->all[other].yields || hunks->all[other].end < h->end)) {
            other++;
        }
        h->is_dropped =
            other < hunks->count && hunks->all[other].start <= h->start;
    }
    for (size_t i = 0; i < hunks->count; i++) {
        if (!hunks->all[i].is_dropped) {
            hunks->all[kept++] = hunks->all[i];
        }
    }
    hunks->count = kept;
}

/* Whether `whole` has all lines of `part`, in their order. */
static bool contains(struct lines whole, struct lines part)
{
    size_t found = 0;
    for (size_t i = 0; i < whole.count && found < part.count; i++) {
        found += bytes_equal(whole.all[i], part.all[found]);
    }
    return found == part.count;
}

static bool has_word(struct bytes line)
{
    bool has = false;
    for (size_t i = 0; i < line.size && !has; i++) {
        has = isalnum(line.data[i]) || line.data[i] >= 0x80;
    }
    return has;
}

/* Empty lines and braces do not count. */
static bool have_common_line(struct arena *arena, struct lines a,
                             struct lines b)
{
    struct omap of_a = {0};
    bool have = false;
    for (size_t i = 0; i < a.count; i++) {
        struct omap_node *node = arena_get_zeroed(arena, sizeof *node);
        node->key = a.all[i];
        (void)omap_insert(&of_a, node);
    }
    for (size_t i = 0; i < b.count && !have; i++) {
        have = has_word(b.all[i]) && omap_find(&of_a, b.all[i]) != NULL;
    }
    return have;
}

static void put_lines(struct buf *to, struct lines lines, size_t start,
                      size_t end)
{
    for (size_t i = start; i < end; i++) {
        buf_append(to, lines.all[i]);
    }
}

enum overlap { OVERLAP_NONE, OVERLAP_IN_LAST, OVERLAP_IN_NEXT, OVERLAP_CLASH };

/* Keeping a line that both have added would double it. */
static enum overlap overlap_of(struct arena *arena, const struct hunk *last,
                               const struct hunk *next)
{
    const bool has_same_place =
        last->start == next->start && last->end == next->end;
    const bool only_adds = next->start == next->end;
    if (has_same_place && contains(last->added, next->added) &&
        (only_adds || last->added.count == next->added.count)) {
        return OVERLAP_IN_LAST;
    }
    if (has_same_place && only_adds && contains(next->added, last->added)) {
        return OVERLAP_IN_NEXT;
    }
    const bool clashes = next->start < last->end ||
                         (next->start == last->end &&
                          have_common_line(arena, last->added, next->added));
    return clashes ? OVERLAP_CLASH : OVERLAP_NONE;
}

bool merge_texts(struct bytes base, struct edited_text first,
                 struct edited_text second, struct buf *to)
{
    scoped_arena arena = {0};
    struct hunks hunks = {0};
    const struct lines old = split(&arena, base);
    if (!merge_accepts(base) || !merge_accepts(first.text) ||
        !merge_accepts(second.text) ||
        !read_hunks(&arena, old.count, first, &hunks) ||
        !read_hunks(&arena, old.count, second, &hunks) || hunks.count == 0) {
        return false;
    }
    drop_overwritten(&hunks);
    qsort(hunks.all, hunks.count, sizeof *hunks.all, compare_hunks);
    const struct hunk *last = hunks.all;
    put_lines(to, old, 0, last->start);
    for (size_t i = 1; i < hunks.count; i++) {
        const struct hunk *next = &hunks.all[i];
        const enum overlap overlap = overlap_of(&arena, last, next);
        if (overlap == OVERLAP_CLASH) {
            return false;
        }
        if (overlap == OVERLAP_NONE) {
            put_lines(to, last->added, 0, last->added.count);
            put_lines(to, old, last->end, next->start);
        }
        last = overlap == OVERLAP_IN_LAST ? last : next;
    }
    put_lines(to, last->added, 0, last->added.count);
    put_lines(to, old, last->end, old.count);
    return true;
}
