/* `keelfs witness run`: the witness's port. raft/witness.h decides what to
 * grant; this file decides who is asking, and saves the decisions.
 *
 * A save blocks the event loop, which is wanted here: no response may leave
 * before it has ended. */

#include <inttypes.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <unistd.h>

#include "cmd/common/systemd.h"
#include "cmd/ctl/message.h"
#include "cmd/witness/commands.h"
#include "cmd/witness/state.h"
#include "lib/base/log.h"
#include "lib/base/log_limit.h"
#include "lib/base/path.h"
#include "lib/base/time_units.h"
#include "lib/net/listener.h"

constexpr int64_t HANDSHAKE_NS = 5 * SECOND_NS;
constexpr int64_t PONG_NS = 2 * SECOND_NS;
/* A stranger is a client that has not shown the key of a member. */
constexpr size_t STRANGERS_MAX = 32;
constexpr size_t STRANGER_BURST = 8; /* messages in one read */
constexpr size_t CONNECTIONS_PER_MEMBER = 8;
constexpr size_t WAITING_MAX = 32;
constexpr size_t UNSENT_MAX = 16 << 10;

const struct ctl_flag ctl_witness_run_flags[] = {
    {"listen", 0, CTL_TEXT, WITNESS_LISTEN,
     "<HOST:PORT> Accept the members' connections at this address"},
    {"state-dir", 0, CTL_TEXT, "",
     "<DIR> Use the witness that 'keelfs witness init' has created in this "
     "directory; default: " WITNESS_STATE_DIR},
    {0}};

struct client {
    struct list link; /* in service.clients, the oldest first */
    struct service *service;
    struct connection *connection;
    struct loop_timer *timer; /* drops it */
    struct buf received;
    uint64_t origin; /* peer_address_key() */
    char address[PEER_ADDRESS_TEXT_SIZE];
    char pin[PKI_HASH_SIZE]; /* "" during the handshake */

    /* It has sent a request as a running member, which a command does not. */
    bool is_running_member;
    bool owes_pong;
    /* Requests that wait until no other client with this key owes a pong. */
    struct raft_witness_request waiting[WAITING_MAX];
    size_t waiting_count;
};

struct service {
    const char *dir;
    struct loop *loop;
    struct witness_state state; /* its record is as of the last save */
    struct raft_witness witness;
    struct loop_timer *save_timer;
    bool is_save_due;
    struct list clients;
    /* From where each entry of state.members has last connected. */
    uint64_t member_origins[RAFT_MEMBERS_MAX];
    struct log_limit log_limit;
};

#define each_client(name, service)                                             \
    for (struct client * (name) = client_after(service, &(service)->clients);  \
         (name) != NULL; (name) = client_after(service, &(name)->link))

static struct client *client_after(struct service *s, struct list *link)
{
    return link->next != &s->clients
               ? container_of(link->next, struct client, link)
               : NULL;
}

/* Returns 0 for a stranger. */
static uint64_t member_of(const struct client *c)
{
    return witness_members_find(&c->service->state.members, c->pin);
}

static void free_client(struct client *c)
{
    list_remove(&c->link);
    connection_close(c->connection);
    loop_timer_free(c->timer);
    buf_fini(&c->received);
    free(c);
}

/* --- saving --- */

/* After a failure, nobody knows which record the disk has. The process ends, so
 * that it sends nothing more, and the next one starts from the disk. */
static void save(void *arg)
{
    struct service *s = arg;
    struct fault why;
    s->state.record = s->witness.record;
    s->is_save_due = false;
    loop_timer_clear(s->save_timer);
    if (witness_state_save(s->dir, &s->state, &why) != ST_OK) {
        ctl_fail(CTL_IO, "%s; the witness cannot run until it can save",
                 why.text);
    }
}

static void save_soon(struct service *s)
{
    if (!s->is_save_due) {
        s->is_save_due = true;
        loop_timer_at(s->save_timer,
                      loop_now_ns() + RAFT_WITNESS_SAVE_MS * MS_NS);
    }
}

/* --- requests --- */

static void refuse(struct client *c, const char *why)
{
    struct witness_message m = {.type = WITNESS_REFUSAL};
    must(strlen(why) < sizeof m.text);
    memcpy(m.text, why, strlen(why));
    witness_message_send(c->connection, &m);
    /* One limit for all strangers, who can have many addresses. */
    if (log_limit_allows(&c->service->log_limit, member_of(c), 3,
                         loop_now_ns())) {
        log_warn("refused %s: %s", c->address, why);
    }
}

