/* What the files of the gRPC server share; nobody outside net/ includes it. */
#ifndef LIB_NET_GRPC_GRPC_INTERNAL_H
#define LIB_NET_GRPC_GRPC_INTERNAL_H

#include "lib/net/grpc/grpc_session.h"
#include "lib/net/http/http1.h"
#include "lib/net/http/http2.h"

#define GRPC_PREFIX_SIZE 5 /* compressed or not, four bytes of length */
/* Of a buffer that is empty, for the next bytes or the next call. */
#define GRPC_BUFFER_KEEP ((size_t)4 << 10)

enum grpc_encoding {
    GRPC_IDENTITY,
    GRPC_GZIP,
    GRPC_ENCODING_UNKNOWN,
};

struct grpc_http_request {
    struct grpc_session *session;
    struct grpc_call *call; /* NULL: of HTTP/1 */
    void *state;
    bool active; /* to be answered */
    bool given;  /* to the service; of HTTP/2, else as soon as it is active */
    bool keep_alive, is_head;
    bool streaming;            /* piece by piece */
    bool chunked;              /* the pieces, with HTTP/1.1 */
    bool throttled;            /* on_writable is wanted, of HTTP/1 */
    bool body_open;            /* given to the service before its body's end */
    struct http1_body decoder; /* of such a body, with HTTP/1 */
    struct buf body;           /* likewise; with HTTP/2 it is in call->in */
    struct bytes asked;        /* lines of the request's head, of HTTP/1; inside
                                  on_request */
    struct http1_field added[GRPC_HTTP_FIELDS_MAX]; /* to the answer */
    size_t added_count;
    struct buf added_text; /* their values */
};

struct grpc_address {
    char text[47];
    uint8_t size;
};

/* The unsent data of one stream, or of a connection of HTTP/1. */
struct grpc_output {
    struct grpc_charge charge;
    struct list link; /* in pool.outputs, unless `unsent` is 0 */
    size_t unsent;
    size_t progress; /* bytes sent since idle_ticks was reset */
    unsigned idle_ticks;
    unsigned longest_pause; /* in ticks, after which the client read on */
    bool has_events;        /* it belongs to a watch */
};

/* A connection's responses of one class. */
struct grpc_queue {
    struct grpc_usage usage;
    struct list claims; /* that wait, oldest first */
    struct list link;   /* in pool.queues, while there are some */
};

struct grpc_call {
    struct http2_stream stream; /* the first */
    struct grpc_session *session;
    const struct grpc_method *method;
    const struct grpc_handler *handler; /* NULL: not begun, or finished */
    void *state;
    struct heap_node deadline; /* in host.deadlines, or outside */
    struct list parked;        /* in session.parked, or alone */
    struct list throttled;     /* in session.throttled, or alone */
    struct list spare;         /* in host.calls_free, or alone */

    /* of the request's fields */
    struct buf metadata;    /* names and values, each with its size before it */
    struct buf path;        /* of a method that does not exist */
    struct buf http_method; /* other than POST */
    struct buf encoding_name, content_type; /* of ones that we do not know */
    int64_t timeout_ns;                     /* -1: none */
    enum grpc_encoding encoding;
    bool is_post, is_grpc, is_from_go, bad_timeout, too_large;

    struct buf in;     /* arrived, not yet taken by the handler */
    size_t in_counted; /* of it, in host.receiving */
    uint64_t messages; /* taken */
    bool finished;     /* by the service or by us */
    bool paused;       /* by grpc_pause_reading() */
    bool taking;       /* inside take(): the handler may not be called again */
    bool half_closed;  /* has been told */

    size_t message_at; /* in the body, between begin and end of a message */
    bool encoding_message;
    size_t pieces_left; /* bytes to come of a message in pieces */
    size_t held;        /* see grpc_call_set_held() */
    struct grpc_output output;
    bool is_read; /* from its last grpc_need */

    struct grpc_http_request page; /* when it is no call: grpc_page.c */
    struct grpc_local local;       /* of this process: grpc_local.c */
    struct grpc_address local_address;
    struct grpc_session *local_session; /* of the request that it serves */
    struct grpc_output *local_output;   /* likewise */
};

