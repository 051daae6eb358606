/* The files in .keelfs/log, which show each change as one line, once and in
 * order.
 *
 * Each open file has a watch, which is paused while the reader does not keep
 * up, and later resumes where it stopped. A read waits for the next change. If
 * the reader has asked for the file's size, as tail(1) does, the read returns
 * end of file instead.
 *
 * A change passes from the watch through the permission check (line_filter.h)
 * to log_lines.h, which writes the text a little ahead of the reader.
 *
 * A change is left out unless the reader may search the key's directory, both
 * at the change's revision and when the line is read. */

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "fs/control/history.h"
#include "fs/control/key_list.h"
#include "fs/control/line_filter.h"
#include "fs/control/log_lines.h"
#include "fs/control/renames.h"
#include "fs/core/access/users.h"
#include "fs/core/attr.h"
#include "fs/core/fh_table.h"
#include "fs/core/path.h"
#include "fs/core/serialize.h"
#include "fs/core/target.h"
#include "lib/base/must.h"

/* The watch pauses when UNREAD_MAX bytes of changes wait to become text. */
#define UNREAD_MAX ((size_t)4 << 20)
/* This much text is written ahead of the reader, and as much of what was read
 * stays in memory, for readers that seek back. */
#define WINDOW        ((size_t)1 << 20)
#define WINDOW_SCARCE ((size_t)32 << 10) /* above FS_LOGS_BYTES_MAX */
/* A remote mount's watch cannot pause within a revision, which may rename any
 * number of files. So a value is kept only if the waiting changes then have no
 * more than KEPT_MAX bytes, or if it is tiny. Other values are fetched later,
 * at a round trip each. The lower limit is for large values, and for all while
 * memory is scarce. */
#define KEPT_MAX       ((size_t)64 << 20)
#define KEPT_MAX_LOWER (2 * UNREAD_MAX)
#define TINY_MAX       256
/* The most bytes of lines that are permission-checked for one read. */
#define BATCH_MAX ((size_t)16 << 10)
#define POLL_NS   10000000LL

struct fs_log {
    struct kv_watch watch; /* on the range from `key` to `end` */
    /* A second watch, which detects a restore of the cluster while `watch` is
     * paused. */
    struct kv_watch sentinel;
    bool has_sentinel;
    struct buf key, end;
    struct fs *fs;
    fuse_ino_t id;
    uint32_t opener;         /* thread group of the opening process */
    struct fs_reader reader; /* the opener's credentials */
    /* Holds the lines that await their permission check. NULL once the log has
     * stopped. */
    struct fs_filter *filter;
    struct fs_log_lines *lines; /* NULL when `filter` is */
    struct fs_job job;          /* continues to write the text */
    bool has_values;            /* false in changes/ */
    struct fs_vfile *file;      /* file->text holds the log from `offset` on */
    uint64_t offset;
    uint64_t read_end; /* the offset after the last read */
    uint64_t counted;  /* bytes counted in fs->logs_bytes */
    int64_t next;      /* the next revision to deliver */
    /* How many events of that revision the log has taken, and how many have
     * arrived since the watch was started. The first is greater only after a
     * handover. */
    uint64_t taken, arrived;
    uint64_t position; /* after those events, if the store tells (kv_watch) */
    enum { PAUSED, WATCHING, ENDED } state;
    enum status why; /* the error, if `state` is ENDED */
    bool grows;      /* reads return end of file instead of waiting */
    /* Reads return no end of file until the watch has reached this revision. */
    int64_t until;
    struct list readers;
    struct fs_timer poll_timer;
};

/* Whether the reader may read this version of the file. As in .keelfs/at, the
 * mode that the file had at that revision decides. */
static bool may_read(const struct fs_log *l, const struct kv_item *item)
{
    struct stat attr;
    fs_attr_of_item(l->fs, item, &attr);
    return fs_reader_may(&l->reader, &attr, R_OK);
}

static void count_bytes(struct fs_log *l, uint64_t now)
{
    l->fs->logs_bytes += now - l->counted;
    l->counted = now;
}

