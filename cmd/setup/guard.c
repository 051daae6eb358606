/* While a service restarts, systemd holds its mounts' connections and calls on
 * them wait.  `keelfs guard run` limits that wait, and unmounts the dead mounts
 * that a failed service leaves behind.
 *
 * It is a process of its own, and depends on neither the service nor systemd:
 * the service may never start, and systemd itself can be among the callers
 * that wait.  It tests a mount with statfs(), which a served mount answers
 * within a second, even without a quorum. */

#include "cmd/setup/guard.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mount.h>
#include <sys/vfs.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "cmd/common/systemd.h"
#include "cmd/ctl/commands.h"
#include "cmd/ctl/message.h"
#include "cmd/local/departure.h"
#include "cmd/local/mount_points.h"
#include "cmd/server/options/server_flags.h"
#include "lib/base/log.h"

#define INTERVAL_S 5
/* How long system calls may block on a mount that no process serves, before the
 * guard unmounts it. The shorter limit applies once the guard is being
 * stopped. */
#define TIMEOUT_S          60
#define STOPPING_TIMEOUT_S 5

/* SIGUSR1 announces a shutdown, and SIGTERM ends the guard after a last check.
 */
enum guard_state { GUARD_RUNNING, GUARD_SHUTDOWN, GUARD_STOPPED };

struct probe {
    const char *path;
    int fd;    /* an O_PATH descriptor of the mount */
    pid_t pid; /* the child that calls statfs(); 0 once it has exited */
};

/* Returns the signals that the guard blocks, and receives with
 * sigtimedwait(). */
static sigset_t signals(void)
{
    sigset_t set;
    (void)sigemptyset(&set);
    (void)sigaddset(&set, SIGCHLD);
    (void)sigaddset(&set, SIGTERM);
    (void)sigaddset(&set, SIGUSR1);
    return set;
}

/* Returns true if the time passed without a signal. */
static bool sleep_s(int seconds, enum guard_state *state)
{
    const sigset_t set = signals();
    const int signal = sigtimedwait(&set, NULL, &(struct timespec){seconds, 0});
    if (signal == SIGTERM) {
        *state = GUARD_STOPPED;
    } else if (signal == SIGUSR1 && *state == GUARD_RUNNING) {
        *state = GUARD_SHUTDOWN;
    }
    return signal < 0;
}

/* Forks a child that calls fstatfs() on the mount, and exits with status 1 if
 * the mount is dead. The child retries after ECONNABORTED, which only means
 * that the server process died after reading this request. */
static pid_t start_probe(int fd)
{
    const pid_t pid = fork();
    if (pid == 0) {
        struct statfs unused;
        int error;
        do {
            error = fstatfs(fd, &unused) == 0 ? 0 : errno;
        } while (error == ECONNABORTED);
        _exit(error == ENOTCONN);
    }
    return pid;
}

/* Unmounts by descriptor, because the service may have put a new mount at the
 * path.  MNT_FORCE aborts the connection, which fails the waiting calls. */
static bool unmount(const struct probe *p)
{
    char link[32];
    (void)snprintf(link, sizeof link, "/proc/self/fd/%d", p->fd);
    if (umount2(link, MNT_FORCE | MNT_DETACH) == 0) {
        return true;
    }
    /* EINVAL means that the mount was unmounted meanwhile. */
    if (errno != EINVAL) {
        log_error("cannot unmount '%s': %s", p->path, strerror(errno));
    }
    return false;
}

/* Returns true while the probe's child is still blocked in statfs(). */
static bool follow_probe(struct probe *p, const char *unit, int waited_s,
                         int timeout_s)
{
    int status = 0;
    if (p->pid <= 0) {
        return false;
    }
    if (waitpid(p->pid, &status, WNOHANG) != 0) {
        if (WIFEXITED(status) && WEXITSTATUS(status) == 1 && unmount(p)) {
            log_info("unmounted the dead mount '%s'", p->path);
        }
    } else if (waited_s >= timeout_s) {
        if (unmount(p)) {
            log_error("unmounted '%s', because %s has not served it for %d s; "
                      "see 'journalctl -u %s'",
                      p->path, unit, waited_s, unit);
        }
        (void)kill(p->pid, SIGKILL);
        (void)waitpid(p->pid, NULL, 0);
    } else {
        return true;
    }
    p->pid = 0;
    (void)close(p->fd);
    return false;
}

