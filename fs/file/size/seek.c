/* Gives a seek to the end the size of its own handle (fs-W3).
 *
 * The kernel keeps one size for a file. For SEEK_END it sends GETATTR and then
 * uses that size, but it ignores the reply if any other reply about the file
 * has arrived meanwhile. If processes see different sizes, a writer would then
 * continue at the wrong offset, and a reader would get a part of its value.
 *
 * So a seek reserves the kernel's size until its thread has used it. If the
 * kernel may have another size, a worker sets it before the seek is answered.
 * The seek holds the inode's lock, which keeps writes and other seeks away. An
 * open with O_TRUNC needs no lock to reset the size, so it waits here.
 *
 * If the file has cached pages, kernel_size.c decides which size the seek gets,
 * and a worker is needed here only to lower it. */

#include <stdlib.h>

#include "fs/file/size/size_private.h"
#include "fs/file/working_copy.h"
#include "fs/proc/procfs.h"

#define POLL_NS 100000LL
/* How long a thread gets to use a size or to reset it. If /proc shows that it
 * has done so, the wait ends sooner. */
#define THREAD_NS 500000000LL

/* A file's last seek to the end. It is freed with the inode. */
struct fs_seek {
    struct fs *fs;
    struct fs_node *node;
    enum { SEEK_OVER, SEEK_NEEDS_WORKER, SEEK_HAS_WORKER, SEEK_ANSWERED } state;
    uint64_t size;
    uint32_t thread;
    uint64_t handle, used; /* the handle's number, and its last use before */
    int64_t answered_ns;
    struct list seeker, others; /* waiting calls, which hold the inode */
    struct fs_timer timer;      /* set while any call waits */
};

static bool is_kernels_size(const struct fs_node *n, uint64_t size)
{
    return n->kernel->known_size == size + 1;
}

/* Whether the thread has used the size. A hidden one shows that only by its
 * next call on the handle. */
static bool has_returned(const struct fs_seek *s)
{
    const struct fs_handle *h = fs_opened(s->fs, s->handle);
    if (h == NULL) {
        return true;
    }
    const int64_t age_ns = s->fs->now_ns - s->answered_ns;
    const enum fs_thread_state state =
        age_ns < THREAD_NS ? fs_proc_thread_state(s->thread) : FS_THREAD_ASLEEP;
    if (state != FS_THREAD_UNKNOWN) {
        return state == FS_THREAD_ASLEEP;
    }
    return age_ns >= FS_REPLY_NS || h->used != s->used;
}

static bool is_reserved(struct fs_seek *s)
{
    if (s != NULL && s->state == SEEK_ANSWERED && has_returned(s)) {
        s->state = SEEK_OVER;
    }
    return s != NULL && s->state != SEEK_OVER;
}

static void wake(struct fs_seek *s, struct list *calls)
{
    struct fs *fs = s->fs;
    struct fs_node *n = fs_node_hold(s->node);
    fs_call_wake(calls);
    fs_node_drop(fs, n);
}

static void answer(struct fs_seek *s)
{
    s->state = SEEK_ANSWERED;
    s->answered_ns = s->fs->now_ns;
    wake(s, &s->seeker);
}

static bool has_workers(const struct fs *fs, const struct fs_node *n)
{
    return fs_page_jobs_may_start(fs, false) && !fs_node_is_gone(n);
}

static void on_timer(struct fs *fs, struct fs_timer *timer)
{
    struct fs_seek *s = container_of(timer, struct fs_seek, timer);
    struct fs_node *n = fs_node_hold(s->node);
    if (s->state == SEEK_NEEDS_WORKER && has_workers(fs, n)) {
        if (fs_page_job_start(fs, FS_JOB_SEEK, n->id)) {
            s->state = SEEK_HAS_WORKER;
        }
    } else if (s->state == SEEK_NEEDS_WORKER) {
        answer(s);
    } else if (!is_reserved(s)) {
        fs_call_wake(&s->others);
    }
    if (s->state == SEEK_NEEDS_WORKER || !list_is_empty(&s->others)) {
        fs_timer_set(fs, timer, fs->now_ns + POLL_NS);
    }
    fs_node_drop(fs, n);
}

static void free_seek(struct fs_node *n)
{
    struct fs_seek *s = n->kernel->seek;
    if (s != NULL) {
        fs_timer_stop(s->fs, &s->timer);
        free(s);
    }
}

const struct fs_node_part fs_size_part = {.size = sizeof(struct fs_size_part),
                                          .fini = free_seek};

bool fs_pages_decide_seeks(const struct fs_node *n)
{
    const struct fs_pages *p = fs_pages_in(n);
    return p != NULL && !(p->is_temporary && list_is_empty(&p->size->waiters));
}

/* Whether the kernel would be left with another size if it ignored the seek's
 * reply. Even a file's only user can meet that, because a replay makes requests
 * too. */
static bool is_contested(const struct fs_handle *h)
{
    const struct fs_node *n = h->node;
    return !is_kernels_size(n, fs_handle_size(h)) && has_workers(h->fs, n) &&
           fs_pages_in(n) == NULL;
}

void fs_seek_end(const struct fs_node *n)
{
    struct fs_seek *s = n->kernel->seek;
    if (s != NULL) {
        s->state = SEEK_OVER;
        fs_call_wake(&s->others);
    }
}

