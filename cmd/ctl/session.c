#include "cmd/ctl/session.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cmd/common/progress.h"
#include "cmd/ctl/password.h"
#include "cmd/ctl/tls.h"
#include "cmd/ctl/top/screen.h"
#include "lib/base/list.h"
#include "lib/net/grpc/grpc_dial.h"
#include "lib/proto/rpc.pb-c.h"

#define ENDPOINTS_MAX 256
#define AGAIN_MS      100
#define SIZE_LIMIT    INT32_MAX

/* As etcdctl's library: members refuse who pings every few seconds. */
#define KEEPALIVE_MS_MIN 10000

bool session_interrupted;

/* One cluster that is spoken to. */
struct cluster {
    char *endpoints[ENDPOINTS_MAX];
    size_t endpoints_count;
    size_t only; /* SIZE_MAX: any */
    size_t now;  /* of conn */
    struct grpc_conn *conn;
    bool up, down;
    char why[256];               /* the last connection went, or did not come */
    const char *user;            /* "": nobody in particular */
    const char *name, *password; /* of the user; NULL: not known yet */
    bool authenticated;
    struct bytes token;
    struct tls *tls; /* NULL: none */
};

static struct cluster clusters[2], *cluster = clusters;

/* What all wait with. */
static struct {
    const struct args *args;
    struct loop *loop;
    struct loop_timer *timer;
    struct grpc_dialer *dialer;
    struct loop_hook hook;
    const bool *until;
    bool late;
    bool moved; /* a connection, a stream, an answer, the time */
} session;

void ctl_fail(int exit_status, const char *format, ...)
{
    va_list args;
    screen_end();
    progress_end();
    (void)fflush(stdout);
    (void)fputs("Error: ", stderr);
    va_start(args, format);
    (void)vfprintf(stderr, format, args);
    va_end(args);
    (void)fputc('\n', stderr);
    exit(exit_status);
}

struct loop *session_loop(void)
{
    return session.loop;
}

/* --- waiting --- */

static void time_is_up(void *arg)
{
    (void)arg;
    session.late = session.moved = true;
}

static bool look(void *arg)
{
    (void)arg;
    if (session.moved || (session.until != NULL && *session.until) ||
        session_interrupted) {
        loop_stop(session.loop);
    }
    return false;
}

/* Until something has happened that may concern whoever waits. */
static void turn(const bool *until)
{
    session.until = until;
    session.moved = false;
    loop_run(session.loop);
    session.until = NULL;
}

void session_wait(const bool *until, int64_t ms)
{
    session.late = false;
    if (ms > 0) {
        loop_timer_at(session.timer, loop_now_ns() + ms * 1000000);
    }
    while (!session.late && !(until != NULL && *until) &&
           !session_interrupted) {
        turn(until);
    }
    loop_timer_clear(session.timer);
}

static void signalled(void *arg, int signal)
{
    (void)arg;
    (void)signal;
    session_interrupted = true;
}

void session_heed_signals(void)
{
    struct fault fault;
    if (loop_on_signals(session.loop, signalled, NULL, &fault) != ST_OK) {
        ctl_fail(CTL_ERROR, "%s", fault.text);
    }
}

/* --- endpoints --- */

size_t session_endpoints(void)
{
    return cluster->endpoints_count;
}

const char *session_endpoint(size_t i)
{
    return cluster->endpoints[i];
}

const char *session_endpoint_now(void)
{
    return cluster->endpoints[cluster->now];
}

static void add_endpoint(const char *text, size_t size)
{
    if (cluster->endpoints_count == ENDPOINTS_MAX) {
        ctl_fail(CTL_BAD_ARGS, "more than %d endpoints", ENDPOINTS_MAX);
    }
    cluster->endpoints[cluster->endpoints_count++] = strndup(text, size);
}

static void hang_up(struct cluster *c)
{
    grpc_conn_close(c->conn);
    c->conn = NULL;
    c->up = false;
}