static bool is_memory_scarce(const struct fs_log *l)
{
    return l->fs->logs_bytes > FS_LOGS_BYTES_MAX;
}

/* The size of the changes that are not text yet. */
static size_t waiting_bytes(const struct fs_log *l)
{
    return fs_filter_bytes(l->filter) + fs_log_lines_bytes(l->lines);
}

/* Whether all changes that the log has taken have become text. */
static bool is_drained(const struct fs_log *l)
{
    return fs_filter_next(l->filter) == 0 && fs_log_lines_is_empty(l->lines);
}

static void resume_watch(struct fs_log *l);

/* Writes text ahead of the reader, as far as the mount's budget allows. Large
 * values are fetched only for a reader who has asked for more. */
static void write_text(struct fs_log *l, bool is_awaited)
{
    struct buf *text = &l->file->text;
    const bool is_scarce = is_memory_scarce(l);
    const size_t ahead = !is_scarce ? WINDOW : is_awaited ? WINDOW_SCARCE : 0;
    while (l->offset + text->size < l->read_end + ahead &&
           fs_work_admits(l->fs, &l->job)) {
        if (!fs_log_lines_step(l->lines, is_awaited || l->grows, text)) {
            if (is_drained(l)) {
                resume_watch(l);
            }
            break;
        }
    }
    count_bytes(l, text->capacity + waiting_bytes(l));
}

static void on_progress(void *arg)
{
    struct fs_log *l = arg;
    write_text(l, !list_is_empty(&l->readers));
    if (!fs_filter_is_busy(l->filter)) {
        fs_call_wake(&l->readers);
    }
}

static void run_job(struct fs_job *job)
{
    on_progress(container_of(job, struct fs_log, job));
}

static enum fs_log_value value_of(const struct fs_log *l,
                                  const struct kv_event *e)
{
    const size_t size = e->item.value.size;
    if (e->type != KV_EVENT_PUT || !l->has_values) {
        return FS_LOG_NO_VALUE;
    }
    const size_t most = size >= KV_LARGE_VALUE_MIN || is_memory_scarce(l)
                            ? KEPT_MAX_LOWER
                            : KEPT_MAX;
    const bool fits = size <= TINY_MAX || waiting_bytes(l) + size <= most;
    return size >= e->item.value_size && fits ? FS_LOG_HAS_VALUE
                                              : FS_LOG_FETCH_VALUE;
}

static void add_event(struct fs_log *l, struct kv_event e, struct buf *line)
{
    const int64_t revision = e.item.mod_revision;
    /* Omit the other name of a move: it may be in a directory that the reader
     * cannot search, or the server may have hidden it. */
    if (!l->reader.sees_all || bytes_starts_with(e.moved_from, FS_RESERVED) ||
        bytes_starts_with(e.moved_to, FS_RESERVED)) {
        e.moved_from = e.moved_to = BYTES_NONE;
    }
    const struct kv_item *file = e.type == KV_EVENT_PUT ? &e.item : e.prev;
    const bool readable =
        l->reader.sees_all || (file != NULL && may_read(l, file));
    const enum fs_log_value value =
        readable ? value_of(l, &e) : FS_LOG_NO_VALUE;
    buf_clear(line);
    if (readable) {
        fs_log_record(&e, value, line);
    }
    const size_t full_size = line->size;
    if (!l->reader.sees_all) {
        e.item.author = BYTES_NONE;
        fs_log_record(&e, FS_LOG_NO_VALUE, line);
    }
    const struct bytes redacted = bytes_after(buf_bytes(line), full_size);
    /* A deletion may remove the key's directories too, so their permissions are
     * checked at the previous revision. */
    fs_filter_add_change(
        l->filter, e.item.key,
        e.type == KV_EVENT_DELETE ? revision - 1 : revision, revision,
        readable ? (struct bytes){line->data, full_size} : redacted,
        value == FS_LOG_FETCH_VALUE ? e.item.value_size : 0, redacted);
    fs_work_charge(l->fs, FS_LINE_COST + line->size);
}

