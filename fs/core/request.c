/* See request.h. */

#include "fs/core/request.h"

#include "fs/core/access/users.h"
#include "fs/core/inode.h"
#include "fs/core/quorum.h"
#include "lib/kv/edit.h"

/* Short enough to renew a lock session in time after a disconnection. */
#define BACKOFF_MAX_NS INT64_C(500000000)

static void on_deadline(struct fs *fs, struct fs_timer *timer)
{
    struct fs_request *r = container_of(timer, struct fs_request, deadline);
    if (r->sent && r->call.progress != r->progress) {
        r->progress = r->call.progress;
        r->deadline_ns = fs->now_ns + fs->options.timeout_ms * 1000000;
        fs_timer_set(fs, timer, r->deadline_ns);
    } else if (r->ops->expired != NULL) {
        r->ops->expired(r);
    } else {
        (void)fs_request_cancel(r, ST_TIMEOUT);
    }
}

static void on_retry(struct fs *fs, struct fs_timer *timer)
{
    struct fs_request *r = container_of(timer, struct fs_request, retry);
    (void)fs;
    r->ops->retry(r);
}

void fs_request_init(struct fs_request *r, struct fs *fs,
                     const struct fs_request_ops *ops)
{
    r->fs = fs;
    r->kv = fs->kv;
    r->ops = ops;
    r->deadline.fire = on_deadline;
    r->retry.fire = on_retry;
}

void fs_request_start(struct fs_request *r, int64_t deadline_ns)
{
    r->canceled = ST_OK;
    r->deadline_ns = deadline_ns;
    fs_timer_set(r->fs, &r->deadline, deadline_ns);
}

void fs_request_stop(struct fs_request *r)
{
    fs_timer_stop(r->fs, &r->deadline);
    fs_timer_stop(r->fs, &r->retry);
}

void fs_request_retry_in(struct fs_request *r, int64_t delay_ns)
{
    fs_timer_set(r->fs, &r->retry, r->fs->now_ns + delay_ns);
}

void fs_request_back_off(struct fs_request *r, int64_t first_delay_ns)
{
    fs_timer_set(r->fs, &r->retry,
                 backoff_next(&r->backoff, r->fs->now_ns, first_delay_ns,
                              BACKOFF_MAX_NS));
}

/* Records which permission was missing, for the log. */
static void note_denial(const struct fs_request *r)
{
    if (r->type == FS_REQUEST_TXN) {
        (void)fs_users_lack(r->fs, r->call.caller, &r->txn.spec);
    } else if (r->type == FS_REQUEST_RANGE) {
        const struct kv_op op = {.type = KV_OP_RANGE, .range = r->range.spec};
        const struct kv_txn_spec read = {.success = &op, .success_count = 1};
        (void)fs_users_lack(r->fs, r->call.caller, &read);
    }
}

/* Retries at once a request that changed nothing, unless it was canceled. */
static void repeat(struct fs_request *r)
{
    if (r->canceled == ST_OK) {
        r->ops->retry(r);
    } else {
        r->ops->done(r, r->canceled);
    }
}

static void on_response(struct kv_call *call)
{
    struct fs_request *r = container_of(call, struct fs_request, call);
    struct fs *fs = r->fs;
    const enum status st = call->status;
    r->sent = false;
    fs->requests_sent--;
    kv_writer_end(&fs->writer, &r->identified, st);
    if (fs->stopping) {
        if (r->ops->abandoned != NULL) {
            r->ops->abandoned(r);
        }
        fs_maybe_destroy(fs);
        return;
    }
    if (r->fence != NULL && !fs_fence_take(r->fence, r)) {
        repeat(r);
        return;
    }
    if (r->ops->waits_for_leader && r->canceled == ST_OK &&
        ((st == ST_NO_LEADER && fs_is_writable(fs)) ||
         st == ST_AUTH_OLD_REVISION)) {
        /* A retry is safe, because the store has applied nothing. */
        fs_request_retry_in(r, FS_ELECTION_LOOK_NS);
        return;
    }
    if (st == ST_DENIED) {
        note_denial(r);
    } else if (st == ST_OK && r->guard.state == FS_GUARD_SET &&
               !fs_guard_take(fs, &r->guard, &r->txn)) {
        repeat(r);
        return;
    }
    r->ops->done(r, st != ST_OK && r->canceled != ST_OK ? r->canceled : st);
}

