#include "cmd/election/deadline_killer.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "cmd/common/child.h"
#include "cmd/common/job.h"
#include "cmd/ctl/message.h"
#include "lib/base/file.h"

#define IDLE_MS    500 /* a lost lock moves the deadline forward */
#define OVERDUE_MS 50
#define RELEASE_MS 1000

int64_t killer_delay_ns(const struct elected_unit *u)
{
    return u->ttl_s * SECOND_NS / 80;
}

static bool may_run(const struct elected_unit *u)
{
    return file_exists(u->state, "grace");
}

static int64_t time_left_ns(const struct elected_unit *u)
{
    /* In this order: a term publishes its deadline before it starts. */
    const int64_t deadline_ns = may_run(u) ? unit_load(u, "deadline") : 0;
    return deadline_ns != 0
               ? deadline_ns + u->ttl_s * SECOND_NS / 20 - job_now_ns()
               : NEVER_NS;
}

/* Stands in for the watchdog of a stuck systemd, once the fence should have
 * exited by itself. When systemd resumes, it sees the election end before the
 * service, and so does not restart that. Debian 13's systemd tests no
 * conditions before an automatic restart. */
static void kill_hung_fence(const struct elected_unit *u, struct pollfd *fence)
{
    const bool is_alive = fence->fd >= 0 && poll(fence, 1, 0) == 0;
    if (is_alive && time_left_ns(u) <= -u->ttl_s * SECOND_NS / 8) {
        (void)syscall(SYS_pidfd_send_signal, fence->fd, SIGKILL, NULL, 0);
        fence->fd = -1;
        ctl_note("the lock was not renewed in time; killed its holder");
    }
}

[[noreturn]] static void watch(struct elected_unit *u, int caller_fd,
                               int fence_fd)
{
    struct pollfd caller = {.fd = caller_fd, .events = POLLIN};
    struct pollfd fence = {.fd = fence_fd, .events = POLLIN};
    /* systemd skips ExecStop= unless the stop is requested before the kill. The
     * term requests it at the deadline, but may hang. */
    const int64_t notice_ns = u->ttl_s * SECOND_NS / 40;
    bool has_hurried = false;
    enum unit_force used = UNIT_UNTOUCHED;
    sigset_t all;
    (void)sigfillset(&all);
    (void)pthread_sigmask(SIG_SETMASK, &all, NULL);
    (void)prctl(PR_SET_NAME, "deadline"); /* it must survive `pkill keelfs` */
    while (caller.fd >= 0 || may_run(u)) {
        const int64_t left_ns = time_left_ns(u);
        if (left_ns > 0 && left_ns <= notice_ns && !has_hurried) {
            has_hurried = true;
            unit_hurry(u, left_ns);
            continue;
        }
        if (left_ns <= 0) {
            unit_block(u); /* or else Restart= would start it again */
            unit_kill(u, killer_delay_ns(u) * 2 / 3,
                      "the lock is about to expire", &used);
            kill_hung_fence(u, &fence);
        }
        const int64_t next_ns = has_hurried ? left_ns : left_ns - notice_ns;
        const int wait_ms = left_ns <= 0 ? OVERDUE_MS
                            : next_ns < IDLE_MS * MS_NS
                                ? (int)(next_ns / MS_NS) + 1
                                : IDLE_MS;
        if (poll(&caller, 1, wait_ms) > 0) {
            caller.fd = -1;
        }
    }
    _exit(0);
}

/* The second fork keeps the process from being a descendant of the fence, which
 * would kill it. */
int killer_start(struct elected_unit *u, pid_t fence)
{
    int ends[2] = {-1, -1};
    const pid_t pid =
        socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) == 0 ? fork()
                                                                      : -1;
    if (pid == 0) {
        const pid_t killer = fork();
        if (killer == 0) {
            (void)close(ends[0]);
            watch(u, ends[1],
                  fence != 0 ? (int)syscall(SYS_pidfd_open, fence, 0) : -1);
        }
        _exit(killer < 0 ? errno : 0);
    }
    const int error = pid < 0 ? errno : child_wait(pid);
    (void)close(ends[1]);
    if (error != 0) {
        (void)close(ends[0]);
        ctl_warn("cannot start a process: %s; %s can outlast its lock if "
                 "systemd does not respond",
                 strerror(error), u->service);
        return -1;
    }
    return ends[0];
}

/* Waits briefly, because systemd logs each process that it has to kill. */
void killer_release(const struct elected_unit *u, int killer)
{
    if (killer < 0) {
        return;
    }
    (void)shutdown(killer, SHUT_WR);
    (void)poll(&(struct pollfd){.fd = killer, .events = POLLIN}, 1,
               may_run(u) ? 0 : RELEASE_MS);
    (void)close(killer);
}
