/* Named strings, as in an environment: "name=value", each ended by a NUL.
 * Enrollment requests, their responses and the registry's records have this
 * form. */
#ifndef LIB_PKI_FIELDS_H
#define LIB_PKI_FIELDS_H

#include "lib/base/buf.h"

/* The first value of that name, borrowed from `fields`; "" if there is none. */
const char *fields_get(const struct buf *fields, const char *name);
/* 0 unless the value is a decimal number of at most 15 digits. */
int64_t fields_number(const struct buf *fields, const char *name);
bool fields_has(const struct buf *fields, const char *name, const char *value);

/* The value must not point into `fields`. */
void fields_set(struct buf *fields, const char *name, const char *value);
void fields_set_number(struct buf *fields, const char *name, int64_t value);

/* The buffer as a string, without changing its size. */
const char *fields_text(struct buf *text);

#endif