/* Only a request to the service's own `witness` has any effect. */
static void respond(struct client *c, struct raft_witness *witness,
                    struct raft_witness_request request, bool is_copied)
{
    struct service *s = c->service;
    struct witness_message m = {
        .type = WITNESS_RESPONSE,
        .response = {.question = request.question,
                     .term = request.term,
                     .verdict = RAFT_WITNESS_UNKNOWN_MEMBER}};
    const int64_t now_ms = loop_now_ns() / MS_NS;
    enum raft_witness_save due = RAFT_WITNESS_SAVE_NOTHING;
    request.member = member_of(c);
    if (request.member != 0) {
        due = raft_witness_respond(witness, &request, is_copied, now_ms,
                                   &m.response);
    }
    /* A command that inspects does not lead, but its member's server may. */
    const bool is_inspection = witness != &s->witness && request.member != 0;
    if (is_inspection &&
        now_ms - s->witness.leader_heard_ms <= RAFT_WITNESS_SILENCE_MS) {
        m.response.leader = s->witness.leader;
    }
    if (witness == &s->witness && due == RAFT_WITNESS_SAVE_NOW) {
        save(s);
        log_info("member %" PRIx64 " may lead term %" PRIu64 " alone",
                 witness->record.holder, witness->record.term);
    } else if (witness == &s->witness && due == RAFT_WITNESS_SAVE_SOON) {
        save_soon(s);
    }
    witness_message_send(c->connection, &m);
}

/* Whether both claim to be the same running member. Then one is a copy, or is
 * left over from before that member's restart. */
static bool are_rivals(const struct client *a, const struct client *b)
{
    return a != b && a->is_running_member && b->is_running_member &&
           strcmp(a->pin, b->pin) == 0;
}

static void serve_waiting(struct service *s)
{
    each_client (c, s) {
        const struct client *copy = NULL;
        bool is_undecided = false;
        each_client (other, s) {
            copy = are_rivals(c, other) ? other : copy;
            is_undecided |= are_rivals(c, other) && other->owes_pong;
        }
        if (is_undecided || c->waiting_count == 0) {
            continue;
        }
        if (copy != NULL &&
            log_limit_allows(&s->log_limit, ~member_of(c), 1, loop_now_ns())) {
            log_warn("member %" PRIx64 " runs both at %s and at %s, and is "
                     "refused until one of them stops",
                     member_of(c), c->address, copy->address);
        }
        for (size_t i = 0; i < c->waiting_count; i++) {
            respond(c, &s->witness, c->waiting[i], copy != NULL);
        }
        c->waiting_count = 0;
    }
}

static void take_request(struct client *c, struct raft_witness_request request)
{
    c->is_running_member = member_of(c) != 0;
    c->waiting[c->waiting_count++] = request;
    each_client (other, c->service) {
        if (are_rivals(c, other) && !other->owes_pong) {
            other->owes_pong = true;
            loop_timer_at(other->timer, loop_now_ns() + PONG_NS);
            witness_message_send(other->connection, &(struct witness_message){
                                                        .type = WITNESS_PING});
        }
    }
    serve_waiting(c->service);
}

/* --- enrollment and retirement: each returns the reason to refuse, or NULL ---
 */

#define NOT_A_MEMBER "it does not know this machine's key"
#define MAKE_ANOTHER "; to make a new witness, run 'keelfs witness init"
#define IS_RETIRED   "it is retired" MAKE_ANOTHER "' on its machine"

static void set_members(struct service *s, const struct witness_members *list)
{
    const bool is_same = witness_members_equal(&s->state.members, list);
    s->state.members = *list;
    save(s);
    if (!is_same) {
        log_info("the cluster has %zu members", list->count);
    }
}

static const char *enroll(struct client *c, const struct witness_message *m)
{
    struct service *s = c->service;
    const struct raft_witness_record *record = &s->witness.record;
    char hash[PKI_HASH_SIZE];
    pki_hash(bytes_of(s->state.token.secret), hash);
    if (!pki_secret_matches(m->text, hash)) {
        return "the token is wrong";
    }
    if (record->is_retired) {
        return IS_RETIRED;
    }
    /* An interrupted enrollment may be repeated. But once a member has
     * reported, the record is tied to one history of one cluster. */
    const bool is_taken = s->state.members.count > 0 && member_of(c) == 0;
    if (is_taken || record->term != 0 || record->committed.index != 0) {
        return "its token has been used" MAKE_ANOTHER
               " --replace' on its machine";
    }
    if (witness_members_find(&m->members, c->pin) == 0) {
        return "the list of members lacks the sender";
    }
    set_members(s, &m->members);
    return NULL;
}