static void set_ended(struct fs_log *l, enum status why)
{
    l->state = ENDED;
    l->why = why;
    if (l->lines != NULL) {
        fs_log_lines_note_end(l->lines);
    }
    fs_call_wake(&l->readers);
}

static void ignore_events(struct kv_watch *w, const struct kv_event *events,
                          size_t count, struct kv_header header)
{
    (void)w;
    (void)events;
    (void)count;
    (void)header;
}

static void on_sentinel_end(struct kv_watch *w, enum status why,
                            int64_t compact)
{
    struct fs_log *l = container_of(w, struct fs_log, sentinel);
    (void)compact;
    l->has_sentinel = false;
    set_ended(l, why);
}

static void remove_sentinel(struct fs_log *l)
{
    if (l->has_sentinel) {
        l->has_sentinel = false;
        kv_unwatch(l->fs->kv, &l->sentinel);
    }
}

/* Pauses the log's watch. A remote cluster may be restored from a backup during
 * the pause, and the mount detects a restore only when it ends a watch. So a
 * second watch, l->sentinel, is open during the pause; its events are
 * ignored. */
static void pause_watch(struct fs_log *l)
{
    struct kv_status status;
    kv_unwatch(l->fs->kv, &l->watch);
    l->state = PAUSED;
    kv_status(l->fs->kv, &status);
    if (status.role == KV_ROLE_UNKNOWN) {
        l->sentinel = (struct kv_watch){.keys = {.key = buf_bytes(&l->key)},
                                        .no_values = true,
                                        .on_events = ignore_events,
                                        .on_end = on_sentinel_end};
        l->has_sentinel = true;
        kv_watch(l->fs->kv, &l->sentinel);
    }
}

/* Whether the key belongs in this log. The directory %root holds the keys
 * without a leading slash, so its log watches all keys but shows only those. */
static bool belongs_to(const struct fs_log *l, struct bytes key)
{
    const bool is_root = l->end.size == 1 && l->end.data[0] == 0;
    return !bytes_starts_with(key, FS_RESERVED) &&
           !(is_root && bytes_starts_with(key, bytes_of("/")));
}

/* Counts the event. Returns false if the log had it before a handover. */
static bool take_event(struct fs_log *l, const struct kv_event *e)
{
    if (e->item.mod_revision != l->next) {
        l->next = e->item.mod_revision;
        l->taken = l->arrived = 0;
    }
    if (++l->arrived <= l->taken) {
        return false;
    }
    l->taken++;
    return true;
}

static void on_events(struct kv_watch *w, const struct kv_event *events,
                      size_t count, struct kv_header header)
{
    struct fs_log *l = container_of(w, struct fs_log, watch);
    const bool is_unwanted = is_memory_scarce(l) && list_is_empty(&l->readers);
    if (l->taken == 0 && (is_unwanted || fs_work_is_overdrawn(l->fs))) {
        l->next = events[0].item.mod_revision;
        pause_watch(l); /* write_text() resumes it */
        (void)fs_work_admits(l->fs, &l->job);
        return;
    }
    scoped_buf line = {0};
    for (size_t i = 0; i < count; i++) {
        if (take_event(l, &events[i]) && belongs_to(l, events[i].item.key)) {
            add_event(l, events[i], &line);
        }
    }
    if (!kv_watch_is_midway(w, events, count, header)) {
        l->next++;
        l->taken = l->arrived = 0;
    }
    l->position = w->position;
    const bool can_resume = l->taken == 0 || l->position != 0;
    if (can_resume && waiting_bytes(l) > UNREAD_MAX) {
        pause_watch(l);
    }
    on_progress(l);
}

static void on_end(struct kv_watch *w, enum status why, int64_t compact)
{
    (void)compact;
    set_ended(container_of(w, struct fs_log, watch), why);
}

static void on_poll(struct fs *fs, struct fs_timer *timer)
{
    (void)fs;
    fs_call_wake(&container_of(timer, struct fs_log, poll_timer)->readers);
}

