/* Records why the cluster cannot be used: it is unreachable, or it refuses the
 * client. A cache may serve old data only if the cluster is unreachable. */

#include <stdio.h>

#include "client/internal.h"

static void set_text(struct client *c, struct bytes why)
{
    (void)snprintf(c->failure_text, sizeof c->failure_text, "%s: %.*s",
                   c->channel.address, (int)why.size, (const char *)why.data);
}

void reach_refused(struct client *c, enum client_reach cause, enum status st,
                   struct bytes why)
{
    c->failure = cause;
    c->refusal = st;
    set_text(c, why);
}

/* Returns the status with which the server refused this client, or ST_OK if the
 * call failed for another reason. */
static enum status refusal_of(const struct client *c,
                              const struct channel_call *q)
{
    if (q == NULL || !q->answered || q->code == GRPC_OK) {
        return ST_OK;
    }
    const struct grpc_outcome how = {
        .code = q->code, .text = bytes_of(q->why), .answered = true};
    const enum status st = status_of_outcome(&how);
    if (q == &c->channel.login) {
        /* etcd has several texts and codes for a failed login. */
        const bool failed =
            st == ST_DENIED || strstr(q->why, "authentication failed") != NULL;
        return failed ? ST_AUTH_FAILED : ST_OK;
    }
    if (c->credentials.user != NULL && credentials_are_old(q->code, how.text)) {
        return ST_OK; /* the next login gets a new token */
    }
    return st == ST_DENIED || st == ST_USER_EMPTY || st == ST_AUTH_TOKEN
               ? st
               : ST_OK;
}

void reach_failed(struct client *c, const struct channel_call *q,
                  const char *why)
{
    const enum status st = refusal_of(c, q);
    const struct tls_failure tls = channel_tls_failure(&c->channel);
    if (tls.refusal == TLS_REFUSED_THEIRS) {
        c->met_untrusted = true;
        if (c->refusal == ST_OK || c->failure == CLIENT_UNTRUSTED_SERVER) {
            reach_refused(c, CLIENT_UNTRUSTED_SERVER, ST_DENIED, bytes_of(why));
        }
    } else if (tls.refusal == TLS_REFUSED_OURS) {
        reach_refused(c,
                      tls.cause == TLS_CAUSE_REVOKED
                          ? CLIENT_REFUSED_REVOKED
                          : CLIENT_REFUSED_CERTIFICATE,
                      ST_DENIED, bytes_of(why));
    } else if (st != ST_OK) {
        reach_refused(c,
                      st == ST_DENIED ? CLIENT_REFUSED_PERMISSION
                                      : CLIENT_REFUSED_LOGIN,
                      st, bytes_of(why));
    } else if (c->refusal == ST_OK) {
        set_text(c, bytes_of(why));
    }
}

void reach_accepted(struct client *c)
{
    c->failure = CLIENT_CONNECTED;
    c->refusal = ST_OK;
    c->met_untrusted = false;
    c->failure_text[0] = '\0';
}

void reach_round_failed(struct channel *ch)
{
    struct client *c = container_of(ch, struct client, channel);
    if (c->failure == CLIENT_UNTRUSTED_SERVER && !c->met_untrusted) {
        /* Forget the earlier certificate error: no server presented an
         * untrusted certificate in this pass over the endpoints. */
        c->refusal = ST_OK;
    }
    c->met_untrusted = false;
    if (c->refusal == ST_OK) {
        c->failure = CLIENT_UNREACHABLE;
        return;
    }
    if (c->options.on_refused == NULL ||
        c->options.on_refused(c->options.arg, c->failure_text)) {
        requests_refuse(c);
    }
}

enum client_reach client_reach(const struct client *c, const char **ret_why)
{
    if (ret_why != NULL) {
        *ret_why = c->failure_text;
    }
    if (c->failure != CLIENT_CONNECTED) {
        return c->failure;
    }
    if (!channel_is_ready(&c->channel)) {
        return CLIENT_CONNECTING;
    }
    return c->facts.leader == 0 ? CLIENT_NO_QUORUM : CLIENT_CONNECTED;
}

const char *client_member_error(const struct client *c)
{
    return c->member_error;
}

bool client_is_refused(const struct client *c)
{
    return c->refusal != ST_OK;
}

bool client_reconnect(struct client *c)
{
    const bool is_connected = c->channel.state == CHANNEL_READY;
    member_renew(c);
    return is_connected;
}
