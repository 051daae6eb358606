/* Implements lib/kv/auth.h for a member. Passwords are hashed and checked on
 * worker threads, so that the event loop continues. The steps are:
 *
 *   change  hash the password, if there is one -> linearizable read, if a user
 *           is calling -> write through the replica
 *   passwd  linearizable read -> compare with the stored password; if it
 *           differs, continue as a change
 *   login   linearizable read -> check the password -> login through the
 *           replica; start again if the users have changed meanwhile
 *
 * A change needs the linearizable read so that a lagging member does not accept
 * a revoked token: applying the change checks the caller's role, but not the
 * token. All other calls go straight to the replica. */

#include "node/auth.h"

#include <stdlib.h>

#include "lib/base/log.h"
#include "lib/base/must.h"
#include "node/admin/upkeep.h"
#include "node/lane.h"
#include "node/password.h"
#include "store/auth.h"

/* The number of worker threads, and of calls that may be in progress. */
#define LANES_COUNT 4
#define WORKS_MAX   1024

struct node_auth {
    struct auth auth; /* must be the first field */
    struct node *node;
    int cost;
    struct lane lanes[LANES_COUNT];
    size_t lane_next;
    struct list works;
    size_t works_count;
};

/* The state of one call in progress. If the call is canceled, this struct
 * outlives it. */
struct work {
    /* While this job runs, the worker thread uses the fields password, hash,
     * is_right and status. */
    struct lane_job job;
    struct list link;
    struct node_auth *auth;
    struct auth_call *call; /* NULL once the call is canceled */
    struct auth_call inner; /* the call submitted to the replica */
    int cost;
    enum { WORK_CHANGE, WORK_COMPARE, WORK_LOGIN } step;
    bool is_right;
    enum status status;
    uint8_t password[PASSWORD_SIZE_MAX];
    size_t password_size;
    char hash[PASSWORD_HASH_SIZE];
};

static struct node_auth *auth_of(struct auth *a)
{
    return container_of(a, struct node_auth, auth);
}

/* --- completing a call --- */

static void work_free(struct work *w)
{
    list_remove(&w->link);
    w->auth->works_count--;
    explicit_bzero(w, sizeof *w);
    free(w);
}

/* Schedules the call's completion on the event loop, so that its callback never
 * runs inside submit(). */
static void complete(struct node_auth *a, struct auth_call *call,
                     enum status st)
{
    upkeep_finish(a->node->upkeep, &call->call, st);
}

static void finish(struct work *w, enum status st)
{
    if (w->call != NULL) {
        w->call->result = w->inner.result;
        complete(w->auth, w->call, st);
    }
    work_free(w);
}

/* --- processing the password, and submitting the call --- */

static void run(struct lane_job *job)
{
    struct work *w = container_of(job, struct work, job);
    const struct bytes password = {w->password, w->password_size};
    switch (w->step) {
    case WORK_LOGIN:
        /* An empty password never matches, even if the user's password was set
         * to be empty. */
        w->is_right =
            password_is(password, w->hash, w->cost) && password.size > 0;
        break;
    case WORK_COMPARE:
        w->is_right = password_is(password, w->hash, w->cost);
        break;
    case WORK_CHANGE:
        w->status = password_hash(password, w->cost, w->hash);
        break;
    }
}

static void start_password_job(struct work *w);
static void sync_state(struct work *w);

static void written(struct kv_call *call)
{
    struct work *w = container_of(call, struct work, inner.call);
    if (call->status == ST_AUTH_OLD_REVISION && w->step == WORK_LOGIN &&
        w->call != NULL) {
        sync_state(w);
        return;
    }
    finish(w, call->status);
}

/* Submits the call to the replica, with the hash in place of the password. */
static void write(struct work *w)
{
    const uint64_t checked = w->inner.result.revision;
    w->inner =
        (struct auth_call){.call = {.done = written,
                                    .caller = w->call->call.caller,
                                    .timeout_ms = w->call->call.timeout_ms},
                           .spec = w->call->spec,
                           .result = {.revision = checked}};
    if (!w->call->spec.is_hashed) {
        w->inner.spec.secret = bytes_of(w->hash);
    }
    replica_auth(w->auth->node->replica, &w->inner);
}

static bool has_user(const struct auth_call *call)
{
    return call->call.caller != NULL && call->call.caller->user.size > 0;
}

