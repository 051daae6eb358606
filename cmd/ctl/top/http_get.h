/* Fetches a page, such as /metrics, from a member over HTTP.
 *
 * Like a gRPC connection, it tries all addresses of a host name.
 *
 * Threads: use it only on the event loop's thread. */
#ifndef CMD_CTL_TOP_HTTP_GET_H
#define CMD_CTL_TOP_HTTP_GET_H

#include "lib/base/bytes.h"
#include "lib/net/loop.h"
#include "lib/net/tls/tls.h"

struct page;
struct page_options {
    const char *address; /* as in grpc_conn_options */
    const char *path;    /* such as "/metrics" */
    /* Needed for an https:// address. It must have been created without
     * tls_options.http, so that HTTP/2 is not negotiated. Borrowed. */
    struct tls *tls;
    int64_t limit_ms;
    /* Called once, after page_get() has returned; the page is then freed.
     * `body` is borrowed and NUL-terminated. `why` is NULL on success. */
    void (*done)(void *arg, struct bytes body, const char *why);
    void *arg;
};
struct page *page_get(struct loop *l, const struct page_options *options);
/* Cancels the request, so that done() is not called. Accepts NULL. */
void page_drop(struct page *p);

/* Returns the sum of a metric's samples that have this label, or of all its
 * samples if `label` is NULL. Returns NAN if there are none. */
double page_number(struct bytes page, const char *name, const char *label);

#endif
