#include "lib/base/line_diff.h"

#include <stddef.h>
#include <stdlib.h>
#include <string.h>

/* A search for the middle of an edit path costs the square of its edits. After
 * this many, it settles for the point that it has carried furthest. */
#define EDITS_MAX 1024
#define UNREACHED (-1)

static struct text_lines split_lines(struct bytes text, struct arena *arena)
{
    struct text_lines t = {0};
    for (size_t i = 0; i < text.size; i++) {
        t.count += text.data[i] == '\n' || i + 1 == text.size;
    }
    t.lines = arena_new(arena, t.count + 1, sizeof *t.lines);
    t.is_changed = arena_get_zeroed(arena, t.count + 1);
    for (size_t i = 0; i < t.count; i++) {
        const uint8_t *end = memchr(text.data, '\n', text.size);
        t.lines[i] = (struct bytes){
            text.data, end != NULL ? (size_t)(end - text.data) + 1 : text.size};
        text = bytes_after(text, t.lines[i].size);
    }
    return t;
}

/* --- the lines that may be common --- */

/* Lines of one text, in order. */
struct candidates {
    struct bytes **lines; /* into `text` */
    ptrdiff_t count;
    struct text_lines *text;
};

static void mark(const struct candidates *c, ptrdiff_t i)
{
    c->text->is_changed[c->lines[i] - c->text->lines] = true;
}

static bool lines_match(const struct candidates *a, ptrdiff_t x,
                        const struct candidates *b, ptrdiff_t y)
{
    return bytes_equal(*a->lines[x], *b->lines[y]);
}

static struct candidates all_lines(struct text_lines *t, struct arena *arena)
{
    struct bytes **lines = arena_new(arena, t->count + 1, sizeof(void *));
    for (size_t i = 0; i < t->count; i++) {
        lines[i] = &t->lines[i];
    }
    return (struct candidates){lines, (ptrdiff_t)t->count, t};
}

static struct candidates part_of(struct candidates c, ptrdiff_t from,
                                 ptrdiff_t to)
{
    return (struct candidates){c.lines + from, to - from, c.text};
}

static void drop_common_ends(struct candidates *a, struct candidates *b)
{
    while (a->count > 0 && b->count > 0 && lines_match(a, 0, b, 0)) {
        *a = part_of(*a, 1, a->count);
        *b = part_of(*b, 1, b->count);
    }
    while (a->count > 0 && b->count > 0 &&
           lines_match(a, a->count - 1, b, b->count - 1)) {
        a->count--;
        b->count--;
    }
}

static int by_text(const void *a, const void *b)
{
    return bytes_compare(**(struct bytes *const *)a,
                         **(struct bytes *const *)b);
}

/* Marks and drops the lines that the other text lacks. Most edits leave little
 * else to search. */
static void drop_unmatched(struct candidates *c, const struct candidates *other)
{
    const size_t count = (size_t)other->count;
    struct bytes **sorted = xcalloc(count + 1, sizeof(void *));
    ptrdiff_t kept = 0;
    memcpy(sorted, other->lines, count * sizeof(void *));
    qsort(sorted, count, sizeof(void *), by_text);
    for (ptrdiff_t i = 0; i < c->count; i++) {
        if (bsearch(&c->lines[i], sorted, count, sizeof(void *), by_text) !=
            NULL) {
            c->lines[kept++] = c->lines[i];
        } else {
            mark(c, i);
        }
    }
    c->count = kept;
    free(sorted);
}

/* --- the shortest edit path --- */

/* A position after x lines of the old text and y of the new one. */
struct point {
    ptrdiff_t x, y;
};

/* A search from one end of the texts, from which it counts its positions. */
struct frontier {
    bool is_backward;
    ptrdiff_t edits;
    ptrdiff_t furthest[2 * EDITS_MAX + 1]; /* the x of each diagonal x - y */
};

static ptrdiff_t furthest_x(const struct frontier *f, ptrdiff_t diagonal)
{
    const bool is_in_reach =
        labs(diagonal) <= f->edits && (diagonal - f->edits) % 2 == 0;
    return is_in_reach ? f->furthest[EDITS_MAX + diagonal] : UNREACHED;
}

/* Allows the search one more edit. */
static void advance(struct frontier *f, const struct candidates *a,
                    const struct candidates *b)
{
    for (ptrdiff_t k = -f->edits - 1; k <= f->edits + 1; k += 2) {
        const ptrdiff_t left = furthest_x(f, k - 1),
                        above = furthest_x(f, k + 1);
        const bool may_delete = left != UNREACHED && left < a->count;
        const bool may_add = above != UNREACHED && above - k <= b->count;
        ptrdiff_t x = may_add ? above : UNREACHED;
        x = may_delete && left + 1 > x ? left + 1 : x;
        while (x != UNREACHED && x < a->count && x - k < b->count &&
               (f->is_backward
                    ? lines_match(a, a->count - 1 - x, b, b->count - 1 - x + k)
                    : lines_match(a, x, b, x - k))) {
            x++;
        }
        f->furthest[EDITS_MAX + k] = x;
    }
    f->edits++;
}

