#include "cmd/share/local/local_scan.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <sys/inotify.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "cmd/common/job.h"
#include "cmd/ctl/message.h"
#include "cmd/share/local/authors.h"
#include "cmd/share/local/root_watch.h"
#include "cmd/share/rules/ignore.h"
#include "cmd/share/rules/obstacles.h"
#include "lib/base/clock.h"
#include "lib/base/dir.h"
#include "lib/base/safe_path.h"
#include "lib/base/text.h"

#define QUIET_NS    (300 * MS_NS) /* merges the steps of a save */
#define POSTPONE_NS (2 * SECOND_NS)
/* The resolution of files' times: on some filesystems, and on the others. */
#define COARSE_TIME_NS (2 * SECOND_NS)
#define FINE_TIME_NS   (20 * MS_NS)
#define FRESH_NS       SECOND_NS /* see is_fresh() */
#define REPEATS_MIN    2
#define REPEAT_NS      (60 * SECOND_NS)
#define CLOCK_TRUST_NS (60 * SECOND_NS) /* an older ctime may be wrong */
#define ATTEMPTS_MAX   5
#define BLOCK_MIN      1024 /* divides every filesystem's block */
#define FULL_BYTES     (4 << 20)
#define EVENTS                                                                 \
    (IN_CLOSE_WRITE | IN_CREATE | IN_DELETE | IN_MODIFY | IN_MOVE |            \
     IN_ATTRIB | IN_MOVE_SELF)

/* --- watching --- */

/* Returns the watch's number, or -1 with errno set. */
static int watch(const struct local_scan *s, int fd)
{
    char link[32];
    (void)snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    return s->events >= 0 ? inotify_add_watch(s->events, link, EVENTS) : 0;
}

static void add_outer(struct local_scan *s, int directory, const char *name)
{
    size_t i = 0;
    while (i < s->outer_count && s->outer[i].name != name) {
        i++;
    }
    must(i < count_of(s->outer));
    s->outer[i] = (struct outer_watch){watch(s, directory), name};
    s->outer_count += i == s->outer_count;
}

void local_scan_watch_name(struct local_scan *s, const char *directory,
                           const char *name)
{
    const int fd = open(directory, O_PATH | O_DIRECTORY | O_CLOEXEC);
    add_outer(s, fd, name);
    (void)close(fd);
}

void local_scan_move_root(struct local_scan *s, size_t root, const char *path)
{
    const char **local = &s->side.ledger->roots[root].local;
    for (size_t i = 0; i < s->outer_count; i++) {
        if (s->outer[i].name == safe_path_last(*local)) {
            s->outer[i].name = safe_path_last(path);
        }
    }
    *local = path;
    local_scan_expire(s);
}

static void schedule(struct local_scan *s, int64_t now_ns)
{
    local_scan_expire(s);
    s->first_event_ns = s->due_ns == 0 ? now_ns : s->first_event_ns;
    const int64_t last_ns = s->first_event_ns + POSTPONE_NS;
    s->due_ns = now_ns + QUIET_NS < last_ns ? now_ns + QUIET_NS : last_ns;
}

void local_scan_take_mounts(struct local_scan *s)
{
    if (mount_watch_has_news(&s->mounts, s->side.ledger)) {
        local_scan_distrust(s); /* see is_current() */
        schedule(s, job_now_ns());
    }
}

/* An overflow of the queue has the number -1, and concerns every watch. */
static uint64_t watch_bit(int number)
{
    return number >= 0 ? UINT64_C(1) << number % 64 : UINT64_MAX;
}

enum event_kind {
    EVENT_IRRELEVANT,
    EVENT_OF_ENTRY, /* a name in one of the share's directories */
    EVENT_OTHER     /* such as a request, or an overflow of the queue */
};

