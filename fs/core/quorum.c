/* See quorum.h. */

#include "fs/core/quorum.h"

#include <unistd.h>

#include "fs/core/serialize.h"
#include "fs/core/target.h"

#define SECOND_NS INT64_C(1000000000)

/* How long the mount point waits for the store; and if that has no leader, or
 * has just failed to respond. */
#define HURRY_NS        (SECOND_NS / 2)
#define HURRY_SILENT_NS (SECOND_NS / 10)
/* The next request of a system call comes sooner than this. */
#define SAME_CALL_NS SECOND_NS

int64_t fs_stale_since_s(const struct fs *fs, const struct kv_status *status)
{
    if (!fs_reads_without_quorum(&fs->options) || !status->has_last_known ||
        status->unreachable_since_ns == 0) {
        return 0;
    }
    const int64_t since_s = fs->stale_since_s != 0
                                ? fs->stale_since_s
                                : status->unreachable_since_ns / SECOND_NS;
    return since_s > 0 ? since_s : 1;
}

bool fs_is_stale(const struct fs *fs)
{
    return fs->options.available && fs_is_cut_off(fs);
}

bool fs_is_cut_off(const struct fs *fs)
{
    if (!fs_reads_without_quorum(&fs->options)) {
        return false;
    }
    const struct kv_status status = fs_status(fs);
    return fs_stale_since_s(fs, &status) != 0;
}

bool fs_was_stale(const struct fs *fs)
{
    return fs->stale_since_s != 0;
}

void fs_stale_carry(struct fs_carry *c)
{
    struct fs *fs = c->fs;
    if (c->version < FS_CARRY_STALE) {
        return;
    }
    if (!c->loads) {
        const struct kv_status status = fs_status(fs);
        fs->stale_since_s = fs_stale_since_s(fs, &status);
    }
    CARRY(c, fs->stale_since_s);
}

int64_t fs_read_timeout_ms(const struct fs *fs)
{
    /* A read must outlast the time in which a loss goes unnoticed. */
    return fs->options.available && fs->detection_ms > fs->options.timeout_ms
               ? fs->detection_ms
               : fs->options.timeout_ms;
}

int64_t fs_call_deadline_ns(struct fs *fs, enum fs_call_kind kind,
                            uint32_t thread)
{
    if (kind != FS_CALL_READS) {
        return fs->now_ns + fs->options.timeout_ms * 1000000;
    }
    if (!fs->options.available && fs_name_was_kept(fs, thread) &&
        !fs_status(fs).writable) {
        /* One timeout for the whole system call. */
        return fs_last_lookup_of(fs, thread)->kept_deadline_ns;
    }
    return fs->now_ns + fs_read_timeout_ms(fs) * 1000000;
}

void fs_call_hurry(struct fs_call *c, fs_fallback *fallback)
{
    const struct fs *fs = c->fs;
    const bool responds =
        fs_status(fs).writable &&
        (fs->fallback_ns == 0 || fs->now_ns - fs->fallback_ns > SAME_CALL_NS);
    const int64_t at_ns = fs->now_ns + (responds ? HURRY_NS : HURRY_SILENT_NS);
    c->fallback = fallback;
    if (at_ns < c->request.deadline_ns) {
        fs_request_start(&c->request, at_ns);
    }
}

/* --- names that the kernel has cached ---
 *
 * When the look-up of a cached name fails, the kernel drops the name: getcwd
 * fails below it, and whatever is mounted on it is detached.  So the name is
 * confirmed as it is, and the next request of the system call fails instead. */

/* Whether the thread's system call sends a request after finding a file. */
static bool asks_again(const struct fs *fs, uint32_t thread)
{
    const int opens = thread != 0 && fs->system.opens != NULL
                          ? fs->system.opens(thread)
                          : FS_OPENS_UNSEEN;
    return opens != FS_OPENS_UNSEEN &&
           (opens != 0 || !fs->system.is_writing(thread));
}

struct fs_node *fs_name_to_keep(struct fs_call *c)
{
    struct fs *fs = c->fs;
    const struct fs_target *t = &c->target;
    if (fs_status(fs).writable || t->parent->life == FS_GONE ||
        !fs_target_is_current(fs, t) || !fs_may(fs, t->parent, &c->who, X_OK)) {
        return NULL;
    }
    struct fs_node *n = t->kind != FS_TARGET_VALUE
                            ? fs_node_find(fs, true, buf_bytes(&t->below))
                            : NULL;
    if (n != NULL) {
        return n->lookups > 0 ? n : NULL;
    }
    n = fs_target_file(fs, t);
    return n != NULL && n->lookups > 0 && n->life == FS_THERE &&
                   n->special == 0 && asks_again(fs, c->who.thread)
               ? n
               : NULL;
}

bool fs_keep_name(struct fs_call *c)
{
    struct fs *fs = c->fs;
    struct fs_node *n = fs_name_to_keep(c);
    if (n == NULL) {
        return false;
    }
    const uint32_t thread = c->who.thread;
    const int64_t deadline_ns = c->request.deadline_ns;
    c->kind = FS_CALL_READS; /* even if it was refused as part of a write */
    fs_reply_entry(c, n);
    struct fs_last_lookup *last = fs_last_lookup_of(fs, thread);
    last->timed_out = 0;
    last->kept_deadline_ns = deadline_ns;
    last->at_ns = fs->now_ns;
    return true;
}

bool fs_name_was_kept(struct fs *fs, uint32_t thread)
{
    const struct fs_last_lookup *last = fs_last_lookup_of(fs, thread);
    return last->kept_deadline_ns != 0 &&
           fs->now_ns - last->at_ns < SAME_CALL_NS;
}
