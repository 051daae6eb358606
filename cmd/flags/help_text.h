/* Lays out help texts. packaging/man.py parses the output, so keep the two in
 * step. */
#ifndef CMD_FLAGS_HELP_TEXT_H
#define CMD_FLAGS_HELP_TEXT_H

#include <stddef.h>
#include <stdio.h>

#include "cmd/flags/flags.h"

/* Prints a name and its description, which starts at `column` and
 * is wrapped at 80 columns. After a long name it starts on the next line. */
void help_entry(FILE *to, const char *name, size_t column, const char *text);

/* The help of a flag that takes a text begins with the name of its value, as in
 * "<FILE> Read the token from this file". Other values are named by their kind.
 * Writes "--token-file FILE" to ret_usage, and returns the rest of the help. */
#define HELP_USAGE_MAX 80
const char *help_split(const char *name, enum flag_kind kind, const char *help,
                       char ret_usage[HELP_USAGE_MAX]);

/* Prints a flag with its choices, its default and, if it is ignored, why. */
void help_flag(FILE *to, const struct flag *row);

#endif
