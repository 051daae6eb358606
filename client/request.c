/* The life of a request:
 *
 *   request_go --ready--> sent --answer--> ended --end of the turn--> done()
 *        |                  |
 *        '----> waiting <---'  lost or refused, and it may be repeated
 *
 * Who waits is sent when a connection is ready, or after a pause when the one
 * there is refused.  Deadlines end it wherever it is.
 */

#include "client/internal.h"
#include "client/message.h"

#define AGAIN_MS     25 /* the pause before a repetition on the same member */
#define AGAIN_MS_MAX 400
/* A larger request may itself be what makes a member seem to hang. */
#define QUICK_SIZE ((size_t)64 << 10)

static void set_deadline_timer(struct client *c)
{
    const struct heap_node *first = heap_first(&c->deadlines);
    if (first == NULL) {
        loop_timer_clear(c->deadline_timer);
    } else {
        loop_timer_at(c->deadline_timer, first->at);
    }
}

struct client_request *request_new(struct client *c, struct kv_call *kv)
{
    must(!c->stopping);
    struct client_request *r = xcalloc(1, sizeof *r);
    r->client = c;
    r->kv = kv;
    list_init(&r->link);
    list_init(&r->write_link);
    kv->state = r;
    kv->header = (struct kv_header){0};
    const int64_t ms =
        kv->timeout_ms > 0 ? kv->timeout_ms : c->options.request_ms;
    heap_push(&c->deadlines, &r->expires, loop_now_ns() + ms * NS_PER_MS);
    if (heap_first(&c->deadlines) == &r->expires) {
        set_deadline_timer(c);
    }
    return r;
}

static void request_free(struct client_request *r)
{
    if (r->end_scans != NULL) {
        r->end_scans(r);
    }
    arena_fini(&r->arena);
    buf_fini(&r->reply);
    free(r);
}

void request_end(struct client_request *r, enum status st)
{
    struct client *c = r->client;
    must(r->call.client == NULL);
    r->kv->status = st;
    if (r->is_write) {
        forecast_note_write(c, st);
    }
    write_id_end(r, st);
    heap_remove(&c->deadlines, &r->expires);
    list_remove(&r->link);
    list_push(&c->ended, &r->link);
    client_mark(c);
}

/* --- sending --- */

static void reply_came(struct grpc_client_call *call, struct bytes message)
{
    struct client_request *r = container_of(call, struct client_request, call);
    buf_clear(&r->reply);
    buf_append(&r->reply, message);
    r->client->response_bytes += message.size;
}

static void call_ended(struct grpc_client_call *call,
                       const struct grpc_outcome *how)
{
    struct client_request *r = container_of(call, struct client_request, call);
    client_mark(r->client); /* the connection may have drained */
    if (how->code == GRPC_OK) {
        request_replied(r);
    } else {
        request_failed(r, how);
    }
}

static void send_now(struct client_request *r)
{
    struct client *c = r->client;
    const int64_t left_ms = (r->expires.at - loop_now_ns()) / NS_PER_MS;
    r->conn = c->channel.conn;
    if (!request_has_id(r) || !r->tried) {
        r->seen = c->seen;
    }
    r->call.on_message = reply_came;
    r->call.on_end = call_ended;
    buf_clear(&r->reply);
    list_remove(&r->link);
    list_push(&c->sent, &r->link);
    if (r->is_write) {
        list_remove(&r->write_link);
        list_push(&c->writes, &r->write_link);
    }
    channel_start_as(&c->channel, &r->call, r->step->path,
                     left_ms > 0 ? left_ms : 1,
                     c->facts.plain ? BYTES_NONE : r->kv->author);
    struct buf *message = grpc_client_begin_message(&r->call);
    r->step->write(r, message);
    r->sent_size = message->size;
    grpc_client_end_message(&r->call);
    grpc_client_half_close(&r->call);
}

static void repeat(struct client_request *r);