static enum event_kind kind_of(const struct local_scan *s,
                               const struct inotify_event *e)
{
    scoped_buf key = {0};
    bool is_outer = false, is_named = false;
    for (size_t i = 0; i < s->outer_count; i++) {
        const bool is_its = s->outer[i].number == e->wd;
        is_outer |= is_its;
        is_named |=
            is_its && e->len > 0 && strcmp(s->outer[i].name, e->name) == 0;
    }
    if (is_outer || e->len == 0) {
        const bool has_moved = (e->mask & IN_MOVE_SELF) != 0;
        const bool matters =
            is_outer ? is_named || has_moved : (e->mask & IN_IGNORED) == 0;
        return matters ? EVENT_OTHER : EVENT_IRRELEVANT;
    }
    buf_printf(&key, "A//%s", e->name); /* it matches only by its last name */
    const bool is_ignored = ignore_is_scratch(e->name) ||
                            ignore_matches(s->side.ledger, buf_text(&key));
    return is_ignored ? EVENT_IRRELEVANT : EVENT_OF_ENTRY;
}

/* Returns false if there were none. A scan that follows at once will find the
 * changed entries, so they need no further one. Other events still need a
 * round. */
static bool take_events(struct local_scan *s, bool precedes_scan)
{
    static union {
        struct inotify_event aligned;
        uint8_t bytes[1 << 16];
    } events;
    const int64_t now_ns = job_now_ns();
    const ssize_t size = read(s->events, events.bytes, sizeof events.bytes);
    for (ssize_t at = 0; at < size;) {
        const struct inotify_event *e = (const void *)(events.bytes + at);
        const enum event_kind kind = kind_of(s, e);
        if ((e->mask & (IN_CREATE | IN_DELETE | IN_MOVE | IN_Q_OVERFLOW)) !=
            0) {
            s->renaming_watches |= watch_bit(e->wd);
        }
        if (kind != EVENT_IRRELEVANT && precedes_scan) {
            local_scan_expire(s);
            s->has_absorbed_events = true;
            s->has_deferred_event |= kind == EVENT_OTHER;
        } else if (kind != EVENT_IRRELEVANT) {
            schedule(s, now_ns);
        }
        at += (ssize_t)(sizeof *e + e->len);
    }
    return size > 0;
}

void local_scan_take_events(struct local_scan *s)
{
    if (s->has_deferred_event) {
        s->has_deferred_event = false;
        schedule(s, job_now_ns());
    }
    (void)take_events(s, false);
}

static void take_news_before_scan(struct local_scan *s)
{
    enum { READS_MAX = 16 }; /* so a busy writer cannot hold the scan up */
    struct pollfd mounts = {.fd = s->mounts.fd, .events = POLLPRI};
    if (poll(&mounts, 1, 0) > 0) {
        local_scan_take_mounts(s);
    }
    s->due_ns = 0;
    s->has_absorbed_events = false;
    for (int i = 0; i < READS_MAX; i++) {
        if (!take_events(s, true)) {
            return;
        }
    }
    s->renaming_watches = UINT64_MAX;
    local_scan_expire(s);
}

/* --- files that the service keeps rewriting --- */

static const char *name_of(const struct local_scan *s,
                           const struct share_path *p)
{
    const bool is_root = key_rest(p->key)[0] == '\0';
    return safe_path_last(
        is_root ? s->side.ledger->roots[key_root(p->key)].local : p->key);
}

static void note_change(struct local_scan *s, struct share_path *p,
                        const struct entry *now, int64_t changed_ns)
{
    struct scanned_file *f = &p->scanned;
    const struct author author = authors_find(name_of(s, p));
    struct seen_change change = {.seen_ns = job_now_ns(), .is_local = true};
    if (author.person != AUTHOR_NOBODY) {
        *f = (struct scanned_file){0};
        return;
    }
    const int64_t age_ns = clock_ns(CLOCK_REALTIME) - changed_ns;
    change.made_ns = change.seen_ns;
    change.made_ns -= age_ns > 0 && age_ns < CLOCK_TRUST_NS ? age_ns : 0;
    change.program =
        author.program[0] != '\0' ? hash_of(bytes_of(author.program)) : 0;
    const bool is_repeat =
        change.seen_ns - f->loop.last_ns < REPEAT_NS ||
        (f->suspect == SUSPECT_CONTENTS && s->loop.level > 0);
    f->repeats = is_repeat ? f->repeats + 1 : 0;
    f->suspect = f->repeats >= REPEATS_MIN ? SUSPECT_CONTENTS : SUSPECT_NOT;
    if (p->local.kind == ENTRY_NONE || now->kind == ENTRY_NONE) {
        f->suspect = SUSPECT_NAME;
    }
    reload_loop_note(&f->loop, &s->reload, change);
    if (f->suspect != SUSPECT_NOT) {
        reload_loop_note_any(&s->loop, &s->reload, change);
    }
}

