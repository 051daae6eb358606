#include "cmd/common/listing.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cmd/common/terminal.h"
#include "lib/base/must.h"
#include "lib/base/quote.h"

#define GAP 2

struct layout {
    size_t columns;
    size_t widths[LISTING_COLUMNS_MAX]; /* 0 for an omitted column */
};

void listing_add(struct listing *l, const char *format, ...)
{
    char *text;
    va_list args;
    va_start(args, format);
    must(vasprintf(&text, format, args) >= 0);
    va_end(args);
    quote_put(&l->cells, bytes_of(text), QUOTE_LINE);
    buf_append_byte(&l->cells, 0);
    free(text);
}

/* Counts UTF-8 characters. */
static size_t width_of(const char *text)
{
    size_t width = 0;
    for (; *text != '\0'; text++) {
        width += ((uint8_t)*text & 0xc0) != 0x80;
    }
    return width;
}

static void widen(size_t *width, const char *text)
{
    const size_t needed = width_of(text);
    *width = needed > *width ? needed : *width;
}

static const char *next_cell(const struct listing *l, size_t *at)
{
    must(*at < l->cells.size);
    const char *cell = (const char *)l->cells.data + *at;
    *at += strlen(cell) + 1;
    return cell;
}

static struct layout layout_of(const struct listing *l)
{
    struct layout layout = {0};
    while (layout.columns < LISTING_COLUMNS_MAX &&
           l->headings[layout.columns] != NULL) {
        layout.columns++;
    }
    must(layout.columns > 0);
    for (size_t at = 0, i = 0; at < l->cells.size; i++) {
        widen(&layout.widths[i % layout.columns], next_cell(l, &at));
    }
    for (size_t c = 0; c < layout.columns; c++) {
        if (layout.widths[c] > 0 || l->cells.size == 0) {
            widen(&layout.widths[c], l->headings[c]);
        }
    }
    return layout;
}

static void print_row(const struct layout *layout, const char *const *cells)
{
    size_t padding = 0;
    for (size_t c = 0; c < layout->columns; c++) {
        if (layout->widths[c] > 0) {
            const char *cell = cells[c][0] != '\0' ? cells[c] : "-";
            (void)printf("%*s%s", (int)padding, "", cell);
            padding = layout->widths[c] - width_of(cell) + GAP;
        }
    }
}

void listing_print(struct listing *l)
{
    const struct layout layout = layout_of(l);
    (void)fputs(terminal_color(COLOR_BOLD), stdout);
    print_row(&layout, l->headings);
    (void)puts(terminal_color(COLOR_RESET));
    for (size_t at = 0; at < l->cells.size;) {
        const char *cells[LISTING_COLUMNS_MAX] = {0};
        for (size_t c = 0; c < layout.columns; c++) {
            cells[c] = next_cell(l, &at);
        }
        print_row(&layout, cells);
        (void)putchar('\n');
    }
    buf_fini(&l->cells);
}
