/* See marking.h. */

#include "api/auth/marking.h"

#include <stdlib.h>

#include "api/auth/internal.h"
#include "lib/base/arena.h"
#include "lib/kv/links.h"
#include "lib/kv/role_keys.h"

/* After so many failed comparisons, the records are replaced without one. */
#define RACES_MAX 4

struct api_marking {
    /* The client's request, while c->txn has the marked one. */
    struct kv_txn_spec spec;
    void (*done)(struct kv_call *call);
    int races;

    /* The current attempt. */
    bool may_compare;
    struct arena arena;
    struct buf compares; /* of struct kv_compare */
    struct kv_txn_spec marked;
    struct kv_op nested;
};

/* Mounts and keelfs's commands choose the record themselves, or keep the lease
 * of a file that they write. A directory's marker has the directory's record,
 * and reserved keys are no files. */
static bool is_plain_put(const struct kv_op *op)
{
    const struct kv_put *p = &op->put;
    return op->type == KV_OP_PUT && !p->set_attrs && !p->keep_lease &&
           !p->ignore_value && p->behind == 0 && p->key.size > 0 &&
           p->key.data[0] != '\0' && p->key.data[p->key.size - 1] != '/';
}

/* NOLINTNEXTLINE(misc-no-recursion): KV_TXN_DEPTH_MAX limits the depth */
static bool has_plain_put(const struct kv_txn_spec *t)
{
    for (size_t i = 0; i < t->success_count + t->failure_count; i++) {
        const struct kv_op *op = i < t->success_count
                                     ? &t->success[i]
                                     : &t->failure[i - t->success_count];
        if (op->type == KV_OP_TXN ? has_plain_put(op->txn) : is_plain_put(op)) {
            return true;
        }
    }
    return false;
}

static void add_compare(struct api_marking *m, struct bytes key,
                        enum kv_compare_target target, int64_t revision)
{
    const struct kv_compare compare = {.keys.key = key,
                                       .target = target,
                                       .result = KV_COMPARE_EQUAL,
                                       .number = revision};
    buf_append(&m->compares,
               (struct bytes){(const uint8_t *)&compare, sizeof compare});
}

/* Returns the marked record. The times and events of `r` describe an earlier
 * write, so they are left out. So is the link field, with which the put would
 * also change the file's other hard links. */
static struct bytes marked_attrs(struct arena *arena, struct fs_record r)
{
    scoped_buf others = {}, attrs = {}, unlinked = {};
    r.given &= FS_GIVEN_MODE | FS_GIVEN_UID | FS_GIVEN_GID;
    r.changed_ns = r.version = 0;
    r.raises = 0;
    role_mark_set(&r, ROLE_MARK_KEY, &others);
    fs_record_write(&r, &attrs);
    kv_link_write(buf_bytes(&attrs), &(struct kv_link){.number = r.number},
                  &unlinked);
    return arena_copy(arena, buf_bytes(&unlinked));
}

static void mark_put(struct api_call *c, struct kv_put *put)
{
    struct api_marking *m = c->marking;
    /* A comparison needs the right to read. */
    const bool compares =
        m->may_compare &&
        api_auth_may_read(c->api, &c->identity,
                          &(struct kv_keys){.key = put->key}) == ST_OK;
    struct kv_item now;
    struct fs_record r;
    if (!kv_peek(c->api->kv, put->key, &now)) {
        now = (struct kv_item){};
    }
    (void)fs_record_read(now.attrs, &r); /* a damaged one counts as empty */
    const bool is_marked = role_mark_of(&r) == ROLE_MARK_KEY;
    /* `register` gives its key a mode once, and keeps it in later puts. */
    const bool is_registration = !is_marked && now.lease != 0 &&
                                 put->lease != 0 &&
                                 (r.given & FS_GIVEN_MODE) != 0;
    /* Without a comparison, the marked key may be deleted before the put. */
    put->set_attrs = !is_registration && !(is_marked && compares);
    if (put->set_attrs) {
        put->attrs = marked_attrs(&m->arena, r);
    }
    if (compares && put->set_attrs) {
        add_compare(m, put->key, KV_COMPARE_MOD, now.mod_revision);
    } else if (compares) {
        add_compare(m, put->key, KV_COMPARE_CREATE, now.create_revision);
    }
}

