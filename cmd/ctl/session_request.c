/* Unary requests, with their logins and resends. */

#include <inttypes.h>
#include <stdio.h>

#include "cmd/common/progress.h"
#include "cmd/ctl/password.h"
#include "cmd/ctl/prefetch.h"
#include "cmd/ctl/session_internal.h"
#include "cmd/ctl/wait_progress.h"

#define ROOT_HINT                                                              \
    "; cannot read this machine's credentials: run the command as root, or "   \
    "give --endpoints and your own credentials"

#define LOGINS_MAX  50 /* login attempts for one request */
#define RESENDS_MAX 3  /* of a request that had no effect */

Etcdserverpb__MemberListResponse *session_members(bool linearizable)
{
    Etcdserverpb__MemberListRequest request =
        ETCDSERVERPB__MEMBER_LIST_REQUEST__INIT;
    request.linearizable = linearizable;
    return session_request("/etcdserverpb.Cluster/MemberList", &request.base,
                           &etcdserverpb__member_list_response__descriptor);
}

void session_use_members(void)
{
    const Etcdserverpb__MemberListResponse *r = session_members(true);
    channel_use(&session.cluster->channel, NULL, 0);
    session.cluster->endpoints_count = 0;
    for (size_t i = 0; i < r->n_members; i++) {
        for (size_t u = 0; u < r->members[i]->n_clienturls; u++) {
            session_add_endpoint(r->members[i]->clienturls[u]);
        }
    }
}

void session_start(struct channel_call *q, const char *path, int64_t timeout_ms,
                   const ProtobufCMessage *request)
{
    scoped_buf bytes = {0};
    if (!channel_is_ready(&session.cluster->channel)) {
        ctl_fail(CTL_BAD_CONNECTION, "the connection to %s was lost",
                 session_current_endpoint());
    }
    session_pack(&bytes, request);
    channel_ask(&session.cluster->channel, q, path, timeout_ms,
                buf_bytes(&bytes));
}

static bool is_lost(const struct channel_call *q)
{
    return !q->answered && q->code == GRPC_UNAVAILABLE;
}

/* Returns true if the call should be sent again. The first resend connects as
 * usual: a stopping member has closed its port, and a reloaded proxy works
 * again. Later ones avoid the endpoint that keeps refusing. */
static bool prepare_resend(const struct channel_call *q, int resends)
{
    const bool had_no_effect = is_lost(q) && q->unprocessed;
    if (!had_no_effect || resends >= RESENDS_MAX || session_interrupted) {
        return false;
    }
    if (resends > 0 && session.cluster->channel.endpoints_count > 1) {
        channel_skip(&session.cluster->channel);
    } else if (resends > 0) {
        session_wait(NULL, RETRY_MS);
    }
    return true;
}

/* Waits for the call that was just started, up to --command-timeout. */
static void await(struct channel_call *q, const char *path)
{
    if (args_bool(session.args, "debug")) {
        progress_hide();
        (void)fprintf(stderr, "%s: %s\n", session_current_endpoint(), path);
    }
    session_wait(&q->is_over, session.timeout_ms);
    grpc_client_cancel(&q->call);
    if (!q->is_over || q->code == GRPC_DEADLINE_EXCEEDED) {
        q->code = GRPC_DEADLINE_EXCEEDED;
        (void)snprintf(q->why, sizeof q->why, DEADLINE_TEXT);
        session_expect_error(session.cluster, q->why, session_explain_timeout);
    } else if (is_lost(q)) {
        session_expect_error(session.cluster, q->why,
                             q->unprocessed ? session_explain_harmless_loss
                                            : session_explain_loss);
    }
}

bool session_token_is_stale(int code, struct bytes text)
{
    return session.cluster->credentials.user != NULL &&
           credentials_are_old(code, text);
}

bool session_drop_stale_login(int code, const char *why)
{
    const bool is_old =
        code != GRPC_OK && session_token_is_stale(code, bytes_of(why));
    if (is_old) {
        session.cluster->channel.is_logged_in = false;
    }
    return is_old;
}

int session_prepare(char *ret_why, size_t size)
{
    struct channel *ch = &session.cluster->channel;
    struct channel_call *login = &ch->login;
    int resends = 0;
    do {
        if (!session_connect(ch)) {
            (void)snprintf(ret_why, size, DEADLINE_TEXT " (%.650s)%s",
                           session.cluster->why,
                           advice_lacks_root(&advice_context) ? ROOT_HINT : "");
            session_expect_error(session.cluster, ret_why,
                                 session_explain_connection);
            return GRPC_UNAVAILABLE;
        }
        if (ch->is_logged_in || session.cluster->credentials.user == NULL) {
            return GRPC_OK;
        }
        progress_hide();
        password_complete(session.cluster->credentials.user,
                          &session.cluster->credentials.password);
        channel_login(ch, session.timeout_ms, NULL);
        await(login, CHANNEL_LOGIN);
    } while (prepare_resend(login, resends++));
    if (ch->is_logged_in) {
        session.cluster->has_logged_in = true;
        return channel_is_ready(ch) ? GRPC_OK : session_prepare(ret_why, size);
    }
    (void)snprintf(ret_why, size, "%s",
                   login->code == GRPC_OK
                       ? "cannot decode the server's response"
                       : login->why);
    if (!session.cluster->has_logged_in) {
        ctl_fail(CTL_BAD_CONNECTION, "%s", ret_why);
    }
    if (login->code != GRPC_UNAVAILABLE &&
        login->code != GRPC_DEADLINE_EXCEEDED) {
        return login->code != GRPC_OK ? login->code : GRPC_UNKNOWN;
    }
    return GRPC_UNAVAILABLE;
}

