/* `lock --fence`: runs a command under a lock, and ends it before the lock can
 * expire. The lock has the keys of etcd's recipe, so it excludes `keelfs lock`
 * and `etcdctl lock` too. The deadline is a timerfd that a separate process
 * watches, so it holds even if this one is stopped or killed. */

#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/timerfd.h>
#include <sys/wait.h>
#include <unistd.h>

#include "cmd/common/child.h"
#include "cmd/common/descendants.h"
#include "cmd/common/signals.h"
#include "cmd/ctl/message.h"
#include "cmd/deploy/command.h"
#include "cmd/discovery/commands.h"
#include "cmd/discovery/follower.h"
#include "lib/kv/prefix.h"

#define TTL_MAX_S    86400
#define RETRY_MAX_NS (500 * MS_NS)

struct fence {
    struct follower follower;
    int64_t ttl_s, tenth_ns;
    char *key; /* the lock's name, '/', and the lease's ID */
    size_t prefix_size;

    int64_t lease, renew_ns;
    /* On CLOCK_BOOTTIME, which counts a suspension: when the command gets
     * SIGTERM. That is two tenths of the TTL before the lease can expire. */
    int64_t deadline_ns;
    int timer;

    int64_t token; /* the key's create revision while it is the oldest, or 0 */
    pid_t supervisor;
};

static int64_t boot_ns(void)
{
    struct timespec now;
    (void)clock_gettime(CLOCK_BOOTTIME, &now);
    return now.tv_sec * SECOND_NS + now.tv_nsec;
}

static void set_deadline(struct fence *f, int64_t ns)
{
    const struct itimerspec at = {.it_value = {ns / SECOND_NS, ns % SECOND_NS}};
    f->deadline_ns = ns;
    (void)timerfd_settime(f->timer, TFD_TIMER_ABSTIME, &at, NULL);
}

/* --- the lock --- */

static void lose_lock(struct fence *f)
{
    f->token = 0;
    set_deadline(f, 1);
    follower_touch(&f->follower);
}

/* Renews the lease, or grants one if there is none. */
static enum status keep_lease(struct fence *f, struct fault *reterr)
{
    const int64_t sent_ns = boot_ns();
    const struct kv_lease request = {.op = f->lease != 0 ? KV_LEASE_KEEPALIVE
                                                         : KV_LEASE_GRANT,
                                     .id = f->lease,
                                     .ttl_s = f->ttl_s};
    int64_t id;
    const enum status st =
        service_lease(&f->follower.service, request, &id, reterr);
    if (st != ST_OK) {
        return st;
    }
    if (id != f->lease) {
        lose_lock(f);
        (void)snprintf(f->key + f->prefix_size, 17, "%" PRIx64, id);
    } else {
        set_deadline(f, sent_ns + 8 * f->tenth_ns);
        f->renew_ns = loop_now_ns() + f->tenth_ns;
    }
    f->lease = id;
    return ST_OK;
}

/* Joins the queue unless the key is in it, and finds out if it is first. */
static enum status read_queue(struct fence *f, struct arena *arena,
                              struct fault *reterr)
{
    struct response queue;
    const enum status st = follower_read(&f->follower, arena, &queue, reterr);
    int64_t own = 0, oldest = INT64_MAX;
    if (st != ST_OK) {
        return st;
    }
    for (size_t i = 0; i < queue.count; i++) {
        const int64_t created = queue.items[i].create_revision;
        own = bytes_equal(queue.items[i].key, bytes_of(f->key)) ? created : own;
        oldest = created < oldest ? created : oldest;
    }
    if (f->supervisor != 0) {
        if (own != f->token) {
            lose_lock(f);
        }
        return ST_OK;
    }
    f->token = own == oldest ? own : 0;
    const struct kv_op put = {
        .type = KV_OP_PUT, .put = {.key = bytes_of(f->key), .lease = f->lease}};
    return own != 0 ? ST_OK
                    : service_write(&f->follower.service,
                                    (struct kv_txn_spec){.success = &put,
                                                         .success_count = 1},
                                    arena, &queue, reterr);
}

/* Makes the next request, or waits for an event. */
static enum status step(struct fence *f, struct fault *reterr)
{
    struct follower *w = &f->follower;
    struct arena arena = {0};
    const int64_t now_ns = loop_now_ns();
    const int64_t due_ns =
        w->first_ns < f->renew_ns ? w->first_ns : f->renew_ns;
    if (now_ns < due_ns || now_ns < w->retry_ns) {
        service_wait(&w->service, due_ns > w->retry_ns ? due_ns : w->retry_ns);
        return ST_OK;
    }
    const enum status st = now_ns >= f->renew_ns
                               ? keep_lease(f, reterr)
                               : read_queue(f, &arena, reterr);
    arena_fini(&arena);
    if (st == ST_OK) {
        (void)follower_recover(w);
    }
    return st;
}

