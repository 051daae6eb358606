/* `keelfs lock-keeper` keeps the file locks of a mount that has stopped, for as
 * long as their holders run (fs-L14). It renews the locks' lease, and pauses
 * the holders if it cannot, as the mount would. cmd/server/keeper_start.c
 * starts it.
 *
 *     BRIDGING -> RELIEVED   the next process serves the mount
 *              -> KEEPING    the mount has ended after all */

#include "cmd/election/lock_keeper.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/statfs.h>
#include <unistd.h>

#include "cmd/common/holder_log.h"
#include "cmd/common/job.h"
#include "cmd/common/state_dir.h"
#include "cmd/ctl/message.h"
#include "cmd/service/lease_keeper.h"
#include "fs/lock/kept.h"
#include "fs/lock/record.h"
#include "lib/base/file.h"
#include "lib/base/hold.h"
#include "lib/base/offline.h"
#include "lib/base/text.h"

#define TICK_NS    (100 * MS_NS)
#define ROUND_NS   (250 * MS_NS) /* between two rounds of pausing */
#define SETTLED_NS SECOND_NS     /* between checks that all are still paused */
#define OVERDUE_NS (4 * SECOND_NS)
/* How long paused holders of expired locks wait for the next process, which may
 * be able to take those locks again (fs-L13). */
#define RECLAIM_NS (30 * SECOND_NS)
#define RETRY_NS   SECOND_NS
#define REQUEST_MS 3000

const struct ctl_flag ctl_lock_keeper_flags[] = {
    {"restart", 0, CTL_BOOL, "false", "End when the mount is served again"},
    {"vital", 0, CTL_BOOL, "false",
     "Assume that no lease runs while the member in STATE-DIR is stopped"},
    {0},
};

enum record { RECORD_OF_MOUNT, RECORD_LISTS_HOLDERS, RECORD_DELETED };

static struct {
    struct fs_kept locks;
    enum record *records; /* for each file */
    enum status refusal;  /* the last one of a write that was reported */
    /* Only its owner may name a lease in a record, and a member's belongs to no
     * user. Root may keep the lease instead, which other users may not. */
    bool keeps_lease;
    const char *mount;
    bool is_vital;
    enum { BRIDGING, RELIEVED, KEEPING } state;
    struct offload probe; /* while BRIDGING */
    bool is_served;       /* its result */

    struct service service;
    struct lease_keeper lease;
    struct loop_timer *tick;
    struct hold hold;
    struct offline offline;
    bool is_settled; /* the last round has found every holder paused */
    /* This keeper paused the holders at about the time when the mount's next
     * process started. That process may not know of the pause, so the keeper
     * must stay until it has continued the holders itself. */
    bool has_paused_late;
    /* These times are by job_now_ns(). renewed_ns is the lease's last confirmed
     * renewal. With --vital, it moves forward while the member is stopped,
     * because no lease can expire then. */
    int64_t renewed_ns;
    int64_t tick_ns, round_ns, search_ns;
    int64_t lost_ns;    /* when the lease was found to have ended, or 0 */
    int64_t running_ns; /* when a round last found a holder running */
    int64_t allowed_ns; /* when the holders were last allowed to run */
} keeper;

/* --- the holders --- */

static void report(const char *path, uint32_t process, bool is_ended)
{
    holder_log_add(keeper.mount, path, process, is_ended);
    if (!is_ended && keeper.locks.paused.has_used_signals) {
        holder_log_warn_of_signals();
    }
}

static bool has_holders(void)
{
    for (size_t i = 0; i < keeper.locks.count; i++) {
        if (keeper.locks.files[i].holders.count > 0) {
            return true;
        }
    }
    return false;
}

/* Reads the process ID, because a test of the lock could fail a start. */
static bool is_member_running(void)
{
    scoped_buf text = {0};
    char process[32];
    if (file_read(state_dir_path(), "wal/LOCK", &text, NULL) != ST_OK) {
        return true;
    }
    (void)snprintf(process, sizeof process, "/proc/%ld",
                   strtol(buf_text(&text), NULL, 10));
    /* A zombie has no pages. */
    return file_read(process, "statm", &text, NULL) == ST_OK &&
           strtol(buf_text(&text), NULL, 10) != 0;
}

static void decide(int64_t now_ns, bool is_overdue)
{
    static const struct hold_rules rules = {.margin_ns = FS_LOCK_KILL_NS,
                                            .grace_ns = HOLD_GRACE_NS,
                                            .pauses = true};
    if (keeper.is_vital && !is_member_running()) {
        keeper.renewed_ns += now_ns - keeper.tick_ns;
    }
    /* is_lost stays false, because `hold` covers all files. A loss is noted for
     * each file, and fs_kept_follow() kills that file's holders. */
    const struct hold_facts facts = {
        .now_ns = now_ns,
        .lease = {keeper.renewed_ns, keeper.locks.lasts_ns},
        .is_offline = hold_may_run(keeper.hold) &&
                      offline_on_purpose(&keeper.offline, now_ns, is_overdue)};
    keeper.hold = hold_next(keeper.hold, rules, facts);
    keeper.allowed_ns = hold_may_run(keeper.hold) ? now_ns : keeper.allowed_ns;
}

