#include "fs/lock/limits.h"

#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

#include "fs/core/access/users.h"
#include "fs/file/handle.h"

/* The interval at which rate-limited requests are checked. A reload lifts the
 * rate limit and waits for these requests to finish. It does not wake them, so
 * they must poll to notice it. */
#define RECHECK_NS 100000000LL

struct fs_lock_user {
    struct list link; /* in fs_locks.users */
    uint32_t uid;
    size_t requests, reader_requests;
    /* The time until which the user's rate limit is used up. Each commit for
     * the user moves it further into the future. */
    int64_t paid_ns;
    struct list delayed;
    struct fs_timer timer;
};

static bool is_within_share(size_t own, size_t used, size_t pool)
{
    return used < pool && own < 2 * (pool - used);
}

bool fs_lock_is_reader(const struct fs_call *c)
{
    struct fs *fs = c->fs;
    const struct fs_lock_request *a = c->kept;
    const struct kv_keys key = {.key = fs_node_key(c->node)};
    struct kv_caller storage;
    struct stat attr;
    if (a->handle != NULL && fs_handle_writes(a->handle)) {
        return false;
    }
    /* fs_may() is not used here, because it would log a missing permission. */
    const struct kv_caller *caller = fs_users_caller(fs, c->who.uid, &storage);
    fs_attr_for(fs, c->node, &c->who, &attr);
    return fs->options.read_only || !fs_attr_allows(&attr, &c->who, W_OK) ||
           (caller != NULL &&
            auth_allows(fs->options.auth, caller, AUTH_WRITE, &key) != ST_OK);
}

/* --- limiting each user's pending requests and commit rate --- */

static bool must_wait(const struct fs *fs, const struct fs_lock_user *u)
{
    return u->paid_ns - FS_LOCK_BURST_NS > fs->now_ns &&
           fs->phase == FS_PHASE_SERVING;
}

static void wake_delayed(struct fs *fs, struct fs_timer *timer)
{
    struct fs_lock_user *u = container_of(timer, struct fs_lock_user, timer);
    u->requests++; /* keeps `u` from being freed */
    while (!list_is_empty(&u->delayed) && !must_wait(fs, u)) {
        fs_call_wake_one(
            container_of(u->delayed.next, struct fs_call, waiting));
    }
    u->requests--;
    if (!list_is_empty(&u->delayed)) {
        const int64_t left_ns = u->paid_ns - FS_LOCK_BURST_NS - fs->now_ns;
        fs_timer_set(fs, timer,
                     fs->now_ns +
                         (left_ns < RECHECK_NS ? left_ns : RECHECK_NS));
    }
}

static void user_free(struct fs *fs, struct fs_lock_user *u)
{
    fs_timer_stop(fs, &u->timer);
    list_remove(&u->link);
    free(u);
}

/* Finds or creates the user's entry. Also frees idle entries. */
static struct fs_lock_user *user_of(struct fs *fs, uint32_t uid)
{
    list_each_safe (at, &fs->locks->users) {
        struct fs_lock_user *u = container_of(at, struct fs_lock_user, link);
        if (u->uid == uid) {
            return u;
        }
        if (u->requests == 0 && u->paid_ns <= fs->now_ns) {
            user_free(fs, u);
        }
    }
    struct fs_lock_user *u = xcalloc(1, sizeof *u);
    u->uid = uid;
    u->timer.fire = wake_delayed;
    list_init(&u->delayed);
    list_push(&fs->locks->users, &u->link);
    return u;
}

void fs_lock_users_free(struct fs *fs)
{
    list_each_safe (at, &fs->locks->users) {
        user_free(fs, container_of(at, struct fs_lock_user, link));
    }
}

void fs_lock_admit(struct fs_call *c, fs_step *next)
{
    struct fs *fs = c->fs;
    struct fs_lock_request *a = c->kept;
    struct fs_lock_user *u = user_of(fs, a->lock.uid);
    const bool is_reader = a->lock.is_reader;
    if (!is_within_share(u->requests, fs->locks->requests_count,
                         FS_LOCK_REQUESTS_POOL) ||
        (is_reader && u->reader_requests >= FS_LOCK_READER_REQUESTS)) {
        fs_reply_errno(c, ENOLCK);
        return;
    }
    a->user = u;
    u->requests++;
    u->reader_requests += is_reader;
    fs->locks->requests_count++;
    if (is_reader && (must_wait(fs, u) || !list_is_empty(&u->delayed))) {
        fs_timer_set(fs, &u->timer, fs->now_ns);
        fs_call_wait(c, &u->delayed, next);
    } else {
        next(c);
    }
}

