/* The check hashes the local store, lists the members, and then requests each
 * other member's hash with etcd's HashKV. */

#include "cmd/server/initial_corrupt_check.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/log.h"
#include "lib/base/must.h"
#include "lib/net/grpc/grpc_dial.h"
#include "lib/proto/wire.h"
#include "node/replica/members/member_label.h"

#define OTHERS_MAX  64
#define ADDRESS_MAX 300
#define RESPONSE_MS 10000 /* long, because HashKV reads the whole store */

struct other {
    struct initial_check *check;
    struct member_label label;
    char address[ADDRESS_MAX];
    struct grpc_conn *conn;
    struct grpc_client_call call;
    bool over;
};

struct initial_check {
    struct loop *loop;
    struct admin *admin;
    struct tls *tls; /* NULL without TLS */
    struct admin_hash own;
    struct admin_members members;
    struct kv_call *waiting; /* the local call in flight, or NULL */
    /* initial_check_free() was called; the callback of `waiting` frees this
     * struct. */
    bool is_freed;
    struct grpc_dialer *dialer;
    struct loop_timer *timer;
    struct other others[OTHERS_MAX];
    size_t others_count, open_count;
    struct fault fault;
    enum status status;
    void (*done)(void *arg, enum status st, const struct fault *fault);
    void *arg;
};

static void finish(void *arg)
{
    struct initial_check *c = arg;
    c->done(c->arg, c->status, &c->fault);
}

/* Calls done() from a timer. done() may free the check, which closes its
 * connections, and a connection must not be closed inside its own callback. */
static void end(struct initial_check *c)
{
    loop_timer_free(c->timer);
    c->timer = loop_timer_new(c->loop, finish, c);
    loop_timer_at(c->timer, 0);
}

/* --- requesting and comparing the other members' hashes --- */

static void finish_member(struct other *o, const char *why)
{
    if (!o->over) {
        o->over = true;
        if (why != NULL) {
            log_info(
                "the initial corruption check, which compares this member's "
                "data with the other members' data, skips member %s: %s",
                o->label.text, why);
        }
        if (--o->check->open_count == 0) {
            end(o->check);
        }
    }
}

static void on_response(struct grpc_client_call *call, struct bytes message)
{
    struct other *o = container_of(call, struct other, call);
    struct initial_check *c = o->check;
    uint64_t hash = 0, compacted = 0;
    if (!WIRE_READ(message, SLOT(2, hash), SLOT(3, compacted)) ||
        compacted != (uint64_t)c->own.compact_revision) {
        finish_member(o,
                      "this member and the other member have compacted their "
                      "history at different revisions, so the hashes of their "
                      "data cannot be compared");
    } else if (hash != c->own.hash) {
        c->status = fault_set(&c->fault, ST_CORRUPT,
                              "the data of member %s differs from this "
                              "member's data: the hashes of their "
                              "keys and values at revision %lld do not match",
                              o->label.text, (long long)c->own.hash_revision);
        finish_member(o, NULL);
    } else {
        finish_member(o, NULL);
    }
}

static void ended(struct grpc_client_call *call, const struct grpc_outcome *how)
{
    char why[200];
    (void)snprintf(why, sizeof why, "%.*s", (int)how->text.size,
                   (const char *)how->text.data);
    finish_member(container_of(call, struct other, call), why);
}

static void on_up(void *arg)
{
    struct other *o = arg;
    o->call =
        (struct grpc_client_call){.on_message = on_response, .on_end = ended};
    grpc_client_start(grpc_conn_client(o->conn), &o->call,
                      "/etcdserverpb.Maintenance/HashKV", RESPONSE_MS, NULL, 0);
    wire_add_number(grpc_client_begin_message(&o->call), 1,
                    (uint64_t)o->check->own.hash_revision);
    grpc_client_end_message(&o->call);
    grpc_client_half_close(&o->call);
}

static void on_down(void *arg, const char *why)
{
    finish_member(arg, why);
}

static void on_timeout(void *arg)
{
    struct initial_check *c = arg;
    for (size_t i = 0; i < c->others_count; i++) {
        finish_member(
            &c->others[i],
            "the other member did not send the hash of its data in time");
    }
}