void session_drop_endpoints(void)
{
    hang_up(cluster);
    while (cluster->endpoints_count > 0) {
        free(cluster->endpoints[--cluster->endpoints_count]);
    }
}

void session_add_endpoint(const char *endpoint)
{
    add_endpoint(endpoint, strlen(endpoint));
}

void session_use(size_t i)
{
    if (cluster->conn != NULL && i != SIZE_MAX && cluster->now != i) {
        hang_up(cluster);
    }
    cluster->only = i;
}

/* --- the connection --- */

static void came_up(void *arg)
{
    struct cluster *c = arg;
    c->up = session.moved = true;
}

static void went_down(void *arg, const char *why)
{
    struct cluster *c = arg;
    /* A member that has restarted does not know its tokens any more. */
    c->authenticated = c->authenticated && !c->up;
    c->up = false;
    c->down = session.moved = true;
    (void)snprintf(c->why, sizeof c->why, "%s: %s", c->endpoints[c->now], why);
}

/* "http://host:port/", or "unix://PATH", as a connection takes it; with TLS an
 * address without a scheme is for that. */
static const char *address_of(const struct cluster *c, const char *endpoint,
                              char *ret, size_t size)
{
    static const char http[] = "http://", https[] = "https://",
                      local[] = "unix://";
    if (strncmp(endpoint, local, sizeof local - 1) == 0) {
        (void)snprintf(ret, size, "unix:%s", endpoint + sizeof local - 1);
        return ret;
    }
    const bool plain = strncmp(endpoint, http, sizeof http - 1) == 0;
    const bool secure = strncmp(endpoint, https, sizeof https - 1) == 0;
    const char *host = endpoint + (plain    ? sizeof http - 1
                                   : secure ? sizeof https - 1
                                            : 0);
    (void)snprintf(ret, size, "%s%.*s",
                   secure || (c->tls != NULL && !plain) ? https : "",
                   (int)strcspn(host, "/"), host);
    return ret;
}

struct page *
session_page(const char *endpoint, const char *path, int64_t limit_ms,
             void (*done)(void *arg, struct bytes body, const char *why),
             void *arg)
{
    static struct tls *tls;
    char address[512];
    if (tls == NULL) {
        tls = secure_for_pages(session.args, endpoint);
    }
    const struct page_options options = {
        .address = address_of(cluster, endpoint, address, sizeof address),
        .path = path,
        .tls = tls,
        .limit_ms = limit_ms,
        .done = done,
        .arg = arg};
    return page_get(session.loop, &options);
}

static int64_t limit_of(const struct args *a, const char *name, int64_t normal)
{
    const int64_t bytes = args_int(a, name);
    return bytes > 0 ? bytes : normal;
}

static enum status open_conn(const struct cluster *c, const char *endpoint,
                             void (*on_up)(void *arg),
                             void (*on_down)(void *arg, const char *why),
                             void *arg, struct grpc_conn **ret,
                             struct fault *reterr)
{
    char address[512];
    const struct args *a = session.args;
    const int64_t keepalive_ms = args_ms(a, "keepalive-time");
    const struct grpc_conn_options options = {
        .address = address_of(c, endpoint, address, sizeof address),
        .tls = c->tls,
        .message_size_max = (size_t)limit_of(a, "max-recv-bytes", SIZE_LIMIT),
        .connect_ms = args_ms(a, "dial-timeout"),
        .keepalive_ms =
            keepalive_ms > KEEPALIVE_MS_MIN ? keepalive_ms : KEEPALIVE_MS_MIN,
        .keepalive_timeout_ms = args_ms(a, "keepalive-timeout"),
        .on_up = on_up,
        .on_down = on_down,
        .arg = arg};
    return grpc_conn_open(session.dialer, &options, ret, reterr);
}

