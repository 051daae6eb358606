#include "cmd/server/start_checks.h"

#include <stdlib.h>

#include "admin/enroll/enroll.h"
#include "cmd/server/immutable.h"
#include "cmd/server/mounts.h"
#include "cmd/server/options/paths.h"
#include "cmd/server/reload_check.h"
#include "cmd/server/wal_dir.h"
#include "lib/base/file.h"
#include "lib/base/log.h"
#include "lib/pki/files.h"
#include "store/store.h"

enum status start_prepare(const struct server_options *o,
                          const struct fs_options *fs_options,
                          struct server_tls *ret, struct fault *reterr)
{
    enum status st = store_check_library(reterr);
    if (st == ST_OK && handover_is_offered()) {
        st = reload_check(o, reterr);
    }
    if (st == ST_OK) {
        st = mounts_check_map(fs_options->usermap, o->mounts, o->mounts_count,
                              reterr);
    }
    if (st == ST_OK) {
        st = paths_make_parents(o->data_dir, reterr);
    }
    if (st == ST_OK && o->wal_dir[0] != '\0') {
        st = wal_dir_place(o->data_dir, o->wal_dir, reterr);
    }
    if (st == ST_OK) {
        const struct enroll_options enrollment = server_options_to_enroll(o);
        st = enroll_prepare(&enrollment, reterr);
    }
    if (st == ST_OK) {
        st = server_tls_open(o, ret, reterr);
    }
    if (st == ST_OK && handover_is_offered()) {
        st = reload_check_certificates(o, ret, reterr);
    }
    return st;
}

/* Replacing a leader that hangs takes a little over the election timeout. */
static void warn_if_elections_are_slow(const struct server_options *o,
                                       const struct fs_options *fs_options)
{
    const int64_t needed_ms = (o->election_ms * 5 + 3) / 4;
    if (o->mounts_count > 0 && fs_options->timeout_ms < needed_ms) {
        log_warn("if the leader hangs, calls on the mount can fail before "
                 "another is elected: lower --election-timeout (%lld ms), or "
                 "raise the mount option timeout (%lld ms) to %lld ms or more",
                 (long long)o->election_ms, (long long)fs_options->timeout_ms,
                 (long long)needed_ms);
    }
}

struct restart_settings start_restart_settings(const struct server_options *o)
{
    return (struct restart_settings){.paths = o->mounts,
                                     .paths_count = o->mounts_count,
                                     .options = o->mount_options,
                                     .user = "",
                                     .data_dir = o->data_dir};
}

/* Such a mount point must not be looked at. */
static bool is_mounted(const struct handover *waiting, const char *path)
{
    return handover_is_offered() || handover_find(waiting, path) != NULL;
}

enum status start_check_places(const struct server_options *o,
                               struct handover *waiting, struct fault *reterr)
{
    struct path_needed needed[LOG_OUTPUTS_MAX + 2 + SERVER_TLS_FILES_MAX];
    const char *files[SERVER_TLS_FILES_MAX];
    const size_t files_count = server_tls_files(o, files);
    size_t count = 0;
    for (size_t i = 0; i < files_count; i++) {
        needed[count++] = (struct path_needed){
            .what = "a certificate, key or revocation list",
            .path = files[i],
            .advice = "put it elsewhere"};
    }
    if (o->wal_dir[0] != '\0') {
        needed[count++] =
            (struct path_needed){.what = "the WAL directory",
                                 .path = o->wal_dir,
                                 .advice = "give another --wal-dir",
                                 .is_data = true};
    }
    if (o->access_log[0] != '\0') {
        needed[count++] =
            (struct path_needed){.what = "the access log",
                                 .path = o->access_log,
                                 .advice = "give another --access-log"};
    }
    for (size_t i = 0; i < o->log_outputs_count; i++) {
        if (server_options_is_log_file(o->log_outputs[i])) {
            needed[count++] =
                (struct path_needed){.what = "the log file",
                                     .path = o->log_outputs[i],
                                     .advice = "give another --log-outputs"};
        }
    }
    const struct paths paths = {.data_dir = o->data_dir,
                                .needed = needed,
                                .needed_count = count,
                                .mounts = o->mounts,
                                .mounts_count = o->mounts_count};
    struct restart_settings settings = start_restart_settings(o);
    settings.needed = needed;
    settings.needed_count = count;
    restart_receive(&settings, handover_is_offered(), waiting);
    enum status st = paths_check(&paths, reterr);
    for (size_t i = 0; st == ST_OK && i < o->mounts_count; i++) {
        if (!is_mounted(waiting, o->mounts[i])) {
            st = fs_mount_check(o->mounts[i], reterr);
        }
    }
    return st;
}

/* The service of such a machine always has --pki-dir, or runs no server. */
static void warn_if_machine_has_joined(const struct server_options *o)
{
    char etc[PATH_MAX];
    const char *root = getenv("KEELFS_ROOT"),
               *state = getenv("KEELFS_STATE_DIR");
    (void)(state != NULL
               ? path_join(state, "etc", etc)
               : path_join(root != NULL ? root : "", "etc/keelfs", etc));
    if (o->pki_dir[0] == '\0' &&
        (file_exists(etc, "member.env") || file_exists(etc, "mount.env"))) {
        log_warn("this command starts another cluster, with its data in '%s', "
                 "although 'keelfs init' or 'keelfs join' has set this machine "
                 "up; to use the settings in '%s', start the service, or run "
                 "'keelfs start'",
                 o->data_dir, etc);
    }
}

static void warn_about_places(const struct server_options *o,
                              const struct handover *waiting)
{
    if (o->mounts_count == 0 && o->listen_client_urls[0] == '\0') {
        log_warn("this member has no mount and no client port, so it only "
                 "replicates data: to access the data on this member, set "
                 "--mount or --listen-client-urls");
    }
    for (size_t i = 0; i < o->mounts_count; i++) {
        if (!is_mounted(waiting, o->mounts[i]) &&
            paths_hides_files(o->mounts[i])) {
            log_warn("the mount point '%s' is not empty: its files are hidden "
                     "until keelfs is unmounted",
                     o->mounts[i]);
        }
        if (!is_mounted(waiting, o->mounts[i])) {
            immutable_protect_in_container(o->mounts[i]);
        }
    }
    if (o->quota_bytes > (UINT64_C(8) << 30) && o->quota_bytes != UINT64_MAX) {
        log_warn("--quota-backend-bytes exceeds etcd's recommended maximum of "
                 "8 GiB");
    }
}

void start_warn(const struct server_options *o,
                const struct fs_options *fs_options,
                const struct handover *waiting)
{
    warn_if_machine_has_joined(o);
    warn_if_elections_are_slow(o, fs_options);
    warn_about_places(o, waiting);
    server_tls_warn(o);
}
