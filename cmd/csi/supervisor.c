#include "cmd/csi/supervisor.h"

#include <errno.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "cmd/csi/daemon.h"
#include "cmd/csi/keeper_client.h"
#include "cmd/csi/spawn.h"
#include "cmd/mount/commands.h"
#include "lib/base/log.h"
#include "lib/base/text.h"
#include "lib/pki/fields.h"

/* The pause before a restart doubles while starts fail. */
#define PAUSE_NS_MIN (SECOND_NS / 10)
#define PAUSE_NS_MAX (15 * SECOND_NS)

struct supervisor {
    struct supervisor_options o;
    struct loop *loop;
    struct list link;
    enum { FETCHING, WAITING, STARTING, READY, LEAVING } state;
    enum supervisor_goal goal;
    pid_t pid; /* 0 unless STARTING or READY */
    int notify;
    struct loop_poll *poll;
    /* Ends the pause while WAITING, and otherwise kills the process. */
    struct loop_timer *timer;
    int64_t pause_ns;
    int64_t served_ns; /* when the mounts were last served, or fetched */
    struct descriptors stored;
    struct keeper_client *keeper;
};

/* Global, because wait(2) reports all children of the process. */
static struct list supervisors = {&supervisors, &supervisors};

static void close_stored(struct supervisor *s)
{
    descriptors_close(&s->stored);
    keeper_client_update(s->keeper);
}

/* --- notifications (sd_notify(3)) --- */

static void handle(struct supervisor *s, const struct buf *fields,
                   struct datagram *d)
{
    const char *name = fields_get(fields, "FDNAME");
    const int64_t successor = fields_number(fields, "MAINPID");
    if (fields_has(fields, "FDSTOREREMOVE", "1")) {
        descriptors_remove(&s->stored, name);
        keeper_client_update(s->keeper);
    } else if (fields_has(fields, "FDSTORE", "1") && d->count == 1) {
        (void)descriptors_add(&s->stored, name, d->fds[--d->count]);
        keeper_client_update(s->keeper);
    }
    if (successor > 1 && successor <= INT32_MAX) {
        s->pid = (pid_t)successor; /* a member has reloaded */
    }
    if (s->goal != SUPERVISOR_RUN) {
        return;
    }
    const bool has_started =
        s->state == STARTING && fields_has(fields, "READY", "1");
    if (has_started) {
        s->state = READY;
        s->pause_ns = PAUSE_NS_MIN;
    }
    if (s->state == READY) { /* any message shows that it is alive */
        loop_timer_at(s->timer, loop_now_ns() + s->o.timeout_ns / 2);
    }
    if (has_started && s->o.on_ready != NULL) {
        s->o.on_ready(s->o.arg);
    }
    if (s->o.on_access != NULL && !fields_has(fields, MOUNT_ACCESS, "")) {
        s->o.on_access(s->o.arg, fields_get(fields, MOUNT_ACCESS));
    }
}

static void on_notification(void *arg, int fd)
{
    struct supervisor *s = arg;
    struct datagram d;
    while (datagram_receive(fd, &d) == ST_OK) {
        const struct buf fields = {(uint8_t *)d.text, strlen(d.text) + 1, 0};
        for (char *end = d.text; (end = strchr(end, '\n')) != NULL;) {
            *end++ = '\0';
        }
        if (s->pid != 0) {
            handle(s, &fields, &d);
        }
        while (d.count > 0) {
            (void)close(d.fds[--d.count]);
        }
    }
}

/* --- the process --- */

static void wait_for_restart(struct supervisor *s)
{
    s->state = WAITING;
    loop_timer_at(s->timer, loop_now_ns() + s->pause_ns);
    s->pause_ns =
        s->pause_ns < PAUSE_NS_MAX / 2 ? 2 * s->pause_ns : PAUSE_NS_MAX;
}

static bool has_mounts(const struct supervisor *s)
{
    return s->stored.count > 1 ||
           (s->stored.count == 1 &&
            strcmp(s->stored.names[0], MOUNT_CACHE) != 0);
}

static void start(struct supervisor *s)
{
    if (has_mounts(s) && loop_now_ns() - s->served_ns > s->o.timeout_ns) {
        log_error("no process has served '%s' for %lld s, so calls on its "
                  "mounts now fail",
                  s->o.name, (long long)(s->o.timeout_ns / SECOND_NS));
        close_stored(s);
    }
    if (!has_mounts(s) && s->o.on_new_mount != NULL) {
        s->o.on_new_mount(s->o.arg);
    }
    const pid_t pid = spawn_keelfs(
        &(struct spawn_options){.arguments = s->o.arguments,
                                .notify_socket = s->o.notify.sun_path,
                                .watchdog_ns = s->o.timeout_ns / 2,
                                .stored = &s->stored,
                                .log = s->o.log});
    if (pid < 0) {
        log_error("cannot start a process for '%s': %s", s->o.name,
                  strerror(errno));
        wait_for_restart(s);
        return;
    }
    s->pid = pid;
    s->state = STARTING;
    if (s->o.start_ns > 0) {
        loop_timer_at(s->timer, loop_now_ns() + s->o.start_ns);
    }
}

