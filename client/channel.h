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

/* Several channels may share them. */
struct credentials {
    char *user, *password; /* NULL: none */
    struct buf token;      /* sent with each call; empty: none */
};

/* A call with one request and one response. */
struct channel_call {
    void (*done)(struct channel_call *q); /* set by the caller; may be NULL */
    struct grpc_client_call call;
    bool is_over;
    bool answered; /* by the server; else the connection ended it */
    int code;      /* gRPC's, ... */
    char why[800]; /* ... and its text */
    struct buf reply;
};

enum channel_state {
    CHANNEL_WAITING, /* for its back-off, or for channel_connect() */
    CHANNEL_OPENING,
    CHANNEL_GREETING, /* for channel_accept() */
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
    /* For the first endpoint and the back-off.  NULL: the channel connects
     * only in channel_connect(). */
    struct prng *chance;
    /* An attempt to connect has begun.  May be NULL. */
    void (*on_attempt)(struct channel *ch);
    /* Connected.  The owner calls channel_accept() or channel_next(), now or
     * after requests of its own. */
    void (*on_up)(struct channel *ch);
    /* The connection failed or was lost.  ST_INVALID: it is no address. */
    void (*on_down)(struct channel *ch, enum status st, const char *why);
    /* The connection is given up; its calls may finish.  May be NULL. */
    void (*on_leave)(struct channel *ch);
    /* Every endpoint has failed once in a row.  May be NULL. */
    void (*on_round)(struct channel *ch);

    enum channel_state state;
    size_t endpoint; /* the present one */
    char address[CHANNEL_ADDRESS_SIZE];
    struct channel_conn *conn; /* NULL while it waits */
    struct channel_call login;
    bool is_logged_in; /* a member that restarts forgets its tokens */

    /* Private. */
    void (*on_login)(struct channel *ch);
    struct list draining;
    struct loop_timer *timer;
    unsigned failures; /* endpoints in a row */
};

/* "http://host:port/" or "unix://PATH" as grpc_conn_open() takes it.  With TLS,
 * an endpoint without a scheme uses it.  ":port" is on this machine. */
void channel_address(const char *endpoint, bool has_tls,
                     char ret[CHANNEL_ADDRESS_SIZE]);

void channel_begin(struct channel *ch, struct loop *l);
/* Calls end without a callback. */
void channel_end(struct channel *ch);
/* Unless it is connected or connecting: tries each endpoint once. */
void channel_connect(struct channel *ch);
/* Closes the connection, unless its endpoint is the first of these.  The login
 * stays. */
void channel_use(struct channel *ch, char *const *endpoints, size_t count);
void channel_accept(struct channel *ch);
/* Leaves the connection for the next endpoint. */
void channel_next(struct channel *ch);
/* How many endpoints follow the present one in this round. */
size_t channel_untried(const struct channel *ch);
/* Closes connections that were left and have no calls. */
void channel_sweep(struct channel *ch);
/* The connection takes calls; and the owner has accepted it. */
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

/* Asks for a new token, with the call `login`.  Then `is_logged_in` says
 * whether there is one, or none is needed.  done may be NULL. */
void channel_login(struct channel *ch, int64_t timeout_ms,
                   void (*done)(struct channel *ch));
/* A refusal that a new token would not get; nothing was done. */
bool credentials_are_old(int code, struct bytes text);
/* The same for a watch that was canceled with that text.  Enabling
 * authentication denies the watches that have no token. */
bool credentials_ended_watch(bool had_token, struct bytes text);
/* The text in a watch's cancel reason, "rpc error: code = … desc = TEXT". */
struct bytes channel_reason(struct bytes cancel_reason);

#endif
