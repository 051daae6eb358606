#include "cmd/server/keeper_start.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "cmd/common/child.h"
#include "cmd/common/state_dir.h"
#include "cmd/server/options/server_options.h"
#include "fs/lock/kept.h"
#include "fs/proc/procfs.h"
#include "lib/base/file.h"
#include "lib/base/log.h"
#include "lib/base/text.h"
#include "lib/kv/lock_ticket.h"
#include "node/admin/upkeep.h"
#include "node/replica/members/membership.h"
#include "store/auth.h"

static struct {
    struct buf variables; /* each NAME=VALUE ends with a NUL; the last counts */
    struct buf secret;    /* of a member's tickets; empty if it has none */
    bool is_vital;        /* no quorum exists without this member */
} settings;

void keeper_set(const char *variable, const char *value)
{
    if (value != NULL && value[0] != '\0') {
        buf_printf(&settings.variables, "%s=%s", variable, value);
        buf_append_byte(&settings.variables, 0);
    }
}

void keeper_use_member(const struct node *node, const struct server_options *o)
{
    struct membership *m = xcalloc(1, sizeof *m);
    scoped_buf urls = {0};
    size_t voters = 0;
    bool is_voter = false;
    const bool is_read =
        node->store != NULL &&
        membership_read(store_record(node->store, MEMBERSHIP_RECORD), m) ==
            ST_OK;
    for (size_t i = 0; is_read && i < m->count; i++) {
        if (m->members[i].client_urls[0] != '\0') {
            buf_printf(&urls, "%s%s", urls.size > 0 ? "," : "",
                       m->members[i].client_urls);
        }
    }
    for (; is_read && voters < m->conf.voters_count; voters++) {
        is_voter |= m->conf.voters[voters] == node->member_id;
    }
    /* With a witness, the other of two voters continues, and leases expire. */
    settings.is_vital = is_voter && voters <= 2 && m->witness.id == 0;
    free(m);
    buf_clear(&settings.variables);
    keeper_set("ETCDCTL_ENDPOINTS", buf_text(&urls));
    if (o->pki_dir[0] == '\0') { /* or else the machine has client settings */
        keeper_set("ETCDCTL_CACERT", o->tls.asking.ca_file);
        keeper_set("ETCDCTL_CERT", o->tls.asking.cert_file);
        keeper_set("ETCDCTL_KEY", o->tls.asking.key_file);
    }
    buf_clear(&settings.secret);
    if (o->pki_dir[0] == '\0' && node->store != NULL) {
        struct auth_facts facts;
        store_auth_facts(node->store, bytes_of(KV_LOCK_TICKET_USER), &facts);
        buf_append(&settings.secret, facts.secret);
    }
}

static void set_ticket(struct bytes kept)
{
    scoped_buf ticket = {0};
    struct fs_kept locks;
    if (fs_kept_read(kept, &locks) &&
        kv_lock_ticket(buf_bytes(&settings.secret), locks.lease, &ticket)) {
        keeper_set("ETCDCTL_AUTH_JWT_TOKEN", buf_text(&ticket));
    }
    fs_kept_fini(&locks);
}

/* The keeper gets none of the server's variables, which it would misread. */
static bool prepare(const void *arg)
{
    static const char *const kept[] = {"KEELFS_ROOT", "KEELFS_STATE_DIR",
                                       "ASAN_OPTIONS", "JOURNAL_STREAM"};
    const char *values[count_of(kept)];
    const int root = *(const int *)arg;
    for (size_t i = 0; i < count_of(kept); i++) {
        values[i] = getenv(kept[i]);
    }
    (void)clearenv();
    for (size_t i = 0; i < count_of(kept); i++) {
        if (values[i] != NULL) {
            (void)setenv(kept[i], values[i], 1);
        }
    }
    for (size_t at = 0; at < settings.variables.size;) {
        char *variable = (char *)settings.variables.data + at;
        at += strlen(variable) + 1;
        (void)putenv(variable);
    }
    const bool has_root = root >= 0 && dup2(root, FS_KEPT_ROOT_FD) >= 0 &&
                          fcntl(FS_KEPT_ROOT_FD, F_SETFD, 0) == 0;
    closefrom(FS_KEPT_ROOT_FD + has_root);
    return setsid() >= 0;
}

/* Returns -1 if the mount is no longer there. The mount gets no request. */
static int open_root(const struct fs *fs, const char *path)
{
    const int fd = open(path, O_PATH | O_CLOEXEC);
    if (fd >= 0 && fs_device_at(fd, "") != fs_device(fs)) {
        (void)close(fd);
        return -1;
    }
    return fd;
}

void keeper_start(struct fs *fs, const char *path, bool is_restart)
{
    scoped_buf kept = {0};
    if (!fs_leave_locks(fs, &kept)) {
        return;
    }
    set_ticket(buf_bytes(&kept));
    const char *const words[] = {"keelfs",
                                 "lock-keeper",
                                 is_restart ? "--restart" : "--restart=false",
                                 settings.is_vital ? "--vital"
                                                   : "--vital=false",
                                 "--",
                                 path,
                                 state_dir_path(),
                                 NULL};
    const int root = open_root(fs, path);
    const int input = memfd_create("keelfs-locks", MFD_CLOEXEC);
    const bool is_written = input >= 0 &&
                            file_write_all(input, buf_bytes(&kept)) == 0 &&
                            lseek(input, 0, SEEK_SET) == 0;
    const pid_t keeper =
        is_written ? child_start(&(struct child){.words = words,
                                                 .program = "/proc/self/exe",
                                                 .input = input,
                                                 .output = CHILD_NULL,
                                                 .prepare = prepare,
                                                 .arg = &root})
                   : -1;
    if (keeper < 0) {
        log_error("cannot start a process that keeps the locks in '%s' (%s): "
                  "end their holders, because the locks will expire",
                  path, strerror(errno));
    } else {
        log_info("process %d keeps the locks in '%s' until %s", (int)keeper,
                 path, is_restart ? "the next start" : "their holders end");
    }
    (void)close(input);
    (void)close(root);
}
