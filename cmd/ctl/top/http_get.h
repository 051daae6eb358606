/* A page of a member's, over HTTP: /metrics.
 *
 * As with calls, all addresses of a name are tried.
 *
 * Threads: all of it belongs to the loop.
 */
#ifndef CMD_CTL_TOP_HTTP_GET_H
#define CMD_CTL_TOP_HTTP_GET_H

#include "lib/base/bytes.h"
#include "lib/net/loop.h"
#include "lib/net/tls/tls.h"

struct page;
struct page_options {
    const char *address; /* as grpc_conn_options' */
    const char *path;    /* "/metrics" */
    struct tls *tls;     /* for https://, without `http`; borrowed */
    int64_t limit_ms;
    /* Once, later, and then the page is gone.  body is borrowed, with a zero
     * behind it; why: NULL when it came. */
    void (*done)(void *arg, struct bytes body, const char *why);
    void *arg;
};
struct page *page_get(struct loop *l, const struct page_options *options);
/* done() is not called any more. NULL is fine. */
void page_drop(struct page *p);

/* The sum of a metric's samples that have this label (NULL: any); NAN: there
 * are none. */
double page_number(struct bytes page, const char *name, const char *label);

#endif
