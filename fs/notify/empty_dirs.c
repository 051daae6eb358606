#include "fs/notify/empty_dirs.h"

#include <stdlib.h>

#include "fs/core/local.h"
#include "fs/notify/replay.h"
#include "lib/base/must.h"

/* The shortest and longest interval between scans for processes that use an
 * empty directory. The interval doubles after each scan. */
#define LEAST_NS 1000000000LL
#define MOST_NS  30000000000LL
/* A scan costs as much as the machine has descriptors and watches. Unless a
 * call waits, the next one starts only after this many times its CPU time. */
#define PAUSE_FACTOR 9

static void on_alarm(struct fs *fs, struct fs_timer *timer);

void fs_linger_init(struct fs *fs)
{
    fs->linger = xcalloc(1, sizeof *fs->linger);
    list_init(&fs->linger->nodes);
    list_init(&fs->linger->kept);
    list_init(&fs->linger->scanned);
    fs->linger->alarm.fire = on_alarm;
}

void fs_linger_fini(struct fs *fs)
{
    fs_holders_clear(&fs->linger->look);
    while (list_pop(&fs->linger->nodes) != NULL ||
           list_pop(&fs->linger->scanned) != NULL ||
           list_pop(&fs->linger->kept) != NULL) {
    }
    fs_timer_stop(fs, &fs->linger->alarm);
    free(fs->linger);
    fs->linger = NULL;
}

static bool can_scan(const struct fs *fs)
{
    return fs->replay != NULL && fs->replay->crew->look != NULL;
}

bool fs_linger_is_sure(const struct fs *fs, const struct fs_node *n)
{
    return n->empty.until_ns > fs->now_ns;
}

bool fs_linger_is_listed(const struct fs *fs, const struct fs_node *n)
{
    return fs_linger_is_sure(fs, n) || n->empty.period_ns > 0;
}

static bool is_kept(const struct fs_node *n)
{
    return n->empty.until_ns == FS_SHOWN_ALWAYS;
}

/* Returns the next directory in the index that is below the prefix: the one
 * after `at`, or the first if `at` is NULL. */
static struct fs_node *next_in(const struct omap *index, struct bytes prefix,
                               const struct omap_node *at)
{
    struct omap_node *next =
        at != NULL ? omap_next(at) : omap_from(index, prefix);
    if (next != NULL && bytes_equal(next->key, prefix)) {
        next = omap_next(next);
    }
    return next != NULL && bytes_starts_with(next->key, prefix)
               ? container_of(next, struct fs_node, empty.by_key)
               : NULL;
}

struct fs_node *fs_linger_next_below(const struct fs *fs, struct bytes prefix,
                                     const struct fs_node *after)
{
    const bool kept = after != NULL && is_kept(after);
    struct fs_node *n = next_in(&fs->empty_dirs[kept], prefix,
                                after != NULL ? &after->empty.by_key : NULL);
    return n != NULL || kept ? n : next_in(&fs->empty_dirs[true], prefix, NULL);
}

/* Returns an empty directory below the prefix that has no subdirectory, or
 * NULL. */
static struct fs_node *deepest_below(const struct fs *fs, struct bytes prefix)
{
    struct fs_node *deepest = NULL;
    struct fs_node *n;
    while ((n = fs_linger_next_below(fs, prefix, NULL)) != NULL) {
        deepest = n;
        prefix = fs_node_key(n);
    }
    return deepest;
}

bool fs_linger_any_below(const struct fs *fs, struct bytes prefix)
{
    return next_in(&fs->empty_dirs[true], prefix, NULL) != NULL ||
           fs_local_any_below(fs, prefix);
}

static void end_one(struct fs *fs, struct fs_node *n, bool notifies)
{
    struct kv_status status;
    /* A `%+` directory (one part of an overlong name) gets no replay, because
     * its key does not end in '/' and would be treated as a file's. */
    struct fs_op *op =
        notifies && !fs_path_is_continued(fs_node_key(n))
            ? fs_op_new(fs, FS_OP_RMDIR, fs_node_key(n), false, n)
            : NULL;
    (void)fs_node_hold(n);
    fs_node_end(fs, n, FS_NODE_REMOVED);
    if (op != NULL) {
        kv_status(fs->kv, &status);
        op->revision = status.header.revision;
        fs_replay_add(fs, op);
    }
    fs_call_wake(&n->waiters);
    fs_node_drop(fs, n);
}

void fs_linger_end_below(struct fs *fs, struct bytes prefix)
{
    struct fs_node *n;
    while ((n = deepest_below(fs, prefix)) != NULL) {
        end_one(fs, n, true);
    }
}

