/* Delays a short page read until the kernel's size of the file is small enough
 * (fs-M7).
 *
 * The kernel pads a short reply with zeros, and normally lowers its size to the
 * end of the data. It keeps the size, however, if anything touched the inode's
 * attributes while the READ was in flight. sendfile would then send the zeros.
 *
 * So if the kernel's size may be larger, a shrink worker first asks for the
 * file's attributes. The kernel adopts their size, and then blocks the worker
 * on the page that the READ has locked. The READ is answered once the worker is
 * blocked or has finished. A drop worker cannot do this job, because it blocks
 * on that page before it asks for the size.
 *
 * One race remains. On Linux 6.18, a write that has its reply waits for the
 * READ's pages, and raises the size as soon as they are unlocked. If the write
 * belongs to an unpublished rewrite, the READ does not have its bytes. */

#include <errno.h>

#include "fs/file/size/size_private.h"
#include "fs/proc/procfs.h"

#define POLL_NS 100000LL
/* An invalidation makes the kernel ignore the worker's reply too. After this
 * many attempts, any thread may therefore adopt the size. */
#define RESERVED_ATTEMPTS 16

static void reply(struct fs_call *c)
{
    fs_reply_bytes(c, buf_bytes(&c->data));
}

/* An error would raise SIGBUS in a mapping, so rely on the short reply. */
static bool on_timeout(struct fs_call *c)
{
    reply(c);
    return true;
}

static void confirm(struct fs_pages *p)
{
    p->size->short_reads.shrinker = 0;
    if (!list_is_empty(&p->size->short_reads.calls)) {
        fs_size_confirm(p);
        fs_call_wake(&p->size->short_reads.calls);
    }
}

static void on_timer(struct fs *fs, struct fs_timer *timer)
{
    struct fs_pages *p =
        container_of(timer, struct fs_cached_size, short_reads.timer)->pages;
    struct fs_short_reads *s = &p->size->short_reads;
    if (list_is_empty(&s->calls) || !fs_page_jobs_may_start(fs, true)) {
        fs_call_wake(&s->calls);
        return;
    }
    fs_timer_set(fs, timer, fs->now_ns + POLL_NS);
    if (s->shrinker == 0) {
        (void)fs_page_job_start(fs, FS_JOB_SHRINK, p->id); /* or next time */
        return;
    }
    const enum fs_thread_state state = fs_proc_thread_state(s->shrinker);
    if (state == FS_THREAD_BLOCKED || state == FS_THREAD_UNKNOWN) {
        confirm(p);
    }
}

void fs_short_read_reply(struct fs_call *c, struct fs_pages *p)
{
    struct fs *fs = c->fs;
    if (p != fs_pages_in(p->node) || fs->phase != FS_PHASE_SERVING ||
        p->node->kernel->size_bound <= (uint64_t)c->offset + c->data.size) {
        reply(c);
        return;
    }
    if (fs_node_is_gone(p->node) && p->last_drop == 0) {
        fs_pages_discard(p); /* for fs_pages_unname() */
    }
    if (p->node->kernel->setter == c->who.thread) {
        p->node->kernel->setter = 0;
    }
    p->size->short_reads.shrinker = 0;
    p->size->short_reads.attempts = 0;
    p->size->short_reads.timer.fire = on_timer;
    fs_timer_set(fs, &p->size->short_reads.timer, fs->now_ns);
    c->fallback = on_timeout;
    fs_request_start(&c->request, fs->now_ns + FS_PAGE_WAIT_NS);
    fs_call_wait(c, &p->size->short_reads.calls, reply);
}

void fs_short_read_reserve(const struct fs_pages *p)
{
    if (!list_is_empty(&p->size->short_reads.calls) &&
        p->size->short_reads.attempts < RESERVED_ATTEMPTS) {
        fs_node_invalidate(p->fs, p->node);
    }
}

void fs_short_read_getattr(fuse_req_t req, struct fs_pages *p,
                           struct fs_page_job *job)
{
    if (fs_size_is_being_set(p)) {
        (void)fs_send_err(req, EAGAIN); /* fails if aborted */
        return;
    }
    struct stat attr;
    fs_attr_of(p->fs, p->node, &attr);
    fs_attr_set_size(&attr, p->size->given);
    p->size->short_reads.shrinker = job->shrinker = fs_asker_of(req).thread;
    p->size->short_reads.attempts++;
    (void)fs_send_attr(req, &attr, 0); /* fails if aborted */
}

void fs_short_read_finish(struct fs_pages *p, const struct fs_page_job *job)
{
    if (job->state == FS_JOB_STARTED) { /* as after a lazy unmount */
        fs_call_wake(&p->size->short_reads.calls);
    } else if (job->shrinker != 0 &&
               job->shrinker == p->size->short_reads.shrinker) {
        confirm(p);
    }
}
