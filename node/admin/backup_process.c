#include "node/admin/backup_process.h"

#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "lib/base/must.h"

#define POLL_MS       50  /* time between two checks of the `stop` flag */
#define CLEANUP_MS    250 /* time for a child to remove its partial file */
#define ABANDONED_MAX 4

/* The number of child processes that the member has stopped waiting for, but
 * that have not exited yet. */
static atomic_int abandoned;

/* The child's main function. It leaves signals blocked, because it has
 * inherited the member's handlers. The child ends when the parent closes the
 * socket. */
[[noreturn]] static void run_child(const struct backup_process *p, int socket)
{
    (void)prctl(PR_SET_NAME, "keelfs-backup");
    if (dup2(socket, BACKUP_PROCESS_INPUT) == BACKUP_PROCESS_INPUT) {
        closefrom(BACKUP_PROCESS_INPUT + 1);
        p->run(p->arg);
        (void)send(BACKUP_PROCESS_INPUT, p->result, p->result_size,
                   MSG_NOSIGNAL);
    }
    _exit(0);
}

bool backup_process_is_abandoned(void)
{
    struct pollfd hang_up = {.fd = BACKUP_PROCESS_INPUT};
    return poll(&hang_up, 1, 0) > 0;
}

enum status backup_process_start(struct backup_process *p, struct fault *reterr)
{
    int pair[2];
    sigset_t all, before;
    if (abandoned >= ABANDONED_MAX) {
        return fault_set(reterr, ST_TOO_MANY,
                         "earlier backups are still waiting for their disk; "
                         "check the backup disk");
    }
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair) != 0) {
        return fault_sys(reterr, errno, "cannot start the backup process");
    }
    (void)sigfillset(&all);
    (void)pthread_sigmask(SIG_SETMASK, &all, &before);
    p->pid = fork();
    if (p->pid == 0) {
        run_child(p, pair[1]);
    }
    const int error = errno;
    (void)pthread_sigmask(SIG_SETMASK, &before, NULL);
    (void)close(pair[1]);
    p->socket = pair[0];
    if (p->pid < 0) {
        (void)close(p->socket);
        return fault_sys(reterr, error, "cannot start the backup process");
    }
    return ST_OK;
}

static enum status wait_for(const struct backup_process *p, short events,
                            int limit_s, struct fault *reterr)
{
    struct pollfd socket = {.fd = p->socket, .events = events};
    for (int64_t ms = 0; !*p->stop; ms += POLL_MS) {
        if (poll(&socket, 1, POLL_MS) > 0) {
            return ST_OK;
        }
        if (ms >= limit_s * INT64_C(1000)) {
            (void)kill(p->pid, SIGKILL);
            return fault_set(reterr, ST_TIMEOUT,
                             "the backup disk has not responded for %d s; "
                             "check the disk",
                             limit_s);
        }
    }
    return fault_set(reterr, ST_STOPPED,
                     "the snapshot was interrupted; retry it");
}

enum status backup_process_send(struct backup_process *p, struct bytes data,
                                struct fault *reterr)
{
    enum status st = ST_OK;
    while (data.size > 0 &&
           (st = wait_for(p, POLLOUT, BACKUP_STALL_S, reterr)) == ST_OK) {
        const ssize_t sent =
            send(p->socket, data.data, data.size, MSG_NOSIGNAL | MSG_DONTWAIT);
        if (sent < 0 && errno != EAGAIN && errno != EINTR) {
            return ST_CANCELED;
        }
        data = bytes_after(data, sent < 0 ? 0 : (size_t)sent);
    }
    return st;
}

enum status backup_process_finish(struct backup_process *p, int limit_s,
                                  struct fault *reterr)
{
    (void)shutdown(p->socket, SHUT_WR);
    const enum status st = wait_for(p, POLLIN, limit_s, reterr);
    if (st == ST_OK && recv(p->socket, p->result, p->result_size,
                            MSG_WAITALL) != (ssize_t)p->result_size) {
        return fault_set(reterr, ST_IO,
                         "the backup process was killed, or has crashed");
    }
    return st;
}

static void *reap(void *pid)
{
    while (waitpid(*(pid_t *)pid, NULL, 0) < 0 && errno == EINTR) {
    }
    free(pid);
    abandoned--;
    return NULL;
}

void backup_process_end(struct backup_process *p)
{
    pthread_t reaper;
    (void)close(p->socket);
    for (int ms = 0; ms < CLEANUP_MS; ms += 5) {
        if (waitpid(p->pid, NULL, WNOHANG) != 0) {
            return;
        }
        (void)poll(NULL, 0, 5);
    }
    pid_t *pid = xmalloc(sizeof *pid);
    *pid = p->pid;
    if (pthread_create(&reaper, NULL, reap, pid) == 0) {
        abandoned++;
        (void)pthread_detach(reaper);
    } else {
        free(pid); /* the child will remain a zombie */
    }
}