static void resume_watch(struct fs_log *l)
{
    if (l->state == PAUSED) {
        remove_sentinel(l);
        l->watch = (struct kv_watch){
            .keys = {.key = buf_bytes(&l->key), .end = buf_bytes(&l->end)},
            .start_revision = l->next,
            .prev_kv = !l->reader.sees_all, /* for the mode of a deleted file */
            .authors = true,
            .no_values = !l->has_values,
            .no_large_values = true,
            .splits = true,
            .position = l->position,
            .on_events = on_events,
            .on_end = on_end};
        l->state = WATCHING;
        kv_watch(l->fs->kv, &l->watch);
    }
}

/* --- opening --- */

static struct fs_log *log_new(struct fs *fs, struct fs_vfile *f)
{
    struct fs_log *l = xcalloc(1, sizeof *l);
    l->fs = fs;
    l->file = f;
    l->lines = fs_log_lines_new(fs, &l->reader, on_progress, l);
    l->filter = fs_filter_new(fs, &l->reader, fs_log_lines_input(l->lines),
                              on_progress, l);
    l->job.run = run_job;
    list_init(&l->job.link);
    l->poll_timer.fire = on_poll;
    list_init(&l->readers);
    return l;
}

static void opened(struct fs_call *c)
{
    struct fs_vfile *f = fs_vfile_new(c->fs, FS_VFILE_LOG, BYTES_NONE);
    struct fs_log *l = f->log = log_new(c->fs, f);
    l->id = (fuse_ino_t)c->size;
    const struct fs_asker who = fs_asker_of(c->req);
    l->opener = c->fs->system.thread_group(who.thread);
    fs_reader_of(c->req, &l->reader);
    l->until = fs_call_revision(c);
    l->has_values = c->offset != FS_CHANGES_REVISION;
    l->next = c->offset > 0 ? c->offset : l->until + 1;
    buf_append(&l->key, buf_bytes(&c->target.below));
    buf_append(&l->end, buf_bytes(&c->target.end));
    resume_watch(l);
    fs_vfile_reply_open(c->req, &c->file, f);
    fs_call_replied(c);
}

static void open_file(fuse_req_t req, const struct fs_vnode *v,
                      struct fuse_file_info *file)
{
    struct fs_call *c =
        fs_call_begin(fuse_req_userdata(req), req, FS_CALL_READS);
    if (c == NULL) {
        return;
    }
    c->file = *file;
    c->size = (size_t)v->id;
    buf_clear(&c->target.below);
    buf_append(&c->target.below, v->key);
    buf_clear(&c->target.end);
    if (v->kind == FS_V_LOG_ALL && v->key.size > 0) {
        fs_path_end(v->key, &c->target.end);
    } else if (v->kind == FS_V_LOG_ALL) {
        /* An empty key stands for the directory %root, which holds the keys
         * without a leading slash. Its log watches all keys. */
        buf_append_byte(&c->target.below, 0);
        buf_append_byte(&c->target.end, 0);
    }
    const struct kv_keys keys = {buf_bytes(&c->target.below),
                                 buf_bytes(&c->target.end)};
    const struct fs_asker who = fs_asker_of(c->req);
    if (!fs_users_may(&who, AUTH_READ, &keys)) {
        /* The watch bypasses the store's authorization, so the check is made
         * here. */
        fs_reply_errno(c, EACCES);
        return;
    }
    if (v->number == FS_KEY_LIST_REVISION) {
        fs_key_list_open(c);
        return;
    }
    c->offset = v->number;
    /* Read the current revision, so that the log starts after every change that
     * was acknowledged before the open. */
    struct kv_range_spec *range = fs_call_range(c);
    *range =
        fs_op_key((struct kv_keys){.key = buf_bytes(&c->target.below)}).range;
    range->serializable = c->fs->options.consistency == FS_SERIALIZABLE;
    fs_call_ask_or_fail(c, opened);
}

/* --- reading --- */

/* Whether the mount has more than three quarters of its maximum number of
 * pending calls. Reads of a log can wait forever, so they must leave the last
 * quarter to other requests. */