void fs_linger_end(struct fs *fs, struct fs_node *n, bool notifies)
{
    fs_linger_end_below(fs, fs_node_key(n));
    end_one(fs, n, notifies);
}

void fs_linger_forgotten(struct fs *fs, struct fs_node *n)
{
    if (!is_kept(n) && n->local == NULL &&
        !fs_linger_any_below(fs, fs_node_key(n))) {
        /* No process uses the directory, so remove it. */
        fs_linger_end(fs, n, true);
    }
}

void fs_linger_back(struct fs *fs, struct fs_node *n)
{
    (void)fs_node_hold(n);
    fs_node_set_empty(fs, n, false, n->empty.until_ns);
    list_remove(&n->state_link);
    fs_call_wake(&n->waiters);
    fs_node_drop(fs, n);
}

static void show(struct fs *fs, struct fs_node *n)
{
    const int64_t next_ns = 2 * n->empty.period_ns;
    n->empty.period_ns = next_ns < LEAST_NS  ? LEAST_NS
                         : next_ns > MOST_NS ? MOST_NS
                                             : next_ns;
    fs_node_set_empty(fs, n, true, fs->now_ns + n->empty.period_ns);
    list_remove(&n->state_link);
    list_push(&fs->linger->nodes, &n->state_link);
}

static struct fs_node *take_node(struct list *nodes)
{
    struct list *link = list_pop(nodes);
    return link == NULL ? NULL : container_of(link, struct fs_node, state_link);
}

static bool is_held(struct fs *fs, struct fs_node *n)
{
    if (fs_holders_have(&fs->linger->look, n->id)) {
        return true;
    }
    /* The scan of /proc misses hidden processes, which may still use a
     * directory. So do not remove the directory yet, but make the kernel drop
     * its cached name. The kernel then forgets the inode once no process uses
     * it. */
    if (fs->has_hidden_users && n->seen && can_scan(fs)) {
        fs_replay_unlink(fs, n);
        return true;
    }
    return false;
}

static void show_and_wake(struct fs *fs, struct fs_node *n)
{
    (void)fs_node_hold(n);
    show(fs, n);
    fs_call_wake(&n->waiters);
    fs_node_drop(fs, n);
}

/* Removes those of the directories that have no entries, and leaves the others
 * in the list. Returns true if it removed any. */
static bool end_leaves(struct fs *fs, struct list *unheld)
{
    struct list all;
    struct fs_node *n;
    bool any = false;
    list_init(&all);
    list_splice(&all, unheld);
    while ((n = take_node(&all)) != NULL) {
        if (fs_linger_next_below(fs, fs_node_key(n), NULL) == NULL &&
            !fs_local_needs(fs, fs_node_key(n)) &&
            !fs_has_pending_below(fs, fs_node_key(n))) {
            fs_linger_end(fs, n, true);
            any = true;
        } else {
            list_push(unheld, &n->state_link);
        }
    }
    return any;
}

static void apply_scan(struct fs *fs)
{
    struct fs_linger *l = fs->linger;
    struct list unheld;
    struct fs_node *n;
    list_init(&unheld);
    while ((n = take_node(&l->scanned)) != NULL) {
        if (is_held(fs, n)) {
            show_and_wake(fs, n);
        } else {
            list_push(&unheld, &n->state_link);
        }
    }
    while (end_leaves(fs, &unheld)) { /* parents follow their subdirectories */
    }
    while ((n = take_node(&unheld)) != NULL) {
        show_and_wake(fs, n);
    }
    fs_holders_clear(&l->look);
}

static bool name_of(const struct fs *fs, const struct fs_node *n,
                    struct fs_name *ret)
{
    size_t size;
    return fs_path_split(buf_bytes(&fs->prefix), fs_node_key(n), false, &size,
                         ret);
}

/* Returns when the next scan should start; INT64_MAX if none is needed. */
static int64_t next_scan_ns(const struct fs *fs)
{
    const struct fs_linger *l = fs->linger;
    int64_t next_ns = INT64_MAX;
    list_each (at, &l->nodes) {
        const struct fs_node *n = container_of(at, struct fs_node, state_link);
        struct fs_name name;
        const int64_t due_ns =
            n->empty.until_ns < l->pause_end_ns && list_is_empty(&n->waiters)
                ? l->pause_end_ns
                : n->empty.until_ns;
        if (due_ns < next_ns && name_of(fs, n, &name)) {
            next_ns = due_ns;
        }
    }
    return next_ns;
}