void fs_request_prepare(struct fs_request *r, enum fs_request_type type)
{
    must(!r->sent);
    memset(r, 0, offsetof(struct fs_request, type));
    r->type = type;
    r->has_edit = false;
    r->call.done = on_response;
    r->guard.state = FS_GUARD_NONE;
}

static bool has_writes(const struct kv_op *ops, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (ops[i].type != KV_OP_RANGE) {
            return true;
        }
    }
    return false;
}

bool fs_request_may_write(const struct fs_request *r)
{
    const struct kv_txn_spec *t = &r->txn.spec;
    if (r->type == FS_REQUEST_LEASE) {
        return r->lease.op == KV_LEASE_REVOKE;
    }
    return r->type == FS_REQUEST_TXN &&
           (has_writes(t->success, t->success_count) ||
            has_writes(t->failure, t->failure_count));
}

/* An edit compares no revision, so only its ID keeps it from being applied
 * after the mount has given up on it. Once that has happened, all writes carry
 * the news. A remote mount leaves this to its client. */
static void identify(struct fs_request *r)
{
    struct fs *fs = r->fs;
    r->has_edit = kv_txn_edit(&r->txn.spec) != NULL;
    if (r->txn.is_probe) {
        return;
    }
    r->txn.id = (struct kv_write_id){.writer = 0};
    if (!r->has_edit &&
        (fs->writer.abandoned == 0 || !fs_request_may_write(r))) {
        return;
    }
    const struct kv_status status = fs_status(fs);
    if (status.role == KV_ROLE_UNKNOWN || (!status.edits && !r->has_edit)) {
        return;
    }
    if (fs->writer.id == 0) {
        kv_writer_init(&fs->writer, fs_number_new(fs));
    }
    r->txn.id =
        kv_writer_begin(&fs->writer, &r->identified, status.header.revision);
}

void fs_request_send(struct fs_request *r)
{
    must(!r->sent);
    if (r->deadline_ns != 0) {
        const int64_t left_ns = r->deadline_ns - r->fs->now_ns;
        r->call.timeout_ms = left_ns > 1000000 ? left_ns / 1000000 : 1;
    }
    r->sent = true;
    r->progress = r->call.progress;
    r->fs->requests_sent++;
    if (r->type == FS_REQUEST_RANGE) {
        kv_range(r->kv, &r->range);
    } else if (r->type == FS_REQUEST_TXN) {
        identify(r);
        kv_txn(r->kv, &r->txn);
    } else {
        kv_lease(r->kv, &r->lease);
    }
}

bool fs_request_cancel(struct fs_request *r, enum status why)
{
    const bool busy = fs_request_is_busy(r);
    if (r->canceled != ST_OK) {
        return busy;
    }
    r->canceled = why;
    if (r->sent) {
        kv_cancel(r->kv, &r->call); /* on_response() is still called */
    } else if (busy) {
        /* The request was waiting for a retry, so a timeout means that there
         * was no leader. */
        fs_request_stop(r);
        r->ops->done(r, why == ST_TIMEOUT ? ST_NO_LEADER : why);
    }
    return busy;
}

void fs_request_abandon(struct fs_request *r)
{
    fs_request_stop(r);
    (void)fs_request_cancel(r, ST_STOPPED);
}

uint64_t fs_value_size_max(struct fs *fs, struct bytes key)
{
    const struct kv_status status = fs_status(fs);
    /* Besides the value, a publication contains the key several times. */
    const uint64_t rest = FS_REQUEST_OVERHEAD + 4 * key.size;
    if (status.value_bytes_max > status.request_bytes_max) {
        return status.value_bytes_max;
    }
    return status.request_bytes_max > rest ? status.request_bytes_max - rest
                                           : 0;
}
