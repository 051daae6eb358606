/* Looks up names in .keelfs/at and .keelfs/log. */

#include "fs/control/history.h"
#include "fs/control/key_list.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "fs/control/line_filter.h"
#include "fs/core/access/owners.h"
#include "fs/core/path.h"
#include "fs/core/target.h"
#include "lib/base/moment.h"
#include "lib/base/must.h"

/* --- parsing revisions and times --- */

static bool read_number(const char *text, const char **ret_rest, int64_t *ret)
{
    char *end;
    errno = 0;
    const long long number = strtoll(text, &end, 10);
    *ret = number;
    *ret_rest = end;
    return *text >= '0' && *text <= '9' && errno == 0;
}

/* Resolves a name in at/ to a revision, without a request to the store.
 *   ST_NOT_FOUND    the name is malformed
 *   ST_UNSUPPORTED  the server must resolve the time *ret_ns
 *   ST_COMPACTED, ST_FUTURE_REVISION */
static enum status revision_of(struct fs *fs, const char *name, int64_t *ret,
                               int64_t *ret_ns)
{
    const int64_t now_ns = fs_wall_ns(fs);
    struct moment m;
    if (!moment_parse(name, now_ns, MOMENT_UTC, &m)) {
        return ST_NOT_FOUND;
    }
    *ret = m.revision;
    *ret_ns = m.time_ns;
    if (!m.is_time) {
        return m.revision > 0 ? ST_OK : ST_NOT_FOUND;
    }
    return m.time_ns > now_ns ? ST_FUTURE_REVISION
                              : kv_revision_at(fs->kv, m.time_ns, ret);
}

/* --- permissions, and looking up log/ and at/REVISION --- */

bool fs_past_is_closed(const struct fs *fs, bool sees_all)
{
    return fs->lost_modes && !sees_all;
}

int fs_past_may(fuse_req_t req, const struct fs_vnode *v, int mask)
{
    const struct fs_asker who = fs_asker_of(req);
    struct stat attr = v->attr;
    (void)fs_owners_show(who.fs, &attr);
    return (mask & W_OK) != 0 ? EROFS
           : fs_past_is_closed(fuse_req_userdata(req), fs_sees_all(&who)) ||
                   !fs_attr_allows(&attr, &who, mask)
               ? EACCES
               : 0;
}

void fs_log_lookup_top(fuse_req_t req, const char *suffix)
{
    const struct fs *fs = fuse_req_userdata(req);
    struct fs_vnode v = {.kind = FS_V_LOG_DIRECTORY,
                         .key = buf_bytes(&fs->prefix)};
    if (*suffix != '\0' && (!read_number(suffix + 1, &suffix, &v.number) ||
                            *suffix != '\0' || v.number == 0)) {
        /* The reply fails only if the request was aborted. */
        (void)fs_send_err(req, ENOENT);
    } else {
        fs_vnode_reply_entry(req, &v, 0);
    }
}

void fs_changes_lookup_top(fuse_req_t req)
{
    const struct fs *fs = fuse_req_userdata(req);
    const struct fs_vnode v = {.kind = FS_V_LOG_DIRECTORY,
                               .number = FS_CHANGES_REVISION,
                               .key = buf_bytes(&fs->prefix)};
    fs_vnode_reply_entry(req, &v, 0);
}

static int errno_of(enum status st)
{
    return st == ST_FUTURE_REVISION ? EINVAL : status_errno(st);
}

/* Replies with the root directory at the requested revision, if that revision
 * exists. */
static void root_found(struct fs_call *c)
{
    const struct kv_range_result *r = &c->range.result;
    struct fs_vnode v = {.kind = FS_V_PAST_DIRECTORY,
                         .number = c->range.spec.revision,
                         .key = buf_bytes(&c->fs->prefix)};
    if (fs_call_status(c) != ST_OK) {
        fs_reply_errno(c, errno_of(fs_call_status(c)));
        return;
    }
    if (r->items_count > 0 && r->items[0].group) {
        fs_attr_stored_of_item(c->fs, &r->items[0], &v.attr);
    }
    /* The entry is not cached, because a name such as "@-1m" refers to another
     * revision as time passes. */
    fs_vnode_reply_entry(c->req, &v, 0);
    fs_call_replied(c);
}

static void read_root(struct fs_call *c, int64_t revision)
{
    const struct bytes prefix = buf_bytes(&c->fs->prefix);
    fs_path_end(prefix, &c->target.end);
    struct kv_range_spec *range = fs_call_range(c);
    *range = fs_op_group(prefix, buf_bytes(&c->target.end)).range;
    range->revision = revision;
    fs_call_ask(c, root_found);
}

static void time_found(struct fs_call *c)
{
    if (fs_call_status(c) != ST_OK) {
        fs_reply_errno(c, errno_of(fs_call_status(c)));
    } else {
        read_root(c, c->range.result.count);
    }
}

static void lookup_revision(fuse_req_t req, struct fs *fs, const char *name)
{
    int64_t revision = 0, time_ns = 0;
    const enum status st = revision_of(fs, name, &revision, &time_ns);
    const bool needs_server = st == ST_UNSUPPORTED && fs_is_remote(fs);
    if (st != ST_OK && !needs_server) {
        (void)fs_send_err(req, errno_of(st));
        return;
    }
    struct fs_call *c = fs_call_begin(fs, req, FS_CALL_READS);
    if (c != NULL && needs_server) {
        *fs_call_range(c) =
            (struct kv_range_spec){.keys = {.key = buf_bytes(&fs->prefix)},
                                   .keys_only = true,
                                   .count_only = true,
                                   .time_ns = time_ns};
        fs_call_ask(c, time_found);
    } else if (c != NULL) {
        read_root(c, revision);
    }
}

