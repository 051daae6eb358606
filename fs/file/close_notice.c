/* See close_notice.h.
 *
 *   held by a handle --close--> in flight --> committed, or needless
 *                                 |   ^
 *                                 v   |
 *                            waiting for a retry
 */

#include "fs/file/close_notice.h"

#include <errno.h>
#include <stdlib.h>

#include "fs/core/access/users.h"
#include "fs/core/author.h"
#include "fs/core/edit.h"
#include "fs/core/local.h"
#include "fs/core/quorum.h"
#include "fs/core/serialize.h"
#include "fs/core/target.h"
#include "fs/core/times.h"

#define RETRY_NS 500000000LL

struct fs_close_notice {
    uint32_t uid;
    struct buf author;

    /* The remaining fields are used only after the handle is closed. */
    struct list link;     /* in fs->close_notices */
    struct fs_node *node; /* a counted reference */
    int64_t closed_at;    /* the file's revision at the close */
    struct fs_journal_entry journal;
    uint64_t name_id; /* the name by which the file was opened */
    unsigned lost_races;
    struct fs_timer due;
    struct fs_request request;
    struct kv_compare compare;
    struct kv_op put;
    struct buf key, attrs;
};

bool fs_close_is_replicated(const struct fs *fs, const struct fs_node *n)
{
    const struct bytes key = fs_node_key(n);
    return !fs->plain && !fs_key_is_marker(key) &&
           (n->state == FS_NODE_STORED ||
            (n->state == FS_NODE_NEW && !fs_local_takes(fs, key, 0)));
}

static void notice_free(struct fs *fs, struct fs_close_notice *notice)
{
    if (notice == NULL) {
        return;
    }
    list_remove(&notice->link);
    fs_journal_forget(fs, &notice->journal);
    fs_timer_stop(fs, &notice->due);
    fs_node_drop(fs, notice->node);
    buf_fini(&notice->author);
    buf_fini(&notice->key);
    buf_fini(&notice->attrs);
    free(notice);
}

/* --- sending --- */

/* Whether the close no longer needs to be reported: the file is removed, or a
 * close notice was committed after the close. That notice may come from another
 * writer, or from an earlier attempt that timed out. */
static bool is_needless(struct fs *fs, const struct fs_close_notice *notice)
{
    const struct fs_node *n = notice->node;
    struct kv_item item;
    return !fs_node_exists(n) || !fs_close_is_replicated(fs, n) ||
           (n->mod_revision != notice->closed_at &&
            kv_peek(fs->kv, fs_node_key(n), &item) &&
            fs_raises_of(&item) == FS_RAISES_ONLY_CLOSE);
}

/* Ends a request. Unless the notice is complete, a retry follows later. */
static void finish(struct fs_close_notice *notice, bool is_complete)
{
    struct fs *fs = notice->request.fs;
    struct fs_node *n = fs_node_hold(notice->node);
    fs_request_stop(&notice->request);
    if (is_complete) {
        notice_free(fs, notice);
    } else {
        fs_timer_set(fs, &notice->due, fs->now_ns + RETRY_NS);
    }
    if (--n->closing == 0) {
        fs_call_wake(&n->waiters);
    }
    fs_node_drop(fs, n);
}

/* Sends the close notice, based on the file's current attribute record. The
 * transaction is an edit or compares the key's revision, so it can neither
 * overwrite a newer record nor recreate a deleted key. */