static enum file_hold hold_of(const struct local_scan *s,
                              const struct share_path *p)
{
    const int64_t now_ns = job_now_ns();
    if (entry_equal(&p->local, &p->base) ||
        entry_equal(&p->local, &p->loaded)) {
        return HOLD_NONE;
    }
    const enum file_hold own =
        reload_loop_hold(&p->scanned.loop, now_ns, s->has_trial);
    const enum file_hold common =
        p->scanned.suspect != SUSPECT_NOT
            ? reload_loop_hold(&s->loop, now_ns, false)
            : HOLD_NONE;
    return own > common ? own : common;
}

/* --- a full disk or a power cut --- */

/* Some filesystems refuse a write before their last block is used. */
static bool is_disk_full(const char *path)
{
    struct statvfs disk;
    return statvfs(path, &disk) == 0 && disk.f_bavail < disk.f_blocks / 8 &&
           disk.f_bavail * disk.f_frsize < FULL_BYTES;
}

/* This precedes the walk, which fails if its copies go to the same disk. */
static void note_full_disks(struct local_scan *s)
{
    for (size_t i = 0; i < s->side.ledger->roots_count; i++) {
        if (is_disk_full(side_root(&s->side, i))) {
            s->full_ns[i] = clock_ns(CLOCK_REALTIME);
        }
    }
}

/* Whether the file was changed between the last recorded scan and the boot, so
 * that the share has never synced that version. */
static bool has_missed_sync(const struct ledger *l, size_t root,
                            int64_t changed_ns)
{
    const bool has_joined = (l->joined & UINT32_C(1) << root) != 0;
    return has_joined && changed_ns > l->newest_ns &&
           changed_ns < clock_ns(CLOCK_REALTIME) - clock_ns(CLOCK_BOOTTIME);
}

/* A program that gets ENOSPC leaves whole blocks, or none, and so does a power
 * cut. Such a version stays suspect until the file is written or touched again,
 * also after space is freed. */
static void note_cut(const struct local_scan *s, struct share_path *p,
                     const struct entry *now, int64_t changed_ns)
{
    const size_t root = key_root(p->key);
    const bool is_new = changed_ns != p->changed_ns || p->is_open;
    const bool has_whole_blocks =
        now->kind == ENTRY_FILE && now->size % BLOCK_MIN == 0;
    /* The disk may have filled up since the scan began. */
    const bool is_suspect =
        is_new && has_whole_blocks && !entry_equal(now, &p->base) &&
        (changed_ns <= s->full_ns[root] ||
         has_missed_sync(s->side.ledger, root, changed_ns) ||
         is_disk_full(side_root(&s->side, root)));
    const bool is_known = changed_ns == p->cut_ns;
    p->cut_ns = is_suspect || is_known ? changed_ns : 0;
}

/* --- scanning --- */

void local_scan_note_blindness(struct local_scan *s, const char *cause)
{
    if (!s->is_blind) {
        ctl_warn("%s, so the share cannot see who writes a file there; it "
                 "holds each such change until 'keelfs share' gets --publish "
                 "or --reset",
                 cause);
    }
    s->is_blind = true;
}

static int64_t changed_ns_of(const struct stat *file)
{
    return file->st_ctim.tv_sec * SECOND_NS + file->st_ctim.tv_nsec;
}

/* A change without an event is in a directory that fanotify cannot watch, or
 * was made through a hard link. But a new directory has had no watch yet, so
 * whoever has made it counts as the writer of its files. */
