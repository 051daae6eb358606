/* In some runs, authentication is enabled and disabled repeatedly.
 *
 * The members' and mounts' own requests must be unaffected. Some client calls
 * are made as root; those may be refused only with ST_AUTH_OLD_REVISION, when
 * the users have just changed. */

#include "lib/base/hmap.h"
#include "lib/base/must.h"
#include "store/auth.h"
#include "tests/sim/internal.h"

#define ROOT bytes_of("root")

static void act(struct sim *s, struct event *e);

static bool has_users(const struct sim *s)
{
    return !s->options.squalls &&
           (s->options.seed % 7 == 1 || s->options.seed % 7 == 6);
}

/* ST_USER_EXISTS counts as success. */
static void done(struct kv_call *call)
{
    struct officer *o = container_of(call, struct officer, call.call);
    const enum status st = call->status;
    sim_note(o->sim, "users %d %s", (int)o->call.spec.op, status_name(st));
    if (st == ST_AUTH_OLD_REVISION || st == ST_USER_EMPTY || st == ST_DENIED) {
        sim_fail(o->sim, "a member was told %s", status_name(st));
    }
    o->busy = false;
    o->step += st == ST_OK || st == ST_USER_EXISTS;
    sim_at(o->sim, &o->next,
           o->sim->now_ns + (int64_t)prng_below(&o->prng, 1500 * MS), act);
}

static void act(struct sim *s, struct event *e)
{
    struct officer *o = container_of(e, struct officer, next);
    struct member *m = sim_pick(s, &o->prng);
    must(!o->busy);
    if (s->healed_for_good) {
        return;
    }
    if (!m->up) {
        sim_at(s, &o->next, s->now_ns + 50 * MS, act);
        return;
    }
    o->busy = true;
    o->call =
        (struct auth_call){.call = {.done = done},
                           .spec = {.op = o->step == 0       ? AUTH_USER_ADD
                                          : o->step == 1     ? AUTH_USER_GRANT
                                          : o->step % 2 == 0 ? AUTH_ENABLE
                                                             : AUTH_DISABLE,
                                    .user = o->step < 2 ? ROOT : BYTES_NONE,
                                    .role = o->step == 1 ? ROOT : BYTES_NONE,
                                    .no_password = o->step == 0}};
    replica_auth(m->replica, &o->call);
    member_turn(m);
}

const struct kv_caller *users_caller(struct client *c)
{
    struct auth_facts facts;
    if (!has_users(c->sim) || c->sim->value_last % 2 == 0) {
        return NULL;
    }
    store_auth_facts(c->member->store, ROOT, &facts);
    c->caller = (struct kv_caller){ROOT, facts.revision};
    return &c->caller;
}

void users_check(struct client *c, const struct kv_call *call)
{
    const enum status st = call->status;
    const bool may = call->caller != NULL && st == ST_AUTH_OLD_REVISION;
    if ((st == ST_AUTH_OLD_REVISION && !may) || st == ST_USER_EMPTY ||
        st == ST_DENIED) {
        sim_fail(c->sim, "%s was told %s",
                 call->caller == NULL ? "a mount's caller" : "root",
                 status_name(st));
    }
}

void users_init(struct sim *s)
{
    struct officer *o = &s->officer;
    o->sim = s;
    prng_init(&o->prng, hash_u64(s->options.seed ^ 0x75736572));
    if (has_users(s)) {
        sim_at(s, &o->next, 500 * MS, act);
    }
}
