/* The .keelfs directory of a noopen mount. Without OPEN an inode can have only
 * one text, so each look-up creates a new inode with the current text. Files
 * that need a handle or the caller's identity are absent. */

#include <errno.h>
#include <string.h>

#include "fs/control/control_text.h"
#include "fs/core/listing.h"
#include "fs/noopen/state.h"
#include "fs/ops/readdir.h"

static const enum fs_vkind kinds[] = {FS_V_STATUS,   FS_V_LEADER, FS_V_MEMBERS,
                                      FS_V_REVISION, FS_V_HEALTH, FS_V_METRICS};

/* n->number holds the file's enum fs_vkind. */
void fs_report_attr(const struct fs *fs, const struct fs_node *n,
                    struct stat *ret)
{
    *ret = fs_vnode_default_attr(fs, (enum fs_vkind)n->number);
    ret->st_ino = FS_CONTROL_ID_FIRST + n->number;
    fs_attr_set_size(ret, n->size);
}

static void reply_entry(struct fs *fs, fuse_req_t req, enum fs_vkind kind)
{
    if (fs->last_values_bytes > 2 * fs->views_max) {
        /* Cached file values share this counter, but never reach the limit by
         * themselves. Only too many texts of .keelfs files do. */
        /* The reply fails only if the request was aborted. */
        (void)fs_send_err(req, ENOMEM);
        return;
    }
    scoped_buf text = {.size = 0};
    struct fs_node *n = fs_node_hold(fs_node_ghost(fs, false));
    struct fuse_entry_param entry = {
        .ino = n->id, .generation = FS_GENERATION, .attr_timeout = FS_CACHE_S};
    fs_control_text(fs, kind, &text);
    n->number = kind;
    n->size = text.size;
    fs_node_set_last_value(fs, n, payload_copy_of(buf_bytes(&text)));
    fs_report_attr(fs, n, &entry.attr);
    if (fs_send_entry(req, &entry) == 0) {
        fs_node_add_lookup(fs, n);
    }
    fs_node_drop(fs, n);
}

void fs_report_lookup(fuse_req_t req, const char *name)
{
    for (size_t i = 0; i < count_of(kinds); i++) {
        if (strcmp(name, fs_vkinds[kinds[i]].name) == 0) {
            reply_entry(fuse_req_userdata(req), req, kinds[i]);
            return;
        }
    }
    /* The reply fails only if the request was aborted. */
    (void)fs_send_err(req, ENOENT);
}

void fs_report_list(fuse_req_t req, size_t size, off_t offset)
{
    scoped_buf reply = {.size = 0};
    for (size_t at = (size_t)offset; at < FS_DOTS + count_of(kinds); at++) {
        const enum fs_vkind kind =
            at < FS_DOTS ? FS_V_CONTROL : kinds[at - FS_DOTS];
        const char *name = at == 0   ? "."
                           : at == 1 ? ".."
                                     : fs_vkinds[kind].name;
        const struct fuse_entry_param entry = {
            .attr = {.st_ino =
                         at == 1 ? FUSE_ROOT_ID : FS_CONTROL_ID_FIRST + kind,
                     .st_mode = fs_vkinds[kind].mode & S_IFMT}};
        if (fs_dirent_size(req, false, name) > size - reply.size) {
            break;
        }
        fs_dirent_add(req, false, name, &entry, (off_t)at + 1, &reply);
    }
    (void)fs_send_buf(req, (const char *)reply.data, reply.size);
}