static unsigned writers_of(const struct local_scan *s, struct share_path *p,
                           const struct entry *now)
{
    if (s->period == 0) {
        return WRITER_UNSEEN;
    }
    const unsigned writers = authors_since(name_of(s, p), s->period);
    if (writers != 0 || entry_equal(now, &p->own.scanned)) {
        return writers;
    }
    const struct share_path *parent = ledger_parent(s->side.ledger, p);
    const bool is_in_new_directory =
        parent != NULL && parent->own.last.on_disk.kind != ENTRY_DIRECTORY &&
        parent->own.writers != 0;
    return is_in_new_directory ? parent->own.writers : WRITER_UNSEEN;
}

/* A second change within the resolution of its times leaves them alone. The
 * kernel takes them from the coarse clock. */
static bool has_old_time(const struct local_scan *s, const struct stat *file)
{
    const bool is_fine = file->st_ctim.tv_nsec != 0;
    return s->reading_ns - changed_ns_of(file) >=
           (is_fine ? FINE_TIME_NS : COARSE_TIME_NS);
}

static void update(struct local_scan *s, struct share_path *p,
                   const struct reading *r)
{
    const struct entry *now = &r->entry;
    const int64_t changed_ns = changed_ns_of(&r->stat);
    const bool is_installed = entry_equal(now, &p->shared) ||
                              entry_equal(now, &p->base) ||
                              entry_equal(now, &p->tried);
    if (s->tracks_writers) {
        p->own.writers |= writers_of(s, p, now);
    }
    const bool has_own_writes =
        p->own.writers == WRITER_DAEMON || pair_differs(&p->own.known);
    if (entry_equal(now, &p->own.scanned)) {
        if (p->hold >= HOLD_LONG && changed_ns != p->changed_ns) { /* touched */
            p->scanned = (struct scanned_file){0};
            s->loop = (struct reload_loop){0};
        }
    } else if (s->scans > 1 && !is_installed && !r->is_open &&
               !has_own_writes) {
        note_change(s, p, now, changed_ns);
    }
    const bool is_settled =
        !r->is_open && S_ISREG(r->stat.st_mode) && has_old_time(s, &r->stat);
    note_cut(s, p, now, changed_ns);
    /* A rewrite with the same contents can be lost too. */
    p->needs_sync |=
        changed_ns != p->changed_ns || !entry_equal(now, &p->own.scanned);
    p->local = p->own.scanned = *now;
    p->changed_ns = changed_ns;
    p->is_foreign = r->is_foreign;
    p->identity.found = r->is_mount_point ? IDENTITY_MOUNT : IDENTITY_NONE;
    p->is_open = r->is_open;
    p->is_immutable = r->is_immutable;
    p->is_subvolume = r->is_subvolume;
    p->has_computed_mask = r->has_computed_mask;
    p->local_obstacle = r->obstacle;
    p->scanned.inode = is_settled ? r->stat.st_ino : 0;
    p->scanned.is_present = r->stat.st_mode != 0 || r->is_foreign;
    p->scanned.scan = s->scans;
}

/* A writer may have opened the file without changing it yet, which matters only
 * before it is published or replaced. An edit through another hard link raises
 * no event in this directory.
 *
 * Unlike side_look(), this would enter a mount point. But the path was none
 * when it was read, and a new mount makes the share read all paths again. */
static bool is_current(const struct share_path *p, struct place at)
{
    struct stat file;
    const bool needs_reading =
        !entry_equal(&p->local, &p->shared) &&
        !(p->state == PATH_STUCK && p->obstacle == OBSTACLE_SIZE);
    return p->scanned.inode != 0 && !needs_reading &&
           fstatat(at.directory, at.name, &file,
                   AT_SYMLINK_NOFOLLOW | AT_NO_AUTOMOUNT) == 0 &&
           S_ISREG(file.st_mode) && file.st_nlink == 1 &&
           p->scanned.inode == file.st_ino &&
           p->changed_ns == changed_ns_of(&file);
}

struct walk {
    struct local_scan *scan;
    uint64_t identities[SHARE_ROOTS_MAX];
    const struct share_path *path; /* after a failure, its cause */
    bool cannot_watch;
};

