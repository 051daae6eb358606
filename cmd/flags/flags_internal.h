/* What the files that read flags share. */
#ifndef CMD_FLAGS_FLAGS_INTERNAL_H
#define CMD_FLAGS_FLAGS_INTERNAL_H

#include "cmd/flags/flags.h"

/* The row of that name (size bytes of it); f->count when there is none. */
size_t flags_row(const struct flags *f, const char *name, size_t size);

/* The value of a boolean, an integer or a duration (ns).  False: the text is
 * malformed, or the kind has no number. */
bool flag_number(enum flag_kind kind, const char *text, int64_t *ret) MUST_USE;

/* Translates YAML 1.1's additional boolean words to "true" or "false". */
const char *flags_bool_word(const char *text);

/* The text belongs to f from now on. */
char *flags_keep(struct flags *f, char *text);

/* Something that flags_review() is to warn with. */
void flags_note(struct flags *f, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/* Checks and keeps a value, unless one of a stronger source is there.  origin
 * names the flag in messages: "--name", or the variable. */
enum status flags_set(struct flags *f, size_t row, enum flag_source source,
                      const char *origin, const char *value,
                      struct fault *reterr) MUST_USE;

#endif