enum grpc_mode {
    GRPC_MODE_UNKNOWN, /* the first bytes are missing */
    GRPC_MODE_HTTP2,
    GRPC_MODE_HTTP1,
};

struct grpc_session {
    struct grpc_host *host;
    struct list link; /* in host.sessions */
    void *owner;
    enum grpc_mode mode;
    int64_t now_ns;
    int64_t since_ns;  /* of the beginning, or of HTTP/1's last progress */
    size_t since_size; /* of `in` then */
    bool woken;        /* host.wake() was called */
    bool closing;      /* nothing more is read */
    bool draining;
    bool secure;     /* over TLS */
    char *peer_name; /* by certificate; NULL: none */
    struct grpc_address address;
    uint64_t origin; /* see grpc_http_origin() */
    uint64_t client; /* stands for its last user, or else its address */
    char user[64];   /* for the log */
    struct grpc_account *account; /* of `client`, when it was last needed */
    struct grpc_queue queues[GRPC_CLASSES];
    struct grpc_output output; /* of `out` */
    unsigned slow_ticks; /* for so long, none of its responses is stalled */
    bool has_sent;       /* response data of any stream, since the last tick */
    bool is_streaming;   /* its last data was of a stream that had not ended */
    bool is_unread;      /* in a drain: its client has stopped reading */
    bool is_discarded;   /* it is closed without sending the rest */
    const struct grpc_http *http; /* &host->http, unless it serves no gRPC */
    bool is_local_root;

    struct http2 *h2;
    struct grpc_call *exclusive; /* see grpc_call_make_exclusive(); or NULL */
    struct list parked;    /* calls with input that waits for us */
    struct list throttled; /* calls that wait for on_writable */
    size_t receiving;      /* its part of host.receiving */
    bool work;             /* the lists are to be looked at */

    struct buf in;  /* HTTP/1, and the bytes that tell the mode */
    struct buf out; /* HTTP/1 */
    size_t out_at;  /* what of it has left */
    bool continued; /* "100 Continue" was said for the present request */
    struct grpc_http_request request;
};

/* --- grpc_host.c --- */
const struct grpc_method *grpc_host_find(const struct grpc_host *h,
                                         struct bytes path);
bool grpc_host_has_service(const struct grpc_host *h, struct bytes service);
struct grpc_call *grpc_host_call(struct grpc_host *h);
void grpc_host_call_free(struct grpc_host *h, struct grpc_call *c);

/* --- grpc_session.c --- */
void grpc_session_wake(struct grpc_session *s);
/* The largest connection of the client that has the largest part of
 * host.receiving (grpc_clients.c). */