static const char *update(struct client *c, const struct witness_members *list)
{
    struct service *s = c->service;
    if (member_of(c) == 0) {
        return NOT_A_MEMBER;
    }
    if (s->witness.record.is_retired) {
        return IS_RETIRED;
    }
    if (list->count == 0) {
        return "the list of members is empty";
    }
    if (list->version > s->state.members.version) {
        set_members(s, list);
    }
    return NULL;
}

static const char *retire(struct client *c)
{
    struct service *s = c->service;
    if (member_of(c) == 0) {
        return NOT_A_MEMBER;
    }
    s->witness.record.is_retired = true;
    save(s);
    log_info("member %" PRIx64 " has retired this witness", member_of(c));
    /* A lone leader must stop now. It probes as soon as it has reconnected. */
    list_each_safe (link, &s->clients) {
        struct client *other = container_of(link, struct client, link);
        if (other != c && other->is_running_member) {
            free_client(other);
        }
    }
    serve_waiting(s);
    return NULL;
}

static void conclude(struct client *c, const char *refusal)
{
    if (refusal != NULL) {
        refuse(c, refusal);
        return;
    }
    witness_message_send(
        c->connection,
        &(struct witness_message){.type = WITNESS_DONE,
                                  .members.version =
                                      c->service->state.members.version});
}

/* Returns false if the client should not have sent this message. */
static bool receive(struct client *c, const struct witness_message *m)
{
    struct raft_witness scratch = c->service->witness;
    switch (m->type) {
    case WITNESS_REQUEST:
        if (c->waiting_count == WAITING_MAX) {
            return false;
        }
        take_request(c, m->request);
        return true;
    case WITNESS_INSPECT:
        if (m->request.question != RAFT_WITNESS_PROBE) {
            return false;
        }
        respond(c, &scratch, m->request, false);
        return true;
    case WITNESS_ENROLL:
        conclude(c, enroll(c, m));
        return true;
    case WITNESS_MEMBERS:
        conclude(c, update(c, &m->members));
        return true;
    case WITNESS_RETIRE:
        conclude(c, retire(c));
        return true;
    case WITNESS_PONG:
        if (!c->owes_pong) {
            return false;
        }
        c->owes_pong = false;
        serve_waiting(c->service);
        return true;
    case WITNESS_RESPONSE:
    case WITNESS_DONE:
    case WITNESS_REFUSAL:
    case WITNESS_PING:
        break;
    }
    return false;
}

/* --- connections --- */

static void drop(void *arg)
{
    struct client *c = arg;
    struct service *s = c->service;
    free_client(c);
    serve_waiting(s);
}

static void on_end(void *arg, const char *why)
{
    (void)why;
    drop(arg);
}

/* Serves the complete messages. Returns the reason to drop the client, or NULL.
 */
static const char *serve_received(struct client *c)
{
    struct witness_message m;
    enum status st;
    size_t count = 0;
    while ((st = witness_message_take(&c->received, &m)) != ST_NOT_FOUND) {
        const bool is_flood = ++count > STRANGER_BURST && member_of(c) == 0;
        if (is_flood || c->connection->unsent.size > UNSENT_MAX) {
            return "too many messages have arrived at once";
        }
        if (st != ST_OK || !receive(c, &m)) {
            return "a message is malformed or unexpected";
        }
        if (!c->owes_pong) {
            loop_timer_at(c->timer,
                          loop_now_ns() + RAFT_WITNESS_SILENCE_MS * MS_NS);
        }
    }
    return NULL;
}

static void on_data(void *arg, struct bytes data)
{
    struct client *c = arg;
    buf_append(&c->received, data);
    const char *refusal = serve_received(c);
    if (refusal != NULL) {
        refuse(c, refusal);
        drop(c);
    }
}

static void on_open(void *arg)
{
    struct client *c = arg;
    struct service *s = c->service;
    size_t same = 0;
    witness_pin(connection_peer_name(c->connection), c->pin);
    for (size_t i = 0; i < s->state.members.count; i++) {
        if (strcmp(s->state.members.all[i].pin, c->pin) == 0) {
            s->member_origins[i] = c->origin;
        }
    }
    each_client (other, s) {
        same += strcmp(other->pin, c->pin) == 0;
    }
    if (same > CONNECTIONS_PER_MEMBER) {
        refuse(c, "this key has too many connections");
        drop(c);
    }
}

/* How much a stranger deserves to be dropped. During its handshake a member is
 * a stranger too, so its usual address is spared for as long as possible. */
