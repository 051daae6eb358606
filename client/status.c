/* Requests and reads the status of the member in use.
 *
 * Some releases of etcd from 3.5.28 on deny the status to users without the
 * root role; keelfs never does. The client must still know whether there is a
 * leader. So after a denial, its requests require one. etcd checks that before
 * the token and the roles, so a refusal of either proves a leader. */

#include "client/error.h"
#include "client/internal.h"
#include "client/message.h"
#include "lib/kv/hidden_leader.h"

#define STATUS_PATH "/etcdserverpb.Maintenance/Status"

/* Only etcd's own text counts, and not the code: a proxy's HTTP 403 has the
 * same code as a denial. */
bool call_failed_with(const struct channel_call *q, enum status st)
{
    return q->answered && q->code != GRPC_OK &&
           status_of_text(bytes_of(q->why), ST_OK) == st;
}

void status_request(struct client *c, struct channel_call *q,
                    int64_t timeout_ms)
{
    scoped_buf request = {0};
    message_write_status(&request);
    if (c->status_is_denied) {
        channel_ask_with_leader(&c->channel, q, STATUS_PATH, timeout_ms,
                                buf_bytes(&request));
    } else {
        channel_ask(&c->channel, q, STATUS_PATH, timeout_ms,
                    buf_bytes(&request));
    }
}

bool status_read(const struct client *c, const struct channel_call *q,
                 struct message_status *ret)
{
    if (q->code == GRPC_OK) {
        return message_read_status(buf_bytes(&q->reply), ret) == ST_OK;
    }
    const bool has_leader = call_failed_with(q, ST_DENIED) ||
                            credentials_are_old(q->code, bytes_of(q->why));
    *ret = (struct message_status){
        .facts = {.plain = true, .leader = has_leader ? KV_LEADER_HIDDEN : 0}};
    return c->status_is_denied &&
           (has_leader || call_failed_with(q, ST_NO_LEADER));
}
