/* What the files behind session.h share. */
#ifndef CMD_CTL_SESSION_INTERNAL_H
#define CMD_CTL_SESSION_INTERNAL_H

#include "cmd/ctl/advice.h"
#include "cmd/ctl/connection.h"
#include "cmd/ctl/session.h"

#define PLAIN_HINT                                                             \
    "; if the server uses TLS, start the endpoint with https:// and give the " \
    "CA certificate with "
/* See cmd/server/private_port.h. */
#define PRIVATE_HINT                                                           \
    ". If it has no TLS and no authentication, it may admit only root and "    \
    "its own user, as its log then says"

/* Texts of Go's gRPC library. Servers send them, and the session imitates them
 * for its own limits, as etcdctl does. */
#define DEADLINE_TEXT "context deadline exceeded"
#define SIZE_TEXT     "message larger than max"

#define ENDPOINTS_MAX 256
#define RETRY_MS      100
#define SIZE_LIMIT    INT32_MAX

/* The connection to one cluster. */
struct cluster {
    /* The endpoints point into `list`, or into a MemberList response. */
    char *list, *endpoints[ENDPOINTS_MAX];
    size_t endpoints_count;
    struct channel channel;
    struct credentials credentials;
    struct tls *tls;    /* from the command line; NULL without TLS */
    bool has_logged_in; /* a login has succeeded at least once */
    char why[700];      /* why the last connection failed or was lost */
    bool lacks_tls;     /* see session_lacks_tls() */
    enum { STREAMS_UNTRIED, STREAMS_REFUSED, STREAMS_WORK } streams;
    enum connection_state state;
    int64_t
        leaderless_ns; /* since when streams end for want of a leader, or 0 */
};

/* The event loop and wait state, which both clusters share. */
struct session {
    struct cluster clusters[2];
    struct cluster *cluster; /* the selected one */
    const struct args *args;
    struct loop *loop;
    struct loop_timer *timer;
    struct loop_timer *ticker; /* redraws the progress line */
    struct grpc_dialer *dialer;
    struct loop_hook hook;
    int64_t timeout_ms; /* time limit for each request */
    const bool *until;
    struct cluster *failed;     /* the one whose error is to be explained */
    struct session_error error; /* of the last unary request */
    bool is_waiting;            /* the event loop is running */
    bool timed_out;
    bool catches_signals;
    bool reads_locally;
    bool has_event; /* a connection, stream or timer had an event */
};
extern struct session session;

/* --- session.c --- */

/* Runs the loop until *until is true, or until another event occurs that may
 * concern the caller. */
void session_run_until_event(const bool *until);
void session_add_endpoint(char *endpoint);
int64_t session_size_limit(const struct args *a, const char *name,
                           int64_t default_value);
/* Retries until the dial timeout, because a member may just be starting. */
bool session_connect(struct channel *ch);

/* --- session_codec.c --- */

void session_pack(struct buf *to, const ProtobufCMessage *message);

/* --- session_errors.c --- */

void session_explain_connection(struct advice *ret);
void session_explain_loss(struct advice *ret);
void session_explain_harmless_loss(struct advice *ret);
void session_explain_timeout(struct advice *ret);
/* A signal also ends a wait, and needs no explanation. */
void session_expect_error(struct cluster *c, const char *why,
                          void (*explain)(struct advice *ret));
struct session_error session_error_of(const struct channel_call *q);
/* The member's text for a response that is too large speaks of committed writes
 * even after a read. It cannot change, because mounts match it. */
const char *session_error_text(const char *why, const char *path,
                               struct bytes request);

/* --- session_request.c --- */

/* Returns true if the request was refused for a stale token. The next request
 * then logs in first. */
bool session_drop_stale_login(int code, const char *why);
/* Connects and logs in, if needed. Returns a gRPC code, which is UNAVAILABLE if
 * a retry may succeed. A failure of the first login ends the process. Later
 * failures are returned, because the command may hold a lock or lease by
 * then. */
int session_prepare(char *ret_why, size_t size);

#endif
