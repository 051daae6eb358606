/* Makes the kernel drop a file's cached pages.
 *
 * FUSE has a notification for that, but it waits for locked pages while it
 * holds the FUSE device, so a killed process could never exit (fs-F12). Instead
 * a worker opens the file. That makes the kernel write dirty pages back, and
 * remove all pages from the cache and from every mapping. The worker then
 * updates the kernel's size of the file (kernel_size.h).
 *
 * Shrink workers (short_read.h, seek.h) make the same calls, but their open
 * keeps the pages.
 *
 * The worker opens a name in .keelfs that only it can see. That also reaches a
 * removed file, and raises no event in the file's directory. A second look-up
 * then removes the name. A removed file keeps it until the file is closed,
 * because the kernel raises DELETE_SELF when such a file loses any name. */

#include <errno.h>

#include "fs/file/inode_private.h"
#include "fs/file/pages.h"
#include "fs/file/seek.h"
#include "fs/mount.h"
#include "fs/notify/replay.h"

#define PAUSED_RETRY_NS 10000000LL

static bool is_outdated(const struct fs_pages *p)
{
    return p->revision != p->node->mod_revision;
}

/* Returns the index of the worker for this inode, or of an idle worker if `id`
 * is 0. Returns FS_DROP_WORKERS if there is none. */
static size_t worker_for(const struct fs *fs, uint64_t id)
{
    size_t i = 0;
    while (i < FS_DROP_WORKERS && fs->page_jobs[i].id != id) {
        i++;
    }
    return i;
}

bool fs_pages_have_worker(const struct fs_pages *p)
{
    return worker_for(p->fs, p->id) != FS_DROP_WORKERS;
}

/* Whether the kernel's cached pages already contain everything that the write
 * buffer will commit. Always false for a new file, whose pages were read
 * without the lock that keeps other mounts from mapping it
 * (fs/lock/mapping.c). */
static bool pages_have(const struct fs_pages *p, const struct fs_writing *w)
{
    return w->sources == FS_FROM_PAGES && w->base_revision == p->revision &&
           p->revision > 0 && p->use == FS_PAGES_WRITTEN;
}

static void on_drop_timer(struct fs *fs, struct fs_timer *timer)
{
    struct fs_pages *p = container_of(timer, struct fs_pages, drop_timer);
    const struct fs_writing *w = fs_pages_buffer(p->node);
    const size_t worker = worker_for(fs, 0);
    if (!is_outdated(p) || worker == FS_DROP_WORKERS ||
        fs_pages_have_worker(p) ||
        (fs_writing_is_publishing(w) && pages_have(p, w))) {
        /* This check is repeated when the running page drop or publication
         * ends. */
        return;
    }
    /* Before a handover, a drop starts only for calls that already wait. */
    if (fs->phase != FS_PHASE_SERVING &&
        (fs->phase != FS_PHASE_DRAINING || list_is_empty(&p->size.waiters))) {
        fs_timer_set(fs, timer, fs->now_ns + PAUSED_RETRY_NS);
        return;
    }
    p->revision = p->node->mod_revision;
    p->yield = p->yield == FS_YIELD_WANTED ? FS_YIELD_DROPPING : p->yield;
    fs->page_jobs[worker] =
        (struct fs_page_job){.id = p->id, .number = ++fs->uses};
    fs_helpers_start_page_job(fs, worker);
    p->size.dropping_padding = p->size.padding;
    p->size.padding = FS_NO_PADDING;
    p->size.filled = 0;
}

static void schedule(struct fs_pages *p)
{
    if (is_outdated(p) && p->fs->helpers != NULL && !p->fs->stopping) {
        p->drop_timer.fire = on_drop_timer;
        fs_timer_set(p->fs, &p->drop_timer, p->fs->now_ns);
    }
}

void fs_pages_check(struct fs_node *n)
{
    list_each (at, &n->file->pages) {
        schedule(container_of(at, struct fs_pages, node_link));
    }
}

void fs_pages_discard(struct fs_pages *p)
{
    p->revision = -1;
    schedule(p);
}