void request_go(struct client_request *r)
{
    struct client *c = r->client;
    if (r->is_withdrawn) {
        request_end(r, ST_NO_LEADER);
    } else if (!channel_is_ready(&c->channel)) {
        list_remove(&r->link);
        list_push(&c->waiting, &r->link);
    } else if (r->is_keepalive) {
        stall_watch(r);
        keepalive_send(r);
    } else if (!r->is_write || !r->is_once || write_id_prepare(r)) {
        stall_watch(r);
        send_now(r);
    } else if (r->tried) {
        repeat(r); /* on a member that takes its ID */
        member_suspect(c);
    } else {
        request_end(r, ST_OLD_MEMBER);
    }
}

void requests_resume(struct client *c)
{
    struct list now, *link;
    list_init(&now);
    list_splice(&now, &c->waiting);
    while ((link = list_pop(&now)) != NULL) {
        request_go(container_of(link, struct client_request, link));
    }
}

/* --- answers --- */

void request_replied(struct client_request *r)
{
    const struct bytes reply = buf_bytes(&r->reply);
    struct kv_header header;
    enum status st = message_read_header(reply, &header);
    if (st == ST_OK) {
        if (r->is_newest && header.revision < r->seen) {
            client_forget(r->client);
        }
        client_saw(r->client, &header);
        if (r->conn == r->client->channel.conn) {
            reach_accepted(r->client);
            r->client->has_shown_quorum |=
                r->needs_quorum && r->scan_revision == 0;
        }
        if (r->scan_revision == 0) {
            r->kv->header = header; /* a scan sees what its first step saw */
        }
        r->goes_on = false;
        st = r->step->read(r);
    }
    if (st == ST_OK && r->goes_on) {
        request_go(r);
    } else {
        request_end(r, st);
    }
}

static void repeat(struct client_request *r)
{
    struct client *c = r->client;
    r->attempts++;
    if (request_has_id(r) && r->tried) {
        r->is_withdrawn = false; /* and events keep waiting for its response */
    } else {
        list_remove(&r->write_link);
    }
    list_remove(&r->link);
    list_push(&c->waiting, &r->link);
    if (channel_is_ready(&c->channel)) {
        int64_t ms = AGAIN_MS * (int64_t)r->attempts;
        ms = ms < AGAIN_MS_MAX ? ms : AGAIN_MS_MAX;
        ms += (int64_t)prng_below(&c->chance, AGAIN_MS);
        client_again(c, ms);
    }
}

void request_failed(struct client_request *r, const struct grpc_outcome *how)
{
    const bool unavailable = how->code == GRPC_UNAVAILABLE;
    enum status st = status_of_outcome(how);
    if (st == ST_LEASE_NOT_FOUND && r->is_revoke && r->tried) {
        st = ST_OK;
    }
    /* Without a leader nothing is proposed: then nothing was done. */
    const bool old = r->client->credentials.user != NULL && how->answered &&
                     credentials_are_old(how->code, how->text);
    const bool undone =
        how->unprocessed || old ||
        (how->answered && (st == ST_NO_LEADER || write_id_was_refused(r, st)));
    const bool is_retry = request_has_id(r) && r->tried;
    r->tried |= !undone;
    if (st == ST_USER_EMPTY && !old) {
        reach_refused(r->client, CLIENT_REFUSED_LOGIN, st, how->text);
    }
    if (unavailable && how->answered) {
        member_suspect(r->client);
    }
    if (old && r->conn == r->client->channel.conn) {
        member_renew(r->client);
    }
    if (undone || (unavailable && (!r->is_once || request_has_id(r)))) {
        repeat(r);
        return;
    }
    if (st == ST_COMPACTED && scan_restart(r)) {
        request_go(r);
        return;
    }
    /* What became of a write is not known when its answer was lost, nor when a
     * server gave it up half-way. The refusal of a retry says nothing about
     * earlier attempts, unless they must fail alike. */
    if ((r->is_once && (!how->answered || unavailable)) ||
        (is_retry && st != ST_LEASE_NOT_FOUND)) {
        st = ST_TIMEOUT;
    }
    request_end(r, st);
}

/* --- the end --- */