static void watch_authors(const struct walk *w, int directory)
{
    struct local_scan *s = w->scan;
    if (!authors_watch(directory) && s->tracks_writers) {
        local_scan_note_blindness(s, "fanotify cannot watch a directory");
    }
}

/* Whether the directory still has the names with which it was last listed. Its
 * ctime and inotify must agree on that. */
static bool has_same_names(const struct walk *w, const struct share_path *p,
                           const struct stat *directory)
{
    return w->scan->events >= 0 && p->scanned.inode == directory->st_ino &&
           p->changed_ns == changed_ns_of(directory) &&
           (w->scan->renaming_watches & watch_bit(p->scanned.watch)) == 0;
}

/* The next functions return 0 or an errno. */
static int visit(struct walk *w, struct share_path *p, struct place at,
                 int depth);

/* NOLINTNEXTLINE(misc-no-recursion): SHARE_DEPTH_MAX limits it */
static int visit_entries(struct walk *w, const struct share_path *p, int fd,
                         int depth)
{
    struct ledger *l = w->scan->side.ledger;
    scoped_dir dir = dir_of(fd);
    scoped_buf key = {0};
    buf_printf(&key, "%s/", p->key);
    dir_each (name, &dir) {
        key.size = p->node.key.size + 1;
        buf_puts(&key, name);
        const bool is_own =
            ignore_is_scratch(name) || ignore_matches(l, buf_text(&key));
        const int error = is_own
                              ? 0
                              : visit(w, ledger_get(l, buf_text(&key)),
                                      (struct place){dir.fd, name}, depth + 1);
        if (error != 0) {
            return error;
        }
    }
    w->path = p;
    return dir.error == ENOENT ? 0 : dir.error;
}

/* NOLINTNEXTLINE(misc-no-recursion): SHARE_DEPTH_MAX limits it */
static int visit_known_entries(struct walk *w, const struct share_path *p,
                               int fd, int depth)
{
    const struct ledger *l = w->scan->side.ledger;
    struct share_path *below = NULL;
    int error = 0;
    while (error == 0 &&
           (below = ledger_next_below(l, p->key, below)) != NULL) {
        const char *name = below->key + p->node.key.size + 1;
        if (strchr(name, '/') == NULL && below->scanned.is_present) {
            error = visit(w, below, (struct place){fd, name}, depth + 1);
        }
    }
    return error;
}

/* Takes in what `r` has read, and goes on with the entries. */
/* NOLINTNEXTLINE(misc-no-recursion): SHARE_DEPTH_MAX limits it */
static int visit_directory(struct walk *w, struct share_path *p,
                           struct reading *r, int depth)
{
    struct local_scan *s = w->scan;
    const bool is_known = has_same_names(w, p, &r->stat);
    const bool is_settled = has_old_time(s, &r->stat);
    const int fd = r->fd;
    update(s, p, r);
    p->scanned.watch = watch(s, fd);
    if (p->scanned.watch < 0) {
        w->cannot_watch = true;
        return errno;
    }
    watch_authors(w, fd);
    r->fd = is_known ? fd : -1; /* the listing closes it */
    const int error = is_known ? visit_known_entries(w, p, fd, depth)
                               : visit_entries(w, p, fd, depth);
    p->scanned.inode = error == 0 && is_settled ? r->stat.st_ino : 0;
    return error;
}