/* Makes a worker remove the hidden name by which it opened a removed file. If
 * no worker is idle, the name is left in the kernel's dentry cache until the
 * kernel evicts it. */
void fs_pages_unname(const struct fs_pages *p)
{
    struct fs *fs = p->fs;
    const size_t worker = worker_for(fs, 0);
    if (p->last_drop != 0 && fs_node_is_gone(p->node) &&
        worker < FS_DROP_WORKERS && fs->helpers != NULL &&
        fs->phase == FS_PHASE_SERVING && !fs_pages_have_worker(p)) {
        fs->page_jobs[worker] = (struct fs_page_job){.id = p->id};
        fs_helpers_start_page_job(fs, worker);
    }
}

void fs_pages_settle(const struct fs_writing *w, int64_t revision)
{
    list_each (at, &w->node->file->pages) {
        struct fs_pages *p = container_of(at, struct fs_pages, node_link);
        if (revision != 0 && pages_have(p, w)) {
            p->revision = revision;
        } else if (revision == 0 && w->sources != 0) {
            p->revision = -1; /* the pages may show the discarded edits */
            p->had_loss |= (w->sources & FS_FROM_PAGES) != 0;
        }
        schedule(p);
    }
}

bool fs_pages_delay_grant(const struct fs *fs, uint64_t granted)
{
    list_each (at, &fs->pages) {
        const struct fs_pages *p = container_of(at, struct fs_pages, link);
        if (fs->helpers == NULL || p->last_drop > granted ||
            (!is_outdated(p) && !fs_pages_have_worker(p))) {
            continue;
        }
        list_each (h, &p->node->handles) {
            if (fs_handle_is_renewing(
                    container_of(h, struct fs_handle, node_link))) {
                return true;
            }
        }
    }
    return false;
}

/* The kernel drops a file's cached pages when a reply shows a new size or
 * mtime. Invalidating the inode just before the reply prevents that, because
 * the kernel then does not adopt the reply's attributes. */
void fs_pages_hide_replay(const struct fs_node *n)
{
    list_each (at, &n->file->pages) {
        const struct fs_pages *p = container_of(at, struct fs_pages, node_link);
        if (p->use == FS_PAGES_WRITTEN && !fs_pages_have_worker(p)) {
            fs_node_invalidate(p->fs, n);
        }
    }
}

bool fs_pages_are_dropping(const struct fs *fs)
{
    for (size_t i = 0; i < FS_PAGE_WORKERS; i++) {
        if (fs->page_jobs[i].id != 0) {
            return true;
        }
    }
    list_each (at, &fs->pages) {
        if (!list_is_empty(
                &container_of(at, struct fs_pages, link)->size.waiters)) {
            return true;
        }
    }
    return false;
}

void fs_pages_dropped(struct fs *fs, size_t worker)
{
    const struct fs_page_job drop = fs->page_jobs[worker];
    struct fs_pages *p = fs_pages_find(fs, drop.id);
    fs->page_jobs[worker].id = 0;
    if (worker >= FS_DROP_WORKERS) {
        if (p != NULL) {
            fs_short_read_finish(p, &drop);
        }
        if (drop.seeks) {
            fs_seek_finish(fs, &drop);
        }
        return;
    }
    list_each (at, &fs->pages) {
        schedule(container_of(at, struct fs_pages, link));
    }
    if (p != NULL) {
        p->last_drop = drop.number;
        /* A worker drops the pages by opening the file, which fails after a
         * lazy unmount. In that case, let the next look-up of the file drop
         * them. */
        if (drop.state == FS_JOB_STARTED) {
            p->node->file->stale_pages = true;
            fs_kernel_size_release(p);
        }
    }
    if (p != NULL && p->yield == FS_YIELD_DROPPING) {
        p->yield =
            drop.state == FS_JOB_OPENED ? FS_YIELD_DROPPED : FS_YIELD_FAILED;
        fs->hooks->review_mapping(p);
    }
    if (p != NULL) {
        struct fs_node *n = fs_node_hold(p->node);
        fs_kernel_size_settle(p);
        fs_pages_closed(n);
        fs_node_drop(fs, n);
    }
    /* Wake the lock grants that wait for outdated pages to be dropped. */
    fs_call_wake(&fs->replay->execs);
}

