/* Controls the size that the kernel has for a file with cached pages (fs-M5).
 *
 * When a reply brings a new size, the kernel adopts it, zeroes the last page
 * beyond it, and only then drops the pages. If the file grew, a mapping or
 * sendfile in between would get the old last page's padding as data. If it
 * shrank, a socket that still refers to the page would send zeros.
 *
 * So replies keep the old size until a worker has dropped the pages. The worker
 * then asks for the new size until the kernel has adopted it. Calls that need
 * the new size wait for the worker.
 *
 * If the file has no cached pages, only an open just after it has grown waits.
 */

#include <errno.h>
#include <stdlib.h>

#include "fs/core/attr_replies.h"
#include "fs/core/quorum.h"
#include "fs/core/serialize.h"
#include "fs/file/size/size_private.h"
#include "fs/proc/procfs.h"

/* An OPEN is assumed to follow the start of its LOOKUP within this time. */
#define DOUBT_NS 1000000000LL

static uint64_t smaller(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static uint64_t larger(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

/* Records that the kernel may adopt this size, and returns it. */
static uint64_t allow(const struct fs_node *n, uint64_t size)
{
    n->kernel->size_bound = larger(n->kernel->size_bound, size);
    return size;
}

void fs_size_release(struct fs_pages *p)
{
    p->size->given = fs_size_visible(p->node, FS_WORKER_THREAD);
    p->size->adopted = p->size->offered = p->size->given;
}

void fs_size_init(struct fs_pages *p)
{
    p->size = xmalloc(sizeof *p->size);
    *p->size = (struct fs_cached_size){.pages = p,
                                       .settled = UINT64_MAX,
                                       .padding = FS_NO_PADDING,
                                       .dropping_padding = FS_NO_PADDING};
    list_init(&p->size->waiters);
    list_init(&p->size->short_reads.calls);
    fs_size_release(p);
}

void fs_size_fini(struct fs_pages *p)
{
    fs_timer_stop(p->fs, &p->size->short_reads.timer);
    p->node->kernel->closed_size = p->is_temporary ? 0 : p->size->given;
    (void)allow(p->node, p->node->size);
    fs_seek_forget_size(p->node);
    fs_call_wake(&p->size->waiters);
    fs_call_wake(&p->size->short_reads.calls);
    fs_pages_unname(p);
    free(p->size);
}

void fs_size_carry(struct fs_carry *c, struct fs_pages *p)
{
    CARRY(c, p->size->given);
    CARRY(c, p->size->adopted);
    CARRY(c, p->size->offered);
    CARRY(c, p->size->padding);
}

void fs_size_forget_bound(const struct fs_node *n)
{
    n->kernel->size_bound = UINT64_MAX;
}

void fs_size_doubt(const struct fs *fs, const struct fs_node *n)
{
    n->kernel->doubt_until_ns = fs->now_ns + DOUBT_NS;
}

void fs_size_check(struct fs *fs, struct fs_node *n, uint64_t old_size)
{
    const uint64_t size = n->kernel->closed_size;
    if (size > n->size && n->lookups > 0 && fs->helpers != NULL &&
        fs_pages_in(n) == NULL) {
        struct fs_pages *p = fs_pages_of(fs, n, n->id);
        p->size->given = p->size->adopted = p->size->offered = size;
        fs_pages_discard(p);
    }
    n->kernel->closed_size = size == n->size ? size : 0;
    if (n->size != old_size && n->kernel->has_read_pages) {
        n->kernel->changing_until_ns = fs->now_ns + DOUBT_NS;
    }
    if (fs_pages_in(n) == NULL) {
        (void)allow(n, n->size);
        if (n->lookups > 0 &&
            n->size > larger(old_size, fs_size_of_buffers(n))) {
            fs_size_doubt(fs, n);
        }
    }
    fs_pages_check(n);
}

void fs_size_forget(struct fs_pages *p)
{
    p->size->adopted = 0;
    p->size->writer = 0;
    p->size->forgotten = ++p->fs->uses;
    fs_pages_discard(p);
}

void fs_size_pad(struct fs_pages *p, uint64_t offset)
{
    p->size->padding = smaller(p->size->padding, offset);
}

void fs_size_delay_appends(struct fs_pages *p)
{
    fs_size_pad(p, p->size->given);
}

/* --- the worker changes the size --- */

bool fs_size_is_changing(const struct fs_pages *p)
{
    return (p->is_temporary || fs_size_lags(p->node)) &&
           fs_node_exists(p->node) &&
           (fs_pages_have_worker(p, FS_JOB_DROP) ||
            p->revision != p->node->mod_revision);
}

/* Returns the number of bytes that the file's write buffers will append. */
static uint64_t appended_size(const struct fs_node *n)
{
    uint64_t size = 0;
    list_each (at, fs_buffers_of(n)) {
        const struct fs_draft *d =
            &container_of(at, struct fs_writing, link)->draft;
        size += d->appended ? d->content.size - d->tail_from : 0;
    }
    return size;
}

/* The kernel's size includes the appends of all write buffers. */
static bool exceeds_file(const struct fs_node *n, uint64_t size)
{
    return size > fs_size_visible(n, FS_WORKER_THREAD) + appended_size(n);
}

bool fs_size_exceeds_file(const struct fs_pages *p)
{
    return exceeds_file(p->node, p->size->given);
}

/* A reply wakes its thread, which sets the size before it sleeps again. */
bool fs_size_is_being_set(const struct fs_pages *p)
{
    const struct fs_size_part *kernel = p->node->kernel;
    return kernel->setter != 0 && p->fs->now_ns < kernel->setter_until_ns &&
           fs_proc_thread_state(kernel->setter) == FS_THREAD_RUNNABLE;
}

void fs_size_confirm(const struct fs_pages *p)
{
    struct fs_size_part *kernel = p->node->kernel;
    if (kernel->setter != 0 &&
        fs_proc_thread_state(kernel->setter) == FS_THREAD_BLOCKED) {
        /* A write drops its pages before it raises the size, so it may be
         * waiting for a page read. */
        fs_size_will_set(p->fs, p->node, kernel->setter);
    } else {
        kernel->size_bound = p->size->given;
    }
}

static bool has_unpublished_truncation(const struct fs_node *n)
{
    list_each (at, fs_buffers_of(n)) {
        if (container_of(at, struct fs_writing, link)->draft.cut) {
            return true;
        }
    }
    return false;
}

static void seek_step(struct fs_call *c);

/* Whether a thread may yet zero a page beyond an earlier size (fs-M9). */
static bool is_being_cut(const struct fs_pages *p, uint64_t drop)
{
    unsigned states = 1U << FS_THREAD_RUNNABLE | 1U << FS_THREAD_BLOCKED;
    /* A waiting write or seek has the inode's lock, and may be what blocks a
     * thread. */
    list_each (at, &p->size->waiters) {
        const struct fs_call *c = container_of(at, struct fs_call, waiting);
        if (c->kind != FS_CALL_READS || c->resume == seek_step) {
            states = 1U << FS_THREAD_RUNNABLE;
        }
    }
    return fs_attr_replies_pending(p->fs, p->node,
                                   smaller(p->size->settled, drop), states);
}

bool fs_size_update(struct fs_pages *p, uint64_t drop)
{
    struct fs_cached_size *s = p->size;
    uint64_t size = has_unpublished_truncation(p->node)
                        ? 0
                        : smaller(p->node->size, s->padding);
    /* Pages that were read after a call began to wait have its bytes. */
    list_each (at, &s->waiters) {
        const struct fs_call *c = container_of(at, struct fs_call, waiting);
        if (c->size_wait.since < drop) {
            size = larger(size, c->size_wait.size);
        }
    }
    const uint64_t all = fs_size_visible(p->node, FS_WORKER_THREAD);
    if (fs_size_cuts_mapping(p->node, size)) {
        size = larger(size, smaller(all, s->padding));
    }
    if (!exceeds_file(p->node, s->given)) {
        size = larger(s->given, smaller(size, all));
    } else {
        /* If the file has shrunk again during the drop, another one follows. */
        size = larger(all, smaller(s->given, s->filled));
    }
    if (is_being_cut(p, drop) ||
        (size != s->given && list_is_empty(&s->waiters) &&
         fs_seek_is_in_progress(p->node)) ||
        (size != s->given &&
         (fs_pages_have_worker(p, FS_JOB_SHRINK) ||
          !list_is_empty(&s->short_reads.calls) || fs_size_is_being_set(p)))) {
        return false;
    }
    s->given = s->offered = size;
    return true;
}

void fs_size_settle(struct fs_pages *p)
{
    p->size->dropping_padding = FS_NO_PADDING;
    if (p->last_drop > p->size->forgotten &&
        (p->size->adopted != p->size->offered ||
         p->size->settled == UINT64_MAX)) {
        p->size->settled = ++p->fs->uses;
        p->size->adopted = p->size->offered;
    }
    fs_call_wake(&p->size->waiters);
}

/* --- calls that wait for the worker --- */

/* Records that the reply to a write raises the kernel's size to `end`. */
static void extend(const struct fs_call *c, const struct fs_node *n,
                   uint64_t end)
{
    struct fs_pages *p = fs_pages_in(n);
    if (end > 0) {
        fs_seek_note_write(n, end);
    }
    if (allow(n, end) <= (p != NULL ? p->size->given : n->size)) {
        return;
    }
    fs_size_will_set(c->fs, n, c->who.thread);
    if (p != NULL) {
        p->size->given = end;
        p->size->writer = c->who.thread;
    }
}

static void end_wait(struct fs_call *c)
{
    extend(c, c->node, c->size_wait.end);
    c->fallback = NULL;
    fs_request_start(&c->request, fs_call_deadline_ns(c->fs, c->kind));
    fs_call_continue(c);
}

/* The call has done its work by now, so a timeout does not fail it. */
static bool on_timeout(struct fs_call *c)
{
    struct fs_pages *p = fs_pages_in(c->node);
    if (p != NULL && c->request.canceled == ST_TIMEOUT) {
        fs_size_release(p);
    }
    end_wait(c);
    return true;
}

/* The reply to an OPEN has no size, so make the kernel repeat its LOOKUP. */
static void reply_stale(struct fs_call *c)
{
    fs_reply_errno(c, ESTALE);
}

static bool on_open_timeout(struct fs_call *c)
{
    (void)fs_call_take_continuation(c);
    fs_call_set_continuation(c, reply_stale);
    return on_timeout(c);
}

static bool must_wait(const struct fs_call *c, const struct fs_cached_size *s)
{
    /* While the kernel adopts a size, it zeroes the page beyond that size. A
     * reply to a write or a SETATTR could expose those zeros. */
    return (c->kind != FS_CALL_READS && s->adopted != s->offered) ||
           (c->size_wait.end == 0 &&
            exceeds_file(c->node, larger(s->adopted, s->given))) ||
           c->size_wait.size > s->adopted ||
           c->size_wait.end >
               larger(s->given, smaller(s->padding, s->dropping_padding));
}

static void reply_setattr(struct fs_call *c);

static void wait_step(struct fs_call *c)
{
    struct fs_pages *p = fs_pages_in(c->node);
    /* The kernel always adopts the size in a reply to SETATTR. */
    if (p != NULL && c->continuation == reply_setattr &&
        !list_is_empty(&p->size->short_reads.calls)) {
        fs_call_wait(c, &p->size->short_reads.calls, wait_step);
        return;
    }
    if (p == NULL || c->fs->phase != FS_PHASE_SERVING ||
        p->last_drop > c->size_wait.since || !must_wait(c, p->size)) {
        end_wait(c);
        return;
    }
    if (!fs_pages_have_worker(p, FS_JOB_DROP)) {
        fs_pages_discard(p);
    }
    fs_attr_replies_remove(c->fs, c->who.thread);
    fs_call_wait(c, &p->size->waiters, wait_step);
}

/* Calls `reply` once the kernel has `size`, and a write may extend the file to
 * `end`. */
static void wait_for(struct fs_call *c, struct fs_node *n, uint64_t size,
                     uint64_t end, fs_step *reply, fs_fallback *timed_out)
{
    struct fs_pages *p = fs_pages_in(n);
    if (p == NULL) {
        extend(c, n, end);
        reply(c);
        return;
    }
    struct fs_cached_size *s = p->size;
    if (s->writer != 0 && s->writer == c->who.thread &&
        s->adopted == s->offered) {
        s->adopted = s->offered = s->given;
    }
    if (c->node == NULL) {
        c->node = fs_node_hold(n);
    }
    /* An outdated handle may be larger than the file. */
    c->size_wait.size = smaller(size, fs_size_visible(n, FS_WORKER_THREAD));
    c->size_wait.end = end;
    c->size_wait.since = ++c->fs->uses;
    fs_call_set_continuation(c, reply);
    c->fallback = timed_out;
    fs_request_start(&c->request, c->fs->now_ns + FS_PAGE_WAIT_NS);
    wait_step(c);
}

static bool workers_can_open(const struct fs *fs, const struct fs_node *n)
{
    return fs_page_jobs_may_start(fs, false) && !fs->options.no_open &&
           fs_node_exists(n) && n->special == 0;
}

/* Makes a worker set the kernel's size if it may be too small (fs-M8). */
static void resolve_doubt(struct fs *fs, struct fs_node *n)
{
    if (fs->now_ns < n->kernel->doubt_until_ns && workers_can_open(fs, n)) {
        if (fs_pages_in(n) == NULL) {
            fs_pages_of(fs, n, n->id)->is_temporary = true;
        }
        n->kernel->doubt_until_ns = 0;
        fs_size_forget(fs_pages_in(n));
    }
}

/* Whether that worker is still busy, and no program has read a page since. */
static bool is_resolving_doubt(const struct fs *fs, const struct fs_node *n)
{
    const struct fs_pages *p = fs_pages_in(n);
    return p != NULL && p->is_temporary && !fs_node_may_map(n) &&
           workers_can_open(fs, n);
}

static void seek_step(struct fs_call *c)
{
    if (is_resolving_doubt(c->fs, c->node)) {
        fs_call_wait(c, &fs_pages_in(c->node)->size->waiters, seek_step);
    } else {
        end_wait(c);
    }
}

void fs_size_before_seek(struct fs_call *c, fs_step *next)
{
    if (!is_resolving_doubt(c->fs, c->node)) {
        next(c);
        return;
    }
    c->size_wait.size = c->size_wait.end = 0;
    fs_call_set_continuation(c, next);
    c->fallback = on_timeout;
    fs_request_start(&c->request, c->fs->now_ns + FS_PAGE_WAIT_NS);
    seek_step(c);
}

bool fs_size_delays_open(struct fs_call *c, struct fs_node *n, fs_step *next)
{
    return (c->flags & O_ACCMODE) != O_WRONLY && (c->flags & O_TRUNC) == 0 &&
           c->fs->now_ns < n->kernel->doubt_until_ns &&
           fs_pages_in(n) == NULL && fs_seek_delays(c, n, next);
}

/* The first page read is too late to take control of a size that keeps
 * changing, so the open does that if the file's readers have used pages before.
 */
static void prepare_for_reader(struct fs *fs, struct fs_node *n)
{
    if (fs->now_ns < n->kernel->changing_until_ns && workers_can_open(fs, n)) {
        if (fs_pages_in(n) == NULL && (n->kernel->closed_size != n->size ||
                                       !list_is_empty(fs_buffers_of(n)))) {
            fs_size_doubt(fs, n);
        }
        (void)fs_pages_of(fs, n, n->id);
    }
    resolve_doubt(fs, n);
}

void fs_size_open(struct fs_call *c, const struct fs_handle *h, fs_step *reply)
{
    struct fs_node *n = h->node;
    if ((c->flags & O_TRUNC) != 0 && fs_seek_delays(c, n, reply)) {
        return;
    }
    if ((c->flags & O_ACCMODE) != O_WRONLY && (c->flags & O_TRUNC) == 0) {
        prepare_for_reader(c->fs, n);
    }
    n->kernel->closed_size = 0;
    if (h->access == FS_ACCESS_APPEND || (c->flags & O_TRUNC) != 0) {
        reply(c);
        return;
    }
    wait_for(c, n, fs_handle_size(h), 0, reply, on_open_timeout);
}

/* O_TRUNC resets the size again once the open has the inode's lock, and sends
 * no request for that. So until a rewrite's first write, a worker's update may
 * be undone. `written` is the size of the write in progress, or 0. */
static void allow_for_reset(const struct fs_node *n, uint64_t written)
{
    struct fs_pages *p = fs_pages_in(n);
    list_each (at, fs_buffers_of(n)) {
        const struct fs_writing *w = container_of(at, struct fs_writing, link);
        if (p != NULL && w->draft.cut && fs_writing_size(w) == written &&
            written < p->size->given) {
            fs_size_forget(p);
        }
    }
}

void fs_size_extend(struct fs_call *c, uint64_t end, fs_step *reply)
{
    allow_for_reset(c->handle->node, c->size);
    wait_for(c, c->handle->node, 0, end, reply, on_timeout);
}

static void fill_short(struct fs_pages *p, uint64_t offset, uint64_t end)
{
    struct fs_cached_size *s = p->size;
    /* A waiting write beyond `end` is part of an unpublished rewrite, which the
     * pages do not show. It can safely raise the size now if this read has
     * locked the first padded page. Otherwise it needs another drop. */
    const bool is_first = offset <= smaller(s->padding, s->dropping_padding);
    const uint64_t given = s->given;
    list_each_safe (at, &s->waiters) {
        struct fs_call *c = container_of(at, struct fs_call, waiting);
        c->size_wait.size = smaller(c->size_wait.size, end);
        if (c->size_wait.end > end && is_first) {
            list_remove(at);
            end_wait(c);
        } else if (c->size_wait.end > end) {
            c->size_wait.since = ++p->fs->uses;
        }
    }
    fs_size_pad(p, end);
    s->given = smaller(given, end);
    s->adopted = smaller(s->adopted, end);
    s->offered = smaller(s->offered, end);
}

uint64_t fs_size_fill(struct fs_pages *p, uint64_t offset, size_t size,
                      size_t got)
{
    struct fs_cached_size *s = p->size;
    p->node->kernel->has_read_pages = true;
    s->filled = got > 0 ? larger(s->filled, offset + got) : s->filled;
    if (got != size) {
        fill_short(p, offset, offset + got);
    }
    return s->adopted < s->offered ? s->adopted : s->given;
}

/* --- replies with a size --- */

uint64_t fs_size_for_reply(const struct fs_node *n, uint32_t thread)
{
    struct fs_pages *p = fs_pages_in(n);
    if (p != NULL && p->fs->phase != FS_PHASE_SERVING) {
        fs_size_release(p); /* no drop starts before a handover */
    }
    if (p != NULL) {
        fs_short_read_reserve(p);
    }
    return allow(n, p != NULL ? p->size->given
                              : fs_seek_offer(n, fs_size_visible(n, thread)));
}

bool fs_size_lags(const struct fs_node *n)
{
    const struct fs_pages *p = fs_pages_in(n);
    return p != NULL &&
           (p->size->adopted != n->size || p->size->given != n->size);
}

void fs_size_will_set(const struct fs *fs, const struct fs_node *n,
                      uint32_t thread)
{
    n->kernel->doubt_until_ns = 0;
    n->kernel->setter = thread;
    n->kernel->setter_until_ns = fs->now_ns + FS_REPLY_NS;
}

void fs_size_set(const struct fs *fs, const struct fs_node *n, uint32_t thread,
                 uint64_t size)
{
    struct fs_pages *p = fs_pages_in(n);
    (void)allow(n, size);
    if (p == NULL) {
        fs_seek_note_size(n, size);
    }
    fs_size_will_set(fs, n, thread);
    if (p != NULL) {
        p->size->given = p->size->adopted = p->size->offered = size;
    }
}

void fs_size_lower(struct fs_pages *p, uint32_t thread, uint64_t size)
{
    fs_size_set(p->fs, p->node, thread, size);
    fs_size_pad(p, size);
    fs_attr_replies_add(p->fs, p->node, thread);
    p->size->settled = ++p->fs->uses;
}

static uint64_t size_for(const struct fs_call *c)
{
    return fs_size_for_reply(c->node, c->who.thread);
}

static void send_attr(struct fs_call *c)
{
    (void)fs_send_attr(c->req, &c->size_wait.attr, 0); /* fails if aborted */
    fs_call_replied(c);
}

/* If the inode is invalidated while a GETATTR is in flight, the kernel passes
 * the reply to the program without adopting it. */
static void reply_getattr(struct fs_call *c)
{
    if ((uint64_t)c->size_wait.attr.st_size != size_for(c)) {
        fs_node_invalidate(c->fs, c->node);
    }
    send_attr(c);
}

static void reply_setattr(struct fs_call *c)
{
    fs_size_will_set(c->fs, c->node, c->who.thread);
    fs_attr_set_size(&c->size_wait.attr, size_for(c));
    send_attr(c);
}

bool fs_size_reply_attr(struct fs_call *c, const struct stat *attr)
{
    const uint64_t size = (uint64_t)attr->st_size;
    if (c->node == NULL) {
        return false;
    }
    if (fs_pages_in(c->node) == NULL && c->kind == FS_CALL_READS) {
        fs_seek_guard(c->fs, c->node, size);
        return false;
    }
    /* If a reply to SETATTR raises the size, the kernel takes the new part for
     * a hole, and zeroes it in pages that are being read. */
    if (c->kind != FS_CALL_READS && (c->flags & FUSE_SET_ATTR_SIZE) == 0) {
        resolve_doubt(c->fs, c->node);
        allow_for_reset(c->node, 0);
    }
    if (fs_pages_in(c->node) == NULL && !fs_size_cuts_mapping(c->node, size)) {
        fs_size_set(c->fs, c->node, c->who.thread, size);
        return false;
    }
    c->size_wait.attr = *attr;
    if (c->kind == FS_CALL_READS) {
        wait_for(c, c->node, size, 0, reply_getattr, on_timeout);
    } else if ((c->flags & FUSE_SET_ATTR_SIZE) == 0) {
        wait_for(c, c->node, 0, 0, reply_setattr, on_timeout);
    } else {
        fs_size_set(c->fs, c->node, c->who.thread, size);
        send_attr(c);
    }
    return true;
}