/* Adds the directories that are due to the scan. It also takes those in the
 * second half of their interval, so that directories that were emptied at
 * different times come to share their scans. */
static void choose(struct fs *fs)
{
    struct fs_linger *l = fs->linger;
    list_each_safe (at, &l->nodes) {
        struct fs_node *n = container_of(at, struct fs_node, state_link);
        struct fs_name name;
        if (l->look.count < FS_LOOK_MAX &&
            n->empty.until_ns - n->empty.period_ns / 2 <= fs->now_ns &&
            name_of(fs, n, &name)) {
            struct buf path = {0};
            (void)fs_path_of(buf_bytes(&fs->prefix), fs_node_key(n), false,
                             &path); /* it has a name */
            fs_holders_add(&l->look, n->id, fs_name_bytes(&name),
                           buf_bytes(&path));
            buf_fini(&path);
            list_remove(at);
            list_push(&l->scanned, at);
        }
    }
}

/* Starts a scan of /proc for processes that use empty directories, or sets the
 * timer for it. */
static void scan(struct fs *fs)
{
    struct fs_linger *l = fs->linger;
    if (l->scanning || fs->stopping) {
        return; /* fs_linger_looked() starts the next scan */
    }
    const int64_t next_ns = next_scan_ns(fs);
    if (next_ns > fs->now_ns) {
        if (next_ns != INT64_MAX) {
            fs_timer_set(fs, &l->alarm, next_ns);
        }
        return;
    }
    choose(fs);
    if (can_scan(fs)) {
        l->scanning = true;
        l->look.device = fs->device;
        fs->replay->crew->look(fs->replay->crew, &l->look);
    } else {
        /* No worker can scan /proc, so assume that no process uses the
         * directories. */
        apply_scan(fs);
        fs_timer_set(fs, &l->alarm, fs->now_ns);
    }
}

void fs_linger_looked(struct fs *fs)
{
    struct fs_linger *l = fs->linger;
    l->scanning = false;
    l->pause_end_ns = fs->now_ns + PAUSE_FACTOR * l->look.cpu_ns;
    apply_scan(fs);
    scan(fs);
}

void fs_linger_hurry(struct fs *fs)
{
    fs_timer_set(fs, &fs->linger->alarm, fs->now_ns);
}

/* Sets the timer for a directory that has become due. */
static void schedule(struct fs *fs)
{
    const struct fs_linger *l = fs->linger;
    if (!heap_has(&l->alarm.node) || l->alarm.node.at > l->pause_end_ns) {
        fs_timer_set(fs, &fs->linger->alarm,
                     l->pause_end_ns > fs->now_ns ? l->pause_end_ns
                                                  : fs->now_ns);
    }
}

static void on_alarm(struct fs *fs, struct fs_timer *timer)
{
    (void)timer;
    scan(fs);
}

static void limit_kept(struct fs *fs)
{
    if (fs->empty_dirs[true].count >=
            FS_EMPTY_KEPT_MAX + fs->local.names.count &&
        !list_is_empty(&fs->linger->kept)) {
        show(fs,
             container_of(fs->linger->kept.next, struct fs_node, state_link));
        schedule(fs);
    }
}

static void begin(struct fs *fs, struct bytes prefix, int64_t until_ns)
{
    struct fs_node *n = fs_node_of_directory(fs, prefix, NULL);
    n->empty.period_ns = 0;
    fs_node_set_empty(fs, n, true, until_ns);
    list_remove(&n->state_link);
    /* The scan starts later, after the whole revision has been applied. */
    fs_linger_go_on(fs, n);
}

void fs_linger_keep(struct fs *fs, struct bytes prefix)
{
    limit_kept(fs);
    begin(fs, prefix, FS_SHOWN_ALWAYS);
}

bool fs_linger_begin(struct fs *fs, struct bytes prefix, bool own)
{
    const struct fs_node *n = fs_node_find(fs, true, prefix);
    const bool known = n != NULL && n->lookups > 0;
    if ((known && (own || is_kept(n))) || fs_linger_any_below(fs, prefix)) {
        fs_linger_keep(fs, prefix);
    } else if (known && can_scan(fs)) {
        begin(fs, prefix, 0);
    } else {
        return false;
    }
    return true;
}

void fs_linger_go_on(struct fs *fs, struct fs_node *n)
{
    if (n->local != NULL) {
        /* Local directories are limited by the option temp_max instead. */
        return;
    }
    if (is_kept(n)) {
        list_push(&fs->linger->kept, &n->state_link);
    } else {
        list_push(&fs->linger->nodes, &n->state_link);
        schedule(fs);
    }
}
