#include "cmd/share/local/local_scan.h"

#include <errno.h>
#include <fcntl.h>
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
/* A second change within the clock's resolution leaves the times alone. */
#define RACY_NS        (2 * SECOND_NS)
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
}

static void schedule(struct local_scan *s, int64_t now_ns)
{
    s->first_event_ns = s->due_ns == 0 ? now_ns : s->first_event_ns;
    const int64_t last_ns = s->first_event_ns + POSTPONE_NS;
    s->due_ns = now_ns + QUIET_NS < last_ns ? now_ns + QUIET_NS : last_ns;
}

void local_scan_take_mounts(struct local_scan *s)
{
    if (mount_watch_has_news(&s->mounts, s->side.ledger)) {
        schedule(s, job_now_ns());
    }
}

static bool matters(const struct local_scan *s, const struct inotify_event *e)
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
        return is_outer ? is_named || has_moved : (e->mask & IN_IGNORED) == 0;
    }
    buf_printf(&key, "A//%s", e->name); /* it matches only by its last name */
    return !ignore_is_scratch(e->name) &&
           !ignore_matches(s->side.ledger, buf_text(&key));
}

void local_scan_take_events(struct local_scan *s)
{
    static union {
        struct inotify_event aligned;
        uint8_t bytes[1 << 16];
    } events;
    const int64_t now_ns = job_now_ns();
    const ssize_t size = read(s->events, events.bytes, sizeof events.bytes);
    for (ssize_t at = 0; at < size;) {
        const struct inotify_event *e = (const void *)(events.bytes + at);
        if (matters(s, e)) {
            schedule(s, now_ns);
        }
        at += (ssize_t)(sizeof *e + e->len);
    }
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
        !r->is_open && clock_ns(CLOCK_REALTIME) - changed_ns >= RACY_NS;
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
    p->local_obstacle = r->obstacle;
    p->scanned.inode = is_settled ? r->stat.st_ino : 0;
    p->scanned.scan = s->scans;
}

/* A writer may have opened the file without changing it yet, which matters only
 * before it is published or replaced. An edit through another hard link raises
 * no event in this directory. */
static bool is_current(const struct share_path *p, const struct stat *file)
{
    return S_ISREG(file->st_mode) && file->st_nlink == 1 &&
           p->scanned.inode == file->st_ino &&
           p->changed_ns == changed_ns_of(file) &&
           (entry_equal(&p->local, &p->shared) ||
            (p->state == PATH_STUCK && p->obstacle == OBSTACLE_SIZE));
}

struct walk {
    struct local_scan *scan;
    uint64_t identities[SHARE_ROOTS_MAX];
    struct buf key; /* after a failure, of the path that has caused it */
    bool cannot_watch;
};

static void watch_authors(const struct walk *w, int directory)
{
    struct local_scan *s = w->scan;
    if (!authors_watch(directory) && s->tracks_writers) {
        local_scan_note_blindness(s, "fanotify cannot watch a directory");
    }
}

/* The next functions return 0 or an errno. */
static int visit(struct walk *w, struct place at, int depth);

/* NOLINTNEXTLINE(misc-no-recursion): SHARE_DEPTH_MAX limits it */
static int visit_entries(struct walk *w, int fd, int depth)
{
    scoped_dir dir = dir_of(fd);
    const size_t size = w->key.size;
    watch_authors(w, fd);
    dir_each (name, &dir) {
        buf_printf(&w->key, "/%s", name);
        const bool is_own =
            ignore_is_scratch(name) ||
            ignore_matches(w->scan->side.ledger, buf_text(&w->key));
        const int error =
            is_own ? 0 : visit(w, (struct place){dir.fd, name}, depth + 1);
        if (error != 0) {
            return error;
        }
        w->key.size = size;
    }
    return dir.error == ENOENT ? 0 : dir.error;
}

/* NOLINTNEXTLINE(misc-no-recursion): SHARE_DEPTH_MAX limits it */
static int visit(struct walk *w, struct place at, int depth)
{
    struct local_scan *s = w->scan;
    struct share_path *p = ledger_get(s->side.ledger, buf_text(&w->key));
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
        error = side_look(at, depth == 0, &r);
        if (error == 0 && depth > 0 && is_current(p, &r.stat)) {
            p->scanned.scan = s->scans;
            return 0;
        }
        r.is_foreign |= s->side.is_plain && S_ISLNK(r.stat.st_mode);
        error = error == 0 ? side_read(&s->side, at, depth == 0, &r) : error;
    }
    if (error != 0) {
        return error;
    }
    update(s, p, &r);
    if (depth == 0) {
        const size_t root = key_root(p->key);
        w->identities[root] =
            root_identity(side_root(&s->side, root), at, r.fd);
    }
    const bool is_directory = r.entry.kind == ENTRY_DIRECTORY;
    if (r.fd >= 0 && (is_directory || r.stat.st_nlink > 1) &&
        watch(s, r.fd) < 0) {
        w->cannot_watch = true;
        return errno;
    }
    const int fd = r.fd;
    r.fd = is_directory ? -1 : fd;
    return is_directory ? visit_entries(w, fd, depth) : 0;
}

static int visit_root(struct walk *w, size_t root)
{
    struct local_scan *s = w->scan;
    buf_clear(&w->key);
    buf_append_byte(&w->key, (uint8_t)('A' + root));
    scoped_place at = side_place(&s->side, buf_text(&w->key));
    if (at.directory < 0) {
        const int error = errno;
        w->identities[root] = root_identity(side_root(&s->side, root), at, -1);
        return side_is_missing(error) ? 0 : error;
    }
    add_outer(s, at.directory, at.name);
    const int error = visit(w, at, 0);
    if (ledger_root(s->side.ledger, root)->local.kind == ENTRY_FILE) {
        watch_authors(w, at.directory);
    }
    return error;
}

enum status local_scan(struct local_scan *s, struct fault *reterr)
{
    struct ledger *l = s->side.ledger;
    struct walk w = {.scan = s};
    scoped_buf path = {0};
    int error = 0;
    const uint64_t period = authors_begin_period();
    s->scans++;
    s->due_ns = 0;
    note_full_disks(s);
    for (size_t i = 0; i < l->roots_count && error == 0; i++) {
        error = visit_root(&w, i);
    }
    ledger_put_path(l, buf_text(&w.key), false, &path);
    buf_fini(&w.key);
    if (error != 0) {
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
        p->hold = hold_of(s, p);
    }
    for (size_t i = 0; i < l->roots_count; i++) {
        ledger_root(l, i)->identity.found = w.identities[i];
    }
    s->period = period;
    return ST_OK;
}

void local_scan_distrust(struct local_scan *s)
{
    ledger_each(p, s->side.ledger)
    {
        p->scanned.inode = 0;
    }
}
