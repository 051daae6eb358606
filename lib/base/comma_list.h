/* Lists whose parts are separated by commas, such as lists of URLs. */
#ifndef LIB_BASE_COMMA_LIST_H
#define LIB_BASE_COMMA_LIST_H

#include <stddef.h>

/* Returns the next part that is not empty, without the blanks around it, or
 * NULL at the end of the list. */
const char *comma_list_next(const char **list, size_t *ret_size);
bool comma_list_has(const char *list, const char *part, size_t size);
/* Removes the blanks around one part. */
const char *comma_list_trim(const char *text, size_t *size);

/* Like comma_list_next(), but each of `separators` ends a part, unless it
 * follows a backslash or is inside [] or {}. */
const char *typed_list_next(const char **list, const char *separators,
                            size_t *ret_size);
#define TYPED_LIST_SEPARATORS ", \t\r\n"

#endif
