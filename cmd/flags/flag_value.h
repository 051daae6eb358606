/* Reading the values of flags, as etcd's own flag library reads them: the
 * forms that Go's strconv and time packages accept. */
#ifndef CMD_FLAGS_FLAG_VALUE_H
#define CMD_FLAGS_FLAG_VALUE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "lib/base/comma_list.h"
#include "lib/base/duration.h"
#include "lib/base/text.h"

/* Decimal, 0x, 0o, 0b or a leading 0, with single underscores between digits; a
 * sign.  The whole text. */
bool flag_value_int(const char *text, int64_t *ret) MUST_USE;

/* These accept an integer, or a duration that is a whole number of the unit. */
bool flag_value_seconds(const char *text, int64_t *ret) MUST_USE;
bool flag_value_milliseconds(const char *text, int64_t *ret) MUST_USE;
/* Accepts an integer, or a size with a unit (lib/base/size.h). */
bool flag_value_size(const char *text, int64_t *ret_bytes) MUST_USE;

/* A list of URLs, comma separated, blanks around each: http, https with
 * HOST:PORT, unix, unixs with a path; nothing behind the port.  On failure
 * *reterr_why is a constant text
 * that fits behind "'<url>' ", and *reterr_url, *reterr_size the part. */
struct flag_url_error {
    const char *url;
    int size; /* bytes of url */
    const char *why;
};
bool flag_value_urls(const char *text, struct flag_url_error *reterr) MUST_USE;

/* The list without parts that came before, and without blanks around its parts
 * and their '='; malloc()ed. */
char *flag_value_list(const char *text) MUST_USE;

#endif