enum status session_dial(const char *endpoint, void (*on_up)(void *arg),
                         void (*on_down)(void *arg, const char *why), void *arg,
                         struct grpc_conn **ret, struct fault *reterr)
{
    return open_conn(cluster, endpoint, on_up, on_down, arg, ret, reterr);
}

static bool dial(struct cluster *c, size_t i)
{
    struct fault fault;
    hang_up(c);
    c->now = i;
    c->down = false;
    if (open_conn(c, c->endpoints[i], came_up, went_down, c, &c->conn,
                  &fault) != ST_OK) {
        ctl_fail(CTL_BAD_ARGS, "%s", fault.text);
    }
    while (!c->up && !c->down && !session_interrupted) {
        turn(NULL);
    }
    return c->up;
}

static bool tries_all(struct cluster *c)
{
    if (c->only != SIZE_MAX) {
        return dial(c, c->only);
    }
    for (size_t i = 0; i < c->endpoints_count; i++) {
        if (dial(c, i)) {
            return true;
        }
    }
    return false;
}

/* A member that has just been started is waited for. */
static bool connect_in_time(struct cluster *c)
{
    const int64_t until_ns =
        loop_now_ns() + args_ms(session.args, "dial-timeout") * 1000000;
    if (c->up && grpc_client_is_open(grpc_conn_client(c->conn))) {
        return true;
    }
    while (!tries_all(c)) {
        if (loop_now_ns() > until_ns || session_interrupted) {
            return false;
        }
        session_wait(NULL, AGAIN_MS);
    }
    return true;
}

/* --- answers --- */

/* protobuf says nothing of a part that is empty, and commands read these
 * without a look. */
static bool is_read(const ProtobufCFieldDescriptor *f)
{
    static const char *const parts[] = {"header", "kv", "member"};
    for (size_t i = 0; i < count_of(parts); i++) {
        if (strcmp(f->name, parts[i]) == 0) {
            return true;
        }
    }
    return false;
}

bool session_left_out(const ProtobufCFieldDescriptor *field,
                      const ProtobufCMessage *part)
{
    return is_read(field) && protobuf_c_message_get_packed_size(part) == 0;
}

static void complete(ProtobufCMessage *m)
{
    for (size_t i = 0; i < m->descriptor->n_fields; i++) {
        const ProtobufCFieldDescriptor *f = &m->descriptor->fields[i];
        void *at = (uint8_t *)m + f->offset;
        if (f->type != PROTOBUF_C_TYPE_MESSAGE ||
            (f->flags & PROTOBUF_C_FIELD_FLAG_ONEOF) != 0) {
            continue;
        }
        if (f->label == PROTOBUF_C_LABEL_REPEATED) {
            ProtobufCMessage **list = *(ProtobufCMessage ***)at;
            const size_t count =
                *(size_t *)(void *)((uint8_t *)m + f->quantifier_offset);
            for (size_t j = 0; j < count; j++) {
                complete(list[j]);
            }
            continue;
        }
        ProtobufCMessage **part = at;
        if (*part == NULL && is_read(f)) {
            const ProtobufCMessageDescriptor *type = f->descriptor;
            *part = xcalloc(1, type->sizeof_message);
            protobuf_c_message_init(type, *part);
        }
    }
}

void *session_unpack(const ProtobufCMessageDescriptor *type, struct bytes b)
{
    ProtobufCMessage *message =
        protobuf_c_message_unpack(type, NULL, b.size, b.data);
    if (message != NULL) {
        complete(message);
    }
    return message;
}

int64_t session_revision(const Etcdserverpb__ResponseHeader *header)
{
    if (header->revision <= 0) {
        ctl_fail(CTL_ERROR, "the answer says no revision");
    }
    return header->revision;
}

/* --- one question --- */

struct question {
    struct grpc_client_call call;
    struct buf reply;
    char text[512];
    int code;
    bool over;
};

static void reply_came(struct grpc_client_call *call, struct bytes message)
{
    struct question *q = container_of(call, struct question, call);
    buf_clear(&q->reply);
    buf_append(&q->reply, message);
}

