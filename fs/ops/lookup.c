/* LOOKUP: (directory, name) -> entry.
 *
 * On a linearizable mount every answer is confirmed, found or not: the kernel
 * may end the system call with it (EEXIST, ENOTDIR, O_PATH), and nothing tells
 * reliably which requests belong to one system call.
 */

#include <errno.h>
#include <sys/stat.h>
#include <unistd.h>

#include "fs/cache/cache.h"
#include "fs/core/attr.h"
#include "fs/core/local.h"
#include "fs/core/target.h"
#include "fs/file/handle.h"
#include "fs/notify/backlog.h"
#include "fs/notify/empty_dirs.h"
#include "fs/notify/name_index.h"
#include "fs/notify/replay.h"
#include "fs/ops/handlers.h"
#include "fs/ops/lookup_directory.h"
#include "fs/ops/names.h"
#include "fs/ops/rename_race.h"

/* The kernel repeats a failed system call sooner than that. */
#define REPEAT_NS 1000000000LL

/* A directory whose last key has gone, if somebody holds it. */
static bool finds_empty(struct fs_call *c)
{
    struct fs_node *n = fs_node_find(c->fs, true, buf_bytes(&c->target.below));
    if (n == NULL || n->state != FS_NODE_EMPTY) {
        return false;
    }
    if (fs_linger_is_sure(c->fs, n)) {
        fs_lookup_reply_directory(c, n);
        return true;
    }
    fs_call_hold_node(c, n);
    fs_call_locks(c, c->target.parent); /* shared, in the kernel */
    fs_linger_hurry(c->fs);
    fs_call_wait(c, &n->waiters, fs_call_resend);
    return true;
}

/* Whether the kernel may open the file by an old mode (fs-O10). */
static bool mode_may_lag(const struct fs_call *c, const struct fs_node *n)
{
    return fs_is_linearizable_no_open(&c->fs->options) && n->special == 0 &&
           n->chmodded && c->uncached;
}

/* The kernel opens fifos, and connects to sockets, without asking us.  Where it
 * does not know the modes either, who may not do that does not find them then;
 * the system call says what it is for.  Who has a fifo open may open it again
 * in any way by way of /proc, so others than its owner need all rights.  True:
 * the call has ended, or is asked again. */
static bool is_closed(struct fs_call *c, const struct fs_node *n)
{
    const struct fs *fs = c->fs;
    const int all = S_ISSOCK(n->special)   ? W_OK
                    : S_ISFIFO(n->special) ? R_OK | W_OK
                                           : R_OK;
    const bool is_unchecked =
        (S_ISFIFO(n->special) || S_ISSOCK(n->special)) && !fs->kernel_checks;
    struct stat attr;
    if ((!is_unchecked && !mode_may_lag(c, n)) || !fs->options.allow_other ||
        fs_may(fs, n, &c->who, all)) {
        return false;
    }
    const int opens = fs->system.opens == NULL
                          ? FS_OPENS_UNSEEN
                          : fs->system.opens(c->who.thread);
    fs_attr_of(fs, n, &attr);
    if (opens == FS_OPENS_UNSEEN && c->who.uid != attr.st_uid &&
        c->op.lookup.sights < FS_SIGHTS_MAX && fs->system.opens != NULL) {
        c->op.lookup.sights++; /* the thread is not asleep yet */
        fs_request_retry_in(&c->request, FS_SIGHT_NS);
        return true;
    }
    const bool may =
        opens == 0 || (opens == X_OK && fs_may(fs, n, &c->who, X_OK)) ||
        (c->who.uid == attr.st_uid &&
         (opens == FS_OPENS_UNSEEN || fs_may(fs, n, &c->who, opens)));
    return fs_call_fails(c, may ? 0 : EACCES);
}

/* The directory lacks the name, but has lost its path to one that has it.
 *
 * If the request revalidates a cached name, the kernel may answer ESTALE by
 * dropping that name and asking the same directory again. That is not the
 * second walk yet. Meanwhile no replay may remove the directory, or the kernel
 * would answer ENOENT by itself. */
static void reply_displaced(struct fs_call *c)
{
    struct fs_last_lookup *last = fs_last_lookup_of(c->fs, c->who.thread);
    const int error = fs_target_walk_again(c, &c->target);
    const bool asks_again = error == ESTALE && c->op.lookup.revalidates &&
                            last->revalidated != last->left;
    if (error == ESTALE) {
        fs_replay_yield(c->fs, FS_YIELD_NS);
    }
    last->revalidated = asks_again ? last->left : 0;
    last->left = asks_again ? 0 : last->left;
    fs_reply_errno(c, error);
}

/* Whether the walk may have entered its directory by name before that was
 * removed. A rename walks both of its paths before it looks up either name. */