void fs_lock_dismiss(struct fs_lock_request *a)
{
    if (a->user != NULL) {
        a->user->requests--;
        a->user->reader_requests -= a->lock.is_reader;
        a->fs->locks->requests_count--;
    }
}

void fs_lock_charge(const struct fs_locked *l)
{
    struct fs *fs = l->fs;
    if (l->last.is_reader) {
        struct fs_lock_user *u = user_of(fs, l->last.uid);
        u->paid_ns = (u->paid_ns > fs->now_ns ? u->paid_ns : fs->now_ns) +
                     FS_LOCK_COMMIT_NS *
                         (int64_t)(1 + l->value.size / FS_LOCK_COMMIT_BYTES);
    }
}

/* --- limiting the size of lock records --- */

/* Returns how many ranges may be locked in the file. The lock record must fit
 * into one store request, with a fifth of the space left for waiters. */
static size_t ranges_pool(const struct fs_locked *l)
{
    const uint64_t request = fs_status(l->fs).request_bytes_max;
    const uint64_t rest = 4 * (uint64_t)FS_REQUEST_OVERHEAD + l->name.size;
    const uint64_t lines =
        request > rest ? (request - rest) / FS_LOCK_LINE_MAX / 5 * 4 : 0;
    return lines < FS_LOCK_RANGES_POOL ? (size_t)lines : FS_LOCK_RANGES_POOL;
}

/* Returns an upper bound on the bytes that the user's locks take in the store,
 * counting only files that the user may not write. */
static size_t reader_bytes(const struct fs *fs, uint32_t uid)
{
    size_t bytes = 0;
    list_each (at, &fs->locks->all) {
        const struct fs_locked *l = container_of(at, struct fs_locked, link);
        size_t count = 0;
        for (size_t i = 0; i < l->own.count; i++) {
            count += l->own.locks[i].is_reader && l->own.locks[i].uid == uid;
        }
        if (count > 0 ||
            (l->request.sent && l->last.is_reader && l->last.uid == uid)) {
            bytes += (count + 1) * FS_LOCK_LINE_MAX + l->name.size;
        }
    }
    return bytes;
}

bool fs_lock_has_room(const struct fs_locked *l,
                      const struct fs_lock_table *held,
                      const struct fs_lock_request *a)
{
    const ptrdiff_t growth =
        fs_lock_table_growth(held, &a->lock, a->action == FS_LOCK_ACQUIRE);
    if (growth <= 0) {
        return true;
    }
    /* The request adds `growth` ranges, but the checks below test whether one
     * more range fits. So treat all new ranges except one as already locked. */
    const size_t others = (size_t)growth - 1;
    size_t own = others;
    for (size_t i = 0; i < held->count; i++) {
        own += held->locks[i].uid == a->lock.uid;
    }
    return is_within_share(own, held->count + others, ranges_pool(l)) &&
           (!a->lock.is_reader ||
            (own < FS_LOCK_READER_RANGES &&
             reader_bytes(l->fs, a->lock.uid) + l->name.size <
                 FS_LOCK_READER_BYTES));
}

/* The store refuses a lock record larger than KV_LOCK_RECORD_MAX from a user
 * who may only read the file. A remote mount does not know its user's
 * permissions, so assume that the limit applies until the store has accepted a
 * larger record. */
bool fs_lock_may_outgrow(const struct fs_locked *l)
{
    const struct fs_lock_record r = {.held = l->own,
                                     .name = buf_bytes(&l->name)};
    return l->accepted_size <= KV_LOCK_RECORD_MAX &&
           fs_lock_record_size_max(&r) + 2 * FS_LOCK_LINE_MAX >
               KV_LOCK_RECORD_MAX;
}
