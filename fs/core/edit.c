/* See edit.h. */

#include "fs/core/edit.h"

#include "fs/core/local.h"
#include "fs/core/target.h"

bool fs_edit_was_refused(const struct fs_request *r)
{
    const enum status st = r->call.status;
    return (st == KV_EDIT_REFUSED || st == ST_OLD_MEMBER) && r->has_edit;
}

bool fs_edit_is_possible(const struct fs_request *r, const struct fs_node *n)
{
    return n->state == FS_NODE_STORED && !n->directory && n->special == 0 &&
           !fs_key_is_marker(fs_node_key(n)) &&
           fs_hold_find(r->fs, fs_node_key(n)) == NULL &&
           !fs_edit_was_refused(r) && fs_status(r->fs).edits;
}

struct kv_edit fs_edit_of(const struct fs_node *n, uint32_t checked)
{
    return (struct kv_edit){.ino = n->ino,
                            .checked = checked,
                            .expected = {.number = n->record.number,
                                         .given = n->record.given & checked,
                                         .mode = n->record.mode,
                                         .uid = n->record.uid,
                                         .gid = n->record.gid}};
}

void fs_edit_attributes(const struct kv_edit *e, const struct fs_node *n,
                        struct kv_compare *compare, struct kv_put *put,
                        struct buf *storage)
{
    buf_clear(storage);
    kv_edit_write(e, storage);
    compare->target = KV_COMPARE_CREATE;
    compare->number = n->create_revision;
    put->set_attrs = false;
    put->attrs = BYTES_NONE;
    put->edit = buf_bytes(storage);
}