static void attempt(struct fs_request *r)
{
    struct fs_close_notice *notice =
        container_of(r, struct fs_close_notice, request);
    struct fs *fs = r->fs;
    const struct fs_node *n = notice->node;
    if (is_needless(fs, notice)) {
        finish(notice, true);
        return;
    }
    fs_users_select_name(fs, notice->node, notice->name_id, notice->uid,
                         AUTH_READWRITE);
    struct fs_record record = n->record;
    fs_times_keep(fs, n, &record);
    record.raises = FS_RAISES_ONLY_CLOSE;
    buf_clear(&notice->attrs);
    fs_record_write(&record, &notice->attrs);
    buf_clear(&notice->key);
    buf_append(&notice->key, fs_node_key(n));
    const struct bytes key = buf_bytes(&notice->key);
    notice->compare = (struct kv_compare){.keys = {.key = key},
                                          .target = KV_COMPARE_MOD,
                                          .number = n->mod_revision};
    notice->put = (struct kv_op){.type = KV_OP_PUT,
                                 .put = {.key = key,
                                         .ignore_value = true,
                                         .keep_lease = true,
                                         .set_attrs = true,
                                         .attrs = buf_bytes(&notice->attrs)}};
    if (fs_edit_is_possible(r, n)) {
        struct kv_edit e = fs_edit_of(n, 0);
        e.change.raises = FS_RAISES_ONLY_CLOSE;
        fs_edit_attributes(&e, n, &notice->compare, &notice->put.put,
                           &notice->attrs);
    }
    fs_request_prepare(r, FS_REQUEST_TXN);
    r->call.maker = fs_maker(fs, false);
    r->call.author = buf_bytes(&notice->author);
    r->call.caller = fs_users_caller(fs, notice->uid, &r->caller);
    r->txn.spec = (struct kv_txn_spec){.compares = &notice->compare,
                                       .compares_count = 1,
                                       .success = &notice->put,
                                       .success_count = 1};
    fs_request_send(r);
}

static void attempt_done(struct fs_request *r, enum status st)
{
    struct fs_close_notice *notice =
        container_of(r, struct fs_close_notice, request);
    const bool lost_race =
        st == ST_OK ? !r->txn.result.succeeded : fs_edit_was_refused(r);
    if (lost_race && r->canceled == ST_OK &&
        ++notice->lost_races < FS_RACES_MAX) {
        attempt(r);
    } else {
        finish(notice, !lost_race && st != ST_TIMEOUT && st != ST_NO_LEADER &&
                           st != ST_TOO_MANY && st != ST_CANCELED &&
                           status_errno(st) != ENOSPC);
    }
}

static void start(struct fs *fs, struct fs_close_notice *notice)
{
    if (is_needless(fs, notice)) {
        notice_free(fs, notice);
    } else if (!fs_is_writable(fs) || fs_status(fs).no_space) {
        fs_timer_set(fs, &notice->due, fs->now_ns + RETRY_NS);
    } else {
        notice->node->closing++;
        fs_request_start(&notice->request,
                         fs->now_ns + fs->options.timeout_ms * 1000000);
        attempt(&notice->request);
    }
}

static void on_due(struct fs *fs, struct fs_timer *timer)
{
    if (fs->phase == FS_PHASE_SERVING) {
        start(fs, container_of(timer, struct fs_close_notice, due));
    } else {
        /* Retry when the reload is over. */
        fs_timer_set(fs, timer, fs->now_ns + RETRY_NS);
    }
}

static struct fs_close_notice *notice_new(struct fs *fs, uint32_t uid)
{
    static const struct fs_request_ops ops = {
        .done = attempt_done, .retry = attempt, .waits_for_leader = true};
    struct fs_close_notice *notice = xcalloc(1, sizeof *notice);
    notice->uid = uid;
    notice->due.fire = on_due;
    list_init(&notice->link);
    fs_request_init(&notice->request, fs, &ops);
    return notice;
}

/* --- the close notice of an open handle --- */

static struct fs_close_notice *take(struct fs_handle *h)
{
    struct fs_close_notice *notice = h->notice;
    h->notice = NULL;
    fs_handle_touch(h);
    return notice;
}

void fs_close_notice_prepare(struct fs_handle *h, uint32_t uid,
                             struct bytes author)
{
    if (!fs_handle_raises_close(h) || !fs_close_is_replicated(h->fs, h->node)) {
        return;
    }
    if (h->notice == NULL) {
        h->notice = notice_new(h->fs, uid);
    }
    fs_handle_touch(h);
    h->notice->uid = uid;
    buf_clear(&h->notice->author);
    buf_append(&h->notice->author, author);
}

void fs_close_notice_drop(struct fs_handle *h)
{
    if (h->notice != NULL) {
        notice_free(h->fs, take(h));
    }
}

void fs_close_notice_pass(struct fs_handle *h, struct fs_handle *to)
{
    if (h->notice != NULL) {
        fs_close_notice_drop(to);
        to->notice = take(h);
        fs_handle_touch(to);
    }
}

