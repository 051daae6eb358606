/* A terminal that is drawn on, and is as it was when the process ends. */
#ifndef CMD_CTL_TOP_SCREEN_H
#define CMD_CTL_TOP_SCREEN_H

#include <stdbool.h>
#include <stddef.h>

#include "lib/net/loop.h"

enum screen_style { SCREEN_PLAIN, SCREEN_TITLE, SCREEN_ALARM };

/* Lines of text; whatever they hold, a terminal is told nothing by it. */
struct screen_text {
    struct screen_line {
        enum screen_style style;
        char *text;
    } * lines;
    size_t count;
};
void screen_add(struct screen_text *t, enum screen_style style,
                const char *format, ...) __attribute__((format(printf, 3, 4)));
void screen_clear(struct screen_text *t);
/* On standard output, line after line. */
void screen_print(const struct screen_text *t);

/* The width of the terminal, or 80 if standard output is not one. */
size_t screen_columns(void);

/* Standard output is a terminal that can be drawn on. */
bool screen_is_there(void);
/* key(): somebody typed; Ctrl-C is 3.  The text is drawn again when the size
 * changes. */
void screen_begin(struct loop *l, void (*key)(char typed));
void screen_draw(const struct screen_text *t);
/* Harmless when there is none. */
void screen_end(void);

#endif
