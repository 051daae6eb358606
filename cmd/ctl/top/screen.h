/* Full-screen terminal output. The terminal is restored when the process
 * exits. */
#ifndef CMD_CTL_TOP_SCREEN_H
#define CMD_CTL_TOP_SCREEN_H

#include <stddef.h>

#include "lib/net/loop.h"

enum screen_style { SCREEN_PLAIN, SCREEN_TITLE, SCREEN_ALARM };

/* Lines of text. Control characters are replaced, so the text cannot send
 * escape sequences to the terminal. */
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
/* Prints the lines to standard output as plain text. */
void screen_print(const struct screen_text *t);

/* The width of the terminal, or 80 if standard output is not one. */
size_t screen_columns(void);

/* Enters full-screen mode. key() is called for each key press; Ctrl-C is 3. The
 * text is redrawn when the window is resized. */
void screen_begin(struct loop *l, void (*key)(char typed));
void screen_draw(const struct screen_text *t);
/* Restores the terminal. Does nothing outside full-screen mode. */
void screen_end(void);

#endif
