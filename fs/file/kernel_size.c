/* See kernel_size.h. */

#include "fs/file/kernel_size.h"

#include <errno.h>

#include "fs/core/quorum.h"
#include "fs/file/inode_private.h"
#include "fs/file/page_cache.h"
#include "fs/file/pages.h"
#include "fs/proc/procfs.h"

/* A thread that has not slept for this long since a reply is assumed to have
 * processed it. */
#define SETTER_NS 100000000LL
/* The longest time that a call waits for a drop of the pages. The worker may be
 * blocked by a write-back that has no quorum, or by a kernel lock. */
#define WAIT_NS 1000000000LL

static uint64_t smaller(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static uint64_t larger(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

void fs_kernel_size_release(struct fs_pages *p)
{
    p->size.given = fs_page_cache_size(p->node, FS_WORKER_THREAD);
    p->size.adopted = p->size.offered = p->size.given;
}

void fs_kernel_size_init(struct fs_pages *p)
{
    p->size = (struct fs_kernel_size){.padding = FS_NO_PADDING,
                                      .dropping_padding = FS_NO_PADDING};
    list_init(&p->size.waiters);
    fs_kernel_size_release(p);
}

void fs_kernel_size_fini(struct fs_pages *p)
{
    p->node->file->closed_size = p->size.given;
    fs_call_wake(&p->size.waiters);
}

void fs_kernel_size_check(struct fs *fs, struct fs_node *n)
{
    const uint64_t size = n->file->closed_size;
    if (size > n->size && n->lookups > 0 && fs->helpers != NULL &&
        fs_pages_in(n) == NULL) {
        struct fs_pages *p = fs_pages_of(fs, n, n->id);
        p->size.given = p->size.adopted = p->size.offered = size;
        fs_pages_discard(p);
    }
    n->file->closed_size = size == n->size ? size : 0;
    fs_pages_check(n);
}

void fs_kernel_size_forget(struct fs_pages *p)
{
    p->size.adopted = 0;
    fs_pages_discard(p);
}

void fs_kernel_size_pad(struct fs_pages *p, uint64_t offset)
{
    p->size.padding = smaller(p->size.padding, offset);
}

void fs_kernel_size_lower(struct fs_pages *p, uint64_t size)
{
    p->size.given = smaller(p->size.given, size);
    p->size.adopted = smaller(p->size.adopted, size);
    p->size.offered = smaller(p->size.offered, size);
}

/* --- the worker changes the size --- */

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
    return size > fs_page_cache_size(n, FS_WORKER_THREAD) + appended_size(n);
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

bool fs_kernel_size_update(struct fs_pages *p, uint64_t drop)
{
    struct fs_kernel_size *s = &p->size;
    uint64_t size = has_unpublished_truncation(p->node)
                        ? 0
                        : smaller(p->node->size, s->padding);
    /* Pages that were read after a call began to wait have its bytes. */
    list_each (at, &s->waiters) {
        const struct fs_call *c = container_of(at, struct fs_call, waiting);
        if (c->op.growth.since < drop) {
            size = larger(size, c->op.growth.size);
        }
    }
    const uint64_t all = fs_page_cache_size(p->node, FS_WORKER_THREAD);
    if (fs_page_cache_cuts_mapping(p->node, size)) {
        size = larger(size, smaller(all, s->padding));
    }
    if (!exceeds_file(p->node, s->given)) {
        size = larger(s->given, smaller(size, all));
    } else {
        size = all;
    }
    /* A reply wakes its thread, which sets the size before it sleeps again. */
    if (size != s->given && p->fs->now_ns < s->setter_until_ns &&
        fs_proc_is_runnable(s->setter)) {
        return false;
    }
    s->given = s->offered = size;
    return true;
}

void fs_kernel_size_settle(struct fs_pages *p)
{
    p->size.dropping_padding = FS_NO_PADDING;
    p->size.adopted = p->size.offered;
    fs_call_wake(&p->size.waiters);
}

/* --- calls that wait for the worker --- */

static void end_wait(struct fs_call *c)
{
    struct fs_pages *p = fs_pages_in(c->node);
    if (p != NULL && c->op.growth.end > p->size.given) {
        p->size.given = c->op.growth.end;
        p->size.writer = c->who.thread;
    }
    c->fallback = NULL;
    fs_request_start(&c->request, fs_call_deadline_ns(c->fs, c->kind));
    c->after(c);
}

/* The call has done its work by now, so a timeout does not fail it. */
static bool on_timeout(struct fs_call *c)
{
    struct fs_pages *p = fs_pages_in(c->node);
    if (p != NULL && c->request.canceled == ST_TIMEOUT) {
        fs_kernel_size_release(p);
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
    c->after = reply_stale;
    return on_timeout(c);
}

static bool must_wait(const struct fs_call *c, const struct fs_kernel_size *s)
{
    /* While the kernel adopts a size, it zeroes the page beyond that size. A
     * reply to a write or a SETATTR could expose those zeros. */
    return (c->kind != FS_CALL_READS && s->adopted != s->offered) ||
           (c->op.growth.end == 0 &&
            exceeds_file(c->node, larger(s->adopted, s->given))) ||
           c->op.growth.size > s->adopted ||
           c->op.growth.end >
               larger(s->given, smaller(s->padding, s->dropping_padding));
}

static void wait_step(struct fs_call *c)
{
    struct fs_pages *p = fs_pages_in(c->node);
    if (p == NULL || c->fs->phase != FS_PHASE_SERVING ||
        p->last_drop > c->op.growth.since || !must_wait(c, &p->size)) {
        end_wait(c);
        return;
    }
    if (!fs_pages_have_worker(p)) {
        fs_pages_discard(p);
    }
    fs_call_wait(c, &p->size.waiters, wait_step);
}

/* Calls `reply` once the kernel has `size`, and a write may extend the file to
 * `end`. */
static void wait_for(struct fs_call *c, struct fs_node *n, uint64_t size,
                     uint64_t end, fs_step *reply, fs_fallback *timed_out)
{
    struct fs_pages *p = fs_pages_in(n);
    if (p == NULL) {
        reply(c);
        return;
    }
    struct fs_kernel_size *s = &p->size;
    if (s->writer != 0 && s->writer == c->who.thread &&
        s->adopted == s->offered) {
        s->adopted = s->offered = s->given;
    }
    if (c->node == NULL) {
        c->node = fs_node_hold(n);
    }
    /* An outdated handle may be larger than the file. */
    c->op.growth.size = smaller(size, fs_page_cache_size(n, FS_WORKER_THREAD));
    c->op.growth.end = end;
    c->op.growth.since = ++c->fs->uses;
    c->after = reply;
    c->fallback = timed_out;
    fs_request_start(&c->request, c->fs->now_ns + WAIT_NS);
    wait_step(c);
}

void fs_kernel_size_open(struct fs_call *c, const struct fs_handle *h,
                         fs_step *reply)
{
    struct fs_node *n = h->node;
    n->file->closed_size = 0;
    if (h->access == FS_ACCESS_APPEND || (c->flags & O_TRUNC) != 0) {
        reply(c);
        return;
    }
    wait_for(c, n, fs_handle_size(h), 0, reply, on_open_timeout);
}

void fs_kernel_size_extend(struct fs_call *c, uint64_t end, fs_step *reply)
{
    wait_for(c, c->handle->node, 0, end, reply, on_timeout);
}

/* --- replies with a size --- */

uint64_t fs_kernel_size_for_reply(const struct fs_node *n, uint32_t thread)
{
    struct fs_pages *p = fs_pages_in(n);
    if (p != NULL && p->fs->phase != FS_PHASE_SERVING) {
        fs_kernel_size_release(p); /* no drop starts before a handover */
    }
    return p != NULL ? p->size.given : fs_page_cache_size(n, thread);
}

bool fs_kernel_size_lags(const struct fs_node *n)
{
    const struct fs_pages *p = fs_pages_in(n);
    return p != NULL &&
           (p->size.adopted != n->size || p->size.given != n->size);
}

void fs_kernel_size_will_set(const struct fs_node *n, uint32_t thread)
{
    struct fs_pages *p = fs_pages_in(n);
    if (p != NULL) {
        p->size.setter = thread;
        p->size.setter_until_ns = p->fs->now_ns + SETTER_NS;
    }
}

void fs_kernel_size_set(const struct fs_node *n, uint32_t thread, uint64_t size)
{
    struct fs_pages *p = fs_pages_in(n);
    if (p != NULL) {
        p->size.given = p->size.adopted = p->size.offered = size;
        fs_kernel_size_will_set(n, thread);
    }
}

static uint64_t size_for(const struct fs_call *c)
{
    return fs_kernel_size_for_reply(c->node, c->who.thread);
}

static void send_attr(struct fs_call *c)
{
    (void)fuse_reply_attr(c->req, &c->op.growth.attr, 0); /* fails if aborted */
    fs_call_replied(c);
}

/* If the inode is invalidated while a GETATTR is in flight, the kernel passes
 * the reply to the program without adopting it. */
static void reply_getattr(struct fs_call *c)
{
    if ((uint64_t)c->op.growth.attr.st_size != size_for(c)) {
        fs_node_invalidate(c->fs, c->node);
    }
    send_attr(c);
}

static void reply_setattr(struct fs_call *c)
{
    fs_kernel_size_will_set(c->node, c->who.thread);
    fs_attr_set_size(&c->op.growth.attr, size_for(c));
    send_attr(c);
}

bool fs_kernel_size_reply_attr(struct fs_call *c, const struct stat *attr)
{
    if (c->node == NULL ||
        (fs_pages_in(c->node) == NULL &&
         (c->kind == FS_CALL_READS ||
          !fs_page_cache_cuts_mapping(c->node, (uint64_t)attr->st_size)))) {
        return false;
    }
    c->op.growth.attr = *attr;
    if (c->kind == FS_CALL_READS) {
        wait_for(c, c->node, (uint64_t)attr->st_size, 0, reply_getattr,
                 on_timeout);
    } else if ((c->flags & FUSE_SET_ATTR_SIZE) == 0) {
        wait_for(c, c->node, 0, 0, reply_setattr, on_timeout);
    } else {
        fs_kernel_size_set(c->node, c->who.thread, (uint64_t)attr->st_size);
        send_attr(c);
    }
    return true;
}
