/* Starts the jobs of the page workers, and answers their requests.
 *
 * A worker opens a file and asks for its size. A drop worker's open removes the
 * pages, and a shrink worker's open keeps them.
 *
 * The worker opens a name in .keelfs that only it can see. That also reaches a
 * removed file, and raises no event in the file's directory. A second look-up
 * then removes the name. A removed file keeps it until the file is closed,
 * because the kernel raises DELETE_SELF when such a file loses any name. */

#include <errno.h>

#include "fs/file/size/size_private.h"
#include "fs/mount.h"

/* A drop worker may block on a page that waits for a shrink worker, so each
 * has its own pool. */
#define POOL_SIZE (FS_PAGE_WORKERS / 2)

static bool keeps_pages(enum fs_page_job_kind kind)
{
    return kind == FS_JOB_SHRINK || kind == FS_JOB_SEEK;
}

static struct fs_page_job *pool_of(struct fs *fs, enum fs_page_job_kind kind)
{
    return &fs->page_jobs[keeps_pages(kind) ? POOL_SIZE : 0];
}

bool fs_page_jobs_may_start(const struct fs *fs, bool is_awaited)
{
    return fs->helpers != NULL && !fs->stopping &&
           (fs->phase == FS_PHASE_SERVING ||
            (is_awaited && fs->phase == FS_PHASE_DRAINING));
}

bool fs_page_job_start(struct fs *fs, enum fs_page_job_kind kind, uint64_t id)
{
    struct fs_page_job *pool = pool_of(fs, kind), *idle = NULL;
    for (struct fs_page_job *job = pool; job < pool + POOL_SIZE; job++) {
        if (kind == FS_JOB_SHRINK && job->id == id && job->shrinker == 0) {
            return false; /* that worker has yet to ask for the size */
        }
        idle = idle == NULL && job->id == 0 ? job : idle;
    }
    if (idle != NULL) {
        *idle = (struct fs_page_job){.kind = kind, .id = id};
        idle->number = kind == FS_JOB_DROP ? ++fs->uses : 0;
        fs_helpers_start_page_job(fs, (size_t)(idle - fs->page_jobs), id);
    }
    return idle != NULL;
}

bool fs_pages_have_worker(const struct fs_pages *p, enum fs_page_job_kind kind)
{
    for (size_t i = 0; i < POOL_SIZE; i++) {
        if (pool_of(p->fs, kind)[i].id == p->id) {
            return true;
        }
    }
    return false;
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
                &container_of(at, struct fs_pages, link)->size->waiters)) {
            return true;
        }
    }
    return false;
}

void fs_page_job_finish(struct fs *fs, size_t worker)
{
    const struct fs_page_job job = fs->page_jobs[worker];
    struct fs_pages *p = fs_pages_find(fs, job.id);
    fs->page_jobs[worker].id = 0;
    if (!keeps_pages(job.kind)) {
        fs_pages_finish_drop(fs, p, &job);
    } else if (p != NULL) {
        fs_short_read_finish(p, &job);
    }
    if (job.kind == FS_JOB_SEEK) {
        fs_seek_finish(fs, &job);
    }
}

/* --- answering the workers (a reply fails only for an aborted request) --- */

static struct fs_page_job *job_of(fuse_req_t req)
{
    struct fs *fs = fuse_req_userdata(req);
    return &fs->page_jobs[fs_helpers_page_worker(fs, fs_asker_of(req).thread)];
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
    struct fs_page_job *job = job_of(req);
    const struct fs_pages *p = fs_pages_find(fs, job->id);
    struct fs_node *n = p != NULL                  ? p->node
                        : job->kind == FS_JOB_SEEK ? fs_node_of(fs, job->id)
                                                   : NULL;
    (void)parent;
    (void)name;
    if (n == NULL && job->state == FS_JOB_STARTED) {
        job->state = FS_JOB_UNNEEDED;
    }
    if (n == NULL ||
        (job->state == FS_JOB_OPENED && (p == NULL || !fs_node_is_gone(n)))) {
        (void)fs_send_err(req, ENOENT);
        return;
    }
    struct fs_node *inode = fs_node_numbered(fs, job->id);
    struct fuse_entry_param entry = entry_of(fs, n);
    entry.ino = job->id;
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
    struct fs_page_job *job = job_of(req);
    struct fs_pages *p = fs_pages_find(fs, id);
    if (p != NULL && job->state != FS_JOB_OPENED) {
        fs_node_invalidate(fs, n); /* as in lookup() */
    } else if (p != NULL && keeps_pages(job->kind)) {
        fs_short_read_getattr(req, p, job);
        return;
    } else if (p != NULL
                   ? !fs_size_update(p, job->number)
                   : job->kind == FS_JOB_SEEK && job->state == FS_JOB_OPENED &&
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
    struct fs_page_job *job = job_of(req);
    /* Like a replay's open, this one gets no handle. */
    file->fh = 0;
    file->direct_io = 1;
    file->noflush = 1;
    file->keep_cache = keeps_pages(job->kind);
    if (fs_send_open(req, file) == 0 && id == job->id) {
        job->state = FS_JOB_OPENED;
    }
}

const struct fuse_lowlevel_ops fs_page_worker_operations = {
    .lookup = lookup, .getattr = getattr, .open = open_file};
