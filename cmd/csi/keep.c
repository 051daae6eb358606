/* `keelfs keep DIR` runs the keeper. `keelfs keep DIR NAME -- ARGUMENTS` runs a
 * member or a mount whose descriptors that keeper holds. */

#include <signal.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "cmd/common/signals.h"
#include "cmd/csi/commands.h"
#include "cmd/csi/daemon.h"
#include "cmd/csi/keeper.h"
#include "cmd/csi/supervisor.h"
#include "cmd/ctl/message.h"
#include "lib/base/log.h"
#include "lib/base/path.h"
#include "lib/pki/token.h"

const struct ctl_flag ctl_keep_flags[] = {
    {"timeout", 0, CTL_TIME, "1m",
     "Let calls on a mount wait at most this long while no process serves it"},
    {0},
};

struct kept {
    struct loop *loop;
    struct supervisor *supervisor; /* NULL once it has stopped */
    int exit_status;
};

static void on_process_exit(void *arg, int status)
{
    struct kept *k = arg;
    if (WIFSIGNALED(status)) {
        log_error("keelfs was killed by signal %d", WTERMSIG(status));
        k->exit_status = 128 + WTERMSIG(status);
    } else {
        k->exit_status = WEXITSTATUS(status);
        supervisor_stop(k->supervisor, SUPERVISOR_LEAVE);
    }
}

static void on_stopped(void *arg)
{
    struct kept *k = arg;
    supervisor_free(k->supervisor);
    k->supervisor = NULL;
    loop_stop(k->loop);
}

static void on_signal(void *arg, int signal)
{
    const struct kept *k = arg;
    if (k->supervisor == NULL) {
        return;
    }
    if (signal == SIGCHLD) {
        supervisor_reap();
    } else if (signal == SIGUSR2 && supervisor_is_ready(k->supervisor)) {
        supervisor_signal(k->supervisor, signal);
    } else if (signal == SIGUSR2) {
        log_warn("SIGUSR2 was ignored, because keelfs is still starting");
    } else {
        supervisor_stop(k->supervisor, signal == SIGTERM ? SUPERVISOR_LEAVE
                                                         : SUPERVISOR_UNMOUNT);
    }
}

static int run_kept(const struct args *a)
{
    struct kept k = {0};
    struct fault why;
    char dir[PATH_MAX];
    const size_t count = a->words_count - 2;
    const char **arguments = xcalloc(count + 1, sizeof *arguments);
    memcpy((void *)arguments, (const void *)(a->words + 2),
           count * sizeof *arguments);
    struct supervisor_options o = {.name = a->words[1],
                                   .arguments = arguments,
                                   .log = STDERR_FILENO,
                                   .timeout_ns = daemon_timeout_ns(a),
                                   .on_exit = on_process_exit,
                                   .on_stopped = on_stopped,
                                   .arg = &k};
    if (!pki_is_name(o.name) || o.name[0] == '.') {
        ctl_fail(CTL_BAD_ARGS, "the name must have at most 64 characters, each "
                               "a letter, a digit or one of ._-@, and must not "
                               "begin with a dot");
    }
    daemon_check(socket_address(a->words[0], KEEPER_SOCKET, &o.keeper, &why),
                 &why);
    daemon_check(socket_address(path_join(a->words[0], o.name, dir), "notify",
                                &o.notify, &why),
                 &why);
    k.loop = daemon_begin(on_signal, &k);
    signals_keep(SIGUSR2);
    daemon_make_directory(a->words[0]);
    daemon_lock(dir);
    /* After a reload, the member is the child of a process that has exited. */
    must(prctl(PR_SET_CHILD_SUBREAPER, 1) == 0);
    daemon_check(supervisor_new(k.loop, &o, &k.supervisor, &why), &why);
    loop_run(k.loop);
    daemon_end(k.loop);
    free((void *)arguments);
    return k.exit_status;
}

int ctl_keep(const struct args *a)
{
    if (a->words_count == 1) {
        keeper_run(a->words[0], daemon_timeout_ns(a));
        return 0;
    }
    if (a->words_count < 3 || a->words_before_dashes != 2) {
        ctl_fail(CTL_BAD_ARGS, "usage: keelfs keep %s",
                 ctl_synopsis(a->command));
    }
    return run_kept(a);
}
