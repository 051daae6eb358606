#include "fs/core/access/permissions.h"

#include <stdlib.h>

#include "fs/core/call.h"
#include "fs/core/quorum.h"
#include "lib/base/must.h"

struct fs_span {
    struct buf key, end; /* a key range, as in struct kv_keys */
};

/* Fetches a user's roles, and then the permissions of each role in turn. */
struct fs_roles_fetch {
    struct auth_call call;
    struct auth *auth;
    int64_t timeout_ms;
    bool last_known;
    struct fs_permissions *owner; /* NULL: the result is no longer wanted */
    struct buf user;
    uint64_t revision;
    struct buf *roles;
    size_t roles_count, roles_requested;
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

static void free_fetch(struct fs_roles_fetch *f)
{
    for (size_t i = 0; i < f->roles_count; i++) {
        buf_fini(&f->roles[i]);
    }
    free(f->roles);
    free_spans(f->spans, f->spans_count);
    buf_fini(&f->user);
    free(f);
}

static void store_response(struct fs_roles_fetch *f)
{
    const struct auth_result *r = &f->call.result;
    if (f->call.spec.op == AUTH_USER_GET) {
        f->roles = xcalloc(r->names_count + 1, sizeof *f->roles);
        f->roles_count = r->names_count;
        for (size_t i = 0; i < r->names_count; i++) {
            buf_append(&f->roles[i], r->names[i]);
        }
        return;
    }
    f->spans = xrealloc(f->spans, (f->spans_count + r->permissions_count + 1) *
                                      sizeof *f->spans);
    for (size_t i = 0; i < r->permissions_count; i++) {
        struct fs_span *s = &f->spans[f->spans_count++];
        *s = (struct fs_span){.key = {.size = 0}};
        buf_append(&s->key, r->permissions[i].keys.key);
        buf_append(&s->end, r->permissions[i].keys.end);
    }
}

static void install_spans(struct fs_permissions *p, struct fs_roles_fetch *f)
{
    free_spans(p->spans, p->spans_count);
    p->spans = f->spans;
    p->spans_count = f->spans_count;
    p->revision = f->revision;
    f->spans = NULL;
    f->spans_count = 0;
}

static void send_next(struct fs_roles_fetch *f);

static void on_response(struct kv_call *call)
{
    struct fs_roles_fetch *f =
        container_of(call, struct fs_roles_fetch, call.call);
    struct fs_permissions *p = f->owner;
    /* A user or role that no longer exists grants no permission. */
    const bool gone =
        call->status == ST_USER_NOT_FOUND || call->status == ST_ROLE_NOT_FOUND;
    if (p != NULL && call->status == ST_OK) {
        store_response(f);
    }
    if (p != NULL && (call->status == ST_OK || gone)) {
        if (f->roles_requested < f->roles_count) {
            send_next(f);
            return;
        }
        install_spans(p, f);
    }
    if (p != NULL) {
        p->status = gone ? ST_OK : call->status;
        p->fetch = NULL;
        fs_call_wake(&p->waiters);
    }
    free_fetch(f);
}

static void send_next(struct fs_roles_fetch *f)
{
    struct auth_spec spec = {.op = AUTH_USER_GET, .user = buf_bytes(&f->user)};
    if (f->roles != NULL) {
        spec = (struct auth_spec){
            .op = AUTH_ROLE_GET,
            .role = buf_bytes(&f->roles[f->roles_requested++])};
    }
    f->call = (struct auth_call){.call = {.done = on_response,
                                          .timeout_ms = f->timeout_ms,
                                          .last_known = f->last_known},
                                 .spec = spec};
    auth_submit(f->auth, &f->call);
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
    if (p->fetch == NULL && p->status != ST_OK) {
        const enum status st = p->status;
        p->status = ST_OK; /* the next caller retries */
        fs_reply_status(c, st);
        return;
    }
    if (p->fetch == NULL) {
        struct fs_roles_fetch *f = xcalloc(1, sizeof *f);
        f->auth = auth;
        f->timeout_ms = fs_read_timeout_ms(c->fs);
        f->last_known = fs_reads_without_quorum(&c->fs->options);
        f->owner = p;
        f->revision = revision;
        buf_append(&f->user, user);
        p->fetch = f;
        send_next(f);
    }
    fs_call_wait(c, &p->waiters, next);
}

static bool begins_within(struct bytes key, const struct kv_keys *k)
{
    return keys_single(k) ? bytes_compare(key, k->key) <= 0
                          : keys_unbounded(k) || bytes_compare(key, k->end) < 0;
}

bool fs_permissions_overlap(const struct fs_permissions *p,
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

void fs_permissions_detach(struct fs_permissions *p)
{
    if (p->fetch != NULL) {
        p->fetch->owner = NULL;
        p->fetch = NULL;
    }
}

void fs_permissions_fini(struct fs_permissions *p)
{
    must(list_is_empty(&p->waiters));
    free_spans(p->spans, p->spans_count);
}