void session_log_in(void)
{
    char why[sizeof session.cluster->channel.login.why];
    session.cluster->channel.is_logged_in = false;
    const int code = session_prepare(why, sizeof why);
    if (code != GRPC_OK && code != GRPC_UNAVAILABLE &&
        !session_drop_stale_login(code, why)) {
        ctl_fail(CTL_BAD_CONNECTION, "%s", why);
    }
}

static struct channel_call *request_once(const char *path, struct bytes request)
{
    static struct channel_call q;
    const int64_t size_max =
        session_size_limit(session.args, "max-request-bytes", SIZE_LIMIT);
    if (request.size > (size_t)size_max) {
        q.code = GRPC_RESOURCE_EXHAUSTED;
        (void)snprintf(q.why, sizeof q.why,
                       "trying to send " SIZE_TEXT " (%zu vs. %" PRId64 ")",
                       request.size, size_max);
        return &q;
    }
    int resends = 0;
    do {
        q.code = session_prepare(q.why, sizeof q.why);
        if (q.code != GRPC_OK) {
            break;
        }
        channel_ask(&session.cluster->channel, &q, path, session.timeout_ms,
                    request);
        await(&q, path);
    } while (prepare_resend(&q, resends++));
    return &q;
}

static const struct channel_call *request_logged_in(const char *path,
                                                    struct bytes request)
{
    struct channel_call *q = prefetch_find(path, request);
    if (q != NULL) {
        await(q, path);
    }
    if (q == NULL || q->code != GRPC_OK) {
        q = request_once(path, request);
    }
    /* Retry in a loop: each change to users or roles makes tokens stale, and
     * one may happen between the login and the request. */
    for (int i = 0; i < LOGINS_MAX && session_drop_stale_login(q->code, q->why);
         i++) {
        if (i > 0) {
            session_wait(NULL, RETRY_MS);
        }
        q = request_once(path, request);
    }
    return q;
}

static void *result_of(const struct channel_call *q, const char *path,
                       struct bytes request,
                       const ProtobufCMessageDescriptor *response_type,
                       const char **ret_why)
{
    session.error = session_error_of(q);
    *ret_why = session_error_text(q->why, path, request);
    if (q->code != GRPC_OK) {
        return NULL;
    }
    void *message = session_unpack(response_type, buf_bytes(&q->reply));
    if (message == NULL) {
        *ret_why = "cannot decode the server's response";
    }
    return message;
}

void *session_finish(struct channel_call *q, const char *path,
                     const ProtobufCMessage *request,
                     const ProtobufCMessageDescriptor *response_type,
                     const char **ret_why)
{
    scoped_buf bytes = {0};
    session_pack(&bytes, request);
    await(q, path);
    return result_of(q, path, buf_bytes(&bytes), response_type, ret_why);
}

/* *ret_why is valid until the next request. */
void *session_try_bytes(const char *path, struct bytes request,
                        const ProtobufCMessageDescriptor *response_type,
                        const char **ret_why)
{
    /* A command that catches signals runs until it is stopped, and may have
     * given the terminal to a child or to a screen. */
    const bool shows_wait = session.ticker != NULL &&
                            !session.catches_signals && !progress_has_task();
    if (shows_wait) {
        waiting_begin_amid_output("waiting for the cluster", NULL);
    }
    const struct channel_call *q = request_logged_in(path, request);
    if (shows_wait) {
        progress_end();
    }
    return result_of(q, path, request, response_type, ret_why);
}

struct session_error session_error(void)
{
    return session.error;
}

void *session_try(const char *path, const ProtobufCMessage *request,
                  const ProtobufCMessageDescriptor *response_type,
                  const char **ret_why)
{
    scoped_buf bytes = {0};
    session_pack(&bytes, request);
    return session_try_bytes(path, buf_bytes(&bytes), response_type, ret_why);
}

void *session_request_bytes(const char *path, struct bytes request,
                            const ProtobufCMessageDescriptor *response_type)
{
    const char *why;
    void *message = session_try_bytes(path, request, response_type, &why);
    if (message == NULL) {
        ctl_fail(CTL_ERROR, "%s", why);
    }
    return message;
}

void *session_request(const char *path, const ProtobufCMessage *request,
                      const ProtobufCMessageDescriptor *response_type)
{
    const char *why;
    void *message = session_try(path, request, response_type, &why);
    if (message == NULL) {
        ctl_fail(CTL_ERROR, "%s", why);
    }
    return message;
}