static void password_done(struct lane_job *job)
{
    struct work *w = container_of(job, struct work, job);
    if (w->call == NULL || w->auth->node->broken) {
        finish(w, ST_STOPPED);
    } else if (w->step == WORK_COMPARE && w->is_right) {
        finish(w, ST_OK);
    } else if (w->step == WORK_COMPARE) {
        w->step = WORK_CHANGE;
        start_password_job(w);
    } else if (w->step == WORK_LOGIN && !w->is_right) {
        finish(w, ST_AUTH_FAILED);
    } else if (w->status != ST_OK) {
        finish(w, w->status);
    } else if (w->step != WORK_LOGIN && has_user(w->call)) {
        sync_state(w);
    } else {
        write(w);
    }
}

static void start_password_job(struct work *w)
{
    struct node_auth *a = w->auth;
    struct fault fault;
    a->lane_next = (a->lane_next + 1) % LANES_COUNT;
    w->job = (struct lane_job){.run = run, .done = password_done};
    const enum status st = lane_run(&a->lanes[a->lane_next], &w->job, &fault);
    if (st != ST_OK) {
        log_error("cannot check a password: %s", fault.text);
        finish(w, st);
    }
}

/* Begins to compare a new password with the stored one. If it is the same, the
 * call writes nothing, so that the user's tokens and watches stay valid. The
 * call then takes effect at the linearizable read that has just finished. */
static void compare(struct work *w)
{
    const struct store *s = w->auth->node->store;
    const struct auth_spec *spec = &w->call->spec;
    struct bytes hash = BYTES_NONE;
    const enum status st = store_allows_auth(s, w->call->call.caller, spec);
    const bool has_hash = store_auth_secret(s, spec->user, &hash) == ST_OK;
    if (st != ST_OK ||
        (has_hash && spec->is_hashed && bytes_equal(hash, spec->secret))) {
        finish(w, st);
    } else if (spec->is_hashed) {
        write(w);
    } else {
        /* A hash that is weaker than this member's setting is replaced. */
        if (has_hash && password_cost(hash) >= w->cost) {
            memcpy(w->hash, hash.data, hash.size);
        } else {
            w->step = WORK_CHANGE;
        }
        start_password_job(w);
    }
}

/* Called when the linearizable read has finished. The store now has every
 * change that was committed before the call began. */
static void state_synced(struct kv_call *call)
{
    struct work *w = container_of(call, struct work, inner.call);
    struct auth_facts facts;
    struct bytes hash;
    if (call->status != ST_OK || w->call == NULL) {
        finish(w, call->status);
        return;
    }
    if (w->step == WORK_COMPARE) {
        compare(w);
        return;
    }
    if (w->step != WORK_LOGIN) {
        write(w);
        return;
    }
    const struct store *s = w->auth->node->store;
    const enum status st = store_auth_secret(s, w->call->spec.user, &hash);
    if (st == ST_AUTH_NOT_ENABLED || st == ST_NO_PASSWORD) {
        finish(w, st);
        return;
    }
    store_auth_facts(s, w->call->spec.user, &facts);
    w->inner.result.revision = facts.revision;
    /* If the user has no stored hash, the check still runs and fails, so that
     * it takes the same time. */
    const size_t size = hash.size < sizeof w->hash ? hash.size : 0;
    memset(w->hash, 0, sizeof w->hash);
    if (size > 0) {
        memcpy(w->hash, hash.data, size);
    }
    start_password_job(w);
}

static void sync_state(struct work *w)
{
    w->inner = (struct auth_call){
        .call = {.done = state_synced, .timeout_ms = w->call->call.timeout_ms},
        .spec.op = AUTH_STATUS};
    replica_auth(w->auth->node->replica, &w->inner);
}

/* --- the operations of struct auth --- */

static bool has_password(const struct auth_spec *spec)
{
    return !spec->is_hashed &&
           (spec->op == AUTH_LOGIN || spec->op == AUTH_USER_PASSWORD ||
            (spec->op == AUTH_USER_ADD && !spec->no_password));
}

