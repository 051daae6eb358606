#include "cmd/share/rules/merge.h"

#include <ctype.h>
#include <stdlib.h>
#include <strings.h>

#include "cmd/share/rules/line_syntax.h"
#include "lib/base/arena.h"
#include "lib/base/line_diff.h"
#include "lib/base/omap.h"
#include "lib/base/text.h"

/* A text's is BREAK_NONE unless all its line breaks are the same. */
enum line_break { BREAK_NONE, BREAK_LF, BREAK_CRLF };

struct line {
    struct bytes words; /* without the line break */
    enum line_break end;
    /* In the base, if an edit has changed only this line's break. */
    enum line_break changed_end;
};

struct lines {
    struct line *all;
    size_t count;
};

struct text {
    struct lines lines;
    struct bytes normalized; /* each line ends with LF */
    enum line_break style;
    bool lacks_last_break;
};

/* It replaces the lines of the base from `start` up to `end`. */
struct hunk {
    size_t start, end;
    struct lines added;
    size_t order;
    bool is_second, is_dropped;
};

struct hunks {
    struct hunk *all;
    size_t count, capacity;
};

/* --- reading --- */

static struct line take_line(struct bytes *text)
{
    const uint8_t *lf = memchr(text->data, '\n', text->size);
    struct line line = {.words = *text};
    if (lf == NULL) {
        *text = BYTES_NONE;
        return line;
    }
    const size_t size = (size_t)(lf - text->data);
    line.end = size > 0 && lf[-1] == '\r' ? BREAK_CRLF : BREAK_LF;
    line.words.size = size - (line.end == BREAK_CRLF);
    *text = bytes_after(*text, size + 1);
    return line;
}

static bool has_nul(struct bytes text)
{
    return text.size > 0 && memchr(text.data, '\0', text.size) != NULL;
}

/* Returns false for what is never merged. */
static bool read_text(struct arena *arena, struct bytes data, struct text *ret)
{
    scoped_buf normalized = {0};
    struct line *all = NULL;
    size_t count = 0, capacity = 0, breaks[BREAK_CRLF + 1] = {0};
    if (has_nul(data)) {
        return false;
    }
    while (data.size > 0) {
        const struct line line = take_line(&data);
        if (line_is_soa(line.words)) {
            return false;
        }
        all = arena_grow(arena, all, count, &capacity, sizeof *all);
        all[count++] = line;
        breaks[line.end]++;
        buf_append(&normalized, line.words);
        buf_append_byte(&normalized, '\n');
    }
    *ret = (struct text){
        .lines = {all, count},
        .normalized = bytes_of(arena_text(arena, buf_bytes(&normalized))),
        .lacks_last_break = breaks[BREAK_NONE] > 0};
    if ((breaks[BREAK_LF] > 0) != (breaks[BREAK_CRLF] > 0)) {
        ret->style = breaks[BREAK_LF] > 0 ? BREAK_LF : BREAK_CRLF;
    }
    return true;
}

static void note_changed_end(struct line *of_base, enum line_break edited)
{
    if (edited != BREAK_NONE && edited != of_base->end) {
        of_base->changed_end = edited;
    }
}

static void add_hunks(struct arena *arena, const struct text *base,
                      const struct text *edit, bool is_second, struct hunks *to)
{
    struct text_lines old, now;
    line_diff(base->normalized, edit->normalized, &old, &now, arena);
    for (size_t i = 0, k = 0; i < old.count || k < now.count; i++, k++) {
        struct hunk h = {
            .start = i, .order = to->count, .is_second = is_second};
        while (old.is_changed[i]) {
            i++;
        }
        h.end = i;
        h.added.all = now.is_changed[k] ? &edit->lines.all[k] : NULL;
        for (; now.is_changed[k]; k++) {
            h.added.count++;
        }
        if (h.end > h.start || h.added.count > 0) {
            to->all =
                arena_grow(arena, to->all, to->count, &to->capacity, sizeof h);
            to->all[to->count++] = h;
        }
        if (i < old.count && k < now.count) {
            note_changed_end(&base->lines.all[i], edit->lines.all[k].end);
        }
    }
}

