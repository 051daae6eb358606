/* Requests and answers of HTTP/1.1; see http1.h. */

#include "lib/net/http/http1.h"

#include "lib/base/text.h"
#include <stdio.h>
#include <strings.h>

#define FIELDS_MAX 100

/* What of a head matters. */
struct head {
    struct bytes method, target, fields;
    bool v1_0, keep_alive, close, has_host, has_length, expects;
    bool coded, chunked; /* Transfer-Encoding: any; the one that is known */
    uint64_t length;
};

static bool is_token_byte(uint8_t byte)
{
    return byte > ' ' && byte < 0x7f &&
           strchr("\"(),/:;<=>?@[\\]{}", byte) == NULL;
}

static bool is_token(struct bytes b)
{
    for (size_t i = 0; i < b.size; i++) {
        if (!is_token_byte(b.data[i])) {
            return false;
        }
    }
    return b.size > 0;
}

static bool is_same(struct bytes b, const char *text)
{
    return b.size == strlen(text) &&
           strncasecmp((const char *)b.data, text, b.size) == 0;
}

static struct bytes until(struct bytes b, uint8_t byte)
{
    const uint8_t *at = b.size > 0 ? memchr(b.data, byte, b.size) : NULL;
    return at == NULL ? b : (struct bytes){b.data, (size_t)(at - b.data)};
}

static struct bytes trimmed(struct bytes b)
{
    while (b.size > 0 && (b.data[0] == ' ' || b.data[0] == '\t')) {
        b = bytes_after(b, 1);
    }
    while (b.size > 0 &&
           (b.data[b.size - 1] == ' ' || b.data[b.size - 1] == '\t')) {
        b.size--;
    }
    return b;
}

/* A line without its CRLF (a bare LF is taken, as RFC 9112, 2.2 allows); what
 * is left follows. False: there is no whole line. */
static bool take_line(struct bytes *left, struct bytes *ret_line)
{
    const struct bytes line = until(*left, '\n');
    if (line.size == left->size) {
        return false;
    }
    *left = bytes_after(*left, line.size + 1);
    *ret_line = line;
    if (line.size > 0 && line.data[line.size - 1] == '\r') {
        ret_line->size--;
    }
    return true;
}

/* Beside statuses: not even the shape of a request line. */
#define NOT_HTTP 1

static int request_line(struct bytes line, struct head *h)
{
    h->method = until(line, ' ');
    if (!is_token(h->method) || h->method.size == line.size) {
        return 400;
    }
    line = bytes_after(line, h->method.size + 1);
    h->target = until(line, ' ');
    if (h->target.size == 0 || h->target.size == line.size) {
        return 400;
    }
    for (size_t i = 0; i < h->target.size; i++) {
        if (h->target.data[i] <= ' ' || h->target.data[i] == 0x7f) {
            return 400;
        }
    }
    const struct bytes version = bytes_after(line, h->target.size + 1);
    h->v1_0 = bytes_equal(version, bytes_of("HTTP/1.0"));
    if (h->v1_0 || bytes_equal(version, bytes_of("HTTP/1.1"))) {
        return 0;
    }
    if (!bytes_starts_with(version, bytes_of("HTTP/"))) {
        return NOT_HTTP;
    }
    return version.size == 8 ? 505 : 400;
}

static int content_length(struct bytes value, struct head *h)
{
    uint64_t length = 0;
    if (value.size > 18 || !text_number(value, 10, INT64_MAX, &length)) {
        return 400;
    }
    /* Two that differ are an attempt to smuggle. */
    if (h->has_length && h->length != length) {
        return 400;
    }
    h->has_length = true;
    h->length = length;
    return 0;
}

static void connection(struct bytes value, struct head *h)
{
    while (value.size > 0) {
        const struct bytes item = until(value, ',');
        h->close |= is_same(trimmed(item), "close");
        h->keep_alive |= is_same(trimmed(item), "keep-alive");
        value = bytes_after(value, item.size == value.size ? item.size
                                                           : item.size + 1);
    }
}

static int field(struct bytes line, struct head *h)
{
    const struct bytes name = until(line, ':');
    if (name.size == line.size || !is_token(name)) {
        return 400; /* also folded lines, and blanks before the colon */
    }
    const struct bytes value = trimmed(bytes_after(line, name.size + 1));
    for (size_t i = 0; i < value.size; i++) {
        if ((value.data[i] < ' ' && value.data[i] != '\t') ||
            value.data[i] == 0x7f) {
            return 400;
        }
    }
    if (is_same(name, "content-length")) {
        return content_length(value, h);
    }
    if (is_same(name, "host")) {
        if (h->has_host) {
            return 400;
        }
        h->has_host = true;
    } else if (is_same(name, "transfer-encoding")) {
        h->chunked = !h->coded && is_same(value, "chunked");
        h->coded = true;
    } else if (is_same(name, "connection")) {
        connection(value, h);
    } else if (is_same(name, "expect")) {
        h->expects = is_same(value, "100-continue");
    }
    return 0;
}

