/* The LINK operation.
 *
 * A key has one path, so hard links fail with EPERM. With links=copy the new
 * name gets a copy instead, in one transaction that checks that the name is
 * free and the file is unchanged. Until either file changes or is removed, both
 * show two links and one inode number. Programs that lock by linking check
 * that. */

#include <errno.h>
#include <sys/stat.h>

#include "fs/core/attr.h"
#include "fs/core/target.h"
#include "fs/core/times.h"
#include "fs/file/handle.h"
#include "fs/notify/replay.h"
#include "fs/ops/handlers.h"
#include "fs/ops/local_names.h"
#include "fs/ops/names.h"
#include "fs/ops/tmpfile.h"
#include "lib/base/must.h"

static void read_source(struct fs_call *c);

static void linked(struct fs_call *c)
{
    struct fs *fs = c->fs;
    const struct kv_txn_result *r = &c->txn.result;
    if (!r->succeeded) {
        const struct fs_found found = fs_call_found(c, &c->target, r->results);
        if (found.file != NULL || found.directory != NULL) {
            fs_reply_errno(c, EEXIST);
        } else {
            read_source(c); /* the file has changed meanwhile */
        }
        return;
    }
    /* The transaction has just put the key. */
    must(r->results[1].range.items_count == 1);
    struct fs_node *n = fs_node_of_item(fs, &r->results[1].range.items[0]);
    fs_node_pair(c->node, n);
    fs_replay_overtake(fs, &c->target, fs_call_revision(c));
    fs_reply_entry(c, n);
}

static void drop_value(void *value)
{
    payload_drop(value);
}

/* Copies the file's value and attributes, but not its inode number or lease. */
static void copy(struct fs_call *c, const struct kv_item *item)
{
    const struct kv_keys to = fs_target_key(&c->target);
    struct fs_record record;
    /* If the attribute record is damaged, `record` stays empty. */
    (void)fs_record_read(item->attrs, &record);
    record.number = fs_number_new(c->fs);
    fs_times_change(c->fs, c->node, &record);
    record.version = 1;
    if (fs_local_takes(c->fs, to.key, item->value.size)) {
        struct fs_node *n = fs_local_create(c, false, item->value, &record);
        if (n != NULL) {
            fs_node_pair(c->node, n);
            fs_reply_entry(c, n);
        }
        return;
    }
    struct payload *value = payload_copy_of(item->value);
    fs_call_keep(c, value, drop_value);
    buf_clear(&c->other.key);
    buf_append(&c->other.key, fs_node_key(c->node));
    const struct kv_keys from = {.key = buf_bytes(&c->other.key)};
    (void)fs_call_txn(c);
    fs_call_if(c, from, KV_COMPARE_MOD, KV_COMPARE_EQUAL, item->mod_revision);
    fs_call_if_absent(c, to);
    fs_call_if_no_directory(c, &c->target);
    fs_call_then_create(c, to.key, payload_bytes(value), &record);
    fs_call_then(c, fs_op_key(to));
    fs_call_else_look(c, &c->target);
    fs_call_within(c, c->target.parent);
    fs_call_ask_or_fail(c, linked);
}

static void source_read(struct fs_call *c)
{
    const struct fs_node *n = c->node;
    const struct kv_range_result *r = &c->range.result;
    if (r->items_count == 0 || !fs_node_exists(n) ||
        r->items[0].mod_revision != n->mod_revision) {
        read_source(c); /* the file has changed meanwhile */
    } else if (r->items[0].value_size >
               fs_value_size_max(c->fs, buf_bytes(&c->target.key))) {
        fs_reply_errno(c, EPERM);
    } else {
        copy(c, &r->items[0]);
    }
}

/* Publishes buffered writes first, so that the copy has them. */
static void read_source(struct fs_call *c)
{
    struct fs_node *n = c->node;
    if (fs_publish_waits(c, n, fs_writing_published(n), read_source)) {
        return;
    }
    struct fs_writing *w = fs_writing_waiting(n);
    if (w != NULL) {
        fs_publish_for(c, w, FS_PUBLISH_SYNC, read_source);
        return;
    }
    if (!fs_node_exists(n) || fs_target_is_pending(c->fs, &c->target)) {
        fs_reply_errno(c, !fs_node_exists(n) ? ENOENT : EEXIST);
        return;
    }
    buf_clear(&c->other.key);
    buf_append(&c->other.key, fs_node_key(n));
    fs_call_range(c)->keys.key = buf_bytes(&c->other.key);
    fs_call_ask_or_fail(c, source_read);
}

void fs_link(fuse_req_t req, fuse_ino_t id, fuse_ino_t parent, const char *name)
{
    struct fs *fs = fuse_req_userdata(req);
    struct fs_node *n = fs_node_of(fs, id);
    if (n != NULL && fs_node_is_unnamed(n)) {
        fs_tmpfile_link(req, n, parent, name);
        return;
    }
    if (!fs->options.copies_links || n == NULL || n->directory ||
        (n->special != 0 && !S_ISLNK(n->special))) {
        /* The reply fails only if the request was aborted. */
        (void)fuse_reply_err(req, EPERM);
        return;
    }
    struct fs_call *c = fs_names_begin(req, parent, name);
    if (c == NULL) {
        return;
    }
    if (c->target.kind == FS_TARGET_DIRECTORY ||
        fs_key_is_marker(buf_bytes(&c->target.key))) {
        fs_reply_errno(c, EINVAL);
        return;
    }
    fs_call_hold_node(c, n);
    read_source(c);
}