static bool may_come_by_path(const struct fs_call *c)
{
    const struct fs_node *last = fs_node_numbered(c->fs, c->op.lookup.previous);
    return c->looks_in != NULL || (last != NULL && last->directory);
}

static void look_up(struct fs_call *c);

/* True: the directory was removed or renamed while the store was asked, and the
 * call has ended or asks again. */
static bool parent_has_changed(struct fs_call *c)
{
    struct fs *fs = c->fs;
    struct fs_target *t = &c->target;
    char name[FS_NAME_MAX + 1];
    const bool removed =
        fs_node_is_gone(t->parent) && fs_gone_errno(fs, t->parent) == ENOENT;
    if (!removed && fs_target_is_current(fs, t)) {
        return false;
    }
    /* The store was asked by the old path, which the walk may have taken. */
    const struct fs_found found = fs_call_found(c, t, c->txn.result.results);
    c->op.lookup.found_by_path |=
        (found.file != NULL || found.directory != NULL) && may_come_by_path(c);
    if (removed) {
        if (!fs_may(fs, t->parent, &c->who, X_OK)) {
            fs_reply_errno(c, EACCES);
        } else if (c->op.lookup.found_by_path) {
            reply_displaced(c);
        } else {
            fs_reply_errno(c, ENOENT);
        }
        return true;
    }
    memcpy(name, t->name.data, t->name.size);
    if (fs_target_resolve_in(fs, t, fs_node_key(t->parent), name) != 0) {
        fs_reply_errno(c, ENOENT);
    } else {
        look_up(c);
    }
    return true;
}

/* What has the name in the inode table; NULL: nothing. */
static const struct fs_node *holder_of(struct fs *fs, const struct fs_target *t)
{
    const struct fs_node *n = t->kind == FS_TARGET_KEY
                                  ? fs_node_find(fs, true, buf_bytes(&t->below))
                                  : NULL;
    return n != NULL ? n : fs_target_file(fs, t);
}

/* The reply makes the kernel drop the name by which it knew this inode, even if
 * a replay has moved that name meanwhile. Open descriptors of a file still have
 * it (F46). A directory needs a name for getcwd(), and gets it at the thread's
 * next look-up, which follows the drop. NULL is fine. */
static void note_dropped_name(const struct fs_call *c, const struct fs_node *n)
{
    if (n != NULL && n->directory) {
        fs_last_lookup_of(c->fs, c->who.thread)->dropped = n->id;
    } else if (n != NULL) {
        list_each (at, &n->handles) {
            container_of(at, struct fs_handle, node_link)->stray = true;
        }
    }
}

static void relink_dropped(const struct fs_call *c)
{
    struct fs_last_lookup *last = fs_last_lookup_of(c->fs, c->who.thread);
    struct fs_node *n =
        last->dropped != 0 ? fs_node_numbered(c->fs, last->dropped) : NULL;
    last->dropped = 0;
    if (n != NULL) {
        fs_replay_relink(c->fs, n);
    }
}

static void looked(struct fs_call *c)
{
    struct fs *fs = c->fs;
    const struct fs_node *had = fs_node_numbered(fs, c->op.lookup.had);
    if (had != NULL && had != holder_of(fs, &c->target)) {
        note_dropped_name(c, had); /* it has moved since the request */
    }
    if (parent_has_changed(c)) {
        return;
    }
    if (!fs_may(fs, c->target.parent, &c->who, X_OK)) {
        fs_lookup_deny(c);
        return;
    }
    const struct fs_found found =
        fs_call_found(c, &c->target, c->txn.result.results);
    fs_backlog_unpack_name(fs, &c->target);
    /* A queued replay would remove or move whatever is cached by that name. */
    c->uncached = (fs->options.no_open || fs_names_cache_s(fs) > 0) &&
                  (fs_name_index_first(fs, &c->target) != NULL ||
                   fs_rename_is_repeated(c));
    if (found.directory != NULL) {
        fs_lookup_reply_directory(
            c, fs_node_of_directory(fs, buf_bytes(&c->target.below),
                                    found.directory));
        return;
    }
    if (found.file != NULL) {
        struct fs_node *n = fs_node_hold(fs_node_of_item(fs, found.file));
        if (n->link != NULL) {
            (void)fs_target_file(fs, &c->target); /* selects the name */
        }
        if (!is_closed(c, n) && !fs_rename_takes_lookup(c, n)) {
            c->is_early = fs_replay_will_name(fs, c->target.parent, n);
            fs_cache_note_lookup(c, n);
            fs_reply_entry(c, n);
        }
        fs_node_drop(fs, n); /* nobody else may want it */
        return;
    }
    struct fs_node *here = fs_target_file(fs, &c->target);
    if (here != NULL && here->state == FS_NODE_NEW) {
        fs_reply_entry(c, here); /* created here, not yet published */
    } else if (c->op.lookup.found_by_path) {
        reply_displaced(c);
    } else if (c->target.kind != FS_TARGET_KEY || !finds_empty(c)) {
        fs_reply_missing(c);
    }
}