/* Returns a point that divides the comparison in two. Neither text is empty,
 * and they differ in their first lines and in their last. */
static struct point find_middle(const struct candidates *a,
                                const struct candidates *b)
{
    struct frontier forward = {0}, backward = {.is_backward = true};
    struct point best = {0, 0};
    while (backward.edits < EDITS_MAX) {
        advance(forward.edits == backward.edits ? &forward : &backward, a, b);
        for (ptrdiff_t k = forward.edits; k >= -forward.edits; k -= 2) {
            const ptrdiff_t x = furthest_x(&forward, k);
            const ptrdiff_t rest =
                furthest_x(&backward, a->count - b->count - k);
            if (x != UNREACHED && rest != UNREACHED && x + rest >= a->count) {
                return (struct point){x, x - k};
            }
            if (x != UNREACHED && 2 * x - k > best.x + best.y) {
                best = (struct point){x, x - k};
            }
        }
    }
    return best;
}

static void compare(struct candidates a, struct candidates b)
{
    for (drop_common_ends(&a, &b); a.count > 0 && b.count > 0;
         drop_common_ends(&a, &b)) {
        const struct point middle = find_middle(&a, &b);
        compare(part_of(a, 0, middle.x), part_of(b, 0, middle.y));
        a = part_of(a, middle.x, a.count);
        b = part_of(b, middle.y, b.count);
    }
    for (ptrdiff_t i = 0; i < a.count + b.count; i++) {
        mark(a.count > 0 ? &a : &b, i);
    }
}

/* --- choosing among equally short results --- */

/* Changed lines from `begin` to before `end`, and the position after the other
 * text's changes at the same place. */
struct run {
    struct text_lines *text;
    const struct text_lines *other;
    size_t begin, end, other_end;
};

static void extend_down(struct run *r)
{
    while (r->text->is_changed[r->end]) {
        r->end++;
    }
    while (r->other->is_changed[r->other_end]) {
        r->other_end++;
    }
}

static bool slide_down(struct run *r)
{
    struct text_lines *t = r->text;
    if (r->end == t->count ||
        !bytes_equal(t->lines[r->begin], t->lines[r->end])) {
        return false;
    }
    t->is_changed[r->begin++] = false;
    t->is_changed[r->end++] = true;
    r->other_end++;
    extend_down(r);
    return true;
}

static bool is_replacement(const struct run *r)
{
    return r->other_end > 0 && r->other->is_changed[r->other_end - 1];
}

static bool slide_up(struct run *r)
{
    struct text_lines *t = r->text;
    if (r->begin == 0 ||
        !bytes_equal(t->lines[r->begin - 1], t->lines[r->end - 1])) {
        return false;
    }
    t->is_changed[--r->begin] = true;
    t->is_changed[--r->end] = false;
    while (r->begin > 0 && t->is_changed[r->begin - 1]) {
        r->begin--;
    }
    while (is_replacement(r)) {
        r->other_end--;
    }
    r->other_end--;
    return true;
}

/* Among repeated lines, a run can lie in several places. It joins the runs that
 * it can reach, and then takes the last place, preferably opposite a change of
 * the other text. Readers know this choice from diff(1). */
static void place_run(struct run *r)
{
    size_t size, replacing_end;
    do {
        size = r->end - r->begin;
        while (slide_up(r)) {
        }
        replacing_end = SIZE_MAX;
        do {
            replacing_end = is_replacement(r) ? r->end : replacing_end;
        } while (slide_down(r));
    } while (size != r->end - r->begin);
    while (r->end > replacing_end && slide_up(r)) {
    }
}

static void place_runs(struct text_lines *t, const struct text_lines *other)
{
    for (struct run r = {.text = t, .other = other}; r.end < t->count;
         r.end++, r.other_end++) {
        r.begin = r.end;
        extend_down(&r);
        if (r.end > r.begin) {
            place_run(&r);
        }
    }
}

void line_diff(struct bytes old, struct bytes new, struct text_lines *ret_old,
               struct text_lines *ret_new, struct arena *arena)
{
    *ret_old = split_lines(old, arena);
    *ret_new = split_lines(new, arena);
    struct candidates a = all_lines(ret_old, arena);
    struct candidates b = all_lines(ret_new, arena);
    drop_common_ends(&a, &b);
    drop_unmatched(&a, &b);
    drop_unmatched(&b, &a);
    compare(a, b);
    place_runs(ret_old, ret_new);
    place_runs(ret_new, ret_old);
}
