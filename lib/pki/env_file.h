/* Files of NAME=VALUE lines, as systemd's EnvironmentFile= reads them. As in a
 * shell, a comment may also follow a value. */
#ifndef LIB_PKI_ENV_FILE_H
#define LIB_PKI_ENV_FILE_H

#include "lib/base/buf.h"

/* Reads one line and its continuations, and returns the next. The name is empty
 * unless the line is an assignment. */
const char *env_file_read_line(const char *at, struct buf *name,
                               struct buf *value);
void env_file_write_line(const char *name, const char *value, struct buf *to);

/* Sets a field (fields.h) for each assignment in the text. */
void env_file_parse(const char *text, struct buf *fields);
/* Appends the text to `to`, with the fields of `changes` in place of its
 * assignments to the same names. The other fields are added at the end. Empty
 * fields are ignored. */
void env_file_change(const char *text, const struct buf *changes,
                     struct buf *to);

#endif