static void question_ended(struct grpc_client_call *call,
                           const struct grpc_outcome *how)
{
    struct question *q = container_of(call, struct question, call);
    q->code = how->code;
    (void)snprintf(q->text, sizeof q->text, "%.*s", (int)how->text.size,
                   (const char *)how->text.data);
    q->over = session.moved = true;
}

static void pack(struct buf *to, const ProtobufCMessage *message)
{
    const size_t size = protobuf_c_message_get_packed_size(message);
    (void)protobuf_c_message_pack(message, buf_extend(to, size));
}

static void start(struct grpc_conn *conn, struct grpc_client_call *call,
                  const char *path, int64_t timeout_ms, bool needs_leader)
{
    const struct grpc_metadata all[] = {{"hasleader", bytes_of("true")},
                                        {"token", cluster->token}};
    const size_t skip = needs_leader ? 0 : 1;
    grpc_client_start(grpc_conn_client(conn), call, path, timeout_ms,
                      all + skip, 1 - skip + (cluster->token.size > 0 ? 1 : 0));
}

void session_start(struct grpc_client_call *call, const char *path,
                   int64_t timeout_ms)
{
    if (!cluster->up || !grpc_client_is_open(grpc_conn_client(cluster->conn))) {
        ctl_fail(CTL_BAD_CONNECTION, "the connection to %s was lost",
                 cluster->endpoints[cluster->now]);
    }
    start(cluster->conn, call, path, timeout_ms, false);
}

void session_call(struct grpc_conn *conn, struct grpc_client_call *call,
                  const char *path, int64_t timeout_ms,
                  const ProtobufCMessage *request)
{
    start(conn, call, path, timeout_ms, false);
    pack(grpc_client_begin_message(call), request);
    grpc_client_end_message(call);
}

void session_renew(void)
{
    cluster->authenticated = false;
}

static void authenticate(void);

/* A token that was not used for long is not known any more: the next question
 * asks for one first. */
static bool is_forgotten(struct cluster *c, int code)
{
    if (code != GRPC_UNAUTHENTICATED || c->user[0] == '\0' ||
        c->token.size == 0) {
        return false;
    }
    c->authenticated = false;
    return true;
}

static struct question *ask_once(const char *path, struct bytes request)
{
    static struct question q;
    const int64_t limit_ms = args_ms(session.args, "command-timeout");
    const int64_t size_max =
        limit_of(session.args, "max-request-bytes", SIZE_LIMIT);
    q.code = GRPC_DEADLINE_EXCEEDED;
    if (request.size > (size_t)size_max) {
        q.code = GRPC_RESOURCE_EXHAUSTED;
        (void)snprintf(q.text, sizeof q.text,
                       "trying to send message larger than max (%zu vs. "
                       "%" PRId64 ")",
                       request.size, size_max);
        return &q;
    }
    if (!connect_in_time(cluster)) {
        (void)snprintf(q.text, sizeof q.text, "context deadline exceeded (%s)",
                       cluster->why);
        return &q;
    }
    authenticate();
    buf_fini(&q.reply);
    q = (struct question){
        .call = {.on_message = reply_came, .on_end = question_ended}};
    if (args_bool(session.args, "debug")) {
        (void)fprintf(stderr, "%s: %s\n", cluster->endpoints[cluster->now],
                      path);
    }
    start(cluster->conn, &q.call, path, limit_ms, false);
    buf_append(grpc_client_begin_message(&q.call), request);
    grpc_client_end_message(&q.call);
    grpc_client_half_close(&q.call);
    session_wait(&q.over, limit_ms);
    if (!q.over) {
        grpc_client_cancel(&q.call);
    }
    if (!q.over || q.code == GRPC_DEADLINE_EXCEEDED) {
        q.code = GRPC_DEADLINE_EXCEEDED;
        (void)snprintf(q.text, sizeof q.text, "context deadline exceeded");
    }
    return &q;
}

