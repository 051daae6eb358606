/* `keelfs leave` removes this machine from the cluster, then stops its service,
 * and then deletes its files. */

#include <dirent.h>
#include <errno.h>
#include <glob.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "admin/enroll/enroll.h"
#include "client/cache/database.h"
#include "cmd/ctl/commands.h"
#include "cmd/ctl/session.h"
#include "cmd/ctl/setup/guard.h"
#include "cmd/ctl/setup/machine.h"
#include "cmd/ctl/setup/mount_options.h"
#include "cmd/ctl/setup/original.h"
#include "fs/fs.h"
#include "lib/base/text.h"
#include "lib/pki/copy.h"

#define REQUEST_MS 15000

const struct ctl_flag ctl_leave_flags[] = {
    {"force", 0, CTL_BOOL, "false",
     "Clean up this machine without notifying the cluster, as on a copy of "
     "another machine"},
    {"timeout", 0, CTL_TIME, "30s",
     "Retry for at most this long if the cluster is not ready to remove this "
     "machine"},
    {0},
};

/* Asks the other members to remove this machine. It skips the local member,
 * which stops as soon as it is removed. Returns ST_NOT_FOUND if there are no
 * other members. */
static enum status request_removal(const struct machine *m, const char *own,
                                   const struct buf *request,
                                   struct fault *reterr)
{
    struct buf list = {0}, response = {0};
    machine_check(pki_read(m->pki, PKI_MEMBERS, &list, reterr), reterr);
    enum status st = ST_NOT_FOUND;
    char *rest = (char *)list.data, *address;
    while (st != ST_OK && (address = strsep(&rest, ",\n")) != NULL) {
        if (address[0] != '\0' && strcmp(address, own) != 0) {
            st = pki_ask(address,
                         &(struct pki_request){.dir = m->pki,
                                               .operation = "leave",
                                               .body = buf_bytes(request),
                                               .timeout_ms = REQUEST_MS},
                         &response, reterr);
        }
        if (st == ST_EXISTS) {
            ctl_fail(CTL_ERROR, "%s", reterr->text);
        }
        if (st == ST_DENIED || st == ST_MEMBER_NOT_FOUND) {
            st = ST_OK; /* the machine was already removed */
        }
    }
    buf_fini(&list);
    buf_fini(&response);
    return st;
}

static void leave_cluster(const struct machine *m, const struct buf *settings,
                          int64_t until_ns)
{
    char id[PKI_ID_SIZE];
    struct buf request = {0}, own = {0};
    struct fault why;
    enum status st;
    machine_id(m->pki, id);
    fields_set(&request, "id", id);
    pki_describe_caller(m->pki, loop_now_ns(), &request);
    (void)pki_write_enrollment(
        fields_get(settings, "ETCD_INITIAL_ADVERTISE_PEER_URLS"), &own);
    while ((st = request_removal(m, fields_text(&own), &request, &why)) !=
           ST_OK) {
        if (st == ST_NOT_FOUND) {
            ctl_fail(CTL_ERROR,
                     "this machine is the only member, so the cluster would no "
                     "longer exist if it left: to end the cluster, save a "
                     "snapshot and a copy of /etc/keelfs, then run 'keelfs "
                     "leave --force', which deletes the CA's key");
        }
        if (st == ST_INVALID || loop_now_ns() > until_ns) {
            ctl_fail(CTL_ERROR,
                     "cannot leave the cluster: %s; start the members that are "
                     "down, and retry. Only if the other members have a quorum "
                     "without this machine, or the cluster is gone, run "
                     "'keelfs leave --force' here and then 'keelfs machine "
                     "remove' on a remaining member",
                     why.text);
        }
        machine_sleep_ms(RETRY_MS);
    }
    buf_fini(&request);
    buf_fini(&own);
}

/* Renames a directory that is not empty, and returns whether it has done so. If
 * `path` is a link, an empty directory takes the place of its target. */
static bool set_aside(const char *what, const char *path, struct buf *ret_name)
{
    char real[PATH_MAX];
    struct stat link;
    if (machine_is_empty(path) || realpath(path, real) == NULL) {
        return false;
    }
    buf_printf(ret_name, "%s.left-%" PRId64, real, pki_now_s());
    if (rename(real, fields_text(ret_name)) != 0) {
        (void)printf("The member's %s directory %s could not be renamed "
                     "(%s); move its contents elsewhere before this machine "
                     "joins a cluster again.\n",
                     what, path, strerror(errno));
        return false;
    }
    if (lstat(path, &link) == 0) {
        machine_make_directory(real, 0700);
    }
    (void)printf("The member's %s is now in %s; delete that directory "
                 "when you no longer need the data.\n",
                 what, fields_text(ret_name));
    return true;
}

static void keep_data(const struct machine *m, int64_t until_ns)
{
    char link[PATH_MAX];
    struct buf data = {0}, wal = {0};
    while (enroll_is_running(m->data)) { /* a removed member stops by itself */
        if (loop_now_ns() > until_ns) {
            ctl_fail(CTL_ERROR,
                     "a keelfs server still uses the data directory '%s': stop "
                     "the server, then run this command again",
                     m->data);
        }
        machine_sleep_ms(RETRY_MS);
    }
    const bool is_moved = set_aside("data", m->data, &data);
    (void)pki_path(is_moved ? fields_text(&data) : m->data, "wal", link);
    /* The old data must not lead to the WAL of this machine's next member. */
    if (m->wal[0] != '\0' && set_aside("WAL", m->wal, &wal) &&
        unlink(link) == 0 && symlink(fields_text(&wal), link) != 0) {
        ctl_warn("cannot create the link '%s': %s", link, strerror(errno));
    }
    buf_fini(&data);
    buf_fini(&wal);
}

