/* Commits delayed renames, one at a time. When a key is renamed to a temporary
 * name, as for an editor's backup, the mount at first only hides the key, with
 * a struct fs_hold (fs/core/local.h). Writing the old name again cancels the
 * delayed rename. Otherwise it is committed here, and the commit's event
 * removes the fs_hold (fs/notify/local_events.c). */

#include <stdio.h>

#include "fs/core/target.h"
#include "fs/notify/watch.h"
#include "fs/ops/local_names.h"

#define RETRY_NS 500000000LL

struct fs_delayed_renames {
    struct fs_request request;
    struct kv_compare compares[2];
    struct kv_op ops[2];
    struct buf key, backup_key, author;
    struct fs_local_copy copy;
    struct list waiters; /* calls that wait in fs_waits_for_holds() */
};

struct kv_op fs_local_copy_begin(struct fs_local_copy *copy, struct fs_node *n,
                                 struct bytes key, int64_t lease)
{
    *copy = (struct fs_local_copy){.node = fs_node_hold(n),
                                   .value = payload_hold(n->local->value)};
    buf_append(&copy->attrs, n->local->item.attrs);
    n->closing++;
    n->local->copies++;
    return (struct kv_op){.type = KV_OP_PUT,
                          .put = {.key = key,
                                  .value = payload_bytes(copy->value),
                                  .lease = lease,
                                  .keep_lease = lease == 0,
                                  .set_attrs = true,
                                  .attrs = buf_bytes(&copy->attrs)}};
}

void fs_local_copy_end(struct fs *fs, struct fs_local_copy *copy, bool stored)
{
    struct fs_node *n = copy->node;
    if (n == NULL) {
        return;
    }
    copy->node = NULL;
    payload_drop(copy->value);
    buf_fini(&copy->attrs);
    if (n->local != NULL) {
        n->local->copies--;
    }
    if (stored && n->local != NULL) {
        /* The inode is still local, so the put's event was not recognized as
         * this mount's own. */
        fs_node_lose(fs, n);
    }
    if (--n->closing == 0) {
        fs_call_wake(&n->waiters);
    }
    fs_node_drop(fs, n);
}

/* Whether the call exchanges the old name, which only the store can do. */
static bool exchanges(const struct fs_call *c, const struct fs_hold *h)
{
    return (c->flags & RENAME_EXCHANGE) != 0 &&
           (bytes_equal(buf_bytes(&c->target.key), buf_bytes(&h->key)) ||
            bytes_equal(buf_bytes(&c->other.key), buf_bytes(&h->key)));
}

/* Whether a file is open under the old name of the delayed rename. Publishing
 * that file will cancel the rename, but an exchange cannot wait for that. */
static bool is_being_written(struct fs *fs, const struct fs_hold *h)
{
    list_each (at, &fs->local.renames->waiters) {
        if (exchanges(container_of(at, struct fs_call, waiting), h)) {
            return false;
        }
    }
    const struct fs_node *n = fs_node_find(fs, false, buf_bytes(&h->key));
    return n != NULL && !list_is_empty(&n->handles);
}

/* Returns the local file to commit for the delayed rename `h`. If an empty
 * local file was created under the old name, it is that file. Otherwise it is
 * the renamed file (an editor's backup), or NULL if that no longer exists. */
static struct fs_node *file_to_store(const struct fs *fs,
                                     const struct fs_hold *h)
{
    struct fs_node *n = fs_local_find(fs, buf_bytes(&h->key));
    if (n == NULL) {
        do {
            n = fs_local_next(fs, BYTES_NONE, n);
        } while (n != NULL && n->local->item.ino != h->backup);
    }
    return n;
}

static struct bytes keep(struct buf *in, struct bytes b)
{
    buf_clear(in);
    buf_append(in, b);
    return buf_bytes(in);
}

static void commit(struct fs *fs, const struct fs_hold *h, struct fs_node *n)
{
    struct fs_delayed_renames *d = fs->local.renames;
    struct kv_txn_spec *txn = &d->request.txn.spec;
    const struct kv_keys key = {.key = keep(&d->key, buf_bytes(&h->key))};
    const struct kv_keys to = {
        .key = keep(&d->backup_key, n != NULL ? fs_node_key(n) : BYTES_NONE)};
    fs_request_prepare(&d->request, FS_REQUEST_TXN);
    d->request.call.maker = fs_maker(fs, false);
    d->request.call.author = keep(&d->author, buf_bytes(&h->author));
    d->request.txn.large = true;
    *txn = (struct kv_txn_spec){.compares = d->compares, .success = d->ops};
    d->compares[txn->compares_count++] = (struct kv_compare){
        .keys = key, .target = KV_COMPARE_MOD, .number = h->mod_revision};
    if (n != NULL) {
        d->ops[txn->success_count++] = fs_local_copy_begin(
            &d->copy, n, to.key, n->lease != 0 ? n->lease : h->lease);
    }
    if (!bytes_equal(to.key, key.key)) {
        d->ops[txn->success_count++] = (struct kv_op){
            .type = KV_OP_DELETE_RANGE, .delete_range = {.keys = key}};
    }
    if (txn->success_count == 2) {
        /* Require that no other client has created a key with the backup's
         * name. */
        d->compares[txn->compares_count++] =
            (struct kv_compare){.keys = to, .target = KV_COMPARE_CREATE};
    }
    fs_request_start(&d->request,
                     fs->now_ns + fs->options.timeout_ms * 1000000);
    fs_request_send(&d->request);
}

