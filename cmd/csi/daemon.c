#include "cmd/csi/daemon.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <time.h>

#include "cmd/common/signals.h"
#include "cmd/ctl/message.h"
#include "lib/base/log.h"
#include "lib/base/path.h"

#define LOCK_RETRY_NS (SECOND_NS / 50)
#define TIMEOUT_S_MAX 86400

void daemon_check(enum status st, const struct fault *why)
{
    if (st != ST_OK) {
        ctl_fail(st == ST_INVALID ? CTL_BAD_ARGS : CTL_ERROR, "%s", why->text);
    }
}

int64_t daemon_timeout_ns(const struct args *a)
{
    const int64_t ms = args_ms(a, "timeout");
    if (ms < 1000 || ms / 1000 > TIMEOUT_S_MAX) {
        ctl_fail(CTL_BAD_ARGS, "--timeout must be from 1s to 24h");
    }
    return ms * 1000000;
}

static void before_immediate_exit(void)
{
}

struct loop *daemon_begin(void (*on_signal)(void *arg, int signal), void *arg)
{
    struct loop *loop = NULL;
    struct fault why;
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) == 0) {
        limit.rlim_cur = limit.rlim_max;
        (void)setrlimit(RLIMIT_NOFILE, &limit); /* else the old limit holds */
    }
    daemon_check(loop_new(&(struct loop_options){0}, &loop, &why), &why);
    daemon_check(
        signals_watch(loop, on_signal, arg, before_immediate_exit, &why), &why);
    signals_keep(SIGCHLD);
    return loop;
}

void daemon_end(struct loop *loop)
{
    signals_unwatch();
    loop_free(loop);
}

void daemon_make_directory(const char *dir)
{
    struct fault why;
    if (mkdir(dir, 0700) != 0 && errno != EEXIST) {
        daemon_check(fault_sys(&why, errno, "cannot create '%s'", dir), &why);
    }
}

void daemon_lock(const char *dir)
{
    struct fault why;
    char path[PATH_MAX];
    daemon_make_directory(dir);
    const int lock = open(path_join(dir, ".lock", path),
                          O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
    for (bool is_first = true; lock < 0 || flock(lock, LOCK_EX | LOCK_NB) != 0;
         is_first = false) {
        if (errno != EWOULDBLOCK) {
            daemon_check(fault_sys(&why, errno, "cannot lock '%s'", dir), &why);
        }
        if (is_first) {
            log_info("waiting for the process that uses '%s' to stop", dir);
        }
        if (signals_came()) {
            exit(0);
        }
        (void)nanosleep(&(struct timespec){0, LOCK_RETRY_NS}, NULL);
    }
}
