#include "cmd/csi/keeper_client.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include "cmd/csi/daemon.h"
#include "lib/base/log.h"

#define RETRY_NS (SECOND_NS / 10)
/* After SIGTERM a mount may need 12 s, and Kubernetes waits 30 s by default. */
#define LEAVE_NS (10 * SECOND_NS)

struct keeper_client {
    struct keeper_client_options o;
    struct loop *loop;
    /* The message with which a new connection begins, which is also the state:
     * fetching, keeping the copy current, or leaving. */
    enum keeper_kind kind;
    int socket; /* -1 while disconnected */
    struct loop_poll *poll;
    struct loop_timer *retry, *deadline;
    bool has_warned;
};

static void disconnect(struct keeper_client *c)
{
    if (c->socket >= 0) {
        loop_poll_stop(c->poll);
        c->poll = NULL;
        (void)close(c->socket);
        c->socket = -1;
    }
    loop_timer_at(c->retry, loop_now_ns() + RETRY_NS);
}

static void send_state(struct keeper_client *c)
{
    if (c->socket >= 0 &&
        !keeper_send(c->socket, c->kind, c->o.owner, c->o.set)) {
        disconnect(c);
    }
}

static void finish(struct keeper_client *c)
{
    c->kind = KEEPER_SET;
    loop_timer_clear(c->deadline);
    c->o.on_done(c->o.arg);
}

static void on_deadline(void *arg)
{
    struct keeper_client *c = arg;
    if (c->kind == KEEPER_LEAVE && c->o.set->count > 0) {
        log_error("no keeper responds at '%s', so the mounts of '%s' may end "
                  "with this process",
                  c->o.address->sun_path, c->o.owner);
    }
    disconnect(c); /* a late reply must not be taken for a later request's */
    finish(c);
}

static void on_reply(void *arg, int fd)
{
    struct keeper_client *c = arg;
    struct keeper_message m;
    const enum status st = keeper_receive(fd, &m);
    if (st == ST_BUSY) {
        return;
    }
    if (st != ST_OK) {
        disconnect(c);
    } else if (c->kind == KEEPER_GET) {
        *c->o.set = m.set;
        finish(c);
    } else {
        descriptors_close(&m.set);
        if (c->kind == KEEPER_LEAVE && m.kind == KEEPER_LEAVE) {
            finish(c);
        }
    }
}

static void on_retry(void *arg)
{
    struct keeper_client *c = arg;
    c->socket =
        socket(AF_UNIX, SOCK_SEQPACKET | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (c->socket >= 0 &&
        connect(c->socket, (const struct sockaddr *)c->o.address,
                sizeof *c->o.address) == 0) {
        c->poll = loop_poll_start(c->loop, c->socket, on_reply, c);
        c->has_warned = false;
        send_state(c);
        return;
    }
    const int error = errno;
    disconnect(c);
    if (!c->has_warned) {
        c->has_warned = true;
        log_warn("cannot reach 'keelfs keep' at '%s': %s; until it runs, the "
                 "mounts of '%s' would not survive a restart",
                 c->o.address->sun_path, strerror(error), c->o.owner);
    }
    /* A keeper that has a set to hand over does not stop (cmd-K2). */
    if (c->kind == KEEPER_GET &&
        (error == ENOENT || error == ECONNREFUSED || error == EACCES)) {
        finish(c);
    }
}

struct keeper_client *keeper_client_new(struct loop *loop,
                                        const struct keeper_client_options *o)
{
    struct keeper_client *c = xmalloc(sizeof *c);
    *c = (struct keeper_client){.o = *o,
                                .loop = loop,
                                .kind = KEEPER_GET,
                                .socket = -1,
                                .retry = loop_timer_new(loop, on_retry, c),
                                .deadline =
                                    loop_timer_new(loop, on_deadline, c)};
    loop_timer_at(c->retry, 0);
    loop_timer_at(c->deadline, loop_now_ns() + o->timeout_ns);
    return c;
}

void keeper_client_update(struct keeper_client *c)
{
    must(c->kind != KEEPER_GET);
    send_state(c);
}

void keeper_client_leave(struct keeper_client *c)
{
    must(c->kind == KEEPER_SET);
    c->kind = KEEPER_LEAVE;
    send_state(c);
    loop_timer_at(c->deadline,
                  c->o.set->count > 0 ? loop_now_ns() + LEAVE_NS : 0);
}

void keeper_client_free(struct keeper_client *c)
{
    disconnect(c);
    loop_timer_free(c->retry);
    loop_timer_free(c->deadline);
    free(c);
}