static void on_due(struct fs *fs, struct fs_timer *timer)
{
    struct fs_delayed_renames *d = fs->local.renames;
    int64_t next_ns = INT64_MAX;
    if (fs->stopping || fs_request_is_busy(&d->request)) {
        return;
    }
    fs_call_wake(&d->waiters);
    list_each (at, &fs->local.holds) {
        struct fs_hold *h = container_of(at, struct fs_hold, link);
        if (h->due_ns <= fs->now_ns) {
            struct fs_node *n = file_to_store(fs, h);
            if ((fs->phase == FS_PHASE_SERVING ||
                 !list_is_empty(&d->waiters)) &&
                !is_being_written(fs, h) && (n == NULL || n->closing == 0)) {
                commit(fs, h, n);
                return;
            }
            h->due_ns = fs->now_ns + RETRY_NS;
        }
        next_ns = h->due_ns < next_ns ? h->due_ns : next_ns;
    }
    if (next_ns != INT64_MAX) {
        fs_timer_set(fs, timer, next_ns);
    }
}

/* Handles the response to a delayed rename. If the store has refused it, the
 * key becomes visible again with its old value. */
static void committed(struct fs_request *r, enum status st)
{
    struct fs *fs = r->fs;
    struct fs_delayed_renames *d = fs->local.renames;
    struct fs_hold *h = fs_hold_find(fs, buf_bytes(&d->key));
    struct fs_node *empty = fs_local_find(fs, buf_bytes(&d->key));
    fs_request_stop(r);
    if (h != NULL && (st == ST_TIMEOUT || st == ST_NO_LEADER ||
                      st == ST_TOO_MANY || is_being_written(fs, h))) {
        h->due_ns = fs->now_ns + RETRY_NS;
    } else if (h != NULL) {
        if (empty != NULL) {
            fs_node_lose(fs, fs_node_hold(empty));
            fs_node_drop(fs, empty);
        }
        fs_hold_remove(fs, h);
        struct kv_item item;
        if (kv_peek(fs->kv, buf_bytes(&d->key), &item)) {
            item.key = buf_bytes(&d->key);
            /* Watchers were told that the name was removed, so report it as
             * created. */
            fs_feed_recreated(fs, &item);
        }
    }
    fs_local_copy_end(fs, &d->copy, st == ST_OK && r->txn.result.succeeded);
    fs_timer_set(fs, &fs->local.due, fs->now_ns);
}

bool fs_waits_for_holds(struct fs_call *c, struct bytes directory,
                        fs_step *next)
{
    struct fs *fs = c->fs;
    bool any = false;
    list_each (at, &fs->local.holds) {
        struct fs_hold *h = container_of(at, struct fs_hold, link);
        if ((c->flags & RENAME_EXCHANGE) != 0
                ? exchanges(c, h)
                : bytes_starts_with(buf_bytes(&h->key), directory)) {
            any = true;
            /* Make the rename due now, but keep a failed commit's delay. */
            if (c->resume != next || h->due_ns > fs->now_ns + RETRY_NS) {
                fs_hold_schedule(fs, h, fs->now_ns);
            }
        }
    }
    if (any) {
        fs_call_wait(c, &fs->local.renames->waiters, next);
    }
    return any;
}

void fs_delayed_renames_init(struct fs *fs)
{
    static const struct fs_request_ops ops = {.done = committed};
    struct fs_delayed_renames *d = xcalloc(1, sizeof *d);
    list_init(&d->waiters);
    fs_request_init(&d->request, fs, &ops);
    list_init(&fs->local.holds);
    fs->local.renames = d;
    fs->local.due.fire = on_due;
    fs->local.revision = FS_LOCAL_REVISION_MIN;
}

void fs_delayed_renames_end(struct fs *fs)
{
    fs_request_abandon(&fs->local.renames->request);
}

void fs_delayed_renames_fini(struct fs *fs)
{
    struct fs_delayed_renames *d = fs->local.renames;
    fs_local_copy_end(fs, &d->copy, false);
    buf_fini(&d->key);
    buf_fini(&d->backup_key);
    buf_fini(&d->author);
    free(d);
}

bool fs_delayed_renames_are_idle(const struct fs *fs)
{
    return !fs_request_is_busy(&fs->local.renames->request);
}