static bool is_temporary(enum status st)
{
    return st == ST_TIMEOUT || st == ST_NO_LEADER || st == ST_CANCELED ||
           st == ST_LEASE_NOT_FOUND;
}

/* Waits until the lock is held with a fresh lease, or a signal arrives. Once
 * the cluster has responded, this outlasts any outage. */
static void acquire(struct fence *f)
{
    bool has_response = false;
    while (!f->follower.service.is_stopping &&
           (f->token == 0 || boot_ns() + 4 * f->tenth_ns > f->deadline_ns)) {
        struct fault why;
        const enum status st = step(f, &why);
        if (st != ST_OK && !(has_response && is_temporary(st))) {
            ctl_fail(CTL_ERROR, "%s", why.text);
        } else if (st != ST_OK) {
            follower_fail(&f->follower, &why, RETRY_MAX_NS);
        }
        has_response = true;
    }
}

/* --- the command --- */

static bool prepare(const void *arg)
{
    const struct fence *f = arg;
    char token[32];
    (void)snprintf(token, sizeof token, "%" PRId64, f->token);
    descendants_fence(getppid(), f->timer, (int)(f->tenth_ns / MS_NS));
    return setenv("ETCD_LOCK_KEY", f->key, 1) == 0 &&
           setenv("ETCD_LOCK_REV", token, 1) == 0;
}

static void start(struct fence *f, const struct args *a)
{
    (void)prctl(PR_SET_CHILD_SUBREAPER, 1);
    f->supervisor = child_start(&(struct child){.words = a->words + 1,
                                                .orphan_signal = SIGUSR2,
                                                .prepare = prepare,
                                                .arg = f});
    if (f->supervisor < 0) {
        ctl_fail(CTL_ERROR, "%s: %s", a->words[1], strerror(errno));
    }
}

/* Keeps the lock until the command has ended, and returns the exit status. */
static int hold(struct fence *f)
{
    struct service *c = &f->follower.service;
    bool was_stopping = false;
    int status;
    while (waitpid(f->supervisor, &status, WNOHANG) != f->supervisor) {
        struct fault why;
        /* A terminal sends SIGINT to the command too. */
        if (c->is_stopping && !was_stopping && signals_first() != SIGINT) {
            (void)kill(f->supervisor, SIGUSR1);
        }
        was_stopping = c->is_stopping;
        if (f->token == 0) {
            service_wait(c, NEVER_NS);
        } else if (step(f, &why) != ST_OK) {
            follower_fail(&f->follower, &why, RETRY_MAX_NS);
        }
    }
    if (!WIFEXITED(status)) { /* the supervisor itself was killed */
        descendants_kill_own();
        return CTL_ERROR;
    }
    if (WEXITSTATUS(status) == CTL_ERROR && boot_ns() >= f->deadline_ns) {
        ctl_note("Error: the command was ended, because the lock %s",
                 f->token == 0 ? "was lost" : "could not be renewed in time");
    }
    return WEXITSTATUS(status);
}

int ctl_lock_or_fence(const struct args *a)
{
    static struct fence f;
    struct arena arena = {0};
    if (!args_bool(a, "fence")) {
        return ctl_lock(a);
    }
    f.ttl_s = args_int(a, "ttl");
    if (a->words_count < 2 || f.ttl_s < 1 || f.ttl_s > TTL_MAX_S) {
        ctl_fail(CTL_BAD_ARGS, "lock --fence needs a lock name, a command, and "
                               "a --ttl from 1s to 24h");
    }
    ctl_warn_ignored(a, "fence",
                     "keepalive-time,keepalive-timeout,max-recv-bytes,"
                     "max-request-bytes,debug");
    f.tenth_ns = f.ttl_s * SECOND_NS / 10;
    f.prefix_size = strlen(a->words[0]) + 1;
    f.key = arena_new(&arena, f.prefix_size + 17, 1);
    (void)stpcpy(stpcpy(f.key, a->words[0]), "/");
    f.timer = timerfd_create(CLOCK_BOOTTIME, TFD_CLOEXEC);
    if (f.timer < 0) {
        ctl_fail(CTL_ERROR, "cannot create a timer: %s", strerror(errno));
    }
    const struct bytes prefix = {(const uint8_t *)f.key, f.prefix_size};
    follower_open(&f.follower, a,
                  (struct kv_keys){prefix, prefix_end(&arena, prefix)},
                  f.ttl_s);
    struct service *c = &f.follower.service;
    int exit_status = CTL_INTERRUPTED;
    acquire(&f);
    if (!c->is_stopping) {
        start(&f, a);
        exit_status = hold(&f);
    }
    if (f.lease != 0) { /* if this fails, the lease expires */
        (void)!service_lease(
            c, (struct kv_lease){.op = KV_LEASE_REVOKE, .id = f.lease},
            &f.lease, NULL);
    }
    service_close(c);
    arena_fini(&arena);
    return exit_status;
}
