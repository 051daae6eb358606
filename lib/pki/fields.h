/* A list of "name=value" strings, each ended by a NUL, like a process's
 * environment. Enrollment requests, their responses and the registry's records
 * have this format. */
#ifndef LIB_PKI_FIELDS_H
#define LIB_PKI_FIELDS_H

#include "lib/base/buf.h"

/* Returns the value of the first field called `name`, or "" if there is none.
 * The value is borrowed from `fields`. */
const char *fields_get(const struct buf *fields, const char *name);
/* Returns the field's value as a number, or 0 if it is not a decimal number of
 * at most 15 digits. */
int64_t fields_number(const struct buf *fields, const char *name);
bool fields_has(const struct buf *fields, const char *name, const char *value);

/* Adds or replaces a field. `value` must not point into `fields`. */
void fields_set(struct buf *fields, const char *name, const char *value);
void fields_set_number(struct buf *fields, const char *name, int64_t value);

#endif