bool fs_seek_reserve(struct fs_handle *h, uint32_t thread)
{
    struct fs_size_part *kernel = h->node->kernel;
    struct fs_seek *s = kernel->seek;
    if (s == NULL) {
        s = kernel->seek = xcalloc(1, sizeof *s);
        *s = (struct fs_seek){
            .fs = h->fs, .node = h->node, .timer = {.fire = on_timer}};
        list_init(&s->seeker);
        list_init(&s->others);
    }
    fs_seek_end(h->node);
    s->size = fs_handle_size(h);
    h->sought_end = fs_replacement_is_open(h->node) ? s->size : 0;
    s->thread = thread;
    s->handle = h->number;
    s->used = h->used;
    if (is_contested(h)) {
        return false;
    }
    answer(s);
    return true;
}

/* A cached page may block the worker, and the kernel may still adopt the seek's
 * own reply. Without pages, an error is better than a wrong offset. */
static bool on_timeout(struct fs_call *c)
{
    if (fs_pages_in(c->handle->node) == NULL) {
        fs_seek_end(c->handle->node);
        return false;
    }
    answer(c->handle->node->kernel->seek);
    fs_call_continue(c);
    return true;
}

void fs_seek_prepare(struct fs_call *c, fs_step *reply)
{
    /* This may answer an open that resets the size, so it comes first. */
    const bool is_safe = fs_seek_reserve(c->handle, c->who.thread);
    if (!fs_size_guard(c->handle, c->who.thread, true) && is_safe) {
        reply(c);
        return;
    }
    struct fs_seek *s = c->handle->node->kernel->seek;
    s->state = SEEK_NEEDS_WORKER;
    fs_timer_set(c->fs, &s->timer, c->fs->now_ns);
    fs_call_set_continuation(c, reply);
    c->fallback = on_timeout;
    const int64_t until_ns = c->fs->now_ns + FS_PAGE_WAIT_NS;
    if (fs_pages_in(s->node) != NULL || c->request.deadline_ns < until_ns) {
        fs_request_start(&c->request, until_ns);
    }
    fs_call_wait(c, &s->seeker, fs_call_continue);
}

/* Whether the buffer's last edit may be an open with O_TRUNC. */
static bool was_just_emptied(const struct fs_writing *w)
{
    return fs_draft_is_rewrite(&w->draft) && w->draft.content.size == 0;
}

/* An open with O_TRUNC resets the size again once it gets the inode's lock, and
 * sends no request for that. So a size that is set meanwhile may not last. */
static void record_size(const struct fs_node *n, uint64_t size)
{
    bool lasts = true;
    list_each (at, fs_buffers_of(n)) {
        lasts &= !was_just_emptied(container_of(at, struct fs_writing, link));
    }
    n->kernel->known_size = lasts || size == 0 ? size + 1 : 0;
}

bool fs_seek_awaits_reset(const struct fs *fs, const struct fs_node *n)
{
    list_each (at, fs_buffers_of(n)) {
        const struct fs_writing *w = container_of(at, struct fs_writing, link);
        if (was_just_emptied(w) && fs->now_ns - w->last_ns < THREAD_NS &&
            fs_proc_thread_state(w->author_thread) == FS_THREAD_RUNNABLE) {
            return true;
        }
    }
    return false;
}

void fs_seek_finish(struct fs *fs, const struct fs_page_job *job)
{
    const struct fs_node *n = fs_node_of(fs, job->id);
    struct fs_seek *s = n != NULL ? n->kernel->seek : NULL;
    if (s == NULL || s->state != SEEK_HAS_WORKER) {
        return;
    }
    if (job->state == FS_JOB_OPENED && fs_pages_in(n) == NULL) {
        record_size(n, s->size);
    } else {
        fs_seek_forget_size(n);
    }
    answer(s);
}

uint64_t fs_seek_offer(const struct fs_node *n, uint64_t size)
{
    struct fs_seek *s = n->kernel->seek;
    if (s != NULL && size != s->size && is_reserved(s)) {
        size = s->size;
    }
    if (n->lookups == 0) {
        n->kernel->known_size = size + 1; /* the kernel makes a new inode */
    } else if (!is_kernels_size(n, size)) {
        fs_seek_forget_size(n);
    }
    return size;
}

bool fs_seek_is_in_progress(const struct fs_node *n)
{
    return is_reserved(n->kernel->seek);
}

void fs_seek_guard(struct fs *fs, const struct fs_node *n, uint64_t size)
{
    if (fs_seek_offer(n, size) != size) {
        fs_node_invalidate(fs, n);
    }
}

void fs_seek_note_size(const struct fs_node *n, uint64_t size)
{
    record_size(n, size);
    if (n->kernel->seek != NULL) {
        n->kernel->seek->state = SEEK_OVER;
    }
}

void fs_seek_note_write(const struct fs_node *n, uint64_t end)
{
    const uint64_t known = n->kernel->known_size;
    fs_seek_note_size(n, end < known ? known - 1 : end);
    if (known == 0) {
        fs_seek_forget_size(n);
    }
}

void fs_seek_forget_size(const struct fs_node *n)
{
    n->kernel->known_size = 0;
}

bool fs_seek_delays(struct fs_call *c, struct fs_node *n, fs_step *next)
{
    struct fs_seek *s = n->kernel->seek;
    if (!is_reserved(s)) {
        return false;
    }
    fs_timer_set(c->fs, &s->timer, c->fs->now_ns + POLL_NS);
    fs_call_wait(c, &s->others, next);
    return true;
}