/* Deletes the mount's cache file, which holds the prefix's values
 * unencrypted. */
static void delete_cache(const char *mount_options)
{
    struct mount_options own;
    struct fs_options options;
    struct fault why;
    fs_options_default(&options);
    if (mount_options_parse(mount_options, &own, &options, &why) == ST_OK &&
        own.cache_dir != NULL) {
        machine_delete(own.cache_dir, CACHE_FILE);
    }
    mount_options_fini(&own);
}

static void delete_files(const struct machine *m)
{
    static const char *const settings[] = {MEMBER_SETTINGS, MOUNT_SETTINGS,
                                           CLIENT_SETTINGS};
    static const char *const ours[] = {
        PKI_CA,        PKI_KEY,       PKI_CERT,  PKI_TRUSTED, PKI_MEMBERS,
        PKI_ENDPOINTS, PKI_JOINING,   PKI_TOKEN, PKI_PINNED,  PKI_SELF_SIGNED,
        PKI_RECOVERY,  PKI_EPHEMERAL, ".new-"};
    machine_make_directory(m->pki, 0755);
    machine_write(m->pki, UNFINISHED, 0644, "");
    for (size_t i = 0; i < count_of(settings); i++) {
        machine_delete(m->etc, settings[i]);
    }
    DIR *dir = opendir(m->pki);
    const struct dirent *entry;
    while (dir != NULL && (entry = readdir(dir)) != NULL) {
        for (size_t i = 0; i < count_of(ours); i++) {
            const size_t size = strlen(ours[i]);
            const bool is_prefix = strchr(".-", ours[i][size - 1]) != NULL;
            if (strncmp(entry->d_name, ours[i], size + !is_prefix) == 0) {
                machine_delete(m->pki, entry->d_name);
            }
        }
    }
    if (dir != NULL) {
        (void)closedir(dir);
    }
    machine_delete(m->pki, UNFINISHED);
    (void)rmdir(m->pki); /* fails if the administrator has other files there */
}

/* Stops and disables the keelfs-share@ units, so that services that used a
 * directory in the cluster see their local directory again. */
static void stop_sharing(const struct machine *m)
{
    char pattern[PATH_MAX];
    glob_t found;
    (void)pki_path(m->root, "etc/systemd/system/*.wants/keelfs-share@*",
                   pattern);
    if (glob(pattern, 0, NULL, &found) == 0 &&
        !(machine_systemctl("stop", NULL, "keelfs-share@*.service") &&
          machine_systemctl("disable", NULL, "keelfs-share@.service"))) {
        ctl_fail(CTL_ERROR, "cannot stop sharing directories: see 'systemctl "
                            "status keelfs-share@*'");
    }
    globfree(&found);
}

int ctl_leave(const struct args *a)
{
    const int64_t timeout_ns = args_ms(a, "timeout") * 1000000;
    const bool is_forced = args_bool(a, "force");
    struct buf settings = {0};
    struct machine m;
    if (a->words_count > 0) {
        ctl_fail(CTL_BAD_ARGS, "'keelfs leave' takes no arguments, because it "
                               "always removes this machine: to remove another "
                               "machine, run 'keelfs machine remove NAME'");
    }
    ctl_warn_ignored(a, "force", "timeout");
    machine_open(&m);
    const bool has_joined = m.is_member || m.is_mount;
    if (!has_joined && !pki_exists(m.pki, UNFINISHED)) {
        ctl_fail(CTL_ERROR, "cannot leave a cluster: this machine was not set "
                            "up by 'keelfs init' or 'keelfs join'");
    }
    if (access(m.etc, W_OK) != 0) {
        ctl_fail(CTL_ERROR, "cannot change '%s': %s; run as root", m.etc,
                 strerror(errno));
    }
    (void)settings_read(&m, SETTINGS_EFFECTIVE, &settings);
    if (has_joined && !is_forced) {
        original_check(&m);
        leave_cluster(&m, &settings, loop_now_ns() + timeout_ns);
    }
    const char *unit = machine_unit(m.is_member);
    if (has_joined && m.has_systemd) {
        stop_sharing(&m);
        if (!machine_systemctl("disable", "--now", unit)) {
            ctl_fail(CTL_ERROR,
                     "cannot stop the service %s: see 'systemctl status %s'",
                     unit, unit);
        }
        guard_remove(&m, unit);
    }
    if (m.is_member) {
        settings_find_directories(&m);
        keep_data(&m, is_forced ? 0 : loop_now_ns() + timeout_ns);
    } else if (m.is_mount) {
        if (!m.has_systemd) {
            fs_detach(fields_get(&settings, "KEELFS_MOUNT"));
        }
        delete_cache(fields_get(&settings, "KEELFS_MOUNT_OPTIONS"));
    }
    delete_files(&m);
    (void)printf("This machine has left the cluster.\n%s",
                 m.is_member
                     ? "This machine had the private key of the cluster's CA. "
                       "If you no longer trust this machine, replace the CA: "
                       "run 'keelfs ca rotate' on a remaining member.\n"
                     : "");
    buf_fini(&settings);
    return 0;
}
