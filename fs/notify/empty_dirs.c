#include "fs/notify/empty_dirs.h"

#include <stdlib.h>

#include "fs/core/local.h"
#include "fs/notify/replay.h"
#include "lib/base/must.h"

/* The shortest and longest interval between scans for processes that use an
 * empty directory. The interval doubles after each scan. */
#define LEAST_NS 1000000000LL
#define MOST_NS  30000000000LL

static void on_alarm(struct fs *fs, struct fs_timer *timer);

void fs_linger_init(struct fs *fs)
{
    fs->linger = xcalloc(1, sizeof *fs->linger);
    list_init(&fs->linger->nodes);
    list_init(&fs->linger->kept);
    fs->linger->alarm.fire = on_alarm;
}

void fs_linger_fini(struct fs *fs)
{
    struct fs_look *look = &fs->linger->look;
    for (size_t i = 0; i < look->count; i++) {
        fs_node_drop(fs, look->at[i].node);
    }
    while (list_pop(&fs->linger->nodes) != NULL ||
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
    struct fs_look *look = &fs->linger->look;
    for (size_t i = 0; i < look->count; i++) {
        look->at[i].outdated |= look->at[i].node == n;
    }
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

static void apply_scan(struct fs *fs, struct fs_look *look)
{
    bool any = true;
    /* The scan of /proc misses hidden processes, which may still use a
     * directory. So do not remove the directory yet, but make the kernel drop
     * its cached name. The kernel then forgets the inode once no process uses
     * it. */
    for (size_t i = 0; fs->has_hidden_users && i < look->count; i++) {
        struct fs_looked_at *at = &look->at[i];
        if (!at->held && at->node->seen && can_scan(fs)) {
            at->held = true;
            fs_replay_unlink(fs, at->node);
        }
    }
    while (any) { /* repeat, so that parents follow their subdirectories */
        any = false;
        for (size_t i = 0; i < look->count; i++) {
            struct fs_looked_at *at = &look->at[i];
            if (at->node->state == FS_NODE_EMPTY && !at->held &&
                !at->outdated &&
                deepest_below(fs, fs_node_key(at->node)) == NULL &&
                !fs_local_needs(fs, fs_node_key(at->node)) &&
                !fs_has_pending_below(fs, fs_node_key(at->node))) {
                fs_linger_end(fs, at->node, true);
                any = true;
            }
        }
    }
    for (size_t i = 0; i < look->count; i++) {
        struct fs_node *n = look->at[i].node;
        if (n->state == FS_NODE_EMPTY && !look->at[i].outdated) {
            show(fs, n);
            fs_call_wake(&n->waiters);
        }
        fs_node_drop(fs, n);
    }
    look->count = 0;
}

static void add(struct fs *fs, struct fs_look *look, struct fs_node *n)
{
    struct fs_looked_at *at = &look->at[look->count];
    struct fs_name name;
    size_t size;
    *at = (struct fs_looked_at){.id = n->id};
    if (fs_path_split(buf_bytes(&fs->prefix), fs_node_key(n), false, &size,
                      &name)) {
        memcpy(at->name, name.text, name.size);
        at->node = fs_node_hold(n);
        look->count++;
    }
}

/* Starts a scan of /proc for processes that use empty directories. It covers
 * the directories whose next check is due. */
static void scan(struct fs *fs)
{
    struct fs_linger *l = fs->linger;
    int64_t next_ns = INT64_MAX;
    if (l->scanning || fs->stopping) {
        return; /* fs_linger_looked() starts the next scan */
    }
    list_each (at, &l->nodes) {
        struct fs_node *n = container_of(at, struct fs_node, state_link);
        if (fs_linger_is_sure(fs, n)) {
            next_ns = n->empty.until_ns < next_ns ? n->empty.until_ns : next_ns;
        } else if (l->look.count < FS_LOOK_MAX) {
            add(fs, &l->look, n);
        }
    }
    if (l->look.count == 0) {
        if (next_ns != INT64_MAX) {
            fs_timer_set(fs, &l->alarm, next_ns);
        }
    } else if (can_scan(fs)) {
        l->scanning = true;
        l->look.device = fs->device;
        fs->replay->crew->look(fs->replay->crew, &l->look);
    } else {
        /* No worker can scan /proc, so assume that no process uses the
         * directories. */
        apply_scan(fs, &l->look);
        fs_timer_set(fs, &l->alarm, fs->now_ns);
    }
}

void fs_linger_looked(struct fs *fs)
{
    fs->linger->scanning = false;
    apply_scan(fs, &fs->linger->look);
    scan(fs);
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
        fs_timer_set(fs, &fs->linger->alarm, fs->now_ns);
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
        fs_timer_set(fs, &fs->linger->alarm, fs->now_ns);
    }
}