/* Moves the handle's notice to the mount's list. */
static struct fs_close_notice *enqueue(struct fs_handle *h)
{
    struct fs_close_notice *notice = take(h);
    notice->node = fs_node_hold(h->node);
    notice->closed_at = h->node->mod_revision;
    notice->name_id = h->name_id;
    list_push(&h->fs->close_notices, &notice->link);
    fs_journal_touch(h->fs, FS_JOURNAL_CLOSE_NOTICE, &notice->journal);
    return notice;
}

void fs_close_notice_send(struct fs_handle *h)
{
    if (h->notice == NULL || h->fs->stopping) {
        /* The journal still has the notice, for the next process. */
        notice_free(h->fs, h->notice);
        h->notice = NULL;
        return;
    }
    start(h->fs, enqueue(h));
}

void fs_close_notice_send_later(struct fs_handle *h)
{
    if (h->notice != NULL) {
        fs_timer_set(h->fs, &enqueue(h)->due, h->fs->now_ns);
    }
}

/* --- pausing and stopping the mount --- */

bool fs_close_notices_are_idle(const struct fs *fs)
{
    list_each (at, &fs->close_notices) {
        if (fs_request_is_busy(
                &container_of(at, struct fs_close_notice, link)->request)) {
            return false;
        }
    }
    return true;
}

void fs_close_notices_end(struct fs *fs)
{
    list_each (at, &fs->close_notices) {
        struct fs_close_notice *notice =
            container_of(at, struct fs_close_notice, link);
        fs_timer_stop(fs, &notice->due);
        fs_request_abandon(&notice->request);
    }
}

void fs_close_notices_fini(struct fs *fs)
{
    list_each_safe (at, &fs->close_notices) {
        notice_free(fs, container_of(at, struct fs_close_notice, link));
    }
}

/* --- reload and recovery --- */

/* Restores a notice. Its author has no program name, because a handover does
 * not save that. */
static struct fs_close_notice *notice_load(struct fs *fs, uint32_t uid)
{
    struct fs_close_notice *notice = notice_new(fs, uid);
    fs_author_of(fs, uid, 0, &notice->author);
    return notice;
}

void fs_close_notice_carry(struct fs_carry *c, struct fs_handle *h)
{
    /* Encode the notice as its user's uid plus 1, or 0 if there is none. */
    uint64_t user = h->notice != NULL ? (uint64_t)h->notice->uid + 1 : 0;
    CARRY(c, user);
    if (c->loads && user != 0) {
        h->notice = notice_load(c->fs, (uint32_t)(user - 1));
    }
}

void fs_close_notice_save(struct fs_carry *c, struct fs_journal_entry *e)
{
    struct fs_close_notice *notice =
        container_of(e, struct fs_close_notice, journal);
    CARRY(c, notice->uid);
    CARRY(c, notice->closed_at);
    CARRY(c, notice->name_id);
    fs_carry_held(c, &notice->node);
}

void fs_close_notice_load(struct fs_carry *c)
{
    struct fs *fs = c->fs;
    uint32_t uid = 0;
    CARRY(c, uid);
    struct fs_close_notice *notice = notice_load(fs, uid);
    CARRY(c, notice->closed_at);
    CARRY(c, notice->name_id);
    fs_carry_held(c, &notice->node);
    c->from.failed |= notice->node == NULL;
    list_push(&fs->close_notices, &notice->link);
    fs_timer_set(fs, &notice->due, fs->now_ns);
}

void fs_close_notices_touch(struct fs *fs)
{
    list_each (at, &fs->close_notices) {
        fs_journal_touch(
            fs, FS_JOURNAL_CLOSE_NOTICE,
            &container_of(at, struct fs_close_notice, link)->journal);
    }
}

void fs_close_notices_carry(struct fs_carry *c)
{
    if (!c->loads) {
        list_each (at, &c->fs->close_notices) {
            fs_close_notice_save(
                c, &container_of(at, struct fs_close_notice, link)->journal);
        }
    }
    while (c->loads && reader_ok(&c->from) && c->from.left.size > 0) {
        fs_close_notice_load(c);
    }
}
