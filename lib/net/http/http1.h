/* The few parts of HTTP/1.1 that health checks, metrics and gateways need
 * (RFC 9112), sans-I/O: requests one after the other, also pipelined; answers
 * of known length, or in pieces.
 *
 * What is malformed is answered with 4xx and the connection is closed: where
 * the next request would begin cannot be known.
 */
#ifndef LIB_NET_HTTP_HTTP1_H
#define LIB_NET_HTTP_HTTP1_H

#include "lib/base/buf.h"
#include "lib/base/bytes.h"

struct http1_request {
    struct bytes method, target, body; /* borrowed from the input */
    bool chunked;                      /* the body: chunks, for http1_join() */
    bool v1_0;
    struct bytes fields; /* the lines of its head, likewise */
    bool keep_alive;
    bool is_head;          /* the answer has no body */
    bool expects_continue; /* "100 Continue" before the body */
    size_t head_size;      /* 0: the head is incomplete or malformed */
    uint64_t length;       /* Content-Length */
};

enum http1_outcome {
    HTTP1_INCOMPLETE, /* more bytes are needed */
    HTTP1_REQUEST,    /* ret_request, of *ret_used bytes */
    HTTP1_BAD,        /* to be answered with *ret_status, then closed */
    HTTP1_FOREIGN,    /* another protocol: to be closed */
};

struct http1_limits {
    size_t head_max; /* request line and fields */
    size_t body_max;
};

/* Looks at the beginning of what has arrived. Once the head is there, all of
 * *ret_request but the body is set, whatever the outcome. */
enum http1_outcome http1_parse(struct bytes in, const struct http1_limits *l,
                               struct http1_request *ret_request,
                               size_t *ret_used, int *ret_status);

/* The chunks of a body of http1_parse() become what they hold; returns its
 * size. */
size_t http1_join(uint8_t *body, size_t size);

/* Decodes a body as it arrives. Begins with `chunked` and, as `left`, `length`
 * of the request. */
struct http1_body {
    bool chunked;
    uint64_t left; /* bytes of the body, or of the present chunk */
    enum { HTTP1_CHUNK_SIZE, HTTP1_CHUNK_END, HTTP1_TRAILER } next_line;
};
/* Takes what it can off *in and appends the content to `to`. HTTP1_REQUEST: the
 * body has ended; HTTP1_INCOMPLETE; HTTP1_BAD. */
enum http1_outcome http1_read_body(struct http1_body *b, struct bytes *in,
                                   const struct http1_limits *l,
                                   struct buf *to);

/* The value of a field, by lower-case name; empty when there is none. */
struct bytes http1_field_of(struct bytes fields, const char *name);

struct http1_field {
    const char *name; /* in lower case */
    struct bytes value;
};

struct http1_answer {
    int status;
    const char *content_type; /* NULL: none */
    const struct http1_field *fields;
    size_t fields_count;
    struct bytes body;
    bool in_pieces; /* of unknown length, for http1_piece() */
    bool chunked;   /* the pieces; else the connection's end is theirs */
    bool head_only, keep_alive;
};
void http1_answer(struct buf *to, const struct http1_answer *answer);
/* "Not Found" of 404. */
const char *http1_reason(int status);
/* An empty one is the end. */
void http1_piece(struct buf *to, struct bytes piece, bool chunked);

#endif
