/* Makes untrusted text safe to show. A character is unsafe if a terminal may
 * act on it: a control character, a character that changes the direction of the
 * text, or a byte that is not UTF-8. */
#ifndef LIB_BASE_QUOTE_H
#define LIB_BASE_QUOTE_H

#include "lib/base/buf.h"

enum quote_style {
    /* A key or file name. It stays as it is unless it has an unsafe character
       or begins with a quote. It is then a C string with octal escapes, as git
       writes and patch reads it. */
    QUOTE_NAME,
    QUOTE_GO,   /* always in quotes, like Go's %q */
    QUOTE_LINE, /* without quotes; unsafe characters are escaped as in Go */
    QUOTE_LINES /* like QUOTE_LINE, but tabs and line ends (LF, CR LF) stay */
};

void quote_put(struct buf *to, struct bytes text, enum quote_style style);
/* Appends the text as one argument of a shell command. */
void quote_shell_word(struct buf *to, const char *text);

#endif