static size_t crowding(struct client *c)
{
    struct service *s = c->service;
    size_t from_origin = 0;
    bool is_usual = false;
    each_client (other, s) {
        from_origin += other->origin == c->origin && member_of(other) == 0;
    }
    for (size_t i = 0; i < s->state.members.count; i++) {
        is_usual |= s->member_origins[i] == c->origin;
    }
    return is_usual && from_origin <= CONNECTIONS_PER_MEMBER ? 0 : from_origin;
}

/* Drops the oldest stranger of the address that has the most. */
static void limit_strangers(struct service *s)
{
    struct client *victim = NULL;
    size_t count = 0, most = 0;
    each_client (c, s) {
        if (member_of(c) != 0) {
            continue;
        }
        const size_t score = crowding(c);
        if (count++ == 0 || score > most) {
            victim = c;
            most = score;
        }
    }
    if (count >= STRANGERS_MAX) {
        drop(victim);
    }
}

static void on_accept(void *arg, int fd, struct tls *tls)
{
    struct service *s = arg;
    union peer_socket_address from = {0};
    socklen_t size = sizeof from;
    if (getpeername(fd, &from.any, &size) != 0) {
        (void)close(fd);
        return;
    }
    (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    limit_strangers(s);
    struct client *c = xcalloc(1, sizeof *c);
    c->service = s;
    c->origin = peer_address_key(&from);
    peer_address_text(&from.any, c->address);
    c->timer = loop_timer_new(s->loop, drop, c);
    loop_timer_at(c->timer, loop_now_ns() + HANDSHAKE_NS);
    list_push(&s->clients, &c->link);
    c->connection =
        connection_adopt(s->loop, fd,
                         &(struct connection_options){.tls = tls,
                                                      .on_open = on_open,
                                                      .on_data = on_data,
                                                      .on_end = on_end,
                                                      .arg = c});
}

/* --- the process --- */

static void load(struct service *s, int *ret_lock)
{
    struct fault why;
    enum status st = witness_state_lock(s->dir, ret_lock, &why);
    if (st == ST_OK) {
        st = witness_state_load(s->dir, &s->state, &why);
    }
    if (st == ST_NOT_FOUND || st == ST_CORRUPT) {
        ctl_fail(CTL_BAD_INPUT,
                 "%s. A witness that has forgotten its decisions cannot "
                 "continue, even from a backup: make a new one with 'keelfs "
                 "witness init', and add that to the cluster",
                 why.text);
    }
    ctl_check(st, &why);
    s->witness.record = s->state.record;
    /* The last process may have replaced the file without syncing it. */
    save(s);
}

static void on_signal(void *arg, int signal)
{
    (void)signal;
    loop_stop(arg);
}

int ctl_witness_run(const struct args *a)
{
    char usual_dir[PATH_MAX];
    struct machine m;
    machine_open(&m);
    struct service s = {.dir = args_given(a, "state-dir")
                                   ? args_text(a, "state-dir")
                                   : witness_directory(&m, usual_dir)};
    struct peer_address address;
    struct list listeners;
    struct tls *tls = NULL;
    struct fault why;
    char key_file[PATH_MAX];
    uint16_t port;
    int lock;
    ctl_expect_arguments(a, 0, "'keelfs witness run' takes no arguments");
    ctl_check(peer_address_parse(args_text(a, "listen"), &address, &why), &why);
    ctl_check(loop_new(&(struct loop_options){0}, &s.loop, &why), &why);
    ctl_check(loop_on_signals(s.loop, on_signal, s.loop, &why), &why);
    s.save_timer = loop_timer_new(s.loop, save, &s);
    list_init(&s.clients);
    list_init(&listeners);
    load(&s, &lock);
    ctl_check(witness_tls_new(path_join(s.dir, WITNESS_KEY_FILE, key_file),
                              true, &tls, &why),
              &why);
    const struct listener_options options = {
        .tls = tls, .on_accept = on_accept, .arg = &s};
    ctl_check(listener_open_address(s.loop, &address, &options, &listeners,
                                    &port, &why),
              &why);
    s.witness.started_ms = loop_now_ns() / MS_NS;
    log_info("the witness listens on %s%s", address.text,
             s.witness.record.is_retired ? ", but is retired" : "");
    struct notify *notify = notify_new(s.loop);
    notify_ready(notify);

    loop_run(s.loop);

    if (s.is_save_due) {
        save(&s);
    }
    list_each_safe (link, &s.clients) {
        free_client(container_of(link, struct client, link));
    }
    notify_free(notify);
    listeners_close(&listeners);
    loop_timer_free(s.save_timer);
    tls_free(tls);
    loop_free(s.loop);
    (void)close(lock);
    return 0;
}
