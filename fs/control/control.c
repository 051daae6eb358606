/* .keelfs and the files directly in it: what this member knows about itself and
 * its cluster, as text.
 *
 * They do not ask the cluster, so they answer when nothing else does.  A file's
 * text is made when it is opened and stays what it is for that handle. */

#include <errno.h>
#include <string.h>
#include <unistd.h>

#include "fs/control/control_text.h"
#include "fs/control/history.h"
#include "fs/control/txn.h"
#include "fs/core/access/users.h"
#include "fs/core/quorum.h"
#include "fs/lock/lock.h"

static int may(fuse_req_t req, const struct fs_vnode *v, int mask)
{
    const struct fs_asker who = fs_asker_of(req);
    const bool txn = v->kind == FS_V_TXN;
    if (((mask & X_OK) != 0 && v->kind != FS_V_CONTROL) ||
        (txn && who.uid != geteuid() &&
         !fs_is_capable(&who, CAP_DAC_OVERRIDE, NULL))) {
        return EACCES;
    }
    return (mask & W_OK) == 0 || (txn && fs_is_writable(fuse_req_userdata(req)))
               ? 0
               : EROFS;
}

static void lookup(fuse_req_t req, const struct fs_vnode *v, const char *name)
{
    if (v->kind == FS_V_CONTROL &&
        (strcmp(name, "log") == 0 || strncmp(name, "log@", 4) == 0)) {
        fs_log_lookup_top(req, name + 3);
    } else if (v->kind == FS_V_CONTROL && strcmp(name, "changes") == 0) {
        fs_changes_lookup_top(req);
    } else {
        fs_vnode_lookup(req, v, name);
    }
}

static void locks_filtered(struct fs_call *c)
{
    fs_vfile_opened_with_data(c, FS_VFILE_TEXT);
}

static void locks_known(struct fs_call *c)
{
    const struct fs_asker who = fs_asker_of(c->req);
    if (fs_sees_all(&who)) {
        buf_clear(&c->data); /* calls are reused */
        fs_control_text(c->fs, FS_V_LOCKS, &c->data);
        locks_filtered(c);
    } else { /* without the files whose names are hidden from the user */
        fs_control_locks(c->fs, fs_filter_of_call(c));
        fs_filter_finish(c, locks_filtered);
    }
}

static void open_file(fuse_req_t req, const struct fs_vnode *v,
                      struct fuse_file_info *file)
{
    struct fs *fs = fuse_req_userdata(req);
    const struct fs_asker who = fs_asker_of(req);
    if (v->kind == FS_V_LOCKS &&
        !fs_users_may_list(&who, buf_bytes(&fs->prefix))) {
        (void)fs_send_err(req, EACCES); /* it names files */
    } else if (v->kind == FS_V_LOCKS &&
               (!fs_sees_all(&who) || fs_is_remote(fs))) {
        struct fs_call *c = fs_call_begin(fs, req, FS_CALL_READS);
        if (c != NULL) {
            c->file = *file;
            fs_locks_await(c, locks_known);
        }
    } else {
        const bool txn = v->kind == FS_V_TXN;
        struct fs_vfile *f =
            fs_vfile_new(fs, txn ? FS_VFILE_TXN : FS_VFILE_TEXT, BYTES_NONE);
        f->txn = txn ? fs_txn_new(fs) : NULL;
        fs_control_text(fs, v->kind, &f->text);
        fs_vfile_reply_open(req, file, f);
    }
}

const struct fs_vnode_ops fs_control_ops = {
    .may = may, .lookup = lookup, .open = open_file};