static bool calls_are_scarce(const struct fs *fs)
{
    return fs->calls_count > fs->calls_max - fs->calls_max / 4;
}

/* Notes that the reader has come to `offset`, and discards old text. */
static void forget_read(struct fs_log *l, uint64_t offset)
{
    struct buf *text = &l->file->text;
    const size_t retained = is_memory_scarce(l) ? WINDOW_SCARCE : WINDOW;
    const uint64_t end = l->offset + text->size;
    l->read_end = offset < end ? offset : end;
    if (l->read_end < l->offset + 2 * retained) {
        return;
    }
    const size_t gone = (size_t)(l->read_end - l->offset) - retained;
    memmove(text->data, text->data + gone, text->size - gone);
    text->size -= gone;
    l->offset += gone;
    if (is_memory_scarce(l)) {
        text->data = xrealloc(text->data, text->size);
        text->capacity = text->size;
    }
}

/* Starts the permission check of the next lines, once the last are written. */
static void check_lines(struct fs_log *l, size_t size)
{
    if (fs_log_lines_is_empty(l->lines)) {
        fs_filter_run(l->filter, size < BATCH_MAX ? size : BATCH_MAX);
    }
}

/* Returns why the log has no more changes to offer, or ST_OK. */
static enum status status_of(const struct fs_log *l)
{
    if (l->filter == NULL) {
        return l->why;
    }
    if (!fs_log_lines_is_empty(l->lines)) {
        return ST_OK;
    }
    return l->state == ENDED && is_drained(l) ? l->why
                                              : fs_filter_status(l->filter);
}

static void continue_read(struct fs_call *c);

static void wait_for_text(struct fs_call *c, struct fs_log *l)
{
    check_lines(l, c->size);
    const bool is_caught_up = is_drained(l) && l->taken == 0 &&
                              l->state == WATCHING &&
                              kv_watched(l->fs->kv, &l->watch) >= l->until;
    /* A member has each value at hand. A remote mount may be in an outage. */
    const bool would_block =
        is_drained(l) ||
        (fs_is_remote(l->fs) && fs_log_lines_is_fetching(l->lines));
    if (l->grows && is_caught_up) {
        fs_reply_bytes(c, BYTES_NONE);
    } else if (((c->file.flags & O_NONBLOCK) != 0 && would_block) ||
               calls_are_scarce(l->fs)) {
        fs_reply_errno(c, EAGAIN);
    } else {
        if (l->grows) {
            fs_timer_set(l->fs, &l->poll_timer, l->fs->now_ns + POLL_NS);
        }
        fs_call_wait(c, &l->readers, continue_read);
    }
}

static void continue_read(struct fs_call *c)
{
    struct fs_vfile *f = fs_opened(c->fs, c->file.fh);
    struct fs_log *l = f->log;
    const uint64_t offset = (uint64_t)c->offset;
    const struct fs_asker who = fs_asker_of(c->req);
    const struct kv_keys keys = {buf_bytes(&l->key), buf_bytes(&l->end)};
    if (!fs_users_may(&who, AUTH_READ, &keys) ||
        fs_past_is_closed(l->fs, l->reader.sees_all)) {
        fs_reply_errno(c, EACCES); /* the permission was revoked */
        return;
    }
    if (offset < l->offset) {
        fs_reply_errno(c, ESPIPE); /* those bytes were discarded */
        return;
    }
    const bool may_write =
        l->reader.sees_all || l->fs->logs_bytes <= 2 * FS_LOGS_BYTES_MAX;
    /* This repeats only for a read far beyond the end of the text. */
    for (uint64_t end = UINT64_MAX;
         l->filter != NULL && may_write && end != l->offset + f->text.size;) {
        forget_read(l, offset);
        end = l->offset + f->text.size;
        write_text(l, true);
    }
    const struct bytes b =
        fs_slice(buf_bytes(&f->text), offset - l->offset, c->size);
    if (b.size > 0) {
        l->read_end = offset + b.size;
        fs_reply_bytes(c, b);
        return;
    }
    const int error = l->lines != NULL ? fs_log_lines_take_error(l->lines) : 0;
    if (error != 0) {
        fs_reply_errno(c, error);
    } else if (status_of(l) != ST_OK) {
        fs_reply_status(c, status_of(l));
    } else if (!may_write) {
        fs_reply_errno(c, ENOMEM);
    } else {
        wait_for_text(c, l);
    }
}

