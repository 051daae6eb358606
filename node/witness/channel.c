#include "node/witness/channel.h"

#include <stdlib.h>

#include "lib/base/log.h"
#include "lib/base/time_units.h"
#include "node/replica/replica.h"
#include "node/witness/protocol.h"

/* A witness that starts waits RAFT_WITNESS_START_MS for the members' probes, so
 * attempts to connect must follow each other much faster than that. */
constexpr int64_t REDIAL_NS = SECOND_NS;
constexpr int64_t CONNECT_MS = 2000;
constexpr int64_t LOOKUP_MS = 2000;
/* The pause if there is only a list to deliver, or if the address has another
 * service. Each attempt may cost a handshake. */
constexpr int64_t SLOW_REDIAL_NS = 10 * SECOND_NS;
/* For the handshake, and for each response. The witness may delay a response
 * for two seconds while it checks for a copy of this member. */
constexpr int64_t RESPONSE_NS = 5 * SECOND_NS;

enum channel_state {
    CHANNEL_IDLE,
    CHANNEL_DIALING,
    CHANNEL_HANDSHAKE,
    CHANNEL_OPEN
};

struct witness_channel {
    struct loop *loop;
    struct replica *replica;
    struct tls *tls;

    struct membership_witness witness;
    bool is_active; /* Raft uses the witness */
    struct witness_members members;
    bool must_send_members; /* the witness has not confirmed them */

    enum channel_state state;
    /* Begins an attempt in CHANNEL_IDLE, and otherwise ends a silent
     * connection.
     */
    struct loop_timer *timer;
    struct dial dial;
    struct connection *connection;
    struct buf received;
    size_t unanswered;
    int64_t dialed_ns;
    bool is_failure_logged;
};

/* --- connecting --- */

/* Ends the connection, and plans the next attempt if there is a use for one. */
static void hang_up(struct witness_channel *ch, int64_t pause_ns)
{
    connection_close(ch->connection);
    ch->connection = NULL;
    buf_clear(&ch->received);
    ch->unanswered = 0;
    ch->state = CHANNEL_IDLE;
    if (ch->is_active || (ch->witness.id != 0 && ch->must_send_members)) {
        loop_timer_at(ch->timer, ch->dialed_ns + pause_ns);
    } else {
        loop_timer_clear(ch->timer);
    }
}

static void fail(struct witness_channel *ch, int64_t pause_ns, const char *why)
{
    if (!ch->is_failure_logged) {
        log_warn("no connection to the witness at %s: %s", ch->witness.address,
                 why);
        ch->is_failure_logged = true;
    }
    hang_up(ch, ch->is_active ? pause_ns : SLOW_REDIAL_NS);
    if (ch->is_active) {
        replica_witness_lost(ch->replica, ch->witness.id);
    }
}

static void send_request(struct witness_channel *ch,
                         const struct witness_message *m)
{
    if (ch->unanswered++ == 0) {
        loop_timer_at(ch->timer, loop_now_ns() + RESPONSE_NS);
    }
    witness_message_send(ch->connection, m);
}

static void send_members(struct witness_channel *ch)
{
    if (ch->must_send_members) {
        send_request(ch, &(struct witness_message){.type = WITNESS_MEMBERS,
                                                   .members = ch->members});
    }
}

static void on_open(void *arg)
{
    struct witness_channel *ch = arg;
    struct fault why;
    if (witness_check_key(ch->connection, ch->witness.key, &why) != ST_OK) {
        fail(ch, SLOW_REDIAL_NS, why.text);
        return;
    }
    ch->state = CHANNEL_OPEN;
    loop_timer_clear(ch->timer);
    /* The witness may have been restored with an earlier list. */
    ch->must_send_members = ch->members.count > 0;
    send_members(ch);
    if (ch->is_active) {
        replica_witness_connected(ch->replica, ch->witness.id);
    }
}

/* Returns false if the witness should not have sent this message. */
static bool receive(struct witness_channel *ch, const struct witness_message *m)
{
    if (m->type == WITNESS_PING) {
        witness_message_send(ch->connection,
                             &(struct witness_message){.type = WITNESS_PONG});
        return true;
    }
    const bool is_response = m->type == WITNESS_RESPONSE ||
                             m->type == WITNESS_DONE ||
                             m->type == WITNESS_REFUSAL;
    if (!is_response || ch->unanswered == 0) {
        return false;
    }
    if (--ch->unanswered > 0) {
        loop_timer_at(ch->timer, loop_now_ns() + RESPONSE_NS);
    } else {
        loop_timer_clear(ch->timer);
    }
    if (m->type == WITNESS_DONE && m->members.version >= ch->members.version) {
        ch->must_send_members = false;
    }
    if (m->type == WITNESS_RESPONSE) {
        if (ch->is_failure_logged) {
            log_info("connected to the witness at %s", ch->witness.address);
            ch->is_failure_logged = false;
        }
        replica_hear_witness(ch->replica, ch->witness.id, &m->response);
    }
    return true;
}