/* --- answering the workers (a reply fails only for an aborted request) --- */

static struct fs_page_job *drop_of(fuse_req_t req)
{
    struct fs *fs = fuse_req_userdata(req);
    return &fs->page_jobs[fs_helpers_page_worker(fs, fs_asker_of(req).thread)];
}

static bool is_shrink_worker(fuse_req_t req)
{
    const struct fs *fs = fuse_req_userdata(req);
    return drop_of(req) >= &fs->page_jobs[FS_DROP_WORKERS];
}

static struct fuse_entry_param entry_of(struct fs *fs, struct fs_node *n)
{
    struct fuse_entry_param entry;
    fs_entry_of(fs, n, FS_WORKER_THREAD, &entry);
    entry.entry_timeout = entry.attr_timeout = 0;
    return entry;
}

static void lookup(fuse_req_t req, fuse_ino_t parent, const char *name)
{
    struct fs *fs = fuse_req_userdata(req);
    struct fs_page_job *drop = drop_of(req);
    const struct fs_pages *p = fs_pages_find(fs, drop->id);
    struct fs_node *n = p != NULL     ? p->node
                        : drop->seeks ? fs_node_of(fs, drop->id)
                                      : NULL;
    (void)parent;
    (void)name;
    if (n == NULL && drop->state == FS_JOB_STARTED) {
        drop->state = FS_JOB_UNNEEDED;
    }
    if (n == NULL ||
        (drop->state == FS_JOB_OPENED && (p == NULL || !fs_node_is_gone(n)))) {
        (void)fs_send_err(req, ENOENT);
        return;
    }
    struct fs_node *inode = fs_node_numbered(fs, drop->id);
    struct fuse_entry_param entry = entry_of(fs, n);
    entry.ino = drop->id;
    /* If the kernel adopted the attributes, the worker could block on a page
     * while it holds the name that a shrink worker needs. */
    fs_node_invalidate(fs, inode);
    fs_node_add_lookup(fs, inode);
    if (fs_send_entry(req, &entry) != 0) {
        inode->lookups--;
    }
}

static void getattr(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *file)
{
    struct fs *fs = fuse_req_userdata(req);
    struct fs_node *n = fs_node_of(fs, id);
    (void)file;
    if (n == NULL) {
        (void)fs_send_err(req, ESTALE);
        return;
    }
    struct fs_page_job *drop = drop_of(req);
    struct fs_pages *p = fs_pages_find(fs, id);
    if (p != NULL && drop->state != FS_JOB_OPENED) {
        fs_node_invalidate(fs, n); /* as in lookup() */
    } else if (p != NULL && is_shrink_worker(req)) {
        fs_short_read_getattr(req, p, drop);
        return;
    } else if (p != NULL ? !fs_kernel_size_update(p, drop->number)
                         : drop->seeks && drop->state == FS_JOB_OPENED &&
                               fs_seek_awaits_reset(fs, n)) {
        (void)fs_send_err(req, EAGAIN);
        return;
    }
    const struct fuse_entry_param entry = entry_of(fs, n);
    (void)fs_send_attr(req, &entry.attr, 0);
}

static void open_file(fuse_req_t req, fuse_ino_t id,
                      struct fuse_file_info *file)
{
    struct fs_page_job *drop = drop_of(req);
    /* Like a replay's open, this one gets no handle. */
    file->fh = 0;
    file->direct_io = 1;
    file->noflush = 1;
    file->keep_cache = is_shrink_worker(req);
    if (fs_send_open(req, file) == 0 && id == drop->id) {
        drop->state = FS_JOB_OPENED;
    }
}

const struct fuse_lowlevel_ops fs_page_drop_operations = {
    .lookup = lookup, .getattr = getattr, .open = open_file};
