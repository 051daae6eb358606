/* Files and links of .keelfs/at.  A file's value is read when it is opened, and
 * stays with the handle whatever is compacted later. */

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "fs/control/history.h"
#include "fs/core/attr.h"
#include "fs/core/fh_table.h"
#include "fs/file/handle.h"
#include "lib/base/must.h"

#define TO_EXECUTE 0x20 /* the kernel's FMODE_EXEC */

static struct fs_past_file *file_of(fuse_req_t req,
                                    const struct fuse_file_info *file)
{
    return fs_opened(fuse_req_userdata(req), file->fh);
}

static void ask_value(struct fs_call *c, const struct fs_past *what,
                      void (*next)(struct fs_call *c))
{
    struct kv_range_spec *range = fs_call_range(c);
    buf_clear(&c->target.key);
    buf_append(&c->target.key, what->key);
    range->keys.key = buf_bytes(&c->target.key);
    range->revision = what->revision;
    range->serializable = true; /* what was does not change */
    fs_call_ask(c, next);
}

/* The value that was asked for; false: replied, it is no longer there. */
static bool has_value(struct fs_call *c, struct bytes *ret)
{
    if (fs_call_status(c) != ST_OK) {
        fs_reply_status(c, fs_call_status(c));
    } else if (c->range.result.items_count == 0) {
        fs_reply_errno(c, ESTALE);
    } else {
        *ret = c->range.result.items[0].value;
        return true;
    }
    return false;
}

static void opened(struct fs_call *c)
{
    struct bytes value;
    if (!has_value(c, &value)) {
        return;
    }
    if (!fs_views_have_room(c->fs, value.size)) {
        fs_reply_errno(c, ENOMEM);
        return;
    }
    struct fs_past_file *f = fs_past_file_new(c->fs);
    buf_append(&f->text, value);
    c->file.fh = f->number;
    c->file.keep_cache = fs_past_is_cached(c->fs);
    if (fuse_reply_open(c->req, &c->file) != 0) {
        fs_past_file_free(f); /* nobody will release it */
    }
    fs_call_replied(c);
}

void fs_past_open(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *file)
{
    struct fs *fs = fuse_req_userdata(req);
    const struct fs_past *what = fs_past_of(fs, id);
    const struct fs_asker who = fs_asker_of(req);
    const int want = (file->flags & TO_EXECUTE) != 0 ? X_OK : R_OK;
    const bool writes =
        (file->flags & O_ACCMODE) != O_RDONLY || (file->flags & O_TRUNC) != 0;
    const int error = what == NULL                          ? ESTALE
                      : writes                              ? EROFS
                      : !fs_past_allows(fs, id, &who, want) ? EACCES
                                                            : 0;
    if (error != 0) {
        (void)fuse_reply_err(req, error); /* or aborted */
        return;
    }
    struct fs_call *c = fs_call_begin(fs, req, FS_CALL_READS);
    if (c == NULL) {
        return;
    }
    c->file = *file;
    if (what->log) {
        fs_log_open(c, id, what);
    } else {
        ask_value(c, what, opened);
    }
}

void fs_past_read(fuse_req_t req, fuse_ino_t id, size_t size, off_t offset,
                  struct fuse_file_info *file)
{
    (void)id;
    struct fs_past_file *f = file_of(req, file);
    if (f->log != NULL) {
        fs_log_read(req, f->log, size, offset, file);
        return;
    }
    const struct bytes rest = bytes_after(
        buf_bytes(&f->text), offset >= 0 && (uint64_t)offset < f->text.size
                                 ? (size_t)offset
                                 : f->text.size);
    (void)fuse_reply_buf(req, (const char *)rest.data,
                         rest.size < size ? rest.size : size);
}

struct fs_past_file *fs_past_file_new(struct fs *fs)
{
    struct fs_past_file *f = xcalloc(1, sizeof *f);
    f->fs = fs;
    f->number = fs_opened_add(fs, f);
    list_push(&fs->past_files, &f->link);
    return f;
}

void fs_past_file_free(struct fs_past_file *f)
{
    fs_opened_remove(f->fs, f->number);
    if (f->log != NULL) {
        fs_log_free(f->log);
    }
    list_remove(&f->link);
    buf_fini(&f->text);
    free(f);
}

void fs_past_release(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *file)
{
    (void)id;
    fs_past_file_free(file_of(req, file));
    (void)fuse_reply_err(req, 0);
}

static void got_target(struct fs_call *c)
{
    struct bytes value;
    if (has_value(c, &value)) {
        buf_clear(&c->data);
        buf_append(&c->data, value);
        buf_append_byte(&c->data, 0);
        (void)fuse_reply_readlink(c->req, (const char *)c->data.data);
        fs_call_replied(c);
    }
}

void fs_past_readlink(fuse_req_t req, fuse_ino_t id)
{
    struct fs *fs = fuse_req_userdata(req);
    const struct fs_past *what = fs_past_of(fs, id);
    if (what == NULL || !S_ISLNK(fs_past_attr(fs, id)->st_mode)) {
        (void)fuse_reply_err(req, what == NULL ? ESTALE : EINVAL);
        return;
    }
    struct fs_call *c = fs_call_begin(fs, req, FS_CALL_READS);
    if (c != NULL) {
        ask_value(c, what, got_target);
    }
}
