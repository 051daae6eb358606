#include "cmd/csi/keeper.h"

#include <errno.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include "cmd/csi/daemon.h"
#include "cmd/csi/descriptors.h"
#include "lib/base/log.h"

struct keeper {
    struct loop *loop;
    struct list entries;
    struct loop_poll *listener;
    struct loop_timer *check; /* for on_check() */
    int64_t timeout_ns;
    bool is_stopping;
};

/* A supervisor's connection and its set. When the connection ends, the entry
 * stays as an orphan until another connection claims the set. */
struct entry {
    struct keeper *keeper;
    struct list link;
    int socket; /* -1 in an orphan */
    struct loop_poll *poll;
    struct loop_timer *expiry;
    char owner[DESCRIPTOR_NAME_SIZE]; /* "" before the first message */
    struct descriptors set;
};

static void disconnect(struct entry *e)
{
    if (e->socket >= 0) {
        loop_poll_stop(e->poll);
        (void)close(e->socket);
        e->socket = -1;
    }
}

static void entry_free(struct entry *e)
{
    loop_timer_at(e->keeper->check, 0);
    disconnect(e);
    descriptors_close(&e->set);
    loop_timer_free(e->expiry);
    list_remove(&e->link);
    free(e);
}

static void on_expiry(void *arg)
{
    struct entry *e = arg;
    log_error("no process has served '%s' for %lld s, so calls on its mounts "
              "now fail",
              e->owner, (long long)(e->keeper->timeout_ns / SECOND_NS));
    entry_free(e);
}

static void orphan(struct entry *e)
{
    if (e->set.count == 0) {
        entry_free(e);
        return;
    }
    disconnect(e);
    loop_timer_at(e->expiry, loop_now_ns() + e->keeper->timeout_ns);
    log_info("keeping the mounts of '%s' for its next process", e->owner);
}

/* Fails while another connection has the name. The supervisor then retries, by
 * which time the last messages of its predecessor have been read. */
static bool claim(struct entry *e, const char *owner)
{
    list_each (link, &e->keeper->entries) {
        struct entry *other = container_of(link, struct entry, link);
        if (strcmp(other->owner, owner) != 0) {
            continue;
        }
        if (other->socket >= 0) {
            return false;
        }
        e->set = other->set;
        other->set.count = 0;
        entry_free(other);
        break;
    }
    memcpy(e->owner, owner, strlen(owner) + 1);
    return true;
}

/* Returns false if the connection is to end. */
static bool handle(struct entry *e, struct keeper_message *m)
{
    if (e->owner[0] == '\0' && !claim(e, m->owner)) {
        return false;
    }
    if (m->kind == KEEPER_GET) {
        return keeper_send(e->socket, KEEPER_SET, e->owner, &e->set);
    }
    descriptors_close(&e->set);
    e->set = m->set;
    m->set.count = 0;
    if (m->kind == KEEPER_LEAVE) {
        /* The connection ends whether or not the reply is sent. */
        (void)!keeper_send(e->socket, KEEPER_LEAVE, e->owner, NULL);
        return false;
    }
    return true;
}

static void on_message(void *arg, int fd)
{
    struct entry *e = arg;
    struct keeper_message m;
    enum status st;
    while ((st = keeper_receive(fd, &m)) == ST_OK) {
        const bool continues = handle(e, &m);
        descriptors_close(&m.set);
        if (!continues) {
            break;
        }
    }
    if (st != ST_BUSY) {
        orphan(e);
    }
}

static void on_connection(void *arg, int listener)
{
    struct keeper *k = arg;
    const int fd = accept4(listener, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
    if (fd >= 0) {
        struct entry *e = xcalloc(1, sizeof *e);
        e->keeper = k;
        e->socket = fd;
        e->poll = loop_poll_start(k->loop, fd, on_message, e);
        e->expiry = loop_timer_new(k->loop, on_expiry, e);
        list_push(&k->entries, &e->link);
    } else if (errno != EAGAIN) {
        log_error("cannot accept a connection: %s", strerror(errno));
        loop_poll_want(k->listener, false, false);
        loop_timer_at(k->check, loop_now_ns() + SECOND_NS);
    }
}

static bool has_orphan(const struct keeper *k)
{
    list_each (link, &k->entries) {
        if (container_of(link, struct entry, link)->socket < 0) {
            return true;
        }
    }
    return false;
}

/* Timers run after the descriptors of their iteration, so no LEAVE is
 * acknowledged between this decision and the exit (cmd-K2). */
static void on_check(void *arg)
{
    struct keeper *k = arg;
    loop_poll_want(k->listener, true, false);
    if (k->is_stopping && !has_orphan(k)) {
        loop_stop(k->loop);
    }
}

static void on_signal(void *arg, int signal)
{
    struct keeper *k = arg;
    if (signal != SIGCHLD) {
        log_info("SIG%s: stopping once no mount depends on this process alone",
                 sigabbrev_np(signal));
        k->is_stopping = true;
        loop_timer_at(k->check, 0);
    }
}

void keeper_run(const char *dir, int64_t timeout_ns)
{
    struct keeper k = {.timeout_ns = timeout_ns};
    struct sockaddr_un address;
    struct fault why;
    int fd = -1;
    daemon_check(socket_address(dir, KEEPER_SOCKET, &address, &why), &why);
    k.loop = daemon_begin(on_signal, &k);
    daemon_lock(dir);
    daemon_check(socket_bind(&address, SOCK_SEQPACKET, &fd, &why), &why);
    list_init(&k.entries);
    k.check = loop_timer_new(k.loop, on_check, &k);
    k.listener = loop_poll_start(k.loop, fd, on_connection, &k);
    log_start_threads();
    log_info("keeping descriptors at '%s'", address.sun_path);
    loop_run(k.loop);
    loop_poll_stop(k.listener);
    (void)close(fd);
    list_each_safe (link, &k.entries) {
        entry_free(container_of(link, struct entry, link));
    }
    loop_timer_free(k.check);
    daemon_end(k.loop);
}
