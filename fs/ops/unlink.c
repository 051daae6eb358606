/* UNLINK, and what all calls begin with that change names. */

#include <errno.h>
#include <stdio.h>
#include <unistd.h>

#include "fs/core/access/sticky.h"
#include "fs/core/attr.h"
#include "fs/core/quorum.h"
#include "fs/core/target.h"
#include "fs/core/unlinking.h"
#include "fs/file/handle.h"
#include "fs/file/lease_inherit.h"
#include "fs/notify/replay.h"
#include "fs/notify/revision.h"
#include "fs/ops/handlers.h"
#include "fs/ops/local_names.h"
#include "fs/ops/names.h"

static int may_change(struct fs_call *c, const struct fs_target *t)
{
    const int error = fs_target_gone_errno(c, t);
    if (error != 0) {
        return error;
    }
    if (!fs_may(c->fs, t->parent, &c->who, W_OK | X_OK)) {
        return EACCES;
    }
    fs_call_locks(c, t->parent);
    return 0;
}

struct fs_call *fs_names_resolve(fuse_req_t req, fuse_ino_t parent,
                                 const char *name)
{
    struct fs *fs = fuse_req_userdata(req);
    const uint64_t found = fs_last_lookup_of(fs, fs_asker_of(req).thread)->node;
    struct fs_call *c = fs_call_begin(fs, req, FS_CALL_WRITES);
    if (c == NULL ||
        fs_call_fails(c, fs_target_resolve(c, &c->target, parent, name))) {
        return NULL;
    }
    /* All hidden processes have thread 0, so the lookup may be another's. */
    c->found_last = c->who.thread != 0 ? found : 0;
    return c;
}

bool fs_names_refused(struct fs_call *c)
{
    int error = may_change(c, &c->target);
    if (error == 0 && c->other.parent != NULL) {
        error = may_change(c, &c->other);
        /* The kernel checks the old name completely before the new one. */
        if (error == EACCES && fs_names_stick(c, &c->target)) {
            return true;
        }
    }
    return fs_call_fails(c,
                         error == 0 && !fs_is_writable(c->fs) ? EROFS : error);
}

struct fs_call *fs_names_begin(fuse_req_t req, fuse_ino_t parent,
                               const char *name)
{
    struct fs_call *c = fs_names_resolve(req, parent, name);
    return c == NULL || fs_names_refused(c) ? NULL : c;
}

/* True as for fs_replay_overtake(). */
static bool name_done(struct fs_call *c, const struct fs_target *t)
{
    const bool displaced = fs_replay_overtake(c->fs, t, fs_call_revision(c));
    struct fs_node *n = t->kind == FS_TARGET_KEY
                            ? fs_node_find(c->fs, true, buf_bytes(&t->below))
                            : NULL;
    if (n != NULL && n->stray) {
        fs_replay_relink(c->fs, n); /* the kernel moves only its alias */
    }
    return displaced;
}

/* The kernel marks the directory that it found under a removed or replaced name
 * as dead, and lists it as empty from then on. If another mount has moved that
 * directory away since the lookup, it needs a new inode. */
static void lose_moved_directory(struct fs_call *c, const struct fs_target *t)
{
    struct fs_node *n = fs_node_numbered(c->fs, c->found_last);
    if (n != NULL && n->directory && n->state == FS_NODE_STORED &&
        fs_replay_moves_away(c->fs, t, n)) {
        fs_node_lose(c->fs, n); /* the replay still holds it */
    }
}

void fs_names_done(struct fs_call *c)
{
    if (c->other.parent == NULL) {
        lose_moved_directory(c, &c->target);
    } else if ((c->flags & RENAME_EXCHANGE) == 0) {
        lose_moved_directory(c, &c->other);
    }
    const bool displaced = name_done(c, &c->target);
    fs_unlinking_end(c);
    if (c->other.parent != NULL) {
        if (name_done(c, &c->other) && (c->flags & RENAME_EXCHANGE) != 0) {
            fs_replay_renew(c->fs, &c->target);
        }
        if (displaced) {
            fs_replay_renew(c->fs, &c->other);
        }
    }
    if (c->fs->options.plain_keys && c->target.parent->state == FS_NODE_EMPTY) {
        fs_local_name_left(c->fs, buf_bytes(&c->target.key));
    }
    fs_reply_errno(c, 0);
}

static void unlink_ask(struct fs_call *c);

static void unlinked(struct fs_call *c)
{
    struct fs *fs = c->fs;
    if (!c->txn.result.succeeded) {
        const struct fs_found found =
            fs_call_found(c, &c->target, c->txn.result.results);
        if (found.directory != NULL) {
            fs_reply_errno(c, EISDIR);
            return;
        }
        /* A file that only this mount has seen goes without a revision. */
        struct fs_node *n = fs_target_file(fs, &c->target);
        if (n != NULL && n->state == FS_NODE_NEW) {
            if (fs_waits_for_file(c, &c->target, unlink_ask)) {
                return; /* it has begun to be published meanwhile */
            }
            fs_node_end(fs, n, FS_NODE_REMOVED);
            fs_reply_errno(c, 0);
            return;
        }
        fs_reply_errno(c, ENOENT);
        return;
    }
    fs_names_done(c);
}

/* Publications on their way out would come after the file has gone. */
bool fs_waits_for_file(struct fs_call *c, const struct fs_target *t,
                       void (*next)(struct fs_call *c))
{
    struct fs_node *n = fs_target_file(c->fs, t);
    return n != NULL && fs_publish_waits(c, n, fs_writing_published(n), next);
}

static void unlink_ask(struct fs_call *c)
{
    if (fs_waits_for_file(c, &c->target, unlink_ask)) {
        return;
    }
    const struct kv_keys key = fs_target_key(&c->target);
    struct fs_node *n = fs_target_file(c->fs, &c->target);
    if (n != NULL && n->state == FS_NODE_LOCAL) {
        if (fs_local_may_change(c, key.key)) {
            fs_call_hold_node(c, n);
            fs_node_end(c->fs, n, FS_NODE_REMOVED);
            fs_names_done(c);
        }
        return;
    }
    fs_unlinking_begin(c, n);
    (void)fs_call_txn(c);
    fs_call_if_file(c, &c->target);
    /* The directory stays, whose marker's value was the file. */
    fs_call_then(
        c, fs_key_is_marker(key.key)
               ? (struct kv_op){.type = KV_OP_PUT,
                                .put = {.key = key.key, .keep_lease = true}}
               : (struct kv_op){.type = KV_OP_DELETE_RANGE,
                                .delete_range = {.keys = key}});
    fs_call_else_look(c, &c->target);
    fs_call_if_seen(c, key.key);
    fs_call_ask_or_fail(c, unlinked);
}

void fs_unlink(fuse_req_t req, fuse_ino_t parent, const char *name)
{
    struct fs_call *c = fs_names_begin(req, parent, name);
    if (c == NULL) {
        return;
    }
    if (c->target.kind == FS_TARGET_DIRECTORY) {
        fs_reply_errno(c, EISDIR);
        return;
    }
    if (fs_names_stick(c, &c->target)) {
        return;
    }
    fs_inheritance_leave(c);
    unlink_ask(c);
}
