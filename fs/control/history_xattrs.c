/* What files had been given at a revision: extended attributes in at/. */

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "fs/control/history.h"
#include "fs/core/attr.h"
#include "fs/core/xattr_codec.h"
#include "fs/ops/getattr.h"
#include "lib/base/must.h"

/* c->kept: the name; NULL: all names are asked for. */
static void got(struct fs_call *c)
{
    const struct kv_range_result *r = &c->range.result;
    struct fs_record record = {.number = 0};
    struct fs_xattr x;
    if (fs_call_status(c) != ST_OK) {
        fs_reply_status(c, fs_call_status(c));
        return;
    }
    if (r->items_count > 0) {
        (void)fs_record_read(r->items[0].attrs, &record); /* else it is empty */
    }
    buf_clear(&c->data);
    if (c->kept == NULL) {
        fs_xattrs_names(record.xattrs, &c->data);
        fs_xattr_reply(c);
    } else if (fs_xattrs_find(record.xattrs, bytes_of(c->kept), &x)) {
        buf_append(&c->data, x.value);
        fs_xattr_reply(c);
    } else {
        fs_reply_errno(c, ENODATA);
    }
}

static void ask(fuse_req_t req, fuse_ino_t id, const char *name, size_t size)
{
    struct fs *fs = fuse_req_userdata(req);
    const struct fs_past *what = fs_past_of(fs, id);
    struct fs_call *c = fs_call_begin(fs, req, FS_CALL_READS);
    if (c == NULL) {
        return;
    }
    const struct fs_asker who = fs_asker_of(req);
    const int error = what == NULL                          ? ESTALE
                      : what->log || what->top              ? EOPNOTSUPP
                      : name == NULL                        ? 0
                      : strncmp(name, "user.", 5) != 0      ? EOPNOTSUPP
                      : !fs_past_allows(fs, id, &who, R_OK) ? EACCES
                                                            : 0;
    if (error != 0) {
        fs_reply_errno(c, error);
        return;
    }
    if (name != NULL) {
        char *copy = xmalloc(strlen(name) + 1);
        (void)stpcpy(copy, name);
        fs_call_keep(c, copy, free);
    }
    c->size = size;
    buf_clear(&c->target.key);
    buf_append(&c->target.key, what->key);
    *fs_call_range(c) =
        (struct kv_range_spec){.keys = {.key = buf_bytes(&c->target.key)},
                               .revision = what->revision,
                               .keys_only = true,
                               .serializable = true};
    fs_call_ask(c, got);
}

void fs_past_getxattr(fuse_req_t req, fuse_ino_t id, const char *name,
                      size_t size)
{
    ask(req, id, name, size);
}

void fs_past_listxattr(fuse_req_t req, fuse_ino_t id, size_t size)
{
    ask(req, id, NULL, size);
}
