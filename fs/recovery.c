/* A mount that outlives its process.
 *
 * After a clean stop, the journal holds the state of a handover
 * (fs/handover.c). After a crash it holds one record for each object, in the
 * same encoding, but without the store's values, write buffers or open files of
 * .keelfs. */

#include "fs/recovery.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/fuse.h>
#include <signal.h>
#include <stddef.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "fs/control/vnode.h"
#include "fs/core/access/closed.h"
#include "fs/core/access/owners.h"
#include "fs/core/listing.h"
#include "fs/core/local.h"
#include "fs/core/serialize.h"
#include "fs/file/close_notice.h"
#include "fs/file/pages.h"
#include "fs/lock/state.h"
#include "fs/notify/replay.h"
#include "fs/notify/watch.h"
#include "fs/proc/procfs.h"
#include "fs/session.h"

#define VERIFY_RETRY_NS 500000000LL
#define STRAYS_MAX      (UINT64_C(4) * FS_HELPERS)

/* The fixed first part of the record FS_JOURNAL_PROGRESS. It has no padding, so
 * memcmp() can compare it. */
struct progress {
    int64_t revision; /* the revision that the inode table has reached */
    /* Every local call that made a revision up to this one has been
     * answered. */
    int64_t answered;
    /* A revision and its commit time. A store that has another time for this
     * revision has a different history. */
    int64_t stamp_revision, stamp_ns;
    uint64_t cluster_id;
    /* Copies of the fields of struct fs with the same names. */
    uint64_t has_hidden_users, lost_modes;
    /* The counters from which inode numbers in .keelfs are assigned. */
    uint64_t lease_place, past_place;
};

struct fs_recovery {
    struct fs_journal_entry terms, progress_entry;
    struct buf identity, record;
    struct progress progress, saved;
    bool has_terms;

    /* The linearizable read which confirms that the store's history matches the
     * journal. */
    struct fs_request verify;
    struct progress expected;
    const char *mismatch;

    /* The thread IDs of replay workers that belong to a killed process and have
     * not exited yet. */
    uint32_t strays[STRAYS_MAX];
    size_t strays_count;
};

static void verify_done(struct fs_request *request, enum status st);
static void verify_send(struct fs_request *request);

static struct fs_recovery *recovery_of(struct fs *fs)
{
    static const struct fs_request_ops ops = {.done = verify_done,
                                              .retry = verify_send};
    if (fs->recovery == NULL) {
        fs->recovery = xcalloc(1, sizeof *fs->recovery);
        fs_request_init(&fs->recovery->verify, fs, &ops);
    }
    return fs->recovery;
}

static void carry_progress(struct fs_carry *c, struct progress *p)
{
    CARRY(c, p->revision);
    CARRY(c, p->answered);
    CARRY(c, p->has_hidden_users);
    CARRY(c, p->lost_modes);
    CARRY(c, p->stamp_revision);
    CARRY(c, p->stamp_ns);
    CARRY(c, p->cluster_id);
    CARRY(c, p->lease_place);
    CARRY(c, p->past_place);
}

/* --- writing the journal --- */

/* Encodes an object's journal record. Writes nothing if the object needs no
 * record. */
static void save_object(struct fs_carry *c, enum fs_journal_kind kind,
                        struct fs_journal_entry *e)
{
    if (kind == FS_JOURNAL_NODE) {
        fs_node_save(c, container_of(e, struct fs_node, journal));
    } else if (kind == FS_JOURNAL_LOCAL) {
        fs_local_save(c, container_of(e, struct fs_local, journal));
    } else if (kind == FS_JOURNAL_HOLDS) {
        fs_holds_carry(c);
    } else if (kind == FS_JOURNAL_HANDLE) {
        fs_handle_save(c, container_of(e, struct fs_handle, journal));
    } else if (kind == FS_JOURNAL_LISTING) {
        fs_listing_save(c, container_of(e, struct fs_listing, journal));
    } else if (kind == FS_JOURNAL_LOCKS) {
        fs_locked_save(c, container_of(e, struct fs_locked, journal));
    } else if (kind == FS_JOURNAL_CLOSE_NOTICE) {
        fs_close_notice_save(c, e);
    } else {
        fs_op_save(c, container_of(e, struct fs_op, journal));
    }
}