/* The kernel keeps a pipe locked while splice or sendfile waits, so nobody
 * could read the lines that are already in it. Programs fall back to read. */
static void refuse_waiting_splice(struct fs_call *c)
{
    const int does = c->fs->system.doing(c->who.thread);
    if (does == FS_OPENS_UNSEEN) {
        fs_call_after(c, POLL_NS, refuse_waiting_splice);
    } else if ((does & FS_DOES_SPLICE) != 0) {
        list_remove(&c->waiting);
        fs_reply_errno(c, EINVAL);
    }
}

void fs_log_read(fuse_req_t req, struct fs_log *l, size_t size, off_t offset,
                 const struct fuse_file_info *file)
{
    struct fs_call *c = fs_call_begin(l->fs, req, FS_CALL_WAITS);
    if (c == NULL) {
        return;
    }
    /* A blocking read has no deadline. A non-blocking one waits only for
     * permission checks. */
    if ((file->flags & O_NONBLOCK) == 0) {
        fs_timer_stop(l->fs, &c->request.deadline);
    }
    c->file = *file;
    c->size = size;
    c->offset = offset;
    if (l->fs->system.doing != NULL && c->who.thread != 0) {
        fs_call_after(c, POLL_NS, refuse_waiting_splice);
    }
    continue_read(c);
}

static struct fs_log *find_followed(struct fs *fs, const struct fs_vnode *v,
                                    uint32_t thread)
{
    struct fs_log *found = NULL;
    const uint32_t group = fs->system.thread_group(thread);
    list_each (at, &fs->controls) {
        struct fs_log *l = container_of(at, struct fs_vfile, link)->log;
        struct fs_vnode opened;
        if (l != NULL && l->opener == group && l->grows &&
            fs_vnode_find(fs, l->id, &opened) &&
            fs_vnode_ino(&opened) == fs_vnode_ino(v)) {
            found = l;
        }
    }
    return found;
}

/* `tail -n 1` reads only up to the size, so a backlog of a few megabytes is
 * written at once, if this iteration can afford that. */
static void write_backlog(struct fs_log *l)
{
    struct buf *text = &l->file->text;
    bool has_more = !is_memory_scarce(l);
    while (has_more && l->offset + text->size < l->read_end + UNREAD_MAX &&
           !fs_work_is_overdrawn(l->fs)) {
        has_more = fs_log_lines_step(l->lines, true, text);
    }
    write_text(l, false);
}

/* Returns the offset after the last whole line that is unread. If there is
 * none, it returns the end of the text, so that tail(1) reads on in a long
 * line. */
static uint64_t end_of_lines(const struct fs_log *l)
{
    const struct bytes text = buf_bytes(&l->file->text);
    const struct bytes unread =
        fs_slice(text, l->read_end - l->offset, SIZE_MAX);
    const uint8_t *last =
        unread.size > 0 ? memrchr(unread.data, '\n', unread.size) : NULL;
    return l->offset +
           (last != NULL ? (size_t)(last + 1 - text.data) : text.size);
}

/* Returns the size of a log. A process that has the log open gets the real
 * size, whether it asks by descriptor or by path, and is then assumed to follow
 * the log like a growing file. All other callers get size 0, as in /proc. */
static uint64_t size_of(fuse_req_t req, const struct fs_vnode *v,
                        const struct fuse_file_info *file)
{
    struct fs *fs = fuse_req_userdata(req);
    struct fs_log *l = file != NULL
                           ? ((struct fs_vfile *)fs_opened(fs, file->fh))->log
                           : find_followed(fs, v, fs_asker_of(req).thread);
    if (l == NULL) {
        return 0;
    }
    struct kv_status status;
    kv_status(fs->kv, &status);
    l->grows = true;
    if (l->filter != NULL) {
        /* The size counts only the text of lines that have passed the
         * permission check. */
        check_lines(l, BATCH_MAX);
        write_backlog(l);
    }
    l->until = status.header.revision;
    return end_of_lines(l);
}

