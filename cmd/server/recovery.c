#include "cmd/server/recovery.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cmd/server/options/server_flags.h"
#include "cmd/server/options/server_options.h"
#include "cmd/server/server.h"
#include "lib/base/disk.h"
#include "lib/base/log.h"
#include "lib/base/path.h"
#include "lib/base/safe_path.h"
#include "lib/base/text.h"
#include "lib/pki/files.h"
#include "node/admin/backup_file.h"
#include "node/bootstrap/survivor_witness.h"

struct recovery {
    struct flags flags;
    struct server_options options;
    struct server_tls tls;
    struct node_options node;
    struct survivor survivor;
    char key_file[PATH_MAX];
    struct stat store; /* of data.mdb */
    struct loop *loop;
    struct backup_file save;
    enum status failure;
    struct fault why;
};

enum status recovery_new(int argc, char *const *argv, struct recovery **ret,
                         struct fault *reterr)
{
    static struct recovery r;
    char path[PATH_MAX];
    *ret = &r;
    log_set_level(LOG_WARN);
    flags_init(&r.flags, server_flags, server_flags_count);
    enum status st = flags_read_line(&r.flags, argc, argv, reterr);
    if (st == ST_OK) {
        st = server_read_options(&r.flags, environ, &r.options, reterr);
    }
    if (st == ST_OK &&
        stat(path_join(r.options.data_dir, "store/data.mdb", path), &r.store) !=
            0) {
        return fault_set(reterr, ST_NOT_FOUND,
                         "cannot find a member's data at '%s' (%s): run this "
                         "command as root on a surviving member; if its server "
                         "is started with flags, give them after '--'",
                         path, strerror(errno));
    }
    return st;
}

const char *recovery_data_dir(const struct recovery *r)
{
    return r->options.data_dir;
}

const char *recovery_snapshot_dir(const struct recovery *r)
{
    const char *dir = r->options.backup_dir;
    return dir != NULL && access(dir, W_OK) == 0 ? dir : r->options.data_dir;
}

/* Root acts as the data's owner, whose server must be able to use new files. */
static void act_as_owner(const struct recovery *r, bool begins)
{
    if (getuid() == 0 && r->store.st_uid != 0) {
        /* After a failure, opening the files fails or they are root's. */
        (void)!setegid(begins ? r->store.st_gid : getgid());
        (void)!seteuid(begins ? r->store.st_uid : 0);
    }
}

static enum status open_tls(struct recovery *r, struct fault *reterr)
{
    const enum status st = server_tls_open(&r->options, &r->tls, reterr);
    node_options_default(&r->node);
    server_options_to_node(&r->options, &r->node);
    r->node.survivor = &r->survivor;
    r->node.peer_tls =
        (struct peer_tls){.here = r->tls.peers, .there = r->tls.connected};
    return st;
}

static enum status check_snapshot(const struct recovery *r, const char *path,
                                  struct fault *reterr)
{
    int fd;
    uint64_t free_bytes = 0;
    const enum status st = safe_path_open_parent(path, &fd, reterr);
    if (st != ST_OK) {
        return st;
    }
    const char *problem =
        access(path, F_OK) == 0                     ? "it exists"
        : faccessat(fd, ".", W_OK, AT_EACCESS) != 0 ? strerror(errno)
        : disk_free_bytes(fd, &free_bytes) &&
                free_bytes < (uint64_t)r->store.st_size
            ? "its disk has less free space than the store's size"
            : NULL;
    (void)close(fd);
    return problem == NULL
               ? ST_OK
               : fault_set(reterr, ST_IO,
                           "cannot save the snapshot '%s' (%s): choose another "
                           "file with --snapshot",
                           path, problem);
}

enum status recovery_check(struct recovery *r, const char *snapshot,
                           const char *switched_off, struct buf *ret_others,
                           struct fault *reterr)
{
    r->survivor.switched_off = switched_off;
    r->survivor.key_file = path_join(r->options.pki_dir, PKI_KEY, r->key_file);
    enum status st = open_tls(r, reterr);
    act_as_owner(r, true);
    if (st == ST_OK) {
        st = survivor_check(&r->node, ret_others, reterr);
    }
    if (st == ST_OK && snapshot[0] != '\0') {
        st = check_snapshot(r, snapshot, reterr);
    }
    act_as_owner(r, false);
    return st;
}