/* --- one setting that both edits add --- */

/* Where a line, or a keyword, occurs. */
struct usage {
    struct omap_node node;
    size_t in_base;
    bool is_added[2]; /* by the first edit, and by the second */
};

static struct usage *usage_of(struct arena *arena, struct omap *all,
                              struct bytes key)
{
    struct omap_node *node = omap_find(all, key);
    if (node == NULL) {
        struct usage *fresh = arena_get_zeroed(arena, sizeof *fresh);
        node = &fresh->node;
        node->key = key;
        (void)omap_insert(all, node);
    }
    return container_of(node, struct usage, node);
}

/* Many formats, such as sshd's, ignore the case of a keyword. */
static struct usage *keyword_usage(struct arena *arena, struct omap *all,
                                   struct bytes line)
{
    char *keyword = arena_text(arena, line_keyword(line));
    for (char *c = keyword; *c != '\0'; c++) {
        *c = (char)tolower((unsigned char)*c);
    }
    return usage_of(arena, all, bytes_of(keyword));
}

/* Whether each edit adds a line that the other lacks, with the same keyword. A
 * keyword that the base repeats, such as "allow", makes a list instead. */
static bool add_same_setting(struct arena *arena, struct lines base,
                             const struct hunks *hunks)
{
    struct omap lines = {0}, keywords = {0};
    for (size_t i = 0; i < base.count; i++) {
        keyword_usage(arena, &keywords, base.all[i].words)->in_base++;
    }
    for (size_t i = 0; i < hunks->count; i++) {
        const struct hunk *h = &hunks->all[i];
        for (size_t k = 0; k < h->added.count; k++) {
            struct usage *line = usage_of(arena, &lines, h->added.all[k].words);
            line->is_added[h->is_second] = true;
        }
    }
    for (struct omap_node *n = omap_first(&lines); n != NULL;
         n = omap_next(n)) {
        const struct usage *line = container_of(n, struct usage, node);
        if (line->is_added[0] == line->is_added[1]) {
            continue;
        }
        struct usage *keyword = keyword_usage(arena, &keywords, n->key);
        keyword->is_added[line->is_added[1]] = true;
        if (keyword->node.key.size > 0 && keyword->in_base < 2 &&
            keyword->is_added[0] && keyword->is_added[1]) {
            return true;
        }
    }
    return false;
}

/* --- combining --- */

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