/* Whether the transaction succeeds only if the key does not exist. */
static bool requires_absence(const struct kv_txn_spec *t, struct bytes key)
{
    for (size_t i = 0; i < t->compares_count; i++) {
        const struct kv_compare *c = &t->compares[i];
        const bool is_zero_if_absent = c->target == KV_COMPARE_VERSION ||
                                       c->target == KV_COMPARE_CREATE ||
                                       c->target == KV_COMPARE_MOD;
        if (is_zero_if_absent && c->result == KV_COMPARE_EQUAL &&
            c->number == 0 && c->keys.end.size == 0 &&
            bytes_equal(c->keys.key, key)) {
            return true;
        }
    }
    return false;
}

/* Returns a copy of the transaction, with marked puts. */
/* NOLINTNEXTLINE(misc-no-recursion): KV_TXN_DEPTH_MAX limits the depth */
static struct kv_txn_spec mark_txn(struct api_call *c,
                                   const struct kv_txn_spec *t)
{
    struct arena *arena = &c->marking->arena;
    const size_t count = t->success_count + t->failure_count;
    struct kv_op *ops = arena_new(arena, count + 1, sizeof *ops);
    for (size_t i = 0; i < count; i++) {
        ops[i] = i < t->success_count ? t->success[i]
                                      : t->failure[i - t->success_count];
        if (ops[i].type == KV_OP_TXN) {
            struct kv_txn_spec *nested = arena_new(arena, 1, sizeof *nested);
            *nested = mark_txn(c, ops[i].txn);
            ops[i].txn = nested;
        } else if (is_plain_put(&ops[i]) && i < t->success_count &&
                   requires_absence(t, ops[i].put.key)) {
            /* A new key has no record to protect, so it needs no comparison. */
            ops[i].put.set_attrs = true;
            ops[i].put.attrs = marked_attrs(arena, (struct fs_record){});
        } else if (is_plain_put(&ops[i])) {
            mark_put(c, &ops[i].put);
        }
    }
    struct kv_txn_spec copy = *t;
    copy.success = ops;
    copy.failure = ops + t->success_count;
    return copy;
}

static void attempt(struct api_call *c)
{
    struct api_marking *m = c->marking;
    m->marked = mark_txn(c, &m->spec);
    m->nested = (struct kv_op){.type = KV_OP_TXN, .txn = &m->marked};
    const struct kv_txn_spec outer = {
        .compares = (const void *)m->compares.data,
        .compares_count = m->compares.size / sizeof(struct kv_compare),
        .success = &m->nested,
        .success_count = 1};
    c->txn.spec = outer.compares_count > 0 ? outer : m->marked;
    kv_txn(c->api->kv, &c->txn);
}

static void on_done(struct kv_call *call)
{
    struct api_call *c = container_of(call, struct api_call, txn.call);
    struct api_marking *m = c->marking;
    const bool is_nested = m->compares.size > 0;
    const bool has_lost_race =
        is_nested && call->status == ST_OK && !c->txn.result.succeeded;
    /* The comparisons count towards the limits of a request. */
    const bool exceeds_limit = is_nested && (call->status == ST_TOO_MANY_OPS ||
                                             call->status == ST_TOO_LARGE);
    arena_clear(&m->arena);
    buf_clear(&m->compares);
    if ((has_lost_race || exceeds_limit) && c->grpc != NULL) {
        m->may_compare = has_lost_race && ++m->races < RACES_MAX;
        attempt(c);
        return;
    }
    if (has_lost_race) {
        call->status = ST_CANCELED; /* the client has gone */
    } else if (is_nested && call->status == ST_OK) {
        c->txn.result = *c->txn.result.results[0].txn;
    }
    c->txn.spec = m->spec;
    call->done = m->done;
    c->marking = NULL;
    arena_fini(&m->arena);
    buf_fini(&m->compares);
    free(m);
    call->done(call);
}

static bool is_role(const struct api_call *c)
{
    struct auth_facts facts = {};
    if (c->api->auth != NULL && c->identity.caller.user.size > 0) {
        auth_facts(c->api->auth->auth, c->identity.caller.user, &facts);
    }
    return facts.enabled && !facts.is_root;
}

void api_marking_submit(struct api_call *c)
{
    if (!has_plain_put(&c->txn.spec) || c->txn.probe_bytes > 0 || !is_role(c)) {
        kv_txn(c->api->kv, &c->txn);
        return;
    }
    must(c->marking == NULL);
    c->marking = xmalloc(sizeof *c->marking);
    /* A large value cannot be nested, and a write ID allows one attempt. */
    *c->marking = (struct api_marking){.spec = c->txn.spec,
                                       .done = c->txn.call.done,
                                       .may_compare = !c->txn.large &&
                                                      c->txn.id.writer == 0};
    c->txn.call.done = on_done;
    attempt(c);
}
