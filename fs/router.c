/* The router: the session's operations, each of which finds the room that the
 * request belongs to, by its node number, its name, and who asks. */

#include <errno.h>

#include "fs/control/control.h"
#include "fs/control/history.h"
#include "fs/control/lease_dir.h"
#include "fs/notify/replay.h"
#include "fs/router.h"

typedef const struct fuse_lowlevel_ops *room;

static room of_tree(fuse_req_t req)
{
    return fs_helper_of(fuse_req_userdata(req), req) != NULL
               ? &fs_replay_operations
               : &fs_tree_operations;
}

static room of_node(fuse_req_t req, fuse_ino_t id)
{
    return fs_leases_has(id)    ? &fs_lease_operations
           : fs_past_has(id)    ? &fs_past_operations
           : fs_control_has(id) ? &fs_control_operations
                                : of_tree(req);
}

static room of_name(fuse_req_t req, fuse_ino_t parent, const char *name)
{
    return fs_leases_has(parent)              ? &fs_lease_operations
           : fs_past_has(parent)              ? &fs_past_operations
           : fs_control_is_name(parent, name) ? &fs_control_operations
                                              : of_tree(req);
}

/* leases/, at/ and log/ answer for their own names too. */
static room of_lookup(fuse_req_t req, fuse_ino_t parent, const char *name)
{
    return fs_leases_is_name(parent, name) ? &fs_lease_operations
           : fs_past_is_name(parent, name) ? &fs_past_operations
                                           : of_name(req, parent, name);
}

/* With two sides the control directory's word counts. */
static room of_names(fuse_req_t req, fuse_ino_t parent, const char *name,
                     fuse_ino_t other, const char *other_name)
{
    return fs_control_is_name(parent, name) ||
                   fs_control_is_name(other, other_name)
               ? &fs_control_operations
               : of_tree(req);
}

static room of_either(fuse_req_t req, fuse_ino_t id, fuse_ino_t other,
                      const char *name)
{
    return fs_control_has(id) || fs_control_has(other) ||
                   (name != NULL && fs_control_is_name(other, name))
               ? &fs_control_operations
               : of_tree(req);
}

/* What a helper has opened may be closed by another thread. */
static room of_file(fuse_req_t req, fuse_ino_t id,
                    const struct fuse_file_info *file)
{
    return file->fh == 0 && !fs_control_has(id) ? &fs_replay_operations
                                                : of_node(req, id);
}

#define ROUTE(operation, room_of, error, parameters, arguments)                \
    static void route_##operation parameters                                   \
    {                                                                          \
        room r = room_of;                                                      \
        if (r->operation == NULL) {                                            \
            r = r == &fs_replay_operations ? &fs_tree_operations               \
                                           : &fs_control_operations;           \
        }                                                                      \
        r->operation arguments;                                                \
    }
/* The two fallback tables have every operation. */
/* NOLINTNEXTLINE(clang-analyzer-core.CallAndMessage) */
FS_OPERATIONS(ROUTE)

static void init(void *userdata, struct fuse_conn_info *conn)
{
    fs_tree_operations.init(userdata, conn);
}

static void forget_one(struct fs *fs, fuse_ino_t id, uint64_t lookups)
{
    if (fs_leases_has(id)) {
        fs_leases_forget(fs, id, lookups);
    } else if (fs_past_has(id)) {
        fs_past_forget(fs, id, lookups);
    } else {
        fs_node_forget(fs, id, lookups);
    }
}

static void forget(fuse_req_t req, fuse_ino_t id, uint64_t lookups)
{
    forget_one(fuse_req_userdata(req), id, lookups);
    fuse_reply_none(req);
}

static void forget_multi(fuse_req_t req, size_t count,
                         struct fuse_forget_data *forgets)
{
    for (size_t i = 0; i < count; i++) {
        forget_one(fuse_req_userdata(req), forgets[i].ino, forgets[i].nlookup);
    }
    fuse_reply_none(req);
}

static void statfs_of(fuse_req_t req, fuse_ino_t id)
{
    fs_tree_operations.statfs(req, id);
}

#define ROW(operation, room_of, error, parameters, arguments)                  \
    .operation = route_##operation,

const struct fuse_lowlevel_ops fs_operations = {
    FS_OPERATIONS(ROW).init = init,
    .forget = forget,
    .forget_multi = forget_multi,
    .statfs = statfs_of,
};