static void save_terms(struct fs_carry *c)
{
    struct fs *fs = c->fs;
    struct fs_recovery *r = fs->recovery;
    scoped_buf terms = {.size = 0};
    fs_terms_save(fs, &terms);
    buf_clear(c->to);
    write_sized(c->to, buf_bytes(&r->identity));
    write_sized(c->to, bytes_of(fs->mount_point));
    buf_append(c->to, buf_bytes(&terms));
    fs_journal_put(fs->journal, FS_JOURNAL_TERMS, &r->terms, buf_bytes(c->to));
    r->has_terms = fs->init.size > 0;
}

static void save_progress(struct fs_carry *c)
{
    struct fs *fs = c->fs;
    struct fs_recovery *r = fs->recovery;
    buf_clear(c->to);
    carry_progress(c, &r->progress);
    CARRY(c, fs->wall_offset_ns);
    CARRY(c, fs->started_wall_ns);
    for (size_t i = 0; i < r->strays_count; i++) {
        CARRY(c, r->strays[i]);
    }
    for (size_t i = 0; fs->replay != NULL && i < FS_HELPERS; i++) {
        CARRY(c, fs->replay->helpers[i].thread_id);
    }
    fs_journal_put(fs->journal, FS_JOURNAL_PROGRESS, &r->progress_entry,
                   buf_bytes(c->to));
    r->saved = r->progress;
}

void fs_recovery_commit(struct fs *fs)
{
    struct fs_journal *j = fs->journal;
    struct fs_recovery *r = fs->recovery;
    if (j == NULL || !fs_feed_is_settled(fs, &r->progress.revision)) {
        return;
    }
    struct fs_carry c = {.fs = fs,
                         .to = &r->record,
                         .version = FS_CARRY_VERSION_USUAL,
                         .is_journal = true};
    r->progress.has_hidden_users = fs->has_hidden_users;
    r->progress.lost_modes = fs->lost_modes;
    r->progress.lease_place = fs->vnodes->leases.place_last;
    r->progress.past_place = fs->vnodes->past.place_last;
    if (!r->has_terms ||
        memcmp(&r->progress, &r->saved, sizeof r->saved) != 0) {
        save_progress(&c);
    }
    if (!r->has_terms) {
        save_terms(&c);
    }
    for (enum fs_journal_kind k = FS_JOURNAL_NODE; k < FS_JOURNAL_KINDS; k++) {
        while (!list_is_empty(&j->changed[k])) {
            struct fs_journal_entry *e =
                container_of(j->changed[k].next, struct fs_journal_entry, link);
            buf_clear(c.to);
            save_object(&c, k, e);
            fs_journal_put(j, k, e, buf_bytes(c.to));
        }
    }
    fs_journal_commit(j);
    fs_journal_compact(j);
}

static void touch_all(struct fs *fs)
{
    for (size_t i = 0; i < fs->nodes_by_id.buckets_count; i++) {
        struct hmap_node *at = fs->nodes_by_id.buckets[i];
        for (; at != NULL; at = at->next) {
            fs_node_touch(fs, container_of(at, struct fs_node, by_id));
        }
    }
    for (struct fs_node *n = NULL; (n = fs_local_next(fs, BYTES_NONE, n));) {
        fs_journal_touch(fs, FS_JOURNAL_LOCAL, &n->local->journal);
    }
    fs_holds_touch(fs);
    list_each (at, &fs->handles) {
        fs_handle_touch(container_of(at, struct fs_handle, link));
    }
    list_each (at, &fs->listings) {
        fs_journal_touch(fs, FS_JOURNAL_LISTING,
                         &container_of(at, struct fs_listing, link)->journal);
    }
    list_each (at, &fs->locks->all) {
        fs_locked_touch(container_of(at, struct fs_locked, link));
    }
    fs_ops_touch(fs);
    fs_close_notices_touch(fs);
}

