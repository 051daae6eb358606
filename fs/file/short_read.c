/* See short_read.h. */

#include "fs/file/short_read.h"

#include <errno.h>

#include "fs/file/inode_private.h"
#include "fs/file/pages.h"
#include "fs/mount.h"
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
    p->short_reads.shrinker = 0;
    if (!list_is_empty(&p->short_reads.calls)) {
        fs_kernel_size_confirm(p);
        fs_call_wake(&p->short_reads.calls);
    }
}

/* Starts a worker, unless one has yet to ask for the size or all are busy. */
static void start_worker(const struct fs_pages *p)
{
    struct fs_page_job *jobs = p->fs->page_jobs;
    size_t idle = FS_PAGE_WORKERS;
    for (size_t i = FS_DROP_WORKERS; i < FS_PAGE_WORKERS; i++) {
        if (jobs[i].id == p->id && jobs[i].shrinker == 0) {
            return;
        }
        idle = jobs[i].id == 0 ? i : idle;
    }
    if (idle != FS_PAGE_WORKERS) {
        jobs[idle] = (struct fs_page_job){.id = p->id};
        fs_helpers_start_page_job(p->fs, idle);
    }
}

static bool can_start_workers(const struct fs *fs)
{
    return fs->helpers != NULL && !fs->stopping &&
           (fs->phase == FS_PHASE_SERVING || fs->phase == FS_PHASE_DRAINING);
}

static void on_timer(struct fs *fs, struct fs_timer *timer)
{
    struct fs_pages *p =
        container_of(timer, struct fs_pages, short_reads.timer);
    struct fs_short_reads *s = &p->short_reads;
    if (list_is_empty(&s->calls) || !can_start_workers(fs)) {
        fs_call_wake(&s->calls);
        return;
    }
    fs_timer_set(fs, timer, fs->now_ns + POLL_NS);
    if (s->shrinker == 0) {
        start_worker(p);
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
        p->node->file->size_bound <= (uint64_t)c->offset + c->data.size) {
        reply(c);
        return;
    }
    if (fs_node_is_gone(p->node) && p->last_drop == 0) {
        fs_pages_discard(p); /* for fs_pages_unname() */
    }
    if (p->node->file->setter == c->who.thread) {
        p->node->file->setter = 0;
    }
    p->short_reads.shrinker = 0;
    p->short_reads.attempts = 0;
    p->short_reads.timer.fire = on_timer;
    fs_timer_set(fs, &p->short_reads.timer, fs->now_ns);
    c->fallback = on_timeout;
    fs_request_start(&c->request, fs->now_ns + FS_PAGE_WAIT_NS);
    fs_call_wait(c, &p->short_reads.calls, reply);
}

void fs_short_read_reserve(const struct fs_pages *p)
{
    if (!list_is_empty(&p->short_reads.calls) &&
        p->short_reads.attempts < RESERVED_ATTEMPTS) {
        fs_node_invalidate(p->fs, p->node);
    }
}

void fs_short_read_getattr(fuse_req_t req, struct fs_pages *p,
                           struct fs_page_job *job)
{
    if (fs_kernel_size_is_being_set(p)) {
        (void)fs_send_err(req, EAGAIN); /* fails if aborted */
        return;
    }
    struct stat attr;
    fs_attr_of(p->fs, p->node, &attr);
    fs_attr_set_size(&attr, p->size.given);
    p->short_reads.shrinker = job->shrinker = fs_asker_of(req).thread;
    p->short_reads.attempts++;
    (void)fs_send_attr(req, &attr, 0); /* fails if aborted */
}

void fs_short_read_finish(struct fs_pages *p, const struct fs_page_job *job)
{
    if (job->state == FS_JOB_STARTED) { /* as after a lazy unmount */
        fs_call_wake(&p->short_reads.calls);
    } else if (job->shrinker != 0 && job->shrinker == p->short_reads.shrinker) {
        confirm(p);
    }
}

bool fs_short_read_is_shrinking(const struct fs_pages *p)
{
    for (size_t i = FS_DROP_WORKERS; i < FS_PAGE_WORKERS; i++) {
        if (p->fs->page_jobs[i].id == p->id) {
            return true;
        }
    }
    return !list_is_empty(&p->short_reads.calls);
}
