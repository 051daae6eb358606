/* The JSON output of the commands that etcdctl does not have: one object on
 * standard output.
 *
 * A command adds its members whatever the format. With -w json, the text that
 * it prints goes to standard error instead, so a command that only reports
 * should leave that text out, and so should any command that prints a secret.
 */
#ifndef CMD_CTL_JSON_RESULT_H
#define CMD_CTL_JSON_RESULT_H

#include "lib/base/bytes.h"

/* Selects JSON. The dispatcher calls these two around the command. result_end()
 * prints what is not printed yet, and returns false if any output was lost. */
void result_begin(void);
bool result_end(bool has_succeeded);
bool result_is_wanted(void);

/* These add a member to the innermost open object, or with the name NULL an
 * element to an array. An empty text is null. Bytes are written in base64. */
void result_text(const char *name, const char *text);
void result_bytes(const char *name, struct bytes bytes);
void result_number(const char *name, int64_t number);
void result_bool(const char *name, bool value);
/* Adds an array of the words in `text`, which commas or spaces separate. */
void result_words(const char *name, const char *text);
void result_open_object(const char *name);
void result_open_array(const char *name);
void result_close(void);

/* Prints the object now, and begins another. A command that keeps running calls
 * this. */
void result_print(void);

/* Precedes the output of a secret, in any format. If the output goes to a file
 * that all users can read, restricts that file to its owner. */
void result_keep_private(void);

#endif
