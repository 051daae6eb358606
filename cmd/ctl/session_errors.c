/* Classifies and explains the failures of a session. */

#include <stdio.h>
#include <string.h>

#include "client/error.h"
#include "cmd/ctl/session_internal.h"

#define DIAGNOSIS_MS 1000 /* to ask a member why a request timed out */

void session_explain_connection(struct advice *ret)
{
    /* This machine's settings do not apply to a second cluster. */
    static const struct advice_context other = {
        .endpoints = ENDPOINTS_OF_DESTINATION,
    };
    const struct cluster *c = session.failed;
    *ret = advice_for_connection(
        c == session.clusters ? &advice_context : &other, c->why);
}

/* A request is sent before the server has said anything, so it can be the first
 * to meet the wrong port, or one that needs TLS or a certificate. */
static void explain_end(const char *effect, struct advice *ret)
{
    const struct cluster *c = session.failed;
    const bool is_tls = c->lacks_tls || strstr(c->why, PLAIN_HINT) != NULL;
    if (is_tls || advice_is_peer_port(&advice_context, c->why)) {
        session_explain_connection(ret);
    } else {
        *ret = (struct advice){
            .cause =
                "the connection ended before the whole response had arrived"};
        (void)snprintf(ret->fix, sizeof ret->fix,
                       "check that the server runs; %s", effect);
    }
}

void session_explain_loss(struct advice *ret)
{
    explain_end("a write may have been applied", ret);
}

void session_explain_harmless_loss(struct advice *ret)
{
    explain_end("this request had no effect", ret);
}

/* A member answers a Status request even without a quorum. */
static bool lacks_leader(struct channel *ch)
{
    static struct channel_call q;
    if (session.is_waiting || !channel_is_ready(ch)) {
        return false;
    }
    /* The caller may have a deadline shortly after --command-timeout. */
    const int64_t tenth_ms = (session.timeout_ms + 9) / 10;
    const bool is_hurried = tenth_ms > 0 && tenth_ms < DIAGNOSIS_MS;
    const int64_t limit_ms = is_hurried ? tenth_ms : DIAGNOSIS_MS;
    channel_ask(ch, &q, "/etcdserverpb.Maintenance/Status", limit_ms,
                BYTES_NONE);
    session_wait(&q.is_over, limit_ms);
    grpc_client_cancel(&q.call);
    if (!q.is_over || q.code != GRPC_OK) {
        return false;
    }
    Etcdserverpb__StatusResponse *r = session_unpack(
        &etcdserverpb__status_response__descriptor, buf_bytes(&q.reply));
    const bool has_none = r != NULL && r->leader == 0;
    etcdserverpb__status_response__free_unpacked(r, NULL);
    return has_none;
}

void session_explain_timeout(struct advice *ret)
{
    *ret = advice_for_status(
        lacks_leader(&session.failed->channel) ? ST_NO_LEADER : ST_TIMEOUT);
}

void session_expect_error(struct cluster *c, const char *why,
                          void (*explain)(struct advice *ret))
{
    session.failed = c;
    ctl_expect_error(session_interrupted ? "" : why, explain);
}

void session_fail_timeout(void)
{
    session_expect_error(session.cluster, DEADLINE_TEXT,
                         session_explain_timeout);
    ctl_fail(CTL_ERROR, DEADLINE_TEXT);
}

static bool ops_may_write(Etcdserverpb__RequestOp **ops, size_t count);

static bool txn_may_write(const Etcdserverpb__TxnRequest *txn)
{
    return txn == NULL || ops_may_write(txn->success, txn->n_success) ||
           ops_may_write(txn->failure, txn->n_failure);
}

static bool ops_may_write(Etcdserverpb__RequestOp **ops, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const Etcdserverpb__RequestOp *op = ops[i];
        if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN
                ? txn_may_write(op->request_txn)
                : op->request_case !=
                      ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE) {
            return true;
        }
    }
    return false;
}

struct session_error session_error_of(const struct channel_call *q)
{
    const struct bytes text = bytes_of(q->why);
    return (struct session_error){
        .code = q->code,
        .status = strstr(q->why, SIZE_TEXT) != NULL
                      ? ST_TOO_LARGE
                      : status_of_text(text, ST_IO),
        .is_unknown_method = bytes_starts_with(text, bytes_of("unknown ")),
        .missed_deadline = bytes_starts_with(text, bytes_of(DEADLINE_TEXT))};
}

const char *session_error_text(const char *why, const char *path,
                               struct bytes request)
{
    if (session.error.status != ST_RESPONSE_LIMIT ||
        strcmp(path, "/etcdserverpb.KV/Put") == 0 ||
        strcmp(path, "/etcdserverpb.KV/DeleteRange") == 0 ||
        (strcmp(path, "/etcdserverpb.KV/Txn") == 0 &&
         txn_may_write(session_unpack(&etcdserverpb__txn_request__descriptor,
                                      request)))) {
        return why;
    }
    return "keelfs: the response exceeds this client's share of the member's "
           "memory: read less at a time";
}
