#include "fs/core/access/permissions.h"

#include <stdlib.h>

#include "fs/core/call.h"
#include "fs/core/quorum.h"
#include "lib/base/must.h"

struct fs_span {
    struct buf key, end; /* as struct kv_keys */
};

/* The user's roles, and then the permissions of one after the other. */
struct fs_roles_question {
    struct auth_call call;
    struct auth *auth;
    int64_t timeout_ms;
    bool last_known;
    struct fs_permissions *for_whom; /* NULL: nobody wants to know any more */
    struct buf user;
    uint64_t revision;
    struct buf *roles;
    size_t roles_count, roles_asked;
    struct fs_span *spans;
    size_t spans_count;
};

static void free_spans(struct fs_span *spans, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        buf_fini(&spans[i].key);
        buf_fini(&spans[i].end);
    }
    free(spans);
}

static void free_question(struct fs_roles_question *q)
{
    for (size_t i = 0; i < q->roles_count; i++) {
        buf_fini(&q->roles[i]);
    }
    free(q->roles);
    free_spans(q->spans, q->spans_count);
    buf_fini(&q->user);
    free(q);
}

static void take_answer(struct fs_roles_question *q)
{
    const struct auth_result *r = &q->call.result;
    if (q->call.spec.op == AUTH_USER_GET) {
        q->roles = xcalloc(r->names_count + 1, sizeof *q->roles);
        q->roles_count = r->names_count;
        for (size_t i = 0; i < r->names_count; i++) {
            buf_append(&q->roles[i], r->names[i]);
        }
        return;
    }
    q->spans = xrealloc(q->spans, (q->spans_count + r->permissions_count + 1) *
                                      sizeof *q->spans);
    for (size_t i = 0; i < r->permissions_count; i++) {
        struct fs_span *s = &q->spans[q->spans_count++];
        *s = (struct fs_span){.key = {.size = 0}};
        buf_append(&s->key, r->permissions[i].keys.key);
        buf_append(&s->end, r->permissions[i].keys.end);
    }
}

static void take_all(struct fs_permissions *p, struct fs_roles_question *q)
{
    free_spans(p->spans, p->spans_count);
    p->spans = q->spans;
    p->spans_count = q->spans_count;
    p->revision = q->revision;
    q->spans = NULL;
    q->spans_count = 0;
}

static void ask_on(struct fs_roles_question *q);

static void answered(struct kv_call *call)
{
    struct fs_roles_question *q =
        container_of(call, struct fs_roles_question, call.call);
    struct fs_permissions *p = q->for_whom;
    /* Who, or what, is not there any more permits nothing. */
    const bool gone =
        call->status == ST_USER_NOT_FOUND || call->status == ST_ROLE_NOT_FOUND;
    if (p != NULL && call->status == ST_OK) {
        take_answer(q);
    }
    if (p != NULL && (call->status == ST_OK || gone)) {
        if (q->roles_asked < q->roles_count) {
            ask_on(q);
            return;
        }
        take_all(p, q);
    }
    if (p != NULL) {
        p->status = gone ? ST_OK : call->status;
        p->question = NULL;
        fs_call_wake(&p->waiters);
    }
    free_question(q);
}

static void ask_on(struct fs_roles_question *q)
{
    struct auth_spec spec = {.op = AUTH_USER_GET, .user = buf_bytes(&q->user)};
    if (q->roles != NULL) {
        spec =
            (struct auth_spec){.op = AUTH_ROLE_GET,
                               .role = buf_bytes(&q->roles[q->roles_asked++])};
    }
    q->call = (struct auth_call){.call = {.done = answered,
                                          .timeout_ms = q->timeout_ms,
                                          .last_known = q->last_known},
                                 .spec = spec};
    auth_submit(q->auth, &q->call);
}

void fs_permissions_init(struct fs_permissions *p)
{
    *p = (struct fs_permissions){.status = ST_OK};
    list_init(&p->waiters);
}

void fs_permissions_await(struct fs_permissions *p, struct auth *auth,
                          struct bytes user, uint64_t revision,
                          struct fs_call *c, void (*next)(struct fs_call *c))
{
    if (p->question == NULL && p->status != ST_OK) {
        const enum status st = p->status;
        p->status = ST_OK; /* who comes next asks again */
        fs_reply_status(c, st);
        return;
    }
    if (p->question == NULL) {
        struct fs_roles_question *q = xcalloc(1, sizeof *q);
        q->auth = auth;
        q->timeout_ms = fs_read_timeout_ms(c->fs);
        q->last_known = fs_reads_without_quorum(&c->fs->options);
        q->for_whom = p;
        q->revision = revision;
        buf_append(&q->user, user);
        p->question = q;
        ask_on(q);
    }
    fs_call_wait(c, &p->waiters, next);
}

static bool begins_within(struct bytes key, const struct kv_keys *k)
{
    return keys_single(k) ? bytes_compare(key, k->key) <= 0
                          : keys_unbounded(k) || bytes_compare(key, k->end) < 0;
}

bool fs_permissions_touch(const struct fs_permissions *p,
                          const struct kv_keys *keys)
{
    for (size_t i = 0; i < p->spans_count; i++) {
        const struct kv_keys span = {buf_bytes(&p->spans[i].key),
                                     buf_bytes(&p->spans[i].end)};
        if (begins_within(span.key, keys) && begins_within(keys->key, &span)) {
            return true;
        }
    }
    return false;
}

void fs_permissions_end(struct fs_permissions *p)
{
    if (p->question != NULL) {
        p->question->for_whom = NULL;
        p->question = NULL;
    }
}

void fs_permissions_fini(struct fs_permissions *p)
{
    must(list_is_empty(&p->waiters));
    free_spans(p->spans, p->spans_count);
}
