/* Blocking requests and streams from a command to a cluster.
 *
 * A process has one session. A fatal error ends the process with etcdctl's
 * message and exit status, so commands need no cleanup.
 *
 * Threads: one. These functions run the event loop until their result is ready,
 * and open streams make progress meanwhile. */
#ifndef CMD_CTL_SESSION_H
#define CMD_CTL_SESSION_H

#include <protobuf-c/protobuf-c.h>

#include "client/channel.h"
#include "cmd/ctl/message.h"
#include "cmd/flags/args.h"
#include "lib/net/http/http_fetch.h"
#include "lib/proto/rpc.pb-c.h"

/* Starts the session with this command line's flags. Call it once, before the
 * other functions. --user is authenticated at the first request. */
void session_begin(const struct args *a);

/* Sets the timeout of further requests, unless --command-timeout is given. */
void session_default_timeout(int64_t ms);
/* For requests that go through a member's whole store. The connection's pings
 * still detect a dead member. */
#define SESSION_MAINTENANCE_MS ((int64_t)30 * 60 * 1000)

/* Makes all further reads serializable, so that they need no quorum. */
void session_read_locally(void);

/* Sets the author that further requests report. It is borrowed. */
void session_set_author(struct bytes author);

size_t session_endpoints(void);
const char *session_endpoint(size_t i);
/* Returns the endpoint that is currently in use. */
const char *session_current_endpoint(void);
Etcdserverpb__MemberListResponse *session_members(bool linearizable);
/* Replaces the endpoints with the client URLs of all members. */
void session_use_members(void);
/* Sends all further requests to endpoint i only. */
void session_use(size_t i);

/* Returns true if the last connection failed although the member is running,
 * because the command's TLS flags do not match its TLS settings. */
bool session_lacks_tls(void);

/* Adds a second cluster and selects it. `password` is NULL if it is part of
 * `user` or must be prompted for. session_select_cluster() selects the first
 * cluster (0) or the second (1). */
void session_begin_other(const char *endpoints, const char *user,
                         const char *password);
void session_select_cluster(unsigned which);
/* Like session_begin_other(), with this TLS configuration and no login. */
void session_begin_other_with(const char *endpoints, struct tls *tls);

/* --- unary requests ---
 *
 * If a response omits a header, key-value or member, an empty one is
 * supplied. */

/* Sends a request to a method such as "/etcdserverpb.KV/Range", and returns the
 * response, which need not be freed. A failure ends the process. */
void *session_request(const char *path, const ProtobufCMessage *request,
                      const ProtobufCMessageDescriptor *response_type);
/* Like session_request(), but on failure it returns NULL and sets *ret_why to
 * etcdctl's message. */
void *session_try(const char *path, const ProtobufCMessage *request,
                  const ProtobufCMessageDescriptor *response_type,
                  const char **ret_why);

/* Like session_request(), for a request that is already encoded. */
void *session_request_bytes(const char *path, struct bytes request,
                            const ProtobufCMessageDescriptor *response_type);
/* Like session_try(), for a request that is already encoded. */
void *session_try_bytes(const char *path, struct bytes request,
                        const ProtobufCMessageDescriptor *response_type,
                        const char **ret_why);

struct session_error {
    int code;           /* the gRPC status */
    enum status status; /* ST_IO if status.h does not have the error */
    bool is_unknown_method;
    bool missed_deadline; /* no connection or no response in time */
};
/* Returns why the last request failed. */
struct session_error session_error(void);
/* Ends the process as after a request that has timed out. */
[[noreturn]] void session_fail_timeout(void);

/* Returns the header's revision. Ends the process if the header has none. */
int64_t session_revision(const Etcdserverpb__ResponseHeader *header);

/* Fetches an HTTP page (http_fetch.h) from an endpoint that the command line or
 * the member list names. */
struct http_fetch *
session_page(const char *endpoint, const char *path, int64_t limit_ms,
             void (*done)(void *arg, struct bytes body, const char *why),
             void *arg);

/* Starts a request without waiting for the response, so that many can be in
 * flight. It does not connect: an earlier request must have done so. Ends the
 * process if the connection was lost. */
void session_start(struct channel_call *q, const char *path, int64_t timeout_ms,
                   const ProtobufCMessage *request);
/* Waits for such a request, and returns what session_try() would. It neither
 * logs in nor sends the request again. *ret_why may point into *q. */
void *session_finish(struct channel_call *q, const char *path,
                     const ProtobufCMessage *request,
                     const ProtobufCMessageDescriptor *response_type,
                     const char **ret_why);

/* --- concurrent connections to other members --- */

/* Returns the session's own channel, for inspection. */
struct channel *session_connection(void);
/* Starts a channel with this command line's flags and the session's token. The
 * caller must have set the channel's callbacks. */
void session_channel(struct channel *ch);
/* Like stream_watch(), on a call that the caller has started. */
void session_watch(struct grpc_client_call *call,
                   Etcdserverpb__WatchCreateRequest *create);
/* Returns NULL if the bytes are not a message of that type. */
void *session_unpack(const ProtobufCMessageDescriptor *type, struct bytes b);
/* Returns true if the error means that the auth token of --user is stale, so
 * that a new login would cure it. */
bool session_token_is_stale(int code, struct bytes text);
/* Logs in again to replace the user's token, if a member can be reached. */
void session_log_in(void);

/* --- streams --- */

#define SESSION_KEEP_ALIVE "/etcdserverpb.Lease/LeaseKeepAlive"
#define SESSION_WATCH      "/etcdserverpb.Watch/Watch"

struct stream {
    struct grpc_client_call call;
    struct cluster *cluster; /* see session_internal.h */
    struct list messages;
    /* The size of those messages. Above a maximum that the caller may set once
     * the stream is open, the stream ends as if it were lost. */
    size_t backlog_bytes, backlog_bytes_max;
    bool open, has_token;
    int code; /* the gRPC status, once the stream has ended */
    char why[800];
};
void stream_open(struct stream *s, const char *path);
/* Reopens a lost stream, and retries for as long as the outage lasts or until a
 * signal arrives. After a permanent error, the stream stays closed. */
void stream_reopen(struct stream *s, const char *path);
/* Opens the stream. On failure, it returns false and sets s->why. With
 * needs_leader, the stream ends when its member has no leader. */
bool stream_try(struct stream *s, const char *path, bool needs_leader);
void stream_send(struct stream *s, const ProtobufCMessage *message);
/* Creates a watch. If `create` is NULL, requests a progress notification for
 * all of the stream's watches. */
void stream_watch(struct stream *s, Etcdserverpb__WatchCreateRequest *create);
void stream_half_close(struct stream *s);
/* Waits for the next message, which the caller must free. Returns NULL if the
 * stream has ended or *until has become true. `until` may be NULL. */
void *stream_next(struct stream *s, const ProtobufCMessageDescriptor *type,
                  const bool *until);
void stream_end(struct stream *s);
/* Returns true if the stream ended for a reason that reopening it may cure: a
 * lost connection, a missing leader or a stale token. A watch that is canceled
 * for a stale token ends its whole stream. */
bool stream_is_lost(const struct stream *s);

/* --- waiting and signals --- */

/* Becomes true on SIGINT or SIGTERM, which also ends every wait. */
extern bool session_interrupted;
void session_catch_signals(void);
/* Waits until *until is true or `ms` milliseconds have passed (0 means no
 * limit). */
void session_wait(const bool *until, int64_t ms);
/* Like session_wait(), but also returns when a stream receives a message or
 * ends. */
void session_wait_for_streams(const bool *until, int64_t ms);
struct loop *session_loop(void);

#endif
