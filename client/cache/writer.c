/* See writer.h. */

#include "client/cache/writer.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "lib/base/codec.h"
#include "lib/base/offload.h"

#define READ_TIMEOUT_S 60
#define CRASHED                                                                \
    "the mount's helper process for cache_dir died: it was killed, or the "    \
    "cache file is damaged"

/* Runs the child process, which exits when its socket is closed. It ignores the
 * signals that a service manager sends to a whole unit, and resets the others
 * so that the mount's signal handlers do not run in it. */
[[noreturn]] static void run_child(const struct cache_writer *w, int socket)
{
    for (int s = 1; s < SIGRTMIN; s++) {
        const bool is_ignored =
            s == SIGTERM || s == SIGINT || s == SIGHUP || s == SIGXFSZ;
        (void)signal(s, is_ignored ? SIG_IGN : SIG_DFL);
    }
    (void)prctl(PR_SET_NAME, "keelfs-cache");
    (void)prctl(PR_SET_DUMPABLE, 0);
    /* The directory stays open as descriptor 1, which keeps it locked. */
    if (fchdir(w->directory) == 0 && dup2(socket, 0) == 0 &&
        dup2(w->directory, 1) == 1 && dup2(1, 2) == 2) {
        closefrom(3);
        cache_database_serve(0, w->size_max);
    }
    _exit(0);
}

static bool start(struct cache_writer *w)
{
    int pair[2];
    if (w->pid != 0) {
        return true;
    }
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair) != 0) {
        return false;
    }
    const pid_t pid = fork();
    if (pid == 0) {
        run_child(w, pair[1]);
    }
    (void)close(pair[1]);
    if (pid < 0) {
        (void)close(pair[0]);
        return false;
    }
    w->pid = pid;
    w->socket = pair[0];
    return true;
}

static void end_request(struct cache_writer *w)
{
    loop_poll_stop(w->poll);
    w->poll = NULL;
    w->is_busy = false;
    buf_fini(&w->request);
    buf_fini(&w->response);
    w->request = w->response = (struct buf){0};
}

static void wait_for(pid_t pid)
{
    while (waitpid(pid, NULL, 0) < 0 && errno == EINTR) {
    }
}

void cache_writer_end(struct cache_writer *w, bool erases)
{
    end_request(w);
    if (w->pid != 0) {
        (void)close(w->socket);
        wait_for(w->pid);
        w->pid = 0;
    }
    if (erases && unlinkat(w->directory, CACHE_FILE, 0) == 0) {
        (void)fsync(w->directory);
    }
}

enum status cache_writer_read(struct cache_writer *w, struct buf *ret,
                              struct fault *reterr)
{
    static const uint8_t request[9] = {1, [8] = CACHE_READ};
    const struct timeval limit = {.tv_sec = READ_TIMEOUT_S};
    if (!start(w)) {
        const enum status st =
            fault_sys(reterr, errno, "cannot start a process");
        cache_writer_end(w, true);
        return st;
    }
    (void)setsockopt(w->socket, SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof limit);
    if (send(w->socket, request, sizeof request, MSG_NOSIGNAL) < 0 ||
        !cache_receive(w->socket, ret)) {
        (void)kill(w->pid, SIGKILL);
        cache_writer_end(w, true);
        return fault_set(reterr, ST_CORRUPT, "the file is damaged");
    }
    if (ret->data[0] != CACHE_DONE) {
        return fault_set(reterr, ST_CORRUPT, "%.*s", (int)ret->size - 1,
                         (const char *)ret->data + 1);
    }
    memmove(ret->data, ret->data + 1, --ret->size);
    return ST_OK;
}

struct reaper {
    struct offload offload;
    pid_t pid;
};

static void reap(struct offload *o)
{
    wait_for(container_of(o, struct reaper, offload)->pid);
}

static void free_reaper(struct offload *o)
{
    free(container_of(o, struct reaper, offload));
}

/* Kills the child process, and reaps it on another thread: its exit may block
 * on the disk while it closes the cache file. */
static void abandon_process(struct cache_writer *w)
{
    struct reaper *r = xcalloc(1, sizeof *r);
    end_request(w);
    (void)kill(w->pid, SIGKILL);
    (void)close(w->socket);
    r->pid = w->pid;
    w->pid = 0;
    (void)offload_run(&r->offload, reap);
    offload_release(&r->offload, free_reaper);
}

/* Handles the death of the child process. The cache file is erased before the
 * failure is reported, because the mount then applies newer changes, and after
 * a restart the file would bring back an older state. A new child erases the
 * file; if that child dies too, this process erases it on the event loop. */
static void crashed(struct cache_writer *w)
{
    const bool is_second = w->has_crashed;
    if (is_second) {
        cache_writer_end(w, true);
    } else {
        abandon_process(w);
        (void)cache_writer_begin(w, CACHE_ERASE);
        w->has_crashed = true;
    }
    if (is_second || !cache_writer_submit(w)) {
        w->done(w, CRASHED);
    }
}

static void ready(void *arg, int fd)
{
    struct cache_writer *w = arg;
    struct buf *in = &w->response;
    const bool sends = w->sent < w->request.size;
    const ssize_t n =
        sends ? send(fd, w->request.data + w->sent, w->request.size - w->sent,
                     MSG_NOSIGNAL | MSG_DONTWAIT)
              : recv(fd, buf_reserve(in, 512), 512, MSG_DONTWAIT);
    if (n <= 0) {
        if (n == 0 || (errno != EAGAIN && errno != EINTR)) {
            crashed(w);
        }
        return;
    }
    if (sends) {
        w->sent += (size_t)n;
        loop_poll_want(w->poll, true, w->sent < w->request.size);
        return;
    }
    in->size += (size_t)n;
    if (in->size > 8 && in->size - 8 >= get_u64(in->data)) {
        struct fault error;
        const bool failed = in->data[8] != CACHE_DONE;
        (void)!fault_set(&error, ST_IO, "%.*s", (int)in->size - 9,
                         (const char *)in->data + 9);
        end_request(w);
        w->done(w, failed ? error.text : w->has_crashed ? CRASHED : NULL);
    }
}

struct buf *cache_writer_begin(struct cache_writer *w, enum cache_op op)
{
    must(!w->is_busy);
    w->has_crashed = false;
    write_u64(&w->request, 0);
    write_u8(&w->request, (uint8_t)op);
    return &w->request;
}

bool cache_writer_submit(struct cache_writer *w)
{
    if (!start(w)) {
        cache_writer_end(w, true);
        return false;
    }
    put_u64(w->request.data, w->request.size - 8);
    w->sent = 0;
    w->is_busy = true;
    w->poll = loop_poll_start(w->loop, w->socket, ready, w);
    loop_poll_want(w->poll, true, true);
    return true;
}