/* Tests all of the service's mounts concurrently with statfs(). The timeout
 * counts one-second sleeps instead of reading a clock, so a pause of the whole
 * machine does not count toward it. */
static void check(const struct machine *m, const char *unit,
                  enum guard_state *state)
{
    scoped_buf paths = {0};
    struct probe probes[FLAG_LIST_MAX];
    size_t count = 0;
    mount_points_read(m, unit, &paths);
    for (size_t at = 0; at < paths.size && count < count_of(probes);) {
        const char *path = (const char *)paths.data + at;
        const int fd = mount_points_open_mount(path);
        const pid_t pid = fd >= 0 ? start_probe(fd) : -1;
        if (pid > 0) {
            probes[count++] = (struct probe){path, fd, pid};
        } else if (fd >= 0) {
            (void)close(fd); /* fork() failed; the next check retries */
        }
        at += strlen(path) + 1;
    }
    int waited_s = 0;
    for (bool is_waiting = count > 0; is_waiting;) {
        waited_s += sleep_s(1, state);
        is_waiting = false;
        for (size_t i = 0; i < count; i++) {
            is_waiting |= follow_probe(
                &probes[i], unit, waited_s,
                *state == GUARD_RUNNING ? TIMEOUT_S : STOPPING_TIMEOUT_S);
        }
    }
}

static void run(const struct machine *m, const char *unit,
                enum guard_state state)
{
    const sigset_t set = signals();
    sigset_t before;
    must(sigprocmask(SIG_BLOCK, &set, &before) == 0);
    if (state == GUARD_RUNNING) {
        (void)notify_with_fd("READY=1", -1); /* fails without systemd */
    }
    while (state != GUARD_STOPPED) {
        check(m, unit, &state);
        if (state != GUARD_STOPPED) {
            (void)sleep_s(INTERVAL_S, &state);
        }
    }
    check(m, unit, &state);
    must(sigprocmask(SIG_SETMASK, &before, NULL) == 0);
}

void guard_remove(const struct machine *m, const char *unit)
{
    run(m, unit, GUARD_STOPPED);
    mount_points_set(m, unit, NULL, 0);
}

/* Creates the service's mount points and makes them immutable. They are named
 * in KEELFS_MOUNT or, for a member, also in its configuration file. Invalid
 * settings are ignored here, because the service itself reports them. */
static void prepare(const struct machine *m, const char *unit)
{
    const char *file = getenv("ETCD_CONFIG_FILE");
    struct flags f;
    struct fault why;
    if (departure_start_obstacle() != NULL) {
        return; /* the service will not mount */
    }
    flags_init(&f, server_flags, server_flags_count);
    if ((file == NULL || file[0] == '\0' ||
         flags_read_file(&f, file, &why) == ST_OK) &&
        flags_read_environment(&f, environ, &why) == ST_OK) {
        const struct flag_setting *mounts = flags_setting(&f, "mount");
        mount_points_set(m, unit, mounts->values, mounts->count);
    }
    flags_fini(&f);
}

int ctl_guard(const struct args *a)
{
    struct machine m;
    const char *action = a->words_count == 2 ? a->words[0] : "";
    const char *unit = a->words_count == 2 ? a->words[1] : "";
    machine_open(&m);
    if (!pki_is_name(unit) || unit[0] == '.') {
        action = "";
    }
    if (strcmp(action, "prepare") == 0) {
        prepare(&m, unit);
    } else if (strcmp(action, "run") == 0) {
        run(&m, unit, GUARD_RUNNING);
    } else if (strcmp(action, "remove") == 0) {
        guard_remove(&m, unit);
    } else {
        ctl_fail(CTL_BAD_ARGS,
                 "give an action (prepare, run or remove) and the name of a "
                 "service, as in 'keelfs guard remove keelfs.service'");
    }
    return 0;
}
