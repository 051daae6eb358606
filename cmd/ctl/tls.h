/* Builds the TLS configuration from the command line. */
#ifndef CMD_CTL_TLS_H
#define CMD_CTL_TLS_H

#include "cmd/flags/args.h"
#include "lib/net/tls/tls.h"

/* Returns true if any of the endpoints has a TLS scheme. */
bool tls_is_in(const char *endpoints);
/* Builds the configuration for the endpoints from --cacert, --cert, --key and
 * --insecure-transport. `prefix`, such as "dest-", precedes those flags' names.
 * Returns NULL if neither the flags nor the endpoints require TLS. An error
 * ends the process. `for_calls` is true for gRPC, and false for http_fetch.h.
 */
struct tls *tls_from_args(const struct args *a, const char *prefix,
                          const char *endpoints, bool for_calls);

#endif