enum status fs_keep_journal(struct fs *fs, int fd, struct fault *reterr)
{
    const enum status st = fs_journal_open(fd, &fs->journal, reterr);
    if (st != ST_OK) {
        return st;
    }
    buf_append(&recovery_of(fs)->identity, fs->options.identity);
    fs->opened.generation = fs_journal_begin(fs->journal, false);
    touch_all(fs);
    fs_checkpoint(fs);
    return fs_journal_is_valid(fs->journal)
               ? ST_OK
               : fault_set(reterr, ST_NO_SPACE,
                           "cannot enlarge the mount's journal");
}

static void forget_exited_strays(struct fs_recovery *r)
{
    for (size_t i = r->strays_count; i > 0; i--) {
        if (kill((pid_t)r->strays[i - 1], 0) != 0) {
            r->strays[i - 1] = r->strays[--r->strays_count];
        }
    }
}

void fs_checkpoint(struct fs *fs)
{
    fs_feed_resume(fs);
    fs_closed_follow(fs);
    fs_owners_follow(fs);
    if (fs->journal == NULL) {
        return;
    }
    struct fs_recovery *r = fs->recovery;
    struct progress *p = &r->progress;
    const int64_t revision = p->answered = fs_feed_settle(fs);
    if (revision != p->stamp_revision && r->expected.revision == 0) {
        p->stamp_revision = revision;
        p->stamp_ns = kv_revision_time(fs->kv, revision);
        p->cluster_id = fs_status(fs).header.cluster_id;
    }
    forget_exited_strays(r);
    fs_recovery_commit(fs);
}

enum status fs_journal_add_state(int fd, struct bytes state,
                                 struct fault *reterr)
{
    struct fs_journal *j;
    const enum status st = fs_journal_open(fd, &j, reterr);
    if (st != ST_OK) {
        return st;
    }
    (void)fs_journal_begin(j, true);
    fs_journal_put(j, FS_JOURNAL_STATE, &(struct fs_journal_entry){.offset = 0},
                   state);
    fs_journal_commit(j);
    const bool is_valid = fs_journal_is_valid(j);
    fs_journal_close(j);
    return is_valid ? ST_OK
                    : fault_set(reterr, ST_NO_SPACE,
                                "cannot enlarge the mount's journal");
}

void fs_recovery_end(struct fs *fs)
{
    fs_recovery_commit(fs);
    fs_journal_close(fs->journal);
    fs->journal = NULL;
    if (fs->recovery != NULL) {
        fs_request_abandon(&fs->recovery->verify);
    }
}

void fs_recovery_free(struct fs *fs)
{
    if (fs->recovery != NULL) {
        buf_fini(&fs->recovery->identity);
        buf_fini(&fs->recovery->record);
        free(fs->recovery);
    }
}

/* --- checking that the store's history matches the journal --- */

/* Checks whether the store's history differs from the one in the journal.
 * `newest` is the cluster's revision, or INT64_MAX if that is not known. */
static const char *find_mismatch(struct fs *fs, int64_t newest)
{
    const struct progress *p = &fs->recovery->expected;
    const uint64_t cluster_id = fs_status(fs).header.cluster_id;
    const int64_t stamp_ns = kv_revision_time(fs->kv, p->stamp_revision);
    if (cluster_id != 0 && p->cluster_id != 0 && cluster_id != p->cluster_id) {
        return "the store belongs to another cluster";
    }
    return newest < p->revision || (stamp_ns != 0 && p->stamp_ns != 0 &&
                                    stamp_ns != p->stamp_ns)
               ? "the store was restored or replaced"
               : NULL;
}

/* Sends a linearizable read to check the store's history. The local store
 * cannot decide that, because a restarted member may still be older than the
 * inode table. */
static void verify_send(struct fs_request *request)
{
    struct fs *fs = request->fs;
    fs_request_prepare(request, FS_REQUEST_RANGE);
    /* Ask the cluster itself: a remote mount's copy of the keys was loaded at
     * the journal's revision, so it proves nothing. */
    request->kv = fs->options.original;
    request->call.timeout_ms = fs->options.timeout_ms;
    request->range.spec = (struct kv_range_spec){
        .keys = {.key = buf_bytes(&fs->prefix)}, .count_only = true};
    fs_request_send(request);
}

