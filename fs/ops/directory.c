/* MKDIR and RMDIR: directory markers. */

#include <errno.h>
#include <sys/stat.h>

#include "fs/core/access/owners.h"
#include "fs/core/access/role_paths.h"
#include "fs/core/access/sticky.h"
#include "fs/core/attr.h"
#include "fs/core/target.h"
#include "fs/notify/empty_dirs.h"
#include "fs/notify/replay.h"
#include "fs/ops/handlers.h"
#include "fs/ops/local_names.h"
#include "fs/ops/names.h"
#include "lib/base/must.h"

/* --- MKDIR --- */

static void reply_made(struct fs_call *c, struct fs_node *n)
{
    const uint64_t in = c->target.alias;
    fs_reply_entry(c, in != 0 ? fs_node_alias(c->fs, n, in) : n);
}

static void made(struct fs_call *c)
{
    struct fs *fs = c->fs;
    if (!c->txn.result.succeeded) {
        fs_reply_errno(c, EEXIST);
        return;
    }
    const struct kv_range_result *r = &c->txn.result.results[1].range;
    must(r->items_count == 1); /* put by this very transaction */
    const struct bytes below = buf_bytes(&c->target.below);
    fs_replay_overtake(fs, &c->target, fs_call_revision(c));
    reply_made(c, fs_node_of_directory(fs, below, &r->items[0]));
}

static void make(struct fs_call *c);

static void resume(struct fs_call *c)
{
    if (!fs_call_fails(c,
                       fs_target_is_current(c->fs, &c->target) ? 0 : ESTALE)) {
        make(c);
    }
}

static void make(struct fs_call *c)
{
    if (fs_owners_wait_to_create(c, resume)) {
        return;
    }
    const struct bytes below = buf_bytes(&c->target.below);
    struct fs_record record;
    fs_attr_begin(c->fs, c->target.parent, &c->who, S_IFDIR | c->op.create.mode,
                  &record);
    scoped_buf mark = {};
    fs_role_mark_directory(c->fs, below, &record, &mark);
    if (c->fs->options.plain_keys) {
        struct fs_node *n = fs_local_create(c, true, BYTES_NONE, &record);
        if (n != NULL) {
            reply_made(c, n);
        }
        return;
    }
    (void)fs_call_txn(c);
    if (!fs_key_is_marker(buf_bytes(&c->target.key))) {
        fs_call_if_absent(c, fs_target_key(&c->target));
    }
    fs_call_if_no_directory(c, &c->target);
    fs_call_then_create(c, below, BYTES_NONE, &record);
    fs_call_then(c, fs_op_group(below, buf_bytes(&c->target.end)));
    fs_call_within(c, c->target.parent);
    fs_call_ask_or_fail(c, made);
}

void fs_mkdir(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode)
{
    struct fs_call *c = fs_names_begin(req, parent, name);
    if (c == NULL) {
        return;
    }
    if (c->target.kind == FS_TARGET_DIRECTORY && c->target.below.size > 0) {
        fs_continued_mkdir(c);
        return;
    }
    if (c->target.kind != FS_TARGET_KEY ||
        fs_target_is_pending(c->fs, &c->target)) {
        /* %root is always there; %value is a file's name. */
        fs_reply_errno(c, c->target.kind == FS_TARGET_VALUE ? EINVAL : EEXIST);
        return;
    }
    c->op.create.mode = mode;
    make(c);
}

/* --- RMDIR --- */

static void removed(struct fs_call *c)
{
    struct fs *fs = c->fs;
    const struct kv_op_result *results = c->txn.result.results;
    if (!c->txn.result.succeeded) {
        const bool any = results[0].range.items_count > 0;
        const bool file =
            fs_key_is_shown(fs, buf_bytes(&c->target.key), results[1].range);
        struct fs_node *n = fs_node_find(fs, true, buf_bytes(&c->target.below));
        if (!any && !file && n != NULL && n->state == FS_NODE_EMPTY) {
            fs_linger_end(fs, n, false); /* this call tells it */
            fs_names_done(c);
            return;
        }
        fs_reply_errno(c, any || (file && n != NULL && n->local != NULL)
                              ? ENOTEMPTY
                          : file ? ENOTDIR
                                 : ENOENT);
        return;
    }
    fs_names_done(c);
}

static void rmdir_ask(struct fs_call *c)
{
    const struct bytes below = buf_bytes(&c->target.below);
    if (fs_has_pending_below(c->fs, below) ||
        fs_linger_any_below(c->fs, below)) {
        fs_reply_errno(c, ENOTEMPTY);
        return;
    }
    if (c->target.kind == FS_TARGET_DIRECTORY) {
        if (below.size == 0) {
            fs_reply_errno(c, EBUSY); /* %root stays */
            return;
        }
        fs_continued_rmdir(c);
        return;
    }
    if (fs_waits_for_holds(c, below, rmdir_ask)) {
        return;
    }
    /* The marker is there and is no file; nothing comes behind it; the
     * directory has no value of its own. */
    (void)fs_call_txn(c);
    buf_clear(&c->data);
    buf_append(&c->data, below);
    buf_append_byte(&c->data, 0);
    const struct kv_keys rest = {.key = buf_bytes(&c->data),
                                 .end = buf_bytes(&c->target.end)};
    const struct kv_keys marker = {.key = below};
    fs_call_if(c, marker, KV_COMPARE_VALUE, KV_COMPARE_EQUAL, 0);
    fs_call_if_absent(c, rest);
    if (!fs_key_is_marker(buf_bytes(&c->target.key))) {
        fs_call_if_absent(c, fs_target_key(&c->target));
    }
    fs_call_then(c, (struct kv_op){.type = KV_OP_DELETE_RANGE,
                                   .delete_range = {.keys = marker}});
    fs_call_else(c, fs_op_group(below, buf_bytes(&c->target.end)));
    fs_call_else(c, fs_op_key(fs_target_key(&c->target)));
    fs_call_if_seen(c, below);
    fs_call_ask_or_fail(c, removed);
}

void fs_rmdir(fuse_req_t req, fuse_ino_t parent, const char *name)
{
    struct fs_call *c = fs_names_begin(req, parent, name);
    if (c != NULL &&
        !fs_call_fails(c, c->target.kind == FS_TARGET_VALUE ? ENOTDIR : 0) &&
        !fs_names_stick(c, &c->target)) {
        rmdir_ask(c);
    }
}
