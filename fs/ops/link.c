/* LINK.
 *
 * One key has one path, so there are no hard links, and it is EPERM.  With
 * links=copy the new name gets a copy: one transaction, which compares that the
 * name is free and the file is what was read.  Until one of the two changes or
 * goes, both show two links and one number: that is how programs that make a
 * lock by linking see that they have it.
 */

#include <errno.h>
#include <sys/stat.h>

#include "fs/core/attr.h"
#include "fs/core/target.h"
#include "fs/file/handle.h"
#include "fs/notify/replay.h"
#include "fs/ops/handlers.h"
#include "fs/ops/names.h"
#include "lib/base/must.h"

static void link_ask(struct fs_call *c);

static void linked(struct fs_call *c)
{
    struct fs *fs = c->fs;
    const struct kv_txn_result *r = &c->txn.result;
    if (fs_call_status(c) != ST_OK) {
        fs_reply_status(c, fs_call_status(c));
        return;
    }
    if (!r->succeeded) {
        const struct fs_found found = fs_target_found(&c->target, r->results);
        if (found.file != NULL || found.directory != NULL) {
            fs_reply_errno(c, EEXIST);
        } else {
            link_ask(c); /* the file is another by now */
        }
        return;
    }
    must(r->results[1].range.items_count == 1); /* put by this transaction */
    struct fs_node *n = fs_node_of_item(fs, &r->results[1].range.items[0]);
    fs_node_pair(c->node, n);
    fs_replay_overtake(fs, &c->target, fs_call_revision(c));
    fs_reply_entry(c, n);
}

/* What the file has, but its number and lease. */
static void copy(struct fs_call *c, const struct kv_item *item)
{
    const struct kv_keys from = {.key = fs_node_key(c->node)};
    const struct kv_keys to = fs_target_key(&c->target);
    struct fs_record record;
    (void)fs_record_read(item->attrs, &record); /* else it is empty */
    record.number = fs_number_new(c->fs);
    fs_attr_changes(c->fs, c->node, &record);
    buf_clear(&c->data);
    fs_record_write(&record, &c->data);
    const size_t attrs_size = c->data.size;
    buf_append(&c->data, item->value);
    buf_clear(&c->other.key);
    buf_append(&c->other.key, from.key);
    const struct bytes all = buf_bytes(&c->data);
    const int64_t revision = item->mod_revision;
    struct kv_txn_spec *txn = fs_call_txn(c);
    c->compares[0] =
        (struct kv_compare){.keys = {.key = buf_bytes(&c->other.key)},
                            .target = KV_COMPARE_MOD,
                            .number = revision};
    c->compares[1] =
        (struct kv_compare){.keys = to, .target = KV_COMPARE_CREATE};
    txn->compares_count = 2;
    if (c->target.kind == FS_TARGET_KEY) {
        c->compares[txn->compares_count++] = (struct kv_compare){
            .keys = fs_target_below(&c->target), .target = KV_COMPARE_CREATE};
    }
    c->success[0] =
        (struct kv_op){.type = KV_OP_PUT,
                       .put = {.key = to.key,
                               .value = bytes_after(all, attrs_size),
                               .set_attrs = true,
                               .attrs = {all.data, attrs_size}}};
    c->success[1] = fs_op_key(to);
    txn->success_count = 2;
    txn->failure_count = fs_target_look(&c->target, c->failure);
    fs_call_ask_within(c, c->target.parent, linked);
}

static void got(struct fs_call *c)
{
    const struct fs_node *n = c->node;
    const struct kv_range_result *r = &c->range.result;
    if (fs_call_status(c) != ST_OK) {
        fs_reply_status(c, fs_call_status(c));
    } else if (r->items_count == 0 || n->life != FS_THERE ||
               r->items[0].mod_revision != n->mod_revision) {
        link_ask(c); /* it has changed meanwhile */
    } else if (r->items[0].value_size >
               fs_value_size_max(c->fs, buf_bytes(&c->target.key))) {
        fs_reply_errno(c, EPERM);
    } else {
        copy(c, &r->items[0]);
    }
}

/* What was written to it goes along. */
static void link_ask(struct fs_call *c)
{
    struct fs_node *n = c->node;
    if (n->closing > 0) {
        fs_call_wait(c, &n->waiters, link_ask);
        return;
    }
    struct fs_writing *w = fs_writing_published(n);
    struct fs_writing *waits = w == NULL ? fs_writing_waiting(n) : NULL;
    if (w != NULL || waits != NULL) {
        fs_call_wait(c, w != NULL ? &w->waiters : &waits->waiters, link_ask);
        if (waits != NULL) {
            fs_publish(waits, FS_PUBLISH_SYNC);
        }
        return;
    }
    const struct fs_node *there =
        fs_node_find(c->fs, false, buf_bytes(&c->target.key));
    if (n->life != FS_THERE || (there != NULL && there->life == FS_NEW)) {
        fs_reply_errno(c, n->life != FS_THERE ? ENOENT : EEXIST);
        return;
    }
    buf_clear(&c->other.key);
    buf_append(&c->other.key, fs_node_key(n));
    fs_call_range(c)->keys.key = buf_bytes(&c->other.key);
    fs_call_ask(c, got);
}

void fs_link(fuse_req_t req, fuse_ino_t id, fuse_ino_t parent, const char *name)
{
    struct fs *fs = fuse_req_userdata(req);
    struct fs_node *n = fs_node_of(fs, id);
    if (!fs->options.copies_links || n == NULL || n->directory ||
        (n->special != 0 && !S_ISLNK(n->special))) {
        (void)fuse_reply_err(req, EPERM); /* or aborted */
        return;
    }
    struct fs_call *c =
        fs_names_begin(req, &(struct fs_names){.parent = parent, .name = name});
    if (c == NULL) {
        return;
    }
    if (c->target.kind == FS_TARGET_DIRECTORY ||
        fs_key_is_marker(buf_bytes(&c->target.key))) {
        fs_reply_errno(c, EINVAL);
        return;
    }
    fs_call_hold_node(c, n);
    link_ask(c);
}