/* Lets the second edit yield. The hunks of each edit are in order. */
static void drop_overwritten(struct hunks *hunks)
{
    size_t kept = 0, other = 0;
    for (size_t i = 0; i < hunks->count; i++) {
        struct hunk *h = &hunks->all[i];
        if (!h->is_second || h->added.count > h->end - h->start) {
            continue;
        }
        while (other < hunks->count && (hunks->all[other].is_second ||
                                        hunks->all[other].end < h->end)) {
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
        found += bytes_equal(whole.all[i].words, part.all[found].words);
    }
    return found == part.count;
}

/* Empty lines and braces do not count. */
static bool have_common_line(struct arena *arena, struct lines a,
                             struct lines b)
{
    struct omap of_a = {0};
    bool have = false;
    for (size_t i = 0; i < a.count; i++) {
        (void)usage_of(arena, &of_a, a.all[i].words);
    }
    for (size_t i = 0; i < b.count && !have; i++) {
        have = line_has_word(b.all[i].words) &&
               omap_find(&of_a, b.all[i].words) != NULL;
    }
    return have;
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

/* A line's break is written when the next line comes, or the text ends. */
struct output {
    struct buf *to;
    enum line_break converted; /* if an edit has changed all line breaks */
    enum line_break usual;     /* for a line that had none */
    enum line_break pending;
};

static void put_pending_break(struct output *out)
{
    if (out->pending != BREAK_NONE) {
        buf_puts(out->to, out->pending == BREAK_CRLF ? "\r\n" : "\n");
    }
}

static void put_lines(struct output *out, struct lines lines, size_t start,
                      size_t end)
{
    for (size_t i = start; i < end; i++) {
        const struct line *line = &lines.all[i];
        put_pending_break(out);
        buf_append(out->to, line->words);
        const enum line_break own =
            line->changed_end != BREAK_NONE ? line->changed_end : line->end;
        out->pending = out->converted != BREAK_NONE ? out->converted
                       : own != BREAK_NONE          ? own
                                                    : out->usual;
    }
}

static bool put_hunks(struct arena *arena, struct lines base,
                      struct hunks *hunks, struct output *out)
{
    if (hunks->count == 0) {
        put_lines(out, base, 0, base.count);
        return true;
    }
    qsort(hunks->all, hunks->count, sizeof *hunks->all, compare_hunks);
    const struct hunk *last = hunks->all;
    put_lines(out, base, 0, last->start);
    for (size_t i = 1; i < hunks->count; i++) {
        const struct hunk *next = &hunks->all[i];
        const enum overlap overlap = overlap_of(arena, last, next);
        if (overlap == OVERLAP_CLASH) {
            return false;
        }
        if (overlap == OVERLAP_NONE) {
            put_lines(out, last->added, 0, last->added.count);
            put_lines(out, base, last->end, next->start);
        }
        last = overlap == OVERLAP_IN_LAST ? last : next;
    }
    put_lines(out, last->added, 0, last->added.count);
    put_lines(out, base, last->end, base.count);
    return true;
}

static enum line_break conversion(const struct text *base,
                                  const struct text *edit)
{
    return edit->style != base->style ? edit->style : BREAK_NONE;
}

bool merge_texts(struct merge_texts in, struct buf *to)
{
    scoped_arena arena = {0};
    struct hunks hunks = {0};
    struct text base, first, second;
    if (!read_text(&arena, in.base, &base) ||
        !read_text(&arena, in.first, &first) ||
        !read_text(&arena, in.second, &second)) {
        return false;
    }
    add_hunks(&arena, &base, &first, false, &hunks);
    add_hunks(&arena, &base, &second, true, &hunks);
    if (in.second_yields) {
        drop_overwritten(&hunks);
    } else if (add_same_setting(&arena, base.lines, &hunks)) {
        return false;
    }
    struct output out = {.to = to,
                         .converted = conversion(&base, &first) != BREAK_NONE
                                          ? first.style
                                          : conversion(&base, &second),
                         .usual =
                             base.style == BREAK_CRLF ? BREAK_CRLF : BREAK_LF};
    if (!put_hunks(&arena, base.lines, &hunks, &out)) {
        return false;
    }
    const bool lacks_last_break =
        first.lacks_last_break != base.lacks_last_break
            ? first.lacks_last_break
            : second.lacks_last_break;
    if (!lacks_last_break) {
        put_pending_break(&out);
    }
    return true;
}

/* --- copying single lines --- */

static bool begins_with_any(struct line line, const char *keywords)
{
    const struct bytes word = line_keyword(line.words);
    for (const char *at = keywords; *at != '\0'; at += strspn(at, " ")) {
        const size_t size = strcspn(at, " ");
        if (size > 0 && size == word.size &&
            strncasecmp(at, (const char *)word.data, size) == 0) {
            return true;
        }
        at += size;
    }
    return false;
}

static void put_lines_with(const char *keywords, struct bytes text,
                           struct buf *to)
{
    while (text.size > 0) {
        const struct line line = take_line(&text);
        if (begins_with_any(line, keywords)) {
            const bool is_midline =
                to->size > 0 && to->data[to->size - 1] != '\n';
            buf_puts(to, is_midline ? "\n" : "");
            buf_append(to, line.words);
            buf_puts(to, line.end == BREAK_CRLF ? "\r\n" : "\n");
        }
    }
}

bool merge_copy_lines(const char *keywords, struct bytes from,
                      struct bytes into, struct buf *to)
{
    if (has_nul(from) || has_nul(into)) {
        return false;
    }
    while (into.size > 0) {
        const uint8_t *start = into.data;
        const size_t size = into.size;
        if (begins_with_any(take_line(&into), keywords)) {
            put_lines_with(keywords, from, to);
            from = BYTES_NONE;
        } else {
            buf_append(to, (struct bytes){start, size - into.size});
        }
    }
    put_lines_with(keywords, from, to);
    return true;
}
