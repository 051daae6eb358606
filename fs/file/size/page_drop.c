/* Makes the kernel drop a file's cached pages.
 *
 * FUSE has a notification for that, but it waits for locked pages while it
 * holds the FUSE device, so a killed process could never exit (fs-F12). Instead
 * a worker opens the file. That makes the kernel write dirty pages back, and
 * remove all pages from the cache and from every mapping. The worker then
 * updates the kernel's size of the file (kernel_size.c). */

#include "fs/file/size/size_private.h"
#include "fs/notify/replay.h"

#define PAUSED_RETRY_NS 10000000LL

static bool is_outdated(const struct fs_pages *p)
{
    return p->revision != p->node->mod_revision;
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
    if (!is_outdated(p) || fs_pages_have_worker(p, FS_JOB_DROP) ||
        (fs_writing_is_publishing(w) && pages_have(p, w))) {
        /* This check is repeated when the running page drop or publication
         * ends. */
        return;
    }
    if (!fs_page_jobs_may_start(fs, !list_is_empty(&p->size->waiters))) {
        fs_timer_set(fs, timer, fs->now_ns + PAUSED_RETRY_NS);
    } else if (fs_page_job_start(fs, FS_JOB_DROP, p->id)) {
        p->revision = p->node->mod_revision;
        p->yield = p->yield == FS_YIELD_WANTED ? FS_YIELD_DROPPING : p->yield;
        p->size->dropping_padding = p->size->padding;
        p->size->padding = FS_NO_PADDING;
        p->size->filled = 0;
    }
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
    list_each (at, fs_page_caches_of(n)) {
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
    if (p->last_drop != 0 && fs_node_is_gone(p->node) &&
        fs_page_jobs_may_start(p->fs, false) &&
        !fs_pages_have_worker(p, FS_JOB_DROP)) {
        (void)fs_page_job_start(p->fs, FS_JOB_UNNAME, p->id);
    }
}

void fs_pages_settle(const struct fs_writing *w, int64_t revision)
{
    list_each (at, fs_page_caches_of(w->node)) {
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
            (!is_outdated(p) && !fs_pages_have_worker(p, FS_JOB_DROP))) {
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

void fs_pages_finish_drop(struct fs *fs, struct fs_pages *p,
                          const struct fs_page_job *drop)
{
    /* A removed file was closed during the drop, and may have kept the name. */
    const struct fs_node *closed = p == NULL ? fs_node_of(fs, drop->id) : NULL;
    if (closed != NULL && fs_node_is_gone(closed) &&
        drop->kind == FS_JOB_DROP && fs_page_jobs_may_start(fs, false)) {
        (void)fs_page_job_start(fs, FS_JOB_UNNAME, drop->id);
    }
    list_each (at, &fs->pages) {
        schedule(container_of(at, struct fs_pages, link));
    }
    if (p != NULL) {
        p->last_drop = drop->number;
        /* A worker drops the pages by opening the file, which fails after a
         * lazy unmount. In that case, let the next look-up of the file drop
         * them. */
        if (drop->state == FS_JOB_STARTED) {
            p->node->kernel->stale_pages = true;
            fs_size_release(p);
        }
    }
    if (p != NULL && p->yield == FS_YIELD_DROPPING) {
        p->yield =
            drop->state == FS_JOB_OPENED ? FS_YIELD_DROPPED : FS_YIELD_FAILED;
        fs->hooks->review_mapping(p);
    }
    if (p != NULL) {
        struct fs_node *n = fs_node_hold(p->node);
        fs_size_settle(p);
        fs_pages_closed(n);
        fs_node_drop(fs, n);
    }
    /* Wake the lock grants that wait for outdated pages to be dropped. */
    fs_call_wake(&fs->replay->execs);
}