/* *ret_why lives until the next question. */
static void *ask(const char *path, struct bytes request,
                 const ProtobufCMessageDescriptor *answer, const char **ret_why)
{
    const struct question *q = ask_once(path, request);
    if (is_forgotten(cluster, q->code)) {
        q = ask_once(path, request);
    }
    *ret_why = q->text;
    if (q->code != GRPC_OK) {
        return NULL;
    }
    void *message = session_unpack(answer, buf_bytes(&q->reply));
    if (message == NULL) {
        *ret_why = "the answer is no such message";
    }
    return message;
}

void *session_try(const char *path, const ProtobufCMessage *request,
                  const ProtobufCMessageDescriptor *answer,
                  const char **ret_why)
{
    struct buf bytes = {0};
    pack(&bytes, request);
    void *message = ask(path, buf_bytes(&bytes), answer, ret_why);
    buf_fini(&bytes);
    return message;
}

void *session_ask_bytes(const char *path, struct bytes request,
                        const ProtobufCMessageDescriptor *answer)
{
    const char *why;
    void *message = ask(path, request, answer, &why);
    if (message == NULL) {
        ctl_fail(CTL_ERROR, "%s", why);
    }
    return message;
}

void *session_ask(const char *path, const ProtobufCMessage *request,
                  const ProtobufCMessageDescriptor *answer)
{
    const char *why;
    void *message = session_try(path, request, answer, &why);
    if (message == NULL) {
        ctl_fail(CTL_ERROR, "%s", why);
    }
    return message;
}

/* --- users --- */

/* NAME:PASSWORD, or a password by itself, or asked for. */
static void read_user(struct cluster *c)
{
    const char *colon = strchr(c->user, ':');
    if (c->name != NULL) {
        return;
    }
    if (c->password != NULL || colon == NULL) {
        c->name = c->user;
        c->password =
            c->password != NULL ? c->password : password_ask("Password: ");
    } else {
        c->name = strndup(c->user, (size_t)(colon - c->user));
        c->password = colon + 1;
    }
}

static void authenticate(void)
{
    if (cluster->authenticated || cluster->user[0] == '\0') {
        return;
    }
    cluster->authenticated = true;
    cluster->token = BYTES_NONE;
    read_user(cluster);
    Etcdserverpb__AuthenticateRequest request =
        ETCDSERVERPB__AUTHENTICATE_REQUEST__INIT;
    request.name = (char *)(uintptr_t)cluster->name;
    request.password = (char *)(uintptr_t)cluster->password;
    const char *why;
    const Etcdserverpb__AuthenticateResponse *r =
        session_try("/etcdserverpb.Auth/Authenticate", &request.base,
                    &etcdserverpb__authenticate_response__descriptor, &why);
    if (r != NULL) {
        cluster->token = bytes_of(r->token);
    } else if (strcmp(why, "etcdserver: authentication is not enabled") != 0) {
        ctl_fail(CTL_BAD_CONNECTION, "%s", why);
    }
}

/* --- streams --- */

struct stream_message {
    struct list link;
    struct buf bytes;
};

static void stream_message(struct grpc_client_call *call, struct bytes message)
{
    struct stream *s = container_of(call, struct stream, call);
    struct stream_message *m = xcalloc(1, sizeof *m);
    buf_append(&m->bytes, message);
    list_push(&s->messages, &m->link);
    session.moved = true;
}

static void stream_ended(struct grpc_client_call *call,
                         const struct grpc_outcome *how)
{
    struct stream *s = container_of(call, struct stream, call);
    s->open = false;
    s->code = how->code;
    (void)snprintf(s->why, sizeof s->why, "%.*s", (int)how->text.size,
                   (const char *)how->text.data);
    session.moved = true;
}