/* NOLINTNEXTLINE(misc-no-recursion): SHARE_DEPTH_MAX limits it */
static int visit(struct walk *w, struct share_path *p, struct place at,
                 int depth)
{
    struct local_scan *s = w->scan;
    w->path = p;
    if (depth > 0 && is_current(p, at)) {
        p->scanned.scan = s->scans;
        return 0;
    }
    scoped_reading r = {.fd = -1};
    const enum obstacle obstacle = obstacle_of_key(p->key);
    if (obstacle != OBSTACLE_NONE) {
        update(s, p,
               &(struct reading){.is_foreign = true, .obstacle = obstacle});
        return 0;
    }
    int error = EAGAIN;
    for (int i = 0; i < ATTEMPTS_MAX && error == EAGAIN; i++) {
        reading_close(&r);
        s->reading_ns = clock_ns(CLOCK_REALTIME_COARSE);
        error = side_look(at, depth == 0, &r);
        r.is_foreign |= s->side.is_plain && S_ISLNK(r.stat.st_mode);
        error = error == 0 ? side_read(&s->side, at, depth == 0, &r) : error;
    }
    if (error != 0) {
        return error;
    }
    if (depth == 0) {
        const size_t root = key_root(p->key);
        w->identities[root] =
            root_identity(side_root(&s->side, root), at, r.fd);
    }
    if (r.entry.kind == ENTRY_DIRECTORY) {
        return visit_directory(w, p, &r, depth);
    }
    update(s, p, &r);
    w->cannot_watch = r.fd >= 0 && r.stat.st_nlink > 1 && watch(s, r.fd) < 0;
    return w->cannot_watch ? errno : 0;
}

static int visit_root(struct walk *w, size_t root)
{
    struct local_scan *s = w->scan;
    struct share_path *top = ledger_root(s->side.ledger, root);
    scoped_place at = side_place(&s->side, top->key);
    w->path = top;
    if (at.directory < 0) {
        const int error = errno;
        w->identities[root] = root_identity(side_root(&s->side, root), at, -1);
        return side_is_missing(error) ? 0 : error;
    }
    add_outer(s, at.directory, at.name);
    const int error = visit(w, top, at, 0);
    if (top->local.kind == ENTRY_FILE) {
        watch_authors(w, at.directory);
    }
    return error;
}

static enum status walk_roots(struct local_scan *s, struct fault *reterr)
{
    struct ledger *l = s->side.ledger;
    struct walk w = {.scan = s};
    scoped_buf path = {0};
    int error = 0;
    const uint64_t period = authors_begin_period();
    s->scans++;
    note_full_disks(s);
    for (size_t i = 0; i < l->roots_count && error == 0; i++) {
        error = visit_root(&w, i);
    }
    if (error != 0) {
        ledger_put_path(l, w.path->key, false, &path);
        return w.cannot_watch
                   ? fault_set(reterr, ST_IO,
                               "cannot watch %s: raise "
                               "fs.inotify.max_user_watches",
                               buf_text(&path))
                   : fault_sys(reterr, error, "cannot take a copy of %s",
                               buf_text(&path));
    }
    ledger_each(p, l)
    {
        if (p->scanned.scan != s->scans) {
            update(s, p, &(struct reading){0});
        }
    }
    for (size_t i = 0; i < l->roots_count; i++) {
        ledger_root(l, i)->identity.found = w.identities[i];
    }
    s->period = period;
    s->renaming_watches = 0;
    return ST_OK;
}

/* Rounds follow each other at once, and need not repeat a walk if inotify has
 * reported nothing since. It misses some edits, such as one through a new hard
 * link. So it is trusted only for a moment, and not across a trial. */
static bool is_fresh(const struct local_scan *s)
{
    return s->events >= 0 && job_now_ns() < s->fresh_ns;
}

enum status local_scan(struct local_scan *s, struct fault *reterr)
{
    if (s->events >= 0) {
        take_news_before_scan(s);
    }
    if (!is_fresh(s)) {
        const int64_t began_ns = job_now_ns();
        const enum status st = walk_roots(s, reterr);
        if (st != ST_OK) {
            return st;
        }
        s->fresh_ns = began_ns + FRESH_NS;
    }
    bool has_writer = false;
    ledger_each(p, s->side.ledger)
    {
        p->hold = hold_of(s, p);
        has_writer |= p->is_open;
    }
    /* The kernel reports a close a moment before the file loses its writer. */
    s->has_deferred_event |= has_writer && s->has_absorbed_events;
    return ST_OK;
}

void local_scan_expire(struct local_scan *s)
{
    s->fresh_ns = 0;
}

void local_scan_distrust(struct local_scan *s)
{
    local_scan_expire(s);
    ledger_each(p, s->side.ledger)
    {
        p->scanned.inode = 0;
    }
}
