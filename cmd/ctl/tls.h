/* TLS as the command line asks for it. */
#ifndef CMD_CTL_TLS_H
#define CMD_CTL_TLS_H

#include "cmd/flags/args.h"
#include "lib/net/tls/tls.h"

/* One of them has a scheme with TLS. */
bool tls_is_in(const char *endpoints);
/* From --cacert, --cert, --key, --insecure-transport, with a prefix as in
 * "dest-"; endpoints: those it is for.  NULL: nothing asks for it.  What is
 * wrong ends the process.  for_calls false: for pages (http_get.h). */
struct tls *secure_from(const struct args *a, const char *prefix,
                        const char *endpoints, bool for_calls);

#endif