static void verify_done(struct fs_request *request, enum status st)
{
    struct fs_recovery *r = request->fs->recovery;
    if (st != ST_OK) {
        fs_request_retry_in(request, VERIFY_RETRY_NS);
        return;
    }
    r->mismatch = find_mismatch(request->fs, request->call.header.revision);
    if (r->mismatch == NULL) {
        r->expected.revision = 0;
    }
}

const char *fs_store_mismatch(const struct fs *fs)
{
    return fs->recovery != NULL ? fs->recovery->mismatch : NULL;
}

/* --- rebuilding the mount from the journal --- */

static bool first_record(const struct fs_journal *j, enum fs_journal_kind kind,
                         struct reader *ret)
{
    return fs_journal_next(j, kind, &(uint64_t){0}, ret) && reader_ok(ret);
}

static enum status damaged(struct fault *reterr)
{
    return fault_set(reterr, ST_CORRUPT, "its saved state is damaged");
}

enum status fs_journal_describe(int fd, struct fs_waiting *ret,
                                struct fault *reterr)
{
    struct fs_journal *j;
    struct reader terms, progress;
    enum status st = fs_journal_open(fd, &j, reterr);
    if (st != ST_OK) {
        return st;
    }
    if (first_record(j, FS_JOURNAL_TERMS, &terms) &&
        first_record(j, FS_JOURNAL_PROGRESS, &progress)) {
        buf_append(&ret->identity, read_sized(&terms));
        buf_append(&ret->mount_point, read_sized(&terms));
        buf_append_byte(&ret->mount_point, 0);
        ret->revision = read_svarint(&progress);
        ret->is_clean = first_record(j, FS_JOURNAL_STATE, &terms);
    } else {
        st = damaged(reterr);
    }
    fs_journal_close(j);
    return st;
}

/* Whether the thread is still a worker of the killed process. Its ID may have
 * been reused since the crash. */
static bool is_stray(struct fs *fs, uint32_t thread)
{
    for (size_t i = 0; fs->replay != NULL && i < FS_HELPERS; i++) {
        if (fs->replay->helpers[i].thread_id == thread) {
            return false;
        }
    }
    struct fs_proc comm = fs_proc_open(thread, "comm");
    const char *name = fs_proc_next(&comm, '\n');
    const bool is_worker = name != NULL && strcmp(name, "keelfs-replay") == 0;
    fs_proc_close(&comm);
    return is_worker;
}

static void load_progress(struct fs_carry *c)
{
    struct fs *fs = c->fs;
    struct fs_recovery *r = recovery_of(fs);
    carry_progress(c, &r->progress);
    r->expected = r->progress;
    fs->has_hidden_users = r->progress.has_hidden_users != 0;
    fs->lost_modes = r->progress.lost_modes != 0;
    fs->vnodes->leases.place_last = r->progress.lease_place;
    fs->vnodes->past.place_last = r->progress.past_place;
    CARRY(c, fs->wall_offset_ns);
    CARRY(c, fs->started_wall_ns);
    while (c->from.left.size > 0 && reader_ok(&c->from)) {
        uint32_t thread = 0;
        CARRY(c, thread);
        if (thread != 0 && r->strays_count < STRAYS_MAX &&
            is_stray(fs, thread)) {
            r->strays[r->strays_count++] = thread;
        }
    }
}

/* Calls `load` for each record of the kind. Sets c->from.failed if a record
 * cannot be loaded. */
static void load_each(struct fs_carry *c, const struct fs_journal *j,
                      enum fs_journal_kind kind,
                      void (*load)(struct fs_carry *c))
{
    uint64_t cursor = 0;
    while (reader_ok(&c->from) && fs_journal_next(j, kind, &cursor, &c->from)) {
        if (reader_ok(&c->from)) {
            load(c);
        }
    }
    c->from.left = BYTES_NONE;
}

/* Removes the new files that the crashed process had not published, and frees
 * the inodes that only its calls referenced. */