static void pause_holders(int64_t now_ns)
{
    if (now_ns < keeper.round_ns) {
        return;
    }
    if (!keeper.is_settled || !fs_paused_is_intact(&keeper.locks.paused)) {
        const bool was_running = fs_kept_pause(&keeper.locks);
        const bool knows_all =
            keeper.search_ns > keeper.allowed_ns && keeper.locks.search == NULL;
        keeper.is_settled = !was_running && knows_all;
        keeper.running_ns = was_running ? job_now_ns() : keeper.running_ns;
    }
    keeper.round_ns = now_ns + (keeper.is_settled ? SETTLED_NS : ROUND_NS);
}

/* Returns true once the mount's next process is responsible for the holders, so
 * that this keeper may exit. */
static bool is_relieved(void)
{
    return keeper.state == RELIEVED &&
           !(keeper.has_paused_late && fs_paused_has_any(&keeper.locks.paused));
}

static void check_loss(int64_t now_ns)
{
    const bool awaits_reclaim = keeper.state == BRIDGING &&
                                !hold_may_run(keeper.hold) &&
                                now_ns - keeper.lost_ns < RECLAIM_NS;
    if (keeper.lost_ns == 0 || awaits_reclaim || is_relieved()) {
        return;
    }
    for (size_t i = 0; i < keeper.locks.count; i++) {
        keeper.locks.files[i].is_lost = true;
    }
}

static void on_tick(void *arg)
{
    const int64_t now_ns = job_now_ns();
    const bool is_overdue = now_ns - keeper.lease.confirmed_ns > OVERDUE_NS;
    /* Paused holders pass no descriptor on, so one more search is enough. */
    const bool searches = is_overdue && keeper.search_ns <= keeper.allowed_ns &&
                          now_ns - keeper.search_ns > OVERDUE_NS;
    bool has_losses = false;
    (void)arg;
    keeper.search_ns = searches ? now_ns : keeper.search_ns;
    check_loss(now_ns);
    fs_kept_follow(&keeper.locks, searches);
    for (size_t i = 0; i < keeper.locks.count; i++) {
        const struct fs_kept_file *f = &keeper.locks.files[i];
        has_losses |= f->is_lost && f->holders.count > 0;
    }
    if (keeper.state == BRIDGING && !offload_is_busy(&keeper.probe)) {
        keeper.state = keeper.is_served ? RELIEVED : KEEPING;
        keeper.has_paused_late = now_ns - keeper.running_ns < 2 * TICK_NS;
    }
    decide(now_ns, is_overdue);
    if (!hold_may_run(keeper.hold) && !is_relieved()) {
        pause_holders(now_ns);
    } else if (hold_may_run(keeper.hold) && !has_losses) {
        fs_paused_resume(&keeper.locks.paused);
        keeper.is_settled = false;
        keeper.round_ns = 0;
    }
    keeper.tick_ns = now_ns;
    loop_timer_at(keeper.tick, loop_now_ns() + TICK_NS);
    loop_stop(keeper.service.loop);
}

/* Waits until the next process answers, or the mount ends. */
static void probe_mount(struct offload *job)
{
    struct statfs unused;
    (void)job;
    keeper.is_served =
        fstatfs(FS_KEPT_ROOT_FD, &unused) == 0 ||
        (errno != ENOTCONN && errno != ECONNABORTED && errno != EBADF);
}

/* --- the lease and the records --- */

static void on_renewal(struct lease_keeper *k, enum status st)
{
    /* Without the right to renew it, nobody will ever continue the holders. If
     * the connection itself is refused, a renewal only times out. */
    const bool is_refused = st == ST_DENIED || st == ST_USER_EMPTY ||
                            st == ST_AUTH_TOKEN ||
                            client_is_refused(keeper.service.client);
    const bool has_expired = !hold_may_run(keeper.hold) &&
                             job_now_ns() > keeper.allowed_ns + FS_LOCK_KILL_NS;
    if (st == ST_OK) {
        keeper.renewed_ns = k->confirmed_ns;
    } else if (st == ST_LEASE_NOT_FOUND || (is_refused && has_expired)) {
        keeper.lost_ns = keeper.lost_ns != 0 ? keeper.lost_ns : job_now_ns();
    }
}