static void leave(struct supervisor *s)
{
    s->state = LEAVING;
    if (s->goal == SUPERVISOR_UNMOUNT) {
        descriptors_close(&s->stored);
    }
    keeper_client_leave(s->keeper);
}

static void on_timer(void *arg)
{
    struct supervisor *s = arg;
    if (s->pid != 0) {
        log_error("killing the process of '%s', because it does not respond",
                  s->o.name);
        supervisor_signal(s, SIGKILL);
    } else if (s->goal == SUPERVISOR_RUN) {
        start(s);
    } else {
        leave(s);
    }
}

static void on_keeper_done(void *arg)
{
    struct supervisor *s = arg;
    if (s->state == LEAVING) {
        s->o.on_stopped(s->o.arg);
        return;
    }
    s->state = WAITING;
    s->served_ns = loop_now_ns();
    on_timer(s);
}

static void exited(struct supervisor *s, int status)
{
    s->pid = 0;
    if (s->state == READY) {
        s->served_ns = loop_now_ns();
    }
    wait_for_restart(s);
    if (s->goal != SUPERVISOR_RUN) {
        supervisor_hurry(s);
    }
    s->o.on_exit(s->o.arg, status);
}

void supervisor_reap(void)
{
    int status;
    for (pid_t pid; (pid = waitpid(-1, &status, WNOHANG)) > 0;) {
        list_each (link, &supervisors) {
            struct supervisor *s = container_of(link, struct supervisor, link);
            /* Its last messages may store a descriptor, or name a successor. */
            if (s->pid == pid) {
                on_notification(s, s->notify);
            }
            if (s->pid == pid) {
                exited(s, status);
            }
        }
    }
}

/* --- the owner's calls --- */

enum status supervisor_new(struct loop *loop,
                           const struct supervisor_options *o,
                           struct supervisor **ret, struct fault *reterr)
{
    int notify;
    const enum status st = socket_bind(&o->notify, SOCK_DGRAM, &notify, reterr);
    if (st != ST_OK) {
        return st;
    }
    struct supervisor *s = *ret = xcalloc(1, sizeof *s);
    s->o = *o;
    s->loop = loop;
    s->notify = notify;
    s->poll = loop_poll_start(loop, notify, on_notification, s);
    s->timer = loop_timer_new(loop, on_timer, s);
    s->pause_ns = PAUSE_NS_MIN;
    s->keeper = keeper_client_new(
        loop, &(struct keeper_client_options){.address = &s->o.keeper,
                                              .owner = o->name,
                                              .set = &s->stored,
                                              .timeout_ns = o->timeout_ns / 2,
                                              .on_done = on_keeper_done,
                                              .arg = s});
    list_push(&supervisors, &s->link);
    return ST_OK;
}

void supervisor_free(struct supervisor *s)
{
    must(s->state == LEAVING);
    list_remove(&s->link);
    keeper_client_free(s->keeper);
    descriptors_close(&s->stored);
    loop_timer_free(s->timer);
    loop_poll_stop(s->poll);
    (void)close(s->notify);
    (void)unlink(s->o.notify.sun_path); /* the next bind replaces it anyway */
    free(s);
}

bool supervisor_is_ready(const struct supervisor *s)
{
    return s->state == READY;
}

void supervisor_hurry(struct supervisor *s)
{
    if (s->state == WAITING) {
        loop_timer_at(s->timer, 0);
    }
}

void supervisor_signal(const struct supervisor *s, int signal)
{
    if (s->pid != 0) {
        (void)kill(s->pid, signal); /* a child exists until it is collected */
    }
}

void supervisor_stop(struct supervisor *s, enum supervisor_goal goal)
{
    if (goal <= s->goal) {
        return;
    }
    if (s->goal == SUPERVISOR_RUN && s->pid != 0) {
        supervisor_signal(s, goal == SUPERVISOR_LEAVE ? SIGTERM : SIGINT);
        loop_timer_at(s->timer, loop_now_ns() + s->o.timeout_ns);
    }
    s->goal = goal;
    supervisor_hurry(s);
}