const struct fs_vnode_ops fs_log_ops = {.may = fs_past_may,
                                        .lookup = fs_past_lookup,
                                        .open = open_file,
                                        .readdir = fs_past_readdir,
                                        .size = size_of};

/* --- closing --- */

/* Fails the waiting reads, and stops all requests to the store. */
static void end(struct fs_log *l)
{
    if (l->state == WATCHING) {
        kv_unwatch(l->fs->kv, &l->watch);
    }
    remove_sentinel(l);
    fs_timer_stop(l->fs, &l->poll_timer);
    fs_filter_free(l->filter);
    l->filter = NULL;
    fs_log_lines_free(l->lines);
    l->lines = NULL;
    list_remove(&l->job.link);
    set_ended(l, ST_STOPPED);
}

void fs_control_end(struct fs *fs)
{
    list_each (at, &fs->controls) {
        struct fs_log *l = container_of(at, struct fs_vfile, link)->log;
        if (l != NULL) {
            end(l);
        }
    }
    fs_timer_stop(fs, &fs->vnodes->work.timer);
    if (fs->vnodes->renames != NULL) {
        fs_renames_stop(fs->vnodes->renames);
    }
}

void fs_log_free(struct fs_log *l)
{
    end(l);
    count_bytes(l, 0);
    buf_fini(&l->key);
    buf_fini(&l->end);
    fs_credentials_fini(&l->reader.credentials);
    free(l);
}

/* --- handover --- */

static bool has_lines(const struct fs_log *l)
{
    return l->lines != NULL &&
           (l->taken > 0 || !fs_log_lines_is_empty(l->lines));
}

bool fs_control_has_log_lines(const struct fs *fs)
{
    bool has = false;
    list_each (at, &fs->controls) {
        const struct fs_log *l = container_of(at, struct fs_vfile, link)->log;
        has |= l != NULL && has_lines(l);
    }
    return has;
}

void fs_log_carry(struct fs_carry *c, struct fs_vfile *f)
{
    struct fs_log *l = f->log = c->loads ? log_new(c->fs, f) : f->log;
    if (!c->loads && l->state == WATCHING && l->taken == 0) {
        /* Resume after the revision that the watch has reached, because the
         * revision of the log's last change may be compacted by now. */
        const int64_t watched = kv_watched(l->fs->kv, &l->watch);
        l->next = watched < l->next ? l->next : watched + 1;
    }
    CARRY(c, l->key);
    CARRY(c, l->end);
    CARRY(c, l->id);
    CARRY(c, l->opener);
    fs_reader_carry(c, &l->reader);
    CARRY(c, l->offset);
    /* The new process regenerates the lines that wait in the filter. Only logs
     * of a single key have such lines, so there is at most one per revision. */
    int64_t unchecked = l->filter != NULL ? fs_filter_next(l->filter) : 0;
    if (unchecked != 0) {
        CARRY(c, unchecked);
    } else {
        CARRY(c, l->next);
    }
    CARRY(c, l->state);
    CARRY(c, l->why);
    CARRY(c, l->grows);
    CARRY(c, l->until);
    bool is_unfinished = has_lines(l);
    if (c->version >= FS_CARRY_LOG_LINES) {
        CARRY(c, is_unfinished);
    }
    if (is_unfinished) {
        CARRY(c, l->taken);
        fs_log_lines_carry(c, l->lines);
    }
    if (c->loads) {
        struct fs_vnode v;
        l->has_values =
            !fs_vnode_find(l->fs, l->id, &v) || v.number != FS_CHANGES_REVISION;
        l->read_end = l->offset + f->text.size;
        l->state = l->state == ENDED ? ENDED : PAUSED;
        resume_watch(l);
        count_bytes(l, f->text.capacity + waiting_bytes(l));
    }
}
