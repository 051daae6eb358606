/* Mounting and unmounting. */

#include "fs/mount.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "fs/cache/cache.h"
#include "fs/core/access/owners.h"
#include "fs/core/access/users.h"
#include "fs/core/quorum.h"
#include "fs/noopen/noopen.h"
#include "fs/notify/watch.h"
#include "fs/proc/procfs.h"
#include "fs/proc/worker_process.h"
#include "fs/session.h"
#include "lib/base/must.h"
#include "lib/base/stderr.h"

#define REVOKE_NS 500000000LL /* that an unmount waits for revocations */

void fs_detach(const char *path)
{
    if (umount2(path, MNT_DETACH | UMOUNT_NOFOLLOW) == 0) {
        return;
    }
    stderr_capture_begin();
    const pid_t child = fork(); /* who is not root asks fuse's helper */
    if (child == 0) {
        (void)execl("/usr/bin/fusermount3", "fusermount3", "-uzq", "--", path,
                    (char *)NULL);
        _exit(127);
    }
    (void)waitpid(child, NULL, 0);
    stderr_capture_end();
}

/* An existing directory with nothing mounted on it, after a mount that a killed
 * process has left there was taken away. */
enum status fs_mount_check(const char *path, struct fault *reterr)
{
    struct stat here;
    struct stat above;
    char *parent = NULL;
    struct statx fresh; /* a dead mount still has its cached attributes */
    if (statx(AT_FDCWD, path, AT_STATX_FORCE_SYNC, STATX_BASIC_STATS, &fresh) !=
            0 &&
        (errno == ENOTCONN || errno == ECONNABORTED)) {
        fs_detach(path);
    }
    int got = stat(path, &here);
    if (got != 0) {
        return fault_sys(reterr, errno, "cannot mount on '%s'", path);
    }
    if (!S_ISDIR(here.st_mode)) {
        return fault_set(reterr, ST_INVALID,
                         "cannot mount on '%s': it is not a directory", path);
    }
    parent = xmalloc(strlen(path) + sizeof "/..");
    (void)stpcpy(stpcpy(parent, path), "/..");
    got = stat(parent, &above);
    free(parent);
    if (got == 0 && (above.st_dev != here.st_dev)) {
        return fault_set(reterr, ST_BUSY,
                         "cannot mount on '%s': something is mounted there "
                         "already; unmount that filesystem first (umount '%s')",
                         path, path);
    }
    return ST_OK;
}

static int64_t clock_ns(clockid_t id)
{
    struct timespec now;
    (void)clock_gettime(id, &now); /* cannot fail for these clocks */
    return now.tv_sec * 1000000000LL + now.tv_nsec;
}

/* Without the privilege to mount, libfuse runs fusermount3. */
static bool mount_session(struct fs *fs)
{
    stderr_capture_begin();
    const int result = fuse_session_mount(fs->session, fs->mount_point);
    stderr_capture_end();
    return result == 0;
}

enum status fs_mount(struct kv *kv, const char *path,
                     const struct fs_options *options, struct fs **ret,
                     struct fault *reterr)
{
    enum status st = fs_mount_check(path, reterr);
    if (st != ST_OK) {
        return st;
    }
    struct fs *fs = fs_new(kv, options);
    fs->mount_point = realpath(path, NULL);
    if (fs->mount_point == NULL) {
        st = fault_sys(reterr, errno, "cannot mount on '%s'", path);
        goto out;
    }
    fs->wall_offset_ns = clock_ns(CLOCK_REALTIME) - clock_ns(CLOCK_MONOTONIC);
    fs->now_ns = clock_ns(CLOCK_MONOTONIC);
    fs->started_wall_ns = fs_wall_ns(fs);
    fs_owners_start(fs);
    st = fs_users_begin(fs, reterr);
    if (st == ST_OK) {
        st = fs_session_open(fs, reterr);
    }
    if (st == ST_OK && options->no_open) {
        st = fs_noopen_mount(fs, reterr);
    }
    if (st != ST_OK) {
        goto out;
    }
    if (!options->no_open && !mount_session(fs)) {
        st = fault_set(
            reterr, ST_DENIED,
            "cannot mount on '%s': the kernel refused%s; check that /dev/fuse "
            "exists and that this user may mount FUSE filesystems",
            path, fs_options_advice(options));
        goto out;
    }
    fs->mounted = true;
    fs->device = fs_device_of(fs->mount_point);
    const int fd = fuse_session_fd(fs->session);
    if (fcntl(fd, F_SETFD, FD_CLOEXEC) != 0 ||
        fcntl(fd, F_SETFL, O_NONBLOCK | O_RDWR) != 0) {
        st = fault_sys(reterr, errno,
                       "cannot configure the /dev/fuse file descriptor for the "
                       "mount on '%s'",
                       path);
        goto out;
    }
    st = fs_helpers_start(fs, reterr);
    if (st != ST_OK) {
        goto out;
    }
    fs_cache_start(fs);
    fs_worker_process_seal(fs->worker_process);
    fs_feed_begin(fs, 0);
    fs_poll_leader(fs);
    *ret = fs;
    return ST_OK;

out:
    fs_free(fs);
    return st;
}

/* The mount may live on in containers, where the kernel would answer from its
 * leases.  If they outlast this, the store delays changes until they expire. */
static void revoke_leases(struct fs *fs)
{
    const int64_t end_ns = clock_ns(CLOCK_MONOTONIC) + REVOKE_NS;
    fs->phase = fs->phase > FS_PHASE_DRAINING ? fs->phase : FS_PHASE_DRAINING;
    while (!fs_cache_drain(fs) && !fs_ended(fs) && fs->now_ns < end_ns) {
        struct pollfd polled[] = {
            {.fd = fuse_session_fd(fs->session), .events = POLLIN},
            {.fd = fs_cache_fd(fs), .events = POLLIN}};
        (void)poll(polled, count_of(polled), 1);
        const int64_t now_ns = clock_ns(CLOCK_MONOTONIC);
        for (size_t i = 0; i < count_of(polled); i++) {
            (void)fs_on_readable(fs, polled[i].fd, now_ns);
        }
        fs_on_time(fs, now_ns);
    }
}

void fs_free(struct fs *fs)
{
    if (fs == NULL) {
        return;
    }
    revoke_leases(fs);
    if (fs->taken) {
        fs_detach(fs->mount_point); /* libfuse does not know it */
    } else if (fs->mounted) {
        stderr_capture_begin();
        fuse_session_unmount(fs->session); /* lazily */
        stderr_capture_end();
        fs->mounted = false;
    }
    fs_close(fs);
}