static void end_lost_nodes(struct fs *fs)
{
    size_t count = 0;
    struct fs_node **all =
        (struct fs_node **)xcalloc(fs->nodes_by_id.count, sizeof *all);
    for (size_t i = 0; i < fs->nodes_by_id.buckets_count; i++) {
        struct hmap_node *at = fs->nodes_by_id.buckets[i];
        for (; at != NULL; at = at->next) {
            all[count++] =
                fs_node_hold(container_of(at, struct fs_node, by_id));
        }
    }
    for (size_t i = 0; i < count; i++) {
        if (all[i]->state == FS_NODE_NEW) {
            fs_feed_unmade(fs, all[i]);
            fs_node_lose(fs, all[i]);
        } else if (all[i]->unanswered_in > fs->recovery->progress.answered) {
            fs_replay_lost(fs, all[i]);
        }
        fs_node_drop(fs, all[i]);
    }
    free((void *)all);
}

struct source {
    const struct fs_journal *journal;
    bool is_clean, has_requests;
};

static void load(struct fs_carry *c, int64_t revision, void *arg)
{
    const struct source *s = arg;
    const struct reader state = c->from;
    struct fs *fs = c->fs;
    load_each(c, s->journal, FS_JOURNAL_PROGRESS, load_progress);
    if (s->is_clean && reader_ok(&c->from)) {
        c->from = state;
        fs_state_load(c, revision, s->has_requests);
        return;
    }
    c->is_journal = true;
    load_each(c, s->journal, FS_JOURNAL_NODE, fs_node_load);
    load_each(c, s->journal, FS_JOURNAL_NODE, fs_node_load_references);
    load_each(c, s->journal, FS_JOURNAL_LOCAL, fs_local_load);
    load_each(c, s->journal, FS_JOURNAL_HOLDS, fs_holds_carry);
    load_each(c, s->journal, FS_JOURNAL_HANDLE, fs_handle_load);
    load_each(c, s->journal, FS_JOURNAL_LISTING, fs_listing_load);
    load_each(c, s->journal, FS_JOURNAL_LOCKS, fs_locked_load);
    load_each(c, s->journal, FS_JOURNAL_OP, fs_op_load);
    load_each(c, s->journal, FS_JOURNAL_CLOSE_NOTICE, fs_close_notice_load);
    fs_ops_requeue(c);
    if (reader_ok(&c->from)) {
        fs_pages_carry(c);
        fs_locks_lose_loaded(fs);
        end_lost_nodes(fs);
        fs_feed_begin(fs, fs->recovery->progress.revision);
    }
}

uint64_t fs_device(const struct fs *fs)
{
    return fs->device;
}

int fs_device_clone(int device)
{
    uint32_t original = (uint32_t)device;
    const int fd = open("/dev/fuse", O_RDWR | O_CLOEXEC | O_NONBLOCK);
    if (fd >= 0 && ioctl(fd, FUSE_DEV_IOC_CLONE, &original) != 0) {
        const int error = errno;
        (void)close(fd);
        errno = error;
        return -1;
    }
    return fd;
}

static enum status take_over(struct kv *kv, struct fs_journal *j,
                             const struct fs_stored *from,
                             const struct fs_options *options, int64_t now_ns,
                             struct fs **ret, struct fault *reterr)
{
    struct reader state;
    struct source s = {.journal = j,
                       .is_clean = first_record(j, FS_JOURNAL_STATE, &state)};
    s.has_requests = s.is_clean && from->requests >= 0;
    if (!s.is_clean) {
        if (!first_record(j, FS_JOURNAL_TERMS, &state)) {
            return damaged(reterr);
        }
        /* Skip the two fields that fs_journal_describe() reads. */
        (void)read_sized(&state);
        (void)read_sized(&state);
    }
    const int fd = s.has_requests ? fcntl(from->requests, F_DUPFD_CLOEXEC, 3)
                                  : fs_device_clone(from->device);
    if (fd < 0 || fcntl(fd, F_SETFL, O_NONBLOCK) != 0) {
        return fault_sys(reterr, errno, "cannot open its FUSE device");
    }
    fs_journal_load_begin(j);
    const enum status st = fs_take_over_by(
        kv, fd, state.left, options, now_ns,
        &(struct fs_loader){.load = load, .arg = &s}, ret, NULL);
    fs_journal_load_end(j);
    /* Replace the error messages of a handover, whose advice to restart does
     * not apply here. */
    return st == ST_OK        ? ST_OK
           : st == ST_CORRUPT ? damaged(reterr)
           : st == ST_UNSUPPORTED
               ? fault_set(
                     reterr, st,
                     "its state was saved by an unknown version of keelfs")
           : st == ST_INVALID
               ? fault_set(reterr, st,
                           "the kernel was given other settings for it")
               : fault_set(reterr, st, "%s", status_text(st));
}