static void submit(struct auth *base, struct auth_call *call)
{
    struct node_auth *a = auth_of(base);
    call->result = (struct auth_result){0};
    if (call->spec.op == AUTH_LOGIN && call->spec.no_password) {
        struct auth_facts facts;
        store_auth_facts(a->node->store, call->spec.user, &facts);
        call->result.revision = facts.revision;
        replica_auth(a->node->replica, call);
        return;
    }
    const bool hashes = has_password(&call->spec);
    if (!hashes && (call->spec.op > AUTH_LOGIN || !has_user(call))) {
        replica_auth(a->node->replica, call);
        return;
    }
    const struct bytes password = hashes ? call->spec.secret : BYTES_NONE;
    enum status st = a->node->broken               ? ST_STOPPED
                     : a->works_count >= WORKS_MAX ? ST_TOO_MANY
                                                   : ST_OK;
    const bool is_login = call->spec.op == AUTH_LOGIN;
    if (st == ST_OK && password.size > PASSWORD_SIZE_MAX) {
        st = is_login ? ST_AUTH_FAILED : ST_PASSWORD_SIZE;
    }
    if (st == ST_OK && hashes && !is_login) {
        /* Check permission first, so that an unauthorized caller cannot cause
         * hashing. */
        st = store_allows_auth(a->node->store, call->call.caller, &call->spec);
    }
    if (st != ST_OK) {
        complete(a, call, st);
        return;
    }
    struct work *w = xcalloc(1, sizeof *w);
    w->auth = a;
    w->call = call;
    w->cost = a->cost;
    w->step = is_login ? WORK_LOGIN
              : call->spec.op == AUTH_USER_PASSWORD && has_user(call)
                  ? WORK_COMPARE
                  : WORK_CHANGE;
    w->password_size = password.size;
    if (password.size > 0) {
        memcpy(w->password, password.data, password.size);
    }
    list_push(&a->works, &w->link);
    a->works_count++;
    call->call.state = w;
    if (w->step != WORK_CHANGE || !hashes) {
        sync_state(w);
    } else {
        start_password_job(w);
    }
}

static void abort_work(struct work *w, enum status st)
{
    struct auth_call *call = w->call;
    w->call = NULL;
    /* Cancel the replica's call too, because it points into `call`. */
    if (w->inner.call.state != NULL) {
        kv_cancel(node_kv(w->auth->node), &w->inner.call);
    }
    struct node_auth *a = w->auth;
    if (w->job.lane != NULL && lane_withdraw(w->job.lane, &w->job)) {
        work_free(w); /* the job had not started */
    }
    complete(a, call, st);
}

static void cancel(struct auth *base, struct auth_call *call)
{
    struct node_auth *a = auth_of(base);
    list_each (link, &a->works) {
        struct work *w = container_of(link, struct work, link);
        if (w->call == call) {
            abort_work(w, ST_CANCELED);
            return;
        }
    }
    if (call->call.state != NULL) {
        /* This call was passed straight to the replica, so cancel it there. */
        kv_cancel(node_kv(a->node), &call->call);
    }
}

static void facts(struct auth *base, struct bytes user, struct auth_facts *ret)
{
    store_auth_facts(auth_of(base)->node->store, user, ret);
}

static enum status allows(struct auth *base, const struct kv_caller *caller,
                          enum auth_access access, const struct kv_keys *keys)
{
    return store_allows(auth_of(base)->node->store, caller, access, keys);
}

static void listen(struct auth *base, struct auth_listener *l)
{
    replica_listen(auth_of(base)->node->replica, l);
}

static const struct auth_ops ops = {.submit = submit,
                                    .cancel = cancel,
                                    .facts = facts,
                                    .allows = allows,
                                    .listen = listen};

/* --- start and stop --- */

struct node_auth *node_auth_new(struct node *n, int cost)
{
    struct node_auth *a = xcalloc(1, sizeof *a);
    a->auth.ops = &ops;
    a->node = n;
    a->cost = cost;
    list_init(&a->works);
    for (size_t i = 0; i < LANES_COUNT; i++) {
        lane_init(&a->lanes[i], n->loop, "keelfs-password");
    }
    return a;
}

void node_auth_stop(struct node_auth *a)
{
    list_each_safe (link, &a->works) {
        struct work *w = container_of(link, struct work, link);
        if (w->call != NULL) {
            abort_work(w, ST_STOPPED);
        }
    }
}

void node_auth_free(struct node_auth *a)
{
    if (a == NULL) {
        return;
    }
    for (size_t i = 0; i < LANES_COUNT; i++) {
        lane_fini(&a->lanes[i]);
    }
    while (!list_is_empty(&a->works)) {
        work_free(container_of(a->works.next, struct work, link));
    }
    free(a);
}

struct auth *node_auth(struct node *n)
{
    return &n->auth->auth;
}
