/* Computes a view of the web page in this process, from ordinary reads. That
 * serves a server without keelfspb.Page/View, such as stock etcd.
 *
 * Threads: use it only on the event loop's thread. */
#ifndef CMD_CTL_UI_LOCAL_VIEW_H
#define CMD_CTL_UI_LOCAL_VIEW_H

#include "client/channel.h"

struct local_view;

/* Receives a keelfspb.ViewResponse, or the outcome of the read that failed.
 * Both are borrowed from the view, which the function may free. */
typedef void local_view_done(void *arg, const struct grpc_outcome *how,
                             struct bytes response);

/* Returns a view of a service's deployments, or of at most `limit` claims on
 * locks if `service` is empty. */
struct local_view *local_view_new(struct channel *ch, struct bytes service,
                                  size_t limit, local_view_done *done,
                                  void *arg);
/* Sends the first read. done() may be called before this returns. */
void local_view_start(struct local_view *v);
/* Cancels the view if it is unfinished. `v` may be NULL. */
void local_view_free(struct local_view *v);

#endif