enum status fs_recover(struct kv *kv, const struct fs_stored *from,
                       const struct fs_options *options, int64_t now_ns,
                       struct fs **ret, struct fault *reterr)
{
    struct fs_journal *j;
    struct fs *fs = NULL;
    enum status st = fs_journal_open(from->journal, &j, reterr);
    if (st != ST_OK) {
        return st;
    }
    st = take_over(kv, j, from, options, now_ns, &fs, reterr);
    fs_journal_close(j);
    if (st != ST_OK) {
        return st;
    }
    const char *mismatch = find_mismatch(fs, INT64_MAX);
    if (mismatch != NULL) {
        fs_leave(fs);
        return fault_set(reterr, ST_INVALID, "%s", mismatch);
    }
    verify_send(&fs->recovery->verify);
    *ret = fs;
    return ST_OK;
}

/* --- requests that belong to the dead process --- */

/* libfuse 3.18 accepts this request, which older headers of Linux lack. It has
 * the body of FUSE_COPY_FILE_RANGE. */
constexpr uint32_t OPCODE_COPY_FILE_RANGE_64 = 53;

/* Whether the request has, at this offset, the number of a handle that no
 * longer exists. */
static bool is_lost_at(const struct fs *fs, struct bytes body, size_t offset)
{
    uint64_t number = 0;
    if (body.size >= offset + sizeof number) {
        memcpy(&number, body.data + offset, sizeof number);
    }
    return number != 0 && fs_opened(fs, number) == NULL;
}

static bool has_lost_handle(const struct fs *fs, uint32_t opcode,
                            struct bytes body)
{
    switch (opcode) {
    case FUSE_READ:
    case FUSE_WRITE:
    case FUSE_FLUSH:
    case FUSE_FSYNC:
    case FUSE_RELEASE:
    case FUSE_READDIR:
    case FUSE_READDIRPLUS:
    case FUSE_FSYNCDIR:
    case FUSE_RELEASEDIR:
    case FUSE_GETLK:
    case FUSE_SETLK:
    case FUSE_SETLKW:
    case FUSE_FALLOCATE:
        return is_lost_at(fs, body, 0);
    /* For GETATTR, the handle number is 0 if the call has no handle. */
    case FUSE_GETATTR:
        return is_lost_at(fs, body, offsetof(struct fuse_getattr_in, fh));
    case FUSE_SETATTR:
        return is_lost_at(fs, body, offsetof(struct fuse_setattr_in, fh));
    case FUSE_COPY_FILE_RANGE:
    case OPCODE_COPY_FILE_RANGE_64:
        return is_lost_at(fs, body, 0) ||
               is_lost_at(fs, body,
                          offsetof(struct fuse_copy_file_range_in, fh_out));
    default:
        return false;
    }
}

bool fs_recovery_refuses(struct fs *fs, struct bytes request)
{
    struct fuse_in_header in;
    const struct fs_recovery *r = fs->recovery;
    if (!fs->taken || request.size < sizeof in) {
        return false;
    }
    memcpy(&in, request.data, sizeof in);
    /* Refuse requests from the workers of a killed process. Such a worker
     * completes the system call that it had begun, which would otherwise change
     * the store as a program's call does. */
    if ((r == NULL || !fs_groups_have(r->strays, r->strays_count, in.pid)) &&
        !has_lost_handle(fs, in.opcode, bytes_after(request, sizeof in))) {
        return false;
    }
    const struct fuse_out_header out = {
        .len = sizeof out, .error = -EIO, .unique = in.unique};
    /* The reply fails only if the request was aborted. */
    (void)!write(fuse_session_fd(fs->session), &out, sizeof out);
    return true;
}