/* Makes the record list the holders, or deletes it if there are none. */
static enum status write_record(size_t index)
{
    struct fs_kept_file *f = &keeper.locks.files[index];
    const bool is_held = f->holders.count > 0;
    const enum record wanted = is_held ? RECORD_LISTS_HOLDERS : RECORD_DELETED;
    if (f->is_lost || keeper.records[index] == wanted) {
        return ST_OK;
    }
    const struct kv_keys key = {.key = buf_bytes(&f->key)};
    const struct kv_compare exists = {
        .keys = key, .target = KV_COMPARE_MOD, .result = KV_COMPARE_GREATER};
    const struct kv_op put = {
        .type = KV_OP_PUT,
        .put = {.key = key.key,
                .value = buf_bytes(&f->record),
                .lease = keeper.keeps_lease ? 0 : keeper.locks.lease,
                .keep_lease = keeper.keeps_lease}};
    const struct kv_op delete = {.type = KV_OP_DELETE_RANGE,
                                 .delete_range.keys = key};
    scoped_arena arena = {0};
    struct response r;
    struct fault why;
    const enum status st =
        service_write(&keeper.service,
                      (struct kv_txn_spec){.compares = &exists,
                                           .compares_count = 1,
                                           .success = is_held ? &put : &delete,
                                           .success_count = 1},
                      &arena, &r, &why);
    if (st == ST_OK) {
        keeper.records[index] = wanted;
        f->is_lost |= is_held && !r.succeeded;
    } else if (st == ST_DENIED && is_held && !keeper.keeps_lease) {
        keeper.keeps_lease = true;
        return write_record(index);
    } else if (st != keeper.refusal) {
        keeper.refusal = st;
        ctl_warn("cannot update a lock's record: %s", why.text);
    }
    return st;
}

static bool is_done(void)
{
    return !has_holders() || is_relieved();
}

/* A ticket cannot revoke the lease, which then expires without records. */
static void release(void)
{
    enum status st = lease_keeper_revoke(&keeper.lease, NULL);
    if (st == ST_AUTH_TOKEN) {
        st = ST_OK;
        for (size_t i = 0; st == ST_OK && i < keeper.locks.count; i++) {
            st = write_record(i);
        }
    }
}

static void keep(void)
{
    for (int64_t retry_ns = 0; !is_done();) {
        for (size_t i = 0; keeper.state == KEEPING && !is_done() &&
                           i < keeper.locks.count && loop_now_ns() >= retry_ns;
             i++) {
            if (write_record(i) != ST_OK) {
                retry_ns = loop_now_ns() + RETRY_NS;
            }
        }
        service_wait(&keeper.service, NEVER_NS);
    }
    if (!has_holders()) {
        /* The holders have exited, but their descendants may still be
         * paused. */
        fs_paused_resume(&keeper.locks.paused);
    }
    if (keeper.state == KEEPING) {
        release();
    } else {
        lease_keeper_stop(&keeper.lease);
    }
}

static void read_locks(void)
{
    scoped_buf input = {0};
    if (isatty(STDIN_FILENO) ||
        file_read_rest(STDIN_FILENO, &input, SIZE_MAX) != 0 ||
        !fs_kept_read(buf_bytes(&input), &keeper.locks)) {
        ctl_fail(CTL_BAD_ARGS, "only a mount that stops can run this command");
    }
    keeper.locks.report = report;
    keeper.records = xcalloc(keeper.locks.count + 1, sizeof *keeper.records);
}

int ctl_lock_keeper(const struct args *a)
{
    struct fault why;
    ctl_expect_arguments(a, 2, "usage: keelfs lock-keeper MOUNT STATE-DIR");
    read_locks();
    (void)prctl(PR_SET_NAME,
                "lock-keeper");      /* it must survive `pkill keelfs` */
    (void)prctl(PR_SET_DUMPABLE, 0); /* it may have a password */
    keeper.mount = a->words[0];
    state_dir_use(a->words[1]);
    keeper.is_vital = args_bool(a, "vital");
    keeper.state = args_bool(a, "restart") ? BRIDGING : KEEPING;
    keeper.tick_ns = keeper.allowed_ns = job_now_ns();
    keeper.renewed_ns = keeper.locks.renewed_ns;
    keeper.hold = hold_start(keeper.locks.was_paused);
    if (keeper.locks.was_paused) {
        pause_holders(keeper.tick_ns);
    }
    service_open(&keeper.service, a, NULL,
                 (struct client_options){.request_ms = REQUEST_MS});
    keeper.service.timeout_ms = REQUEST_MS;
    /* At a shutdown, the holders get the same signal, and need their locks. */
    static const int ignored[] = {SIGTERM, SIGINT, SIGHUP, SIGPIPE};
    for (size_t i = 0; i < count_of(ignored); i++) {
        (void)signal(ignored[i], SIG_IGN);
    }
    if (keeper.state == BRIDGING) {
        offload_start(&keeper.probe, probe_mount);
    }
    keeper.lease =
        (struct lease_keeper){.service = &keeper.service,
                              .period_ns = SECOND_NS,
                              .timeout_ms = REQUEST_MS,
                              .on_renewal = on_renewal,
                              .id = keeper.locks.lease,
                              .confirmed_ns = keeper.locks.renewed_ns};
    ctl_check(lease_keeper_start(&keeper.lease, &why), &why);
    keeper.tick = loop_timer_new(keeper.service.loop, on_tick, NULL);
    loop_timer_at(keeper.tick, loop_now_ns());
    keep();
    state_dir_finish();
    _exit(0); /* the probe may still wait for the mount */
}