static void on_data(void *arg, struct bytes data)
{
    /* A witness that only sends, and does not read, must not use up memory. */
    constexpr size_t UNSENT_MAX = 64 << 10;
    struct witness_channel *ch = arg;
    struct witness_message m;
    enum status st;
    buf_append(&ch->received, data);
    while ((st = witness_message_take(&ch->received, &m)) == ST_OK &&
           ch->connection->unsent.size <= UNSENT_MAX && receive(ch, &m)) {
    }
    if (st != ST_NOT_FOUND) {
        fail(ch, SLOW_REDIAL_NS, "it sent a malformed or unexpected message");
    } else if (!ch->is_active && ch->unanswered == 0) {
        hang_up(ch, SLOW_REDIAL_NS);
    }
}

static void on_end(void *arg, const char *why)
{
    fail(arg, REDIAL_NS, why != NULL ? why : "it closed the connection");
}

static void dialed(struct dial *d, int fd)
{
    struct witness_channel *ch = container_of(d, struct witness_channel, dial);
    if (fd < 0) {
        fail(ch, REDIAL_NS, dial_why(d));
        return;
    }
    ch->state = CHANNEL_HANDSHAKE;
    loop_timer_at(ch->timer, loop_now_ns() + RESPONSE_NS);
    ch->connection =
        connection_adopt(ch->loop, fd,
                         &(struct connection_options){.tls = ch->tls,
                                                      .on_open = on_open,
                                                      .on_data = on_data,
                                                      .on_end = on_end,
                                                      .arg = ch});
}

static void on_timer(void *arg)
{
    struct witness_channel *ch = arg;
    struct peer_address address;
    struct fault why;
    if (ch->state != CHANNEL_IDLE) {
        fail(ch, REDIAL_NS, "it does not respond");
        return;
    }
    ch->dialed_ns = loop_now_ns();
    if (peer_address_parse(ch->witness.address, &address, &why) != ST_OK) {
        fail(ch, SLOW_REDIAL_NS, why.text);
        return;
    }
    ch->state = CHANNEL_DIALING;
    dial_start(&ch->dial, &address);
}

/* The channel has its own dial, which keeps a slow lookup and the last
 * addresses from one attempt to the next. */
static void begin_dial(struct witness_channel *ch)
{
    ch->dial = (struct dial){.done = dialed,
                             .lookup_ms = LOOKUP_MS,
                             .connect_ms = CONNECT_MS,
                             .is_direct = true};
    dial_init(&ch->dial, ch->loop);
}

/* --- the owner's functions --- */

void witness_channel_update(struct witness_channel *ch)
{
    if (ch == NULL) {
        return;
    }
    const struct membership_witness *now =
        &replica_membership(ch->replica)->witness;
    const bool is_active = replica_active_witness(ch->replica) != NULL;
    if (is_active == ch->is_active && now->id == ch->witness.id &&
        strcmp(now->address, ch->witness.address) == 0 &&
        strcmp(now->key, ch->witness.key) == 0) {
        return;
    }
    ch->witness = *now;
    ch->is_active = is_active;
    ch->must_send_members = ch->members.count > 0;
    ch->is_failure_logged = false;
    dial_fini(&ch->dial);
    begin_dial(ch);
    hang_up(ch, 0);
}

void witness_channel_ask(struct witness_channel *ch, uint64_t witness,
                         const struct raft_witness_request *request)
{
    if (ch == NULL || ch->state != CHANNEL_OPEN || witness != ch->witness.id) {
        return;
    }
    /* It refuses the list while it does not know this member yet. */
    if (ch->unanswered == 0) {
        send_members(ch);
    }
    send_request(ch, &(struct witness_message){.type = WITNESS_REQUEST,
                                               .request = *request});
}

void witness_channel_set_members(struct witness_channel *ch,
                                 const struct witness_members *members)
{
    if (ch == NULL || witness_members_equal(members, &ch->members)) {
        return;
    }
    ch->members = *members;
    ch->must_send_members = members->count > 0;
    if (ch->state == CHANNEL_OPEN) {
        send_members(ch);
    } else if (ch->state == CHANNEL_IDLE) {
        hang_up(ch, 0);
    }
}

enum status witness_channel_new(struct loop *loop, struct replica *replica,
                                const char *key_file,
                                struct witness_channel **ret,
                                struct fault *reterr)
{
    struct tls *tls;
    const enum status st = witness_tls_new(key_file, false, &tls, reterr);
    if (st != ST_OK) {
        return st;
    }
    tls_anchor_paths(tls);
    struct witness_channel *ch = *ret = xcalloc(1, sizeof *ch);
    *ch =
        (struct witness_channel){.loop = loop, .replica = replica, .tls = tls};
    ch->timer = loop_timer_new(loop, on_timer, ch);
    begin_dial(ch);
    witness_channel_update(ch);
    return ST_OK;
}

void witness_channel_free(struct witness_channel *ch)
{
    if (ch == NULL) {
        return;
    }
    connection_close(ch->connection);
    dial_fini(&ch->dial);
    loop_timer_free(ch->timer);
    tls_free(ch->tls);
    buf_fini(&ch->received);
    free(ch);
}
