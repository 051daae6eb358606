/* A connection to one of several endpoints, replaced when it is lost, and the
 * login on it.  The keystore of client.h and the commands both use it.
 *
 * Threads: all of it belongs to the loop.
 */
#ifndef CLIENT_CHANNEL_H
#define CLIENT_CHANNEL_H

#include "lib/base/prng.h"
#include "lib/net/grpc/grpc_dial.h"

#define CHANNEL_ADDRESS_SIZE 512
#define CHANNEL_LOGIN        "/etcdserverpb.Auth/Authenticate"

/* Several channels may share one set of credentials. */
struct credentials {
    char *user, *password; /* NULL: none */
    struct buf token;      /* sent with each call; empty: none */
};

/* A call with one request and one response. */
struct channel_call {
    void (*done)(struct channel_call *q); /* set by the caller; may be NULL */
    struct grpc_client_call call;
    bool is_over;
    bool answered; /* false: the connection was lost first */
    int code;      /* the gRPC status code */
    char why[800]; /* the gRPC status message */
    struct buf reply;
};

enum channel_state {
    CHANNEL_WAITING, /* for its back-off, or for channel_connect() */
    CHANNEL_OPENING,
    CHANNEL_GREETING, /* connected; waits for channel_accept() */
    CHANNEL_READY
};

struct channel_conn;
struct channel {
    /* Set by the owner; borrowed.  The endpoints are tried in turn. */
    char *const *endpoints;
    size_t endpoints_count;
    struct grpc_dialer *dialer;
    struct grpc_conn_options limits; /* with `tls`; no address or callbacks */
    struct credentials *credentials;
    /* The PRNG that chooses the first endpoint and the back-off.  NULL: the
     * channel connects only in channel_connect(). */
    struct prng *chance;
    /* An attempt to connect has begun.  May be NULL. */
    void (*on_attempt)(struct channel *ch);
    /* Connected.  The owner calls channel_accept() or channel_next(), now or
     * after requests of its own. */
    void (*on_up)(struct channel *ch);
    /* The connection failed or was lost.  ST_INVALID: the endpoint is not a
     * valid address. */
    void (*on_down)(struct channel *ch, enum status st, const char *why);
    /* The channel is leaving the connection, whose calls may still finish.  May
     * be NULL. */
    void (*on_leave)(struct channel *ch);
    /* Every endpoint has failed once in a row.  May be NULL. */
    void (*on_round)(struct channel *ch);

    enum channel_state state;
    size_t endpoint; /* index of the current endpoint */
    char address[CHANNEL_ADDRESS_SIZE];
    struct channel_conn *conn; /* NULL while it waits */
    struct channel_call login;
    bool is_logged_in; /* a member that restarts forgets its tokens */

    /* Private. */
    void (*on_login)(struct channel *ch);
    struct list draining;
    struct loop_timer *timer;
    unsigned failures; /* consecutive endpoints that failed */
};

/* Converts an endpoint such as "http://host:port/" or "unix://PATH" to an
 * address for grpc_conn_open().  With has_tls, an endpoint without a scheme
 * uses TLS.  ":port" means this machine. */
void channel_address(const char *endpoint, bool has_tls,
                     char ret[CHANNEL_ADDRESS_SIZE]);

void channel_begin(struct channel *ch, struct loop *l);
/* Closes all connections.  Their calls end without a callback. */
void channel_end(struct channel *ch);
/* Tries each endpoint once, unless the channel is connected or connecting. */
void channel_connect(struct channel *ch);
/* Replaces the endpoints.  Keeps the connection only if `endpoints` points to
 * the current endpoint.  The login remains valid. */
void channel_use(struct channel *ch, char *const *endpoints, size_t count);
void channel_accept(struct channel *ch);
/* Leaves the connection for the next endpoint. */
void channel_next(struct channel *ch);
/* Returns how many endpoints this round has not tried yet. */
size_t channel_untried(const struct channel *ch);
/* Closes connections that were left and have no calls. */
void channel_sweep(struct channel *ch);
/* A channel is open if its connection accepts new calls.  It is ready if the
 * owner has also called channel_accept(). */
bool channel_is_open(const struct channel *ch);
bool channel_is_ready(const struct channel *ch);
/* Which certificate was refused, if the connection has just failed for that. */
enum tls_refusal channel_refusal(const struct channel *ch);

/* grpc_client_start() with the token, on an open channel.  needs_leader: the
 * call ends when its member has no leader. */
void channel_start(struct channel *ch, struct grpc_client_call *call,
                   const char *path, int64_t timeout_ms, bool needs_leader);
/* The same for a write, whose author (lib/kv/author.h) is reported to the
 * server, unless it is empty. */
void channel_start_as(struct channel *ch, struct grpc_client_call *call,
                      const char *path, int64_t timeout_ms,
                      struct bytes author);
void channel_ask(struct channel *ch, struct channel_call *q, const char *path,
                 int64_t timeout_ms, struct bytes request);

/* Requests a new token through the call `login`.  Afterwards `is_logged_in` is
 * true if a token was issued or none is needed.  done may be NULL. */
void channel_login(struct channel *ch, int64_t timeout_ms,
                   void (*done)(struct channel *ch));
/* Returns true if the server refused a request, without executing it, for a
 * reason that a new token would fix. */
bool credentials_are_old(int code, struct bytes text);
/* The same for a watch that was canceled with that text.  Enabling
 * authentication denies the watches that have no token. */
bool credentials_ended_watch(bool had_token, struct bytes text);
/* Extracts TEXT from a watch's cancel reason, "rpc error: code = … desc =
 * TEXT". */
struct bytes channel_reason(struct bytes cancel_reason);

#endif
