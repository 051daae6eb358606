/* The extra duties of a member that runs with --pki-dir: it renews its own
 * certificate, serves the enrollment port (for `keelfs join` and certificate
 * requests), and refuses connections from removed machines. */
#ifndef CMD_SERVER_ENROLL_ENROLL_H
#define CMD_SERVER_ENROLL_ENROLL_H

#include "cmd/server/server_tls.h"
#include "lib/net/loop.h"

struct enroll;
struct node;

/* Renews a certificate that is due or has expired. Call it before the
 * certificates are read. Returns ST_EXISTS on a copy of a running member. */
enum status enroll_prepare(const struct server_options *o,
                           struct fault *reterr) MUST_USE;

/* Called on the loop when this member must not continue: it was removed
 * (ST_MEMBER_NOT_FOUND), or is a copy of a running member (ST_EXISTS). */
typedef void enroll_refused(void *arg, enum status st, const char *why);

/* Starts the enrollment port and its thread. Without --pki-dir, it only sets
 * *ret to NULL. */
enum status enroll_start(struct loop *loop, struct node *node,
                         const struct server_options *o, struct server_tls *tls,
                         enroll_refused *refused, void *arg,
                         struct enroll **ret, struct fault *reterr) MUST_USE;
/* Call enroll_stop() before node_stop(), and enroll_free() after it. Both
 * accept NULL. */
void enroll_stop(struct enroll *e);
void enroll_free(struct enroll *e);

/* Returns true if a running server uses this data directory. */
bool enroll_is_running(const char *data_dir);

#endif