bool stream_try(struct stream *s, const char *path, bool needs_leader)
{
    *s = (struct stream){
        .call = {.on_message = stream_message, .on_end = stream_ended}};
    list_init(&s->messages);
    if (!connect_in_time(cluster)) {
        (void)snprintf(s->why, sizeof s->why, "context deadline exceeded (%s)",
                       cluster->why);
        s->code = GRPC_UNAVAILABLE;
        return false;
    }
    authenticate();
    s->open = true;
    start(cluster->conn, &s->call, path, 0, needs_leader);
    return true;
}

void stream_open(struct stream *s, const char *path)
{
    if (!stream_try(s, path, true)) {
        ctl_fail(CTL_ERROR, "%s", s->why);
    }
}

void stream_send(struct stream *s, const ProtobufCMessage *message)
{
    if (s->open) {
        pack(grpc_client_begin_message(&s->call), message);
        grpc_client_end_message(&s->call);
    }
}

void stream_half_close(struct stream *s)
{
    if (s->open) {
        grpc_client_half_close(&s->call);
    }
}

void *stream_next(struct stream *s, const ProtobufCMessageDescriptor *type,
                  const bool *until)
{
    while (list_is_empty(&s->messages) && s->open &&
           !(until != NULL && *until) && !session_interrupted) {
        turn(until);
    }
    struct list *link = list_pop(&s->messages);
    if (link == NULL) {
        return NULL;
    }
    struct stream_message *m = container_of(link, struct stream_message, link);
    void *message = session_unpack(type, buf_bytes(&m->bytes));
    buf_fini(&m->bytes);
    free(m);
    if (message == NULL) {
        ctl_fail(CTL_ERROR, "the answer is no such message");
    }
    return message;
}

void stream_end(struct stream *s)
{
    if (s->open) {
        grpc_client_cancel(&s->call);
        s->open = false;
    }
}

bool stream_is_lost(const struct stream *s)
{
    return !s->open &&
           (s->code == GRPC_UNAVAILABLE || is_forgotten(cluster, s->code));
}

/* --- the beginning --- */

static void begin_cluster(struct cluster *c, const char *endpoints,
                          struct tls *tls, const char *user,
                          const char *password)
{
    cluster = c;
    c->only = SIZE_MAX;
    c->tls = tls;
    c->user = user;
    c->password = password;
    while (*endpoints != '\0') {
        const size_t size = strcspn(endpoints, ",");
        if (size > 0) {
            add_endpoint(endpoints, size);
        }
        endpoints += size + (endpoints[size] == ',');
    }
    if (c->endpoints_count == 0) {
        ctl_fail(CTL_BAD_ARGS, "no endpoint is given");
    }
}

void session_begin(const struct args *a)
{
    struct fault fault;
    const struct loop_options options = {0};
    session.args = a;
    if (loop_new(&options, &session.loop, &fault) != ST_OK) {
        ctl_fail(CTL_ERROR, "%s", fault.text);
    }
    session.timer = loop_timer_new(session.loop, time_is_up, NULL);
    session.dialer = grpc_dialer_new(session.loop);
    session.hook = (struct loop_hook){.run = look};
    loop_hook_add(session.loop, &session.hook);
    const char *endpoints = args_text(a, "endpoints");
    begin_cluster(&clusters[0], endpoints, secure_from(a, "", endpoints),
                  args_text(a, "user"),
                  args_given(a, "password") ? args_text(a, "password") : NULL);
    const char *token = args_text(a, "auth-jwt-token");
    if (token[0] != '\0' && clusters[0].user[0] != '\0') {
        ctl_fail(CTL_BAD_ARGS,
                 "--auth-jwt-token and --user exclude each other");
    }
    clusters[0].token = bytes_of(token);
}

void session_begin_other(const char *endpoints, const char *user,
                         const char *password)
{
    begin_cluster(&clusters[1], endpoints,
                  secure_from(session.args, "dest-", endpoints), user,
                  password);
}

void session_speak_to(unsigned which)
{
    cluster = &clusters[which];
}