struct grpc_session *grpc_session_greediest(const struct grpc_host *h);
/* Like grpc_host_report_limit(), and names the client. */
void grpc_session_report(const struct grpc_session *s, enum grpc_limit limit,
                         const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Ends it, with a GOAWAY, and everything that it holds. Not from inside its own
 * callbacks. */
void grpc_session_shed(struct grpc_session *s);

/* --- grpc_memory.c --- */
void grpc_output_count(struct grpc_output *o, struct grpc_session *s,
                       size_t unsent);
/* awaits_turn: only other streams, which are being read, hold it back. */
void grpc_output_tick(struct grpc_output *o, bool awaits_turn);
/* The session is being freed, and has no calls left. */
void grpc_memory_leave(struct grpc_session *s);
/* Wakes the waiting overhangs whose client has extended its window. */
void grpc_memory_check_windows(struct grpc_session *s);

/* --- grpc_request.c: fields, and the refusals that follow from them --- */
void grpc_request_field(struct http2_stream *stream, enum http2_name what,
                        struct bytes name, struct bytes value);
/* False: refused, and finished. */
bool grpc_request_check(struct grpc_call *c);

/* --- grpc_call.c --- */
extern const struct http2_ops grpc_call_ops;
void grpc_call_count_waiting(struct grpc_call *c);
/* Calls that wait for room or for their turn. */
void grpc_calls_run(struct grpc_session *s);
/* More of the answer is in the body. False: enough waits to be sent. */
bool grpc_call_grown(struct grpc_call *c);
/* Ends it towards the client, with an HTTP status of its own. */
void grpc_call_refuse(struct grpc_call *c, int http_status, int code,
                      const char *text);
/* Tells the service that it is over, and the client why. */
void grpc_call_abort(struct grpc_call *c, int code, const char *text);

/* Resets the stream, and frees its unsent data at once. */
void grpc_call_discard(struct grpc_call *c);
/* For http2_visit(), about once a second. */
void grpc_call_tick(struct http2_stream *stream);
/* Of a server that ends: http2_visit()'s. */
void grpc_call_stop(struct http2_stream *stream);
bool grpc_call_owes_response(struct http2_stream *stream);

/* --- grpc_receive.c: messages out of bytes --- */
void grpc_receive(struct grpc_call *c, struct bytes data);
/* What waits in c->in: after a pause, and at the request's end. */
void grpc_receive_more(struct grpc_call *c);
/* Forgets what waits. */
void grpc_receive_clear(struct grpc_call *c);
/* Forgets the first bytes of it. */
void grpc_receive_drop(struct grpc_call *c, size_t size);
/* Keeps it in c->in. False: there is no room, and whoever holds most is this
 * connection. */
bool grpc_receive_keep(struct grpc_call *c, struct bytes data);
/* Ends connections that hold more than `s` while all hold too much; false: `s`
 * itself holds most. */
bool grpc_receive_make_room(struct grpc_session *s);

/* --- grpc_local.c: calls without a connection --- */
static inline bool grpc_local_is(const struct grpc_call *c)
{
    return c->local.on_end != NULL;
}
static inline struct grpc_session *grpc_call_session(const struct grpc_call *c)
{
    return grpc_local_is(c) ? c->local_session : c->session;
}
bool grpc_local_answer(struct grpc_call *c);
void grpc_local_end(struct grpc_call *c, int code, const char *text);
void grpc_local_pause(struct grpc_call *c, bool pause);

/* --- grpc_gzip.c --- */
enum grpc_gzip_outcome { GRPC_GZIP_OK, GRPC_GZIP_TOO_LARGE, GRPC_GZIP_BAD };
/* Replaces what is in `to`. */
enum grpc_gzip_outcome grpc_gzip_inflate(struct bytes from, size_t size_max,
                                         struct buf *to);

/* --- grpc_page.c: ordinary requests over HTTP/2 --- */
bool grpc_page_is_asked(const struct grpc_call *c);
void grpc_page_begin(struct grpc_call *c);
void grpc_page_data(struct grpc_call *c, struct bytes data);
void grpc_page_give(struct grpc_call *c); /* all has */
void grpc_page_answer(struct grpc_call *c, int status, const char *content_type,
                      struct bytes body);
void grpc_page_open(struct grpc_call *c, int status, const char *content_type);
bool grpc_page_add(struct grpc_call *c, struct bytes piece);
void grpc_page_end(struct grpc_call *c);
void grpc_page_writable(struct grpc_call *c);
void grpc_page_gone(struct grpc_call *c);

/* --- grpc_http.c: HTTP/1 --- */
/* Takes requests out of s->in as long as the last one was answered. */
void grpc_http_run(struct grpc_session *s);
void grpc_http_gone(struct grpc_session *s);
/* Of HTTP/2 too: ends a request whose streamed body cannot be taken, with that
 * status unless the response has begun. */
void grpc_http_abort(struct grpc_http_request *r, int status);
/* More has arrived, or been taken. */
void grpc_http_count(struct grpc_session *s);
/* A body that takes long is fine as long as it comes. */
void grpc_http_progress(struct grpc_session *s);
/* What was said has left. */
void grpc_http_sent(struct grpc_session *s);
/* Refuses what it is asked, or its connection. */
void grpc_http_shed(struct grpc_session *s);
/* Ends the connection, and frees its unsent data at once. */
void grpc_http_discard(struct grpc_session *s);
/* The time-outs; false: close. */
bool grpc_http_tick(struct grpc_session *s);

#endif
