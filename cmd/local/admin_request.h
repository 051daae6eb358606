/* The administrator's requests to the local member's enrollment port, which
 * serves `keelfs join` and manages tokens and certificates. */
#ifndef CMD_LOCAL_ADMIN_REQUEST_H
#define CMD_LOCAL_ADMIN_REQUEST_H

#include "cmd/flags/args.h"
#include "lib/base/buf.h"

/* How long to retry a busy member, as during an election. */
#define ADMIN_BUSY_NS INT64_C(15000000000)

/* Sends a request to the local member, and retries while it is busy. A failure
 * ends the process. The response is valid until the next request. */
const struct buf *admin_request(const char *operation,
                                const struct buf *request);

/* Ends the process unless the command has this many arguments. */
void admin_expect_arguments(const struct args *a, size_t count);
/* These check the values of a repeatable flag, join them with commas in `to`,
 * and return that text. The second reads --prefix. */
const char *admin_read_services(const struct args *a, const char *flag,
                                struct buf *to);
const char *admin_read_prefixes(const struct args *a, struct buf *to);
/* Reads a certificate's lifetime. Ends the process if it needs a unit. */
int64_t admin_read_lifetime_s(const struct args *a, const char *flag);

/* Removes and returns the text up to the separator, or all of it. A list has
 * lines whose columns are separated by ", ", which no column contains. */
char *admin_take(char **text, const char *separator);
/* Adds a comma-separated list to the result, as "other_prefixes". */
void admin_add_prefixes(char *list);

#endif