/* --- names below at/REVISION and log/ --- */

/* Replies with the entry that a lookup has found. c->flags is true for a lookup
 * in log/, and c->offset is the revision. `item` is NULL if the key does not
 * exist. */
static void reply_found(struct fs_call *c, const struct kv_item *item,
                        bool directory)
{
    const bool log = c->flags != 0;
    struct fs_vnode v = {
        .kind = directory ? (log ? FS_V_LOG_DIRECTORY : FS_V_PAST_DIRECTORY)
                          : (log ? FS_V_LOG_FILE : FS_V_PAST_FILE),
        .number = c->offset,
        .key = buf_bytes(directory ? &c->target.below : &c->target.key)};
    if (item != NULL) {
        fs_attr_stored_of_item(c->fs, item, &v.attr);
    }
    if (item != NULL && v.kind == FS_V_LOG_FILE) {
        const struct stat file = v.attr;
        v.attr = fs_vnode_default_attr(c->fs, v.kind);
        v.attr.st_uid = file.st_uid;
        v.attr.st_gid = file.st_gid;
        /* Only users who may read the file may read its log. */
        v.attr.st_mode &= file.st_mode | S_IFMT;
    }
    fs_vnode_reply_entry(c->req, &v, log ? 0 : fs_past_cache_s(c->fs));
    fs_call_replied(c);
}

static void attributes_found(struct fs_call *c)
{
    const struct kv_range_result *r = &c->range.result;
    if (r->items_count == 0) {
        fs_reply_errno(c, ESTALE);
    } else {
        reply_found(c, &r->items[0], r->items[0].group);
    }
}

static void found(struct fs_call *c)
{
    const struct kv_op_result *results = c->txn.result.results;
    const bool log = c->flags != 0;
    struct fs_found found = {.file = NULL};
    bool directory = c->target.kind == FS_TARGET_DIRECTORY &&
                     results[0].range.items_count > 0;
    if (c->target.kind != FS_TARGET_DIRECTORY) {
        found = fs_target_found(&c->target, results);
        directory = found.directory != NULL;
    }
    const struct kv_item *item = directory ? found.directory : found.file;
    /* A key's log can be opened before the key exists. */
    if (!directory && item == NULL &&
        (!log || c->target.kind == FS_TARGET_DIRECTORY)) {
        fs_reply_errno(c, ENOENT);
    } else if (!log && item != NULL && item->attrs.size == 0) {
        /* Through the API, only a range request returns the attributes; a
         * transaction does not. */
        *fs_call_range(c) = c->success[directory ? 1 : 0].range;
        c->inner = true; /* the name is already authorized */
        fs_call_ask_or_fail(c, attributes_found);
    } else {
        reply_found(c, item, directory);
    }
}

static void lookup_below(struct fs_call *c, const struct fs_vnode *in,
                         const char *name)
{
    const int error = fs_target_resolve_in(c->fs, &c->target, in->key, name);
    if (error != 0) {
        fs_reply_errno(c, error == EINVAL ? ENOENT : error);
        return;
    }
    struct kv_txn_spec *txn = fs_call_txn(c);
    const bool log = fs_vkinds[in->kind].ops == &fs_log_ops;
    c->offset = in->number;
    c->flags = log;
    if (c->target.kind == FS_TARGET_DIRECTORY && c->target.below.size == 0) {
        reply_found(c, NULL, true); /* %root always exists, as in the mount */
        return;
    }
    if (c->target.kind == FS_TARGET_DIRECTORY) {
        c->success[0] =
            fs_op_group(buf_bytes(&c->target.below), buf_bytes(&c->target.end));
        c->success[0].range.grouped = false;
        txn->success_count = 1;
    } else {
        txn->success_count = fs_target_look(&c->target, c->success);
    }
    for (size_t i = 0; i < txn->success_count; i++) {
        /* History never changes, so it needs no linearizable read. */
        c->success[i].range.revision = log ? 0 : in->number;
        c->success[i].range.serializable =
            !log || c->fs->options.consistency == FS_SERIALIZABLE;
    }
    fs_call_ask_or_fail(c, found);
}

void fs_past_lookup(fuse_req_t req, const struct fs_vnode *v, const char *name)
{
    struct fs *fs = fuse_req_userdata(req);
    if (v->kind == FS_V_AT) {
        lookup_revision(req, fs, name);
    } else if (v->kind == FS_V_LOG_DIRECTORY &&
               strcmp(name, fs_vkinds[FS_V_LOG_ALL].name) == 0) {
        fs_vnode_lookup(req, v, name);
    } else if (v->kind == FS_V_LOG_DIRECTORY && v->number == 0 &&
               v->key.size > 0 && strcmp(name, FS_KEY_LIST_NAME) == 0) {
        fs_vnode_reply_entry(req,
                             &(struct fs_vnode){.kind = FS_V_LOG_ALL,
                                                .number = FS_KEY_LIST_REVISION,
                                                .key = v->key},
                             0);
    } else {
        struct fs_call *c = fs_call_begin(fs, req, FS_CALL_READS);
        if (c != NULL) {
            lookup_below(c, v, name);
        }
    }
}