static void look_up(struct fs_call *c)
{
    struct fs *fs = c->fs;
    if (c->target.kind != FS_TARGET_DIRECTORY) {
        struct kv_txn_spec *txn = fs_call_txn(c);
        txn->success_count = fs_target_look(&c->target, c->success);
        c->success[0].range.serializable =
            fs->options.consistency == FS_SERIALIZABLE;
        fs_call_ask_or_fail(c, looked);
    } else if (!fs_may(fs, c->target.parent, &c->who, X_OK)) {
        fs_reply_errno(c, EACCES);
    } else if (c->target.below.size > 0) {
        fs_continued_lookup(c);
    } else {
        /* %root: always there, so that keys can be created below it. */
        fs_reply_entry(
            c, fs_node_of_directory(fs, buf_bytes(&c->target.below), NULL));
    }
}

/* A remote mount may serve the look-up under a range lease on the name alone,
 * while the kernel has the directory's old times. So the directory is read
 * first, which delivers the events that invalidate them (fs-O8). */
static void confirm_times_and_look_up(struct fs_call *c)
{
    const struct fs_target *t = &c->target;
    *fs_call_range(c) =
        fs_op_group(buf_bytes(&t->below), buf_bytes(&t->end)).range;
    fs_call_ask_or_fail(c, look_up);
}

/* Whether the kernel may have an inode under the name: its holder, or one that
 * a replay has yet to take away. */
static bool may_be_cached(const struct fs *fs, const struct fs_target *t,
                          const struct fs_node *holder)
{
    const struct fs_place *queued = fs_name_index_first(fs, t);
    const struct fs_node *n = queued != NULL ? queued->op->node : holder;
    return n != NULL && n->lookups > 0;
}

void fs_lookup(fuse_req_t req, fuse_ino_t parent, const char *name)
{
    struct fs *fs = fuse_req_userdata(req);
    const struct fs_last_lookup last =
        *fs_last_lookup_of(fs, fs_asker_of(req).thread);
    const bool recent = fs->now_ns - last.at_ns < REPEAT_NS;
    struct fs_call *c = fs_call_begin(fs, req, FS_CALL_READS);
    if (c == NULL) {
        return;
    }
    c->is_stat = true;
    fs->has_hidden_users |= fs->system.is_hidden != NULL &&
                            fs->system.is_hidden(c->who.uid, c->who.thread);
    const int error = fs_target_resolve(c, &c->target, parent, name);
    if (error != 0) {
        fs_reply_errno(c, error == EINVAL ? ENOENT : error);
        return;
    }
    /* A write without a leader is refused below, with its own error. */
    if (recent && last.timed_out == hash_bytes(buf_bytes(&c->target.key), 0) &&
        (fs_status(c->fs).writable || c->who.thread == 0 ||
         !c->fs->system.is_writing(c->who.thread))) {
        fs_reply_status(c, ST_TIMEOUT); /* see fs/ops/intent.c */
        return;
    }
    relink_dropped(c);
    note_dropped_name(c, fs_replay_leaving(c->fs, &c->target));
    const struct fs_node *had = holder_of(fs, &c->target);
    c->op.lookup.had = had != NULL ? had->id : 0;
    c->op.lookup.revalidates = may_be_cached(fs, &c->target, had);
    c->op.lookup.found_by_path = last.revalidated == c->target.parent->id;
    c->looks_in = !fs_node_is_gone(c->target.parent) ? c->target.parent : NULL;
    c->op.lookup.previous = last.node;
    fs_last_lookup_of(fs, c->who.thread)->entered =
        may_come_by_path(c) ? c->target.parent->id : 0;
    c->op.lookup.previous_renamed_in = last.renamed_in;
    c->op.lookup.began_ns = fs->now_ns;
    c->op.lookup.awaits_replays = recent && last.had_two_inodes;
    if (recent && last.moved != c->target.parent->id) {
        c->op.lookup.moved = last.moved; /* it did not get in there */
        c->op.lookup.moved_ns = last.at_ns;
        c->op.lookup.detoured = last.detoured;
    }
    if (fs->options.consistency == FS_LINEARIZABLE) {
        fs_intent_begin(c);
    }
    if (fs_is_linearizable_no_open(&fs->options) && fs_is_remote(fs) &&
        fs->options.kernel_cache && !fs->plain && had != NULL &&
        had->directory) {
        confirm_times_and_look_up(c);
    } else {
        look_up(c);
    }
}