/* 0: the head is there, and *left begins behind it; -1: not yet. */
static int parse_head(struct bytes *left, struct head *h)
{
    struct bytes line;
    do {
        if (!take_line(left, &line)) {
            return -1;
        }
    } while (line.size == 0); /* RFC 9112, 2.2: empty lines before it */
    int status = request_line(line, h);
    h->fields = *left;
    for (size_t count = 0; status == 0; count++) {
        if (!take_line(left, &line)) {
            return -1;
        }
        if (line.size == 0) {
            return 0;
        }
        status = count < FIELDS_MAX ? field(line, h) : 431;
    }
    return status;
}

static int judge(const struct head *h, const struct http1_limits *l)
{
    if (!h->v1_0 && !h->has_host) {
        return 400;
    }
    /* Both lengths, or one for a client that knows no chunks: smuggling. */
    if (h->coded && (h->has_length || h->v1_0)) {
        return 400;
    }
    if (h->coded && !h->chunked) {
        return 501;
    }
    return h->length > l->body_max ? 413 : 0;
}

/* --- chunks --- */

/* "1f;name=value"; false: it is none. */
static bool chunk_size(struct bytes line, size_t *ret)
{
    size_t digits = 0;
    *ret = 0;
    while (digits < line.size && digits < 8 &&
           text_hex_digit(line.data[digits]) >= 0) {
        *ret = *ret * 16 + (size_t)text_hex_digit(line.data[digits++]);
    }
    const struct bytes rest = trimmed(bytes_after(line, digits));
    return digits > 0 && (rest.size == 0 || rest.data[0] == ';');
}

/* The next chunk, without its frame; *left follows.  0: there it is (the last
 * one is empty); -1: more bytes are needed; else the status of an error. */
static int next_chunk(struct bytes *left, struct bytes *ret)
{
    struct bytes line;
    struct bytes rest = *left;
    size_t size;
    if (!take_line(&rest, &line)) {
        return -1;
    }
    if (!chunk_size(line, &size)) {
        return 400;
    }
    if (rest.size < size) {
        return -1;
    }
    *ret = (struct bytes){rest.data, size};
    rest = bytes_after(rest, size);
    do { /* the line's end behind it; trailers behind the last one */
        if (!take_line(&rest, &line)) {
            return -1;
        }
        if (size > 0 && line.size > 0) {
            return 400;
        }
    } while (line.size > 0);
    *left = rest;
    return 0;
}

/* How many bytes all chunks take, with their frames. */
static int chunks(struct bytes in, const struct http1_limits *l,
                  size_t *ret_size)
{
    struct bytes left = in;
    struct bytes chunk;
    size_t content = 0;
    do {
        const int status = next_chunk(&left, &chunk);
        content += status == 0 ? chunk.size : 0;
        const size_t seen = status == 0 ? in.size - left.size : in.size;
        /* Frames are to be few: they are read again with each arrival. */
        if (status <= 0 && (content > l->body_max ||
                            (status == 0 && seen - content > l->head_max) ||
                            seen > l->body_max + l->head_max)) {
            return 413;
        }
        if (status != 0) {
            return status;
        }
    } while (chunk.size > 0);
    *ret_size = in.size - left.size;
    return 0;
}

size_t http1_join(uint8_t *body, size_t size)
{
    struct bytes left = {body, size};
    struct bytes chunk;
    size_t at = 0;
    while (next_chunk(&left, &chunk) == 0 && chunk.size > 0) {
        memmove(body + at, chunk.data, chunk.size);
        at += chunk.size;
    }
    return at;
}

enum http1_outcome http1_read_body(struct http1_body *b, struct bytes *in,
                                   const struct http1_limits *l, struct buf *to)
{
    for (;;) {
        struct bytes line;
        size_t size = b->left < in->size ? (size_t)b->left : in->size;
        buf_append(to, (struct bytes){in->data, size});
        *in = bytes_after(*in, size);
        b->left -= size;
        if (b->left > 0 || !b->chunked) {
            return b->left > 0 ? HTTP1_INCOMPLETE : HTTP1_REQUEST;
        }
        if (!take_line(in, &line)) {
            return in->size > l->head_max ? HTTP1_BAD : HTTP1_INCOMPLETE;
        }
        switch (b->next_line) {
        case HTTP1_CHUNK_SIZE:
            if (!chunk_size(line, &size)) {
                return HTTP1_BAD;
            }
            b->left = size;
            b->next_line = size > 0 ? HTTP1_CHUNK_END : HTTP1_TRAILER;
            break;
        case HTTP1_CHUNK_END:
            if (line.size > 0) {
                return HTTP1_BAD;
            }
            b->next_line = HTTP1_CHUNK_SIZE;
            break;
        case HTTP1_TRAILER:
            if (line.size == 0) {
                return HTTP1_REQUEST;
            }
            break;
        }
    }
}

static enum http1_outcome bad(int status, int *ret_status)
{
    *ret_status = status;
    return HTTP1_BAD;
}

