/* What a command says to a cluster, and hears, one thing after the other.
 *
 * There is one session in the process.  Whatever cannot go on ends the process
 * with etcdctl's text and status: a command has nothing to clean up but what it
 * says with session_at_end().
 *
 * Threads: one; calls here run the loop until they have what they wait for, and
 * streams that are open go on meanwhile.
 */
#ifndef CMD_CTL_SESSION_H
#define CMD_CTL_SESSION_H

#include <protobuf-c/protobuf-c.h>

#include "client/channel.h"
#include "cmd/ctl/top/http_get.h"
#include "cmd/flags/args.h"
#include "lib/proto/rpc.pb-c.h"

/* etcdctl's exit statuses. */
enum {
    CTL_ERROR = 1,
    CTL_BAD_CONNECTION = 2,
    CTL_BAD_INPUT = 3,
    CTL_BAD_FEATURE = 4,
    CTL_INTERRUPTED = 5,
    CTL_IO = 6,
    CTL_BAD_ARGS = 128
};

/* "Error: …" on standard error, and the end. */
_Noreturn void ctl_fail(int exit_status, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/* For the flags of this command line; --user is authenticated with the first
 * call. Once, before everything else. */
void session_begin(const struct args *a);

size_t session_endpoints(void);
const char *session_endpoint(size_t i);
/* Of the member that is spoken to. */
const char *session_endpoint_now(void);
Etcdserverpb__MemberListResponse *session_members(bool linearizable);
/* The client URLs of all members become the endpoints. */
void session_use_members(void);
/* Speaks to that one alone from now on. */
void session_use(size_t i);

/* That failure is a running member's, whose TLS does not fit the flags. */
bool session_lacks_tls(const char *why);

/* A second cluster, which is spoken to from now on; password: NULL when it is
 * in `user` or to be asked for.  And back: 0 is the first. */
void session_begin_other(const char *endpoints, const char *user,
                         const char *password);
void session_speak_to(unsigned which);

/* --- one question, one answer ---
 *
 * A header, key-value or member that an answer leaves out is there, and empty.
 */

/* path: "/etcdserverpb.KV/Range".  The answer lives until the process ends.
 * What fails ends the process. */
void *session_ask(const char *path, const ProtobufCMessage *request,
                  const ProtobufCMessageDescriptor *answer);
/* NULL: it failed, and *ret_why says why, as etcdctl would. */
void *session_try(const char *path, const ProtobufCMessage *request,
                  const ProtobufCMessageDescriptor *answer,
                  const char **ret_why);

/* As session_ask(), of a request that is already written. */
void *session_ask_bytes(const char *path, struct bytes request,
                        const ProtobufCMessageDescriptor *answer);

/* Of an answer that something hangs on; the process ends when there is none. */
int64_t session_revision(const Etcdserverpb__ResponseHeader *header);

/* A page of a member's (http_get.h) at an address that was given or listed. */
struct page *
session_page(const char *endpoint, const char *path, int64_t limit_ms,
             void (*done)(void *arg, struct bytes body, const char *why),
             void *arg);

/* Many at once: a call of the caller's own on the connection that a question
 * has made; the process ends when that was lost. */
void session_start(struct channel_call *q, const char *path, int64_t timeout_ms,
                   const ProtobufCMessage *request);

/* --- members beside the one that is spoken to, all at once --- */

/* Begins a channel whose callbacks are set, with the flags of this command line
 * and the session's token. */
void session_channel(struct channel *ch);
/* Creates a watch on a call that has started; as stream_watch(). */
void session_watch(struct grpc_client_call *call,
                   Etcdserverpb__WatchCreateRequest *create);
/* NULL: the bytes are no such message. */
void *session_unpack(const ProtobufCMessageDescriptor *type, struct bytes b);
/* A refusal that the command's user would not get with a new token. */
bool session_token_is_old(int code, struct bytes text);
/* Replaces the user's token, if a member can be reached. */
void session_log_in(void);

/* --- streams --- */

#define SESSION_KEEP_ALIVE "/etcdserverpb.Lease/LeaseKeepAlive"

struct stream {
    struct grpc_client_call call;
    struct list messages;
    bool open, has_token;
    int code; /* when it has ended */
    char why[800];
};
void stream_open(struct stream *s, const char *path);
/* False: nobody can be reached, and s->why says why.  needs_leader: it ends
 * when its member is alone. */
bool stream_try(struct stream *s, const char *path, bool needs_leader);
void stream_send(struct stream *s, const ProtobufCMessage *message);
/* Creates that watch; NULL: asks for the progress of all. */
void stream_watch(struct stream *s, Etcdserverpb__WatchCreateRequest *create);
void stream_half_close(struct stream *s);
/* The next message, the caller's to free; NULL: there is none any more, or
 * *until has become true (NULL: nothing to wait for besides). */
void *stream_next(struct stream *s, const ProtobufCMessageDescriptor *type,
                  const bool *until);
void stream_end(struct stream *s);
/* It ended with its connection, for want of a leader, or with the token (a
 * watch that is canceled for that ends its stream): another one may do. */
bool stream_is_lost(const struct stream *s);

/* --- time, signals, other descriptors --- */

/* Becomes true with SIGINT or SIGTERM, and every wait ends then. */
extern bool session_interrupted;
void session_heed_signals(void);
/* Until *until, or so many milliseconds have passed (0: no limit). */
void session_wait(const bool *until, int64_t ms);
/* The same, but it also returns when a stream has news. */
void session_wait_for_streams(const bool *until, int64_t ms);
struct loop *session_loop(void);

#endif