enum status recovery_claim(struct recovery *r, struct fault *reterr)
{
    act_as_owner(r, true);
    const enum status st = survivor_claim(&r->node, reterr);
    act_as_owner(r, false);
    return st;
}

bool recovery_cancel(struct recovery *r)
{
    if (!r->survivor.is_alone) {
        survivor_release(&r->node);
    }
    return !r->survivor.is_alone;
}

static void is_ready(void *arg)
{
    const struct recovery *r = arg;
    loop_stop(r->loop);
}

static void has_failed(void *arg, enum status why, const struct fault *fault)
{
    struct recovery *r = arg;
    r->failure = why;
    r->why = *fault;
    loop_stop(r->loop);
}

static void is_saved(struct kv_call *call)
{
    struct recovery *r = container_of(call, struct recovery, save.call);
    has_failed(r, call->status, &r->save.fault);
}

/* The member's log is not replayed by others, because they join by a snapshot.
 * After a failure, the revision is 0. */
static void skip_revisions(struct recovery *r, int64_t *revision)
{
    char path[PATH_MAX];
    struct fault why;
    const enum status st = restore_skip_revisions(
        path_join(r->options.data_dir, "store", path), revision, &why);
    if (st != ST_OK) {
        r->failure = st;
        r->why = why;
        *revision = 0;
    }
}

enum status recovery_run(struct recovery *r, const char *snapshot,
                         int64_t *ret_revision, struct fault *reterr)
{
    struct node *node = NULL;
    struct kv_status now;
    r->node.force_new_cluster = r->node.keeps_leases = true;
    r->node.has_peer_urls = false;
    r->node.backup_dir = NULL;
    act_as_owner(r, true);
    r->failure = loop_new(&(struct loop_options){0}, &r->loop, &r->why);
    if (r->failure == ST_OK) {
        r->failure = node_start(r->loop, &r->node, is_ready, has_failed, r,
                                &node, &r->why);
    }
    if (r->failure == ST_OK) {
        loop_run(r->loop);
        kv_status(node_kv(node), &now);
        *ret_revision = r->survivor.revision = now.header.revision;
    }
    if (r->failure == ST_OK && snapshot[0] != '\0') {
        r->save = (struct backup_file){.call.done = is_saved, .path = snapshot};
        backup_file_save(node_admin(node), &r->save);
        loop_run(r->loop);
    }
    node_stop(node);
    loop_free(r->loop);
    if (*ret_revision != 0) {
        skip_revisions(r, ret_revision);
    }
    act_as_owner(r, false);
    *reterr = r->why;
    return r->failure;
}

void recovery_describe_loss(const struct recovery *r, struct buf *to)
{
    if (r->survivor.witness != SURVIVOR_NO_WITNESS) {
        survivor_describe_loss(&r->survivor, r->survivor.revision, to);
        buf_puts(to, ".\n");
    }
}

void recovery_describe_witness(const struct recovery *r, struct buf *to)
{
    const struct survivor *s = &r->survivor;
    if (s->witness == SURVIVOR_NO_WITNESS) {
        return;
    }
    const char *address = s->who.members->witness.address;
    if (s->witness == SURVIVOR_WITNESS_RETIRED) {
        buf_printf(to, "The witness %s is retired.\n", address);
    } else {
        buf_printf(to,
                   "Warning: the witness %s could not be retired (%s).\n"
                   "It may let a former member work alone, so keep that member "
                   "off until you have\nreplaced the witness.\n",
                   address, s->witness_fault.text);
    }
    buf_printf(to,
               "For a new witness, run this on its machine:\n  keelfs "
               "witness init%s\n",
               s->witness == SURVIVOR_WITNESS_RETIRED ? "" : " --replace");
}
