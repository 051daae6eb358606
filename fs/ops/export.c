#include "fs/ops/export.h"

#include <errno.h>
#include <linux/fuse.h>
#include <string.h>
#include <unistd.h>

#include "fs/core/local.h"
#include "fs/core/number_index.h"
#include "fs/core/target.h"

/* How long a thread counts as a program's, since its ID may be reused. */
#define PROGRAM_NS 1000000000LL

bool fs_export_is_name(const char *name)
{
    return name[0] == '.' && (name[1] == 0 || strcmp(name, "..") == 0);
}

/* Returns the inode of a key or of a directory's prefix, or NULL. */
static struct fs_node *node_of_key(struct fs *fs, struct bytes key)
{
    const bool directory = fs_key_is_marker(key);
    struct kv_item item;
    if (!kv_peek(fs->kv, key, &item)) {
        return fs_node_find(fs, directory, key);
    }
    item.key = key;
    return directory ? fs_node_of_directory(fs, key, &item)
                     : fs_node_of_item(fs, &item);
}

static void reply(struct fs_call *c, struct fs_node *n)
{
    if (!fs_call_fails(c, n == NULL ? ESTALE : 0)) {
        fs_reply_entry(c, n);
    }
}

static void find_inode(struct fs_call *c)
{
    struct fs *fs = c->fs;
    const fuse_ino_t id = c->op.exported;
    const struct bytes key = fs_number_index_find(fs, id);
    struct fs_node *n = fs_node_of(fs, id);
    if (n != NULL) {
        reply(c, fs_node_is_gone(n) ? NULL : fs_node_numbered(fs, id));
    } else if (key.size > 0) {
        n = fs_local_hides(fs, key) ? NULL : node_of_key(fs, key);
        /* The kernel accepts only the ID that it asked for. */
        reply(c, n == NULL || n->id == id ? n : fs_node_alias_as(fs, n, id));
    } else if (!fs_number_index_grows(c, find_inode)) {
        reply(c, NULL);
    }
}

static void find_parent(struct fs_call *c)
{
    const struct fs_node *n = fs_node_of(c->fs, c->op.exported);
    if (n == NULL || fs_node_is_gone(n)) {
        reply(c, NULL);
        return;
    }
    const struct bytes parent = fs_node_parent_key(c->fs, n);
    reply(c, fs_key_is_marker(parent)
                 ? node_of_key(c->fs, parent)
                 : fs_node_of_directory(c->fs, parent, NULL));
}

static void lookup(fuse_req_t req, fuse_ino_t id, const char *name)
{
    struct fs *fs = fuse_req_userdata(req);
    /* A replay worker also uses open_by_handle_at(2), but needs only
     * directories that the kernel still has, so its request is refused. */
    if (fs_control_has(id) || fs->hooks->is_replay(fs, req)) {
        /* The reply fails only if the request was aborted. */
        (void)fs_send_err(req, ESTALE);
        return;
    }
    struct fs_call *c = fs_call_begin(fs, req, FS_CALL_READS);
    if (c == NULL) {
        return;
    }
    c->op.exported = id;
    /* The kernel has checked that the caller may bypass path permissions. The
     * open that follows is authorized as usual. */
    c->inner = true;
    /* This read brings the inode table and the index up to date. */
    struct kv_range_spec *range = fs_call_read(c, fs->root);
    range->keys_only = true;
    range->serializable = fs->options.consistency == FS_SERIALIZABLE;
    fs_call_ask_or_fail(c, name[1] == 0 ? find_inode : find_parent);
}

const struct fuse_lowlevel_ops fs_export_operations = {.lookup = lookup};

/* --- refusing the NFS server --- */

/* Some requests take no reply. Others finish the work on a file that the NFS
 * server already has open. */
static bool is_always_served(uint32_t opcode)
{
    return opcode == FUSE_FORGET || opcode == FUSE_BATCH_FORGET ||
           opcode == FUSE_INTERRUPT || opcode == FUSE_WRITE ||
           opcode == FUSE_FSYNC || opcode == FUSE_FLUSH ||
           opcode == FUSE_RELEASE || opcode == FUSE_RELEASEDIR;
}

static bool serves_nfs(struct fs *fs, uint32_t thread)
{
    struct fs_known_program *known =
        &fs->programs[thread % count_of(fs->programs)];
    if (known->thread == thread && fs->now_ns < known->until_ns) {
        return false;
    }
    if (fs->system.serves_nfs != NULL && fs->system.serves_nfs(thread)) {
        return true;
    }
    *known = (struct fs_known_program){thread, fs->now_ns + PROGRAM_NS};
    return false;
}

bool fs_export_refuses(struct fs *fs, struct bytes request)
{
    struct fuse_in_header in;
    /* The kernel always checks the modes of a no_open mount. */
    if (fs->kernel_checks || fs->options.no_open || request.size < sizeof in) {
        return false;
    }
    memcpy(&in, request.data, sizeof in);
    if (is_always_served(in.opcode) || !serves_nfs(fs, in.pid)) {
        return false;
    }
    fs->refused_nfs = true;
    const struct fuse_out_header out = {
        .len = sizeof out, .error = -EACCES, .unique = in.unique};
    /* The reply fails only if the request was aborted. */
    (void)!write(fuse_session_fd(fs->session), &out, sizeof out);
    return true;
}

bool fs_refused_nfs(const struct fs *fs)
{
    return fs->refused_nfs;
}