static void take_back(struct client_request *r)
{
    grpc_client_cancel(&r->call);
    client_mark(r->client);
}

void requests_recall_writes(struct client *c)
{
    list_each_safe (link, &c->sent) {
        struct client_request *r =
            container_of(link, struct client_request, link);
        if (request_has_id(r) && r->call.client != NULL &&
            (!r->tried || r->sent_size <= QUICK_SIZE)) {
            take_back(r);
            r->tried = true;
            repeat(r);
        }
    }
}

void requests_recall(struct client *c)
{
    list_each_safe (link, &c->sent) {
        struct client_request *r =
            container_of(link, struct client_request, link);
        if (!r->is_once && r->call.client != NULL) {
            take_back(r);
            r->tried = true;
            repeat(r);
        }
    }
}

/* A write that was tried may have succeeded, and a lease outlasts a short
 * refusal: both are retried until their deadline. */
static bool is_refused(const struct client_request *r)
{
    return r->client->refusal != ST_OK && r->call.client == NULL &&
           !r->is_keepalive && !(r->is_write && r->tried);
}

void requests_refuse(struct client *c)
{
    list_each_safe (link, &c->waiting) {
        struct client_request *r =
            container_of(link, struct client_request, link);
        if (is_refused(r)) {
            request_end(r, c->refusal);
        }
    }
}

void requests_expire(void *client)
{
    struct client *c = client;
    const int64_t now_ns = loop_now_ns();
    struct heap_node *first;
    while ((first = heap_first(&c->deadlines)) != NULL && first->at <= now_ns) {
        struct client_request *r =
            container_of(first, struct client_request, expires);
        if (is_refused(r)) {
            request_end(r, c->refusal);
            continue;
        }
        const bool under_way = r->call.client != NULL; /* may be done */
        const bool suspect =
            (under_way || r->is_keepalive) && r->conn == c->channel.conn;
        /* TCP retransmits at growing intervals, so after a disconnection a new
         * connection works seconds before the old one, in time for a lease. */
        const bool is_dead = suspect && r->is_keepalive &&
                             channel_is_silent(&c->channel, r->sent_ns);
        take_back(r);
        request_end(r, under_way || r->tried || r->is_keepalive ? ST_TIMEOUT
                                                                : ST_NO_LEADER);
        if (is_dead) {
            member_renew(c);
            requests_recall(c);
        } else if (suspect) {
            member_suspect(c); /* alive, but no answer */
        }
    }
    set_deadline_timer(c);
}

void request_limit(struct client_request *r, int64_t ms)
{
    struct client *c = r->client;
    const int64_t at_ns = loop_now_ns() + ms * NS_PER_MS;
    if (heap_has(&r->expires) && at_ns < r->expires.at) {
        heap_remove(&c->deadlines, &r->expires);
        heap_push(&c->deadlines, &r->expires, at_ns);
        set_deadline_timer(c);
    }
}

void requests_cancel(struct client *c, struct kv_call *kv)
{
    struct client_request *r = kv->state;
    if (r != NULL && heap_has(&r->expires)) {
        take_back(r);
        request_end(r, ST_CANCELED);
    }
    (void)c;
}

void client_withdraw(struct kv_call *call)
{
    struct client_request *r = call->state;
    r->is_withdrawn = r->is_once && !r->tried;
}

bool requests_deliver(struct client *c)
{
    struct list *link;
    bool any = false;
    while ((link = list_pop(&c->ended)) != NULL) {
        struct client_request *r =
            container_of(link, struct client_request, link);
        list_remove(&r->write_link);
        r->kv->state = NULL;
        r->kv->done(r->kv); /* may free it */
        request_free(r);
        any = true;
    }
    return any;
}

void requests_stop(struct client *c)
{
    struct heap_node *first;
    while ((first = heap_first(&c->deadlines)) != NULL) {
        struct client_request *r =
            container_of(first, struct client_request, expires);
        take_back(r);
        request_end(r, ST_STOPPED);
    }
    (void)requests_deliver(c);
}