enum http1_outcome http1_parse(struct bytes in, const struct http1_limits *l,
                               struct http1_request *ret_request,
                               size_t *ret_used, int *ret_status)
{
    struct head h = {0};
    struct bytes left = in;
    *ret_request = (struct http1_request){0};
    int status = parse_head(&left, &h);
    if (status < 0) {
        if (in.size > l->head_max) {
            return bad(h.target.size > l->head_max / 2 ? 414 : 431, ret_status);
        }
        return HTTP1_INCOMPLETE;
    }
    if (status == 0) {
        status = in.size - left.size > l->head_max ? 431 : judge(&h, l);
    }
    if (status == NOT_HTTP) {
        return HTTP1_FOREIGN;
    }
    if (status != 0) {
        return bad(status, ret_status);
    }
    *ret_request = (struct http1_request){
        .method = h.method,
        .target = h.target,
        .chunked = h.chunked,
        .v1_0 = h.v1_0,
        .fields = {h.fields.data, h.fields.size - left.size},
        .keep_alive = !h.close && (!h.v1_0 || h.keep_alive),
        .is_head = bytes_equal(h.method, bytes_of("HEAD")),
        .expects_continue = h.expects && !h.v1_0,
        .head_size = in.size - left.size,
        .length = h.length,
    };
    size_t body_size = (size_t)h.length;
    if (h.chunked) {
        status = chunks(left, l, &body_size);
        if (status > 0) {
            return bad(status, ret_status);
        }
    }
    if (status < 0 || left.size < body_size) {
        return HTTP1_INCOMPLETE;
    }
    ret_request->body = (struct bytes){left.data, body_size};
    ret_request->expects_continue = false;
    *ret_used = in.size - left.size + body_size;
    return HTTP1_REQUEST;
}

const char *http1_reason(int status)
{
    switch (status) {
    case 200:
        return "OK";
    case 204:
        return "No Content";
    case 301:
        return "Moved Permanently";
    case 304:
        return "Not Modified";
    case 400:
        return "Bad Request";
    case 401:
        return "Unauthorized";
    case 403:
        return "Forbidden";
    case 404:
        return "Not Found";
    case 405:
        return "Method Not Allowed";
    case 408:
        return "Request Timeout";
    case 409:
        return "Conflict";
    case 413:
        return "Content Too Large";
    case 414:
        return "URI Too Long";
    case 421:
        return "Misdirected Request";
    case 429:
        return "Too Many Requests";
    case 431:
        return "Request Header Fields Too Large";
    case 500:
        return "Internal Server Error";
    case 501:
        return "Not Implemented";
    case 503:
        return "Service Unavailable";
    case 504:
        return "Gateway Timeout";
    case 505:
        return "HTTP Version Not Supported";
    default:
        return "Status";
    }
}

struct bytes http1_field_of(struct bytes fields, const char *name)
{
    struct bytes line;
    while (take_line(&fields, &line)) {
        const struct bytes this_name = until(line, ':');
        if (this_name.size < line.size && is_same(this_name, name)) {
            return trimmed(bytes_after(line, this_name.size + 1));
        }
    }
    return BYTES_NONE;
}

/* "content-type" is written Content-Type, as people expect it. */
static void add_field(struct buf *to, const char *name, struct bytes value)
{
    bool first = true;
    for (; *name != '\0'; name++) {
        buf_append_byte(to, first && *name >= 'a' && *name <= 'z'
                                ? (uint8_t)(*name - 'a' + 'A')
                                : (uint8_t)*name);
        first = *name == '-';
    }
    buf_append(to, bytes_of(": "));
    buf_append(to, value);
    buf_append(to, bytes_of("\r\n"));
}

void http1_answer(struct buf *to, const struct http1_answer *a)
{
    char line[64];
    (void)snprintf(line, sizeof line, "HTTP/1.1 %d %s\r\n", a->status,
                   http1_reason(a->status));
    buf_append(to, bytes_of(line));
    if (!a->in_pieces) {
        (void)snprintf(line, sizeof line, "%zu", a->body.size);
        add_field(to, "content-length", bytes_of(line));
    } else if (a->chunked) {
        add_field(to, "transfer-encoding", bytes_of("chunked"));
    }
    if (a->content_type != NULL) {
        add_field(to, "content-type", bytes_of(a->content_type));
    }
    for (size_t i = 0; i < a->fields_count; i++) {
        add_field(to, a->fields[i].name, a->fields[i].value);
    }
    if (!a->keep_alive) {
        add_field(to, "connection", bytes_of("close"));
    }
    buf_append(to, bytes_of("\r\n"));
    if (!a->head_only) {
        buf_append(to, a->body);
    }
}

void http1_piece(struct buf *to, struct bytes piece, bool chunked)
{
    char line[24];
    if (chunked) {
        (void)snprintf(line, sizeof line, "%zx\r\n", piece.size);
        buf_append(to, bytes_of(line));
    }
    buf_append(to, piece);
    if (chunked) {
        buf_append(to, bytes_of("\r\n"));
    }
}