static void request_hash(struct initial_check *c, const struct admin_member *m)
{
    static const char http[] = "http://", https[] = "https://";
    struct fault fault;
    struct other *o = &c->others[c->others_count];
    *o = (struct other){.check = c, .label = member_label(m->id, m->name)};
    for (size_t i = 0; i < m->client_urls_count && o->address[0] == '\0'; i++) {
        const struct bytes url = m->client_urls[i];
        if (bytes_starts_with(url, bytes_of(http))) {
            (void)snprintf(o->address, sizeof o->address, "%.*s",
                           (int)(url.size - sizeof http + 1),
                           (const char *)url.data + sizeof http - 1);
        } else if (c->tls != NULL && bytes_starts_with(url, bytes_of(https))) {
            (void)snprintf(o->address, sizeof o->address, "%.*s", (int)url.size,
                           (const char *)url.data);
        }
    }
    const struct grpc_conn_options options = {.address = o->address,
                                              .tls = c->tls,
                                              .on_up = on_up,
                                              .on_down = on_down,
                                              .arg = o};
    c->others_count++;
    c->open_count++;
    if (grpc_conn_open(c->dialer, &options, &o->conn, &fault) != ST_OK) {
        o->conn = NULL;
        finish_member(o, "the other member advertises no client URL that this "
                         "member can use");
    }
}

/* --- hashing the local store and listing the members --- */

/* Handles the completion of a local call. Returns false if the check has failed
 * or was freed. */
static bool local_call_done(struct initial_check *c, const struct kv_call *call,
                            const char *what)
{
    c->waiting = NULL;
    if (c->is_freed) {
        free(c);
        return false;
    }
    if (call->status != ST_OK) {
        c->status = fault_set(&c->fault, call->status, "%s: %s", what,
                              status_text(call->status));
        end(c);
        return false;
    }
    return true;
}

static void listed(struct kv_call *call)
{
    struct admin_members *m = container_of(call, struct admin_members, call);
    struct initial_check *c = container_of(m, struct initial_check, members);
    if (!local_call_done(c, call, "cannot list the members")) {
        return;
    }
    c->open_count = 1; /* prevents completion until all requests are sent */
    loop_timer_at(c->timer, loop_now_ns() + 2 * RESPONSE_MS * INT64_C(1000000));
    for (size_t i = 0; i < m->members_count && c->others_count < OTHERS_MAX;
         i++) {
        if (m->members[i].id != call->header.member_id &&
            m->members[i].name.size > 0) {
            request_hash(c, &m->members[i]);
        }
    }
    if (--c->open_count == 0) {
        end(c);
    }
}

static void hashed(struct kv_call *call)
{
    struct admin_hash *hash = container_of(call, struct admin_hash, call);
    struct initial_check *c = container_of(hash, struct initial_check, own);
    if (local_call_done(c, call, "cannot read the local store")) {
        c->members = (struct admin_members){.call.done = listed,
                                            .op = ADMIN_MEMBER_LIST};
        c->waiting = &c->members.call;
        admin_members(c->admin, &c->members);
    }
}

struct initial_check *initial_check_start(
    struct loop *l, struct admin *admin, struct tls *tls,
    void (*done)(void *arg, enum status st, const struct fault *fault),
    void *arg)
{
    struct initial_check *c = xcalloc(1, sizeof *c);
    c->loop = l;
    c->admin = admin;
    c->tls = tls;
    c->done = done;
    c->arg = arg;
    c->dialer = grpc_dialer_new(l);
    c->timer = loop_timer_new(l, on_timeout, c);
    c->own = (struct admin_hash){.call.done = hashed};
    c->waiting = &c->own.call;
    admin_hash(admin, &c->own);
    return c;
}

void initial_check_free(struct initial_check *c)
{
    if (c == NULL) {
        return;
    }
    for (size_t i = 0; i < c->others_count; i++) {
        grpc_conn_close(c->others[i].conn);
    }
    grpc_dialer_free(c->dialer);
    loop_timer_free(c->timer);
    if (c->waiting != NULL) {
        /* The call's callback frees `c`; it runs before the member stops. */
        c->is_freed = true;
        admin_cancel(c->admin, c->waiting);
    } else {
        free(c);
    }
}
