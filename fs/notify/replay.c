/* The queues of replays, and who does them.
 *
 * Each directory has a queue of its own, in the order of the changes; one of
 * its operations runs at a time.  A rename between directories has its turn in
 * both, and a directory is removed when its own queue is empty.  Operations
 * wait only for older ones, so somebody can always go on.  A directory (or
 * file) that is locked in the kernel by a parked local call is passed over: a
 * helper that ran into such a lock would be stuck with it.
 */

#include "fs/notify/replay.h"

#include <stdlib.h>

#include "fs/core/attr.h"
#include "fs/core/serialize.h"
#include "fs/core/target.h"
#include "fs/notify/invalidation.h"
#include "fs/notify/pace.h"
#include "lib/base/must.h"

/* --- operations --- */

/* Attempts at a rename: see retries(). */
#define RENAME_ATTEMPTS 20
/* How long a replay waits for programs to exit, and how often it checks. */
#define EXEC_WAIT_NS  1000000000LL
#define EXEC_RETRY_NS 50000000LL

static bool is_seen(const struct fs *fs, const struct fs_node *n)
{
    return n != NULL && (n->seen || n == fs->root);
}

static void place_in(struct fs_op *op, struct fs_place *p, struct fs_node *in,
                     struct bytes name)
{
    buf_append(&p->name, name);
    buf_append_byte(&p->name, 0);
    p->in = fs_node_hold(in);
    p->op = op;
}

/* False when nobody here has looked at the key's directory, unless `always`. */
static bool place_set(struct fs *fs, struct fs_op *op, struct fs_place *p,
                      struct bytes key, bool value, bool always)
{
    struct buf directory = {.size = 0};
    struct bytes text = bytes_of(FS_VALUE_NAME);
    struct fs_name name;
    struct kv_item item;
    size_t size = 0;
    if (value) {
        buf_append(&directory, key);
        buf_append_byte(&directory, '/');
    } else if (fs_path_split(buf_bytes(&fs->prefix), key,
                             !fs_key_is_marker(key), &size, &name)) {
        buf_append(&directory, (struct bytes){key.data, size});
        text = (struct bytes){(const uint8_t *)name.text, name.size};
    } else {
        return false;
    }
    struct fs_node *in = fs_node_find(fs, true, buf_bytes(&directory));
    if (always && !is_seen(fs, in) &&
        kv_peek(fs->kv, buf_bytes(&directory), &item)) {
        in = fs_node_of_directory(fs, buf_bytes(&directory), &item);
        in->seen = true;
    }
    buf_fini(&directory);
    if (is_seen(fs, in)) {
        place_in(op, p, in, text);
    }
    return p->in != NULL;
}

static void place_away(struct fs *fs, struct fs_op *op, struct fs_place *p)
{
    struct fs_replay *r = fs->replay;
    if (r->away == NULL) {
        r->away = fs_node_hold(fs_node_ghost(fs, true));
    }
    place_in(op, p, r->away, bytes_of(p == &op->place ? "from" : "to"));
}

static void set_node(struct fs *fs, struct fs_node **field, struct fs_node *n)
{
    struct fs_node *old = *field;
    *field = n == NULL ? NULL : fs_node_hold(n);
    fs_node_drop(fs, old);
}

static void place_fini(struct fs *fs, struct fs_place *p)
{
    must(list_is_empty(&p->turn));
    fs_node_drop(fs, p->in);
    buf_fini(&p->name);
    *p = (struct fs_place){.in = NULL};
    list_init(&p->turn);
}

static struct fs_op *op_alloc(void)
{
    struct fs_op *op = xcalloc(1, sizeof *op);
    list_init(&op->rests);
    list_init(&op->place.turn);
    list_init(&op->other.turn);
    return op;
}

struct fs_op *fs_op_new(struct fs *fs, enum fs_op_type type, struct bytes key,
                        bool value, struct fs_node *node)
{
    if (!fs_replays(fs)) {
        return NULL;
    }
    struct fs_op *op = op_alloc();
    op->type = type;
    set_node(fs, &op->node, node);
    if (place_set(fs, op, &op->place, key, value, false)) {
        return op;
    }
    /* A watch keeps its inode in the kernel, but not the directory above. */
    if (is_seen(fs, node) && node != fs->root && type != FS_OP_CREATE) {
        place_away(fs, op, &op->place);
        return op;
    }
    fs_op_free(fs, op);
    return NULL;
}

struct fs_op *fs_op_on(struct fs *fs, enum fs_op_type type, struct fs_node *n)
{
    struct buf below = {.size = 0};
    if (!fs_replays(fs) || n->life == FS_GONE) {
        return NULL;
    }
    buf_append(&below, fs_node_key(n));
    buf_append_byte(&below, '/');
    const bool value = fs_node_find(fs, true, buf_bytes(&below)) != NULL;
    buf_fini(&below);
    return fs_op_new(fs, type, fs_node_key(n), value, n);
}

struct fs_op *fs_op_new_move(struct fs *fs, enum fs_op_type type,
                             struct bytes from, struct bytes to, bool value,
                             struct fs_node *node, struct fs_node *replaced)
{
    if (!fs_replays(fs)) {
        return NULL;
    }
    const bool exchange = type == FS_OP_EXCHANGE;
    struct fs_op *op = op_alloc();
    op->type = type;
    set_node(fs, &op->node, node);
    set_node(fs, &op->other_node, replaced);
    /* What the kernel holds goes to its true place, for getcwd() and "..". */
    const bool source = place_set(fs, op, &op->place, from, false,
                                  exchange && is_seen(fs, replaced));
    const bool target =
        place_set(fs, op, &op->other, to, value, is_seen(fs, node));
    if (!source && !target && !is_seen(fs, node) && !is_seen(fs, replaced)) {
        fs_op_free(fs, op);
        return NULL;
    }
    if (!source) {
        place_away(fs, op, &op->place);
    }
    if (!target) {
        place_away(fs, op, &op->other);
    }
    if (node == NULL || (!target && !is_seen(fs, node))) {
        set_node(fs, &op->node, fs_node_ghost(fs, fs_key_is_marker(from)));
    }
    if (exchange && (replaced == NULL || (!source && !is_seen(fs, replaced)))) {
        set_node(fs, &op->other_node, fs_node_ghost(fs, fs_key_is_marker(to)));
    }
    return op;
}

void fs_op_free(struct fs *fs, struct fs_op *op)
{
    if (op == NULL) {
        return;
    }
    must(!op->running);
    must(list_is_empty(&op->rests));
    place_fini(fs, &op->place);
    place_fini(fs, &op->other);
    fs_node_drop(fs, op->node);
    fs_node_drop(fs, op->other_node);
    buf_fini(&op->path);
    buf_fini(&op->other_path);
    free(op);
}

bool fs_place_is(const struct fs_place *p, const struct fs_node *in,
                 const char *name)
{
    return p->in == in && strcmp((const char *)p->name.data, name) == 0;
}

/* --- turns --- */

static void enter(struct fs *fs, struct fs_place *p)
{
    list_push(&p->in->ops, &p->turn);
    if (list_is_empty(&p->in->busy)) {
        list_push(&fs->replay->busy, &p->in->busy);
    }
}

static void leave(struct fs_place *p)
{
    list_remove(&p->turn);
    if (p->in != NULL && list_is_empty(&p->in->ops)) {
        list_remove(&p->in->busy);
    }
}

void fs_op_enter(struct fs *fs, struct fs_op *op)
{
    enter(fs, &op->place);
    if (op->other.in != NULL && op->other.in != op->place.in) {
        enter(fs, &op->other);
    }
}

void fs_op_finish(struct fs *fs, struct fs_op *op)
{
    struct fs_replay *r = fs->replay;
    fs_pace_forget(op);
    leave(&op->place);
    leave(&op->other);
    must(r->queued > 0);
    r->queued--;
    if (op->type == FS_OP_STAT) {
        op->node->refresh_queued = false;
    }
    fs_op_free(fs, op);
}

static bool is_first(const struct fs_place *p)
{
    return list_is_empty(&p->turn) || p->in->ops.next == &p->turn;
}

static bool is_locked(const struct fs_node *n)
{
    return n != NULL && n->mutations_parked > 0;
}

static bool can_run(const struct fs *fs, const struct fs_op *op)
{
    return !op->running && is_first(&op->place) && is_first(&op->other) &&
           !is_locked(op->place.in) && !is_locked(op->other.in) &&
           !is_locked(op->node) &&
           (op->type != FS_OP_RMDIR || op->node == NULL ||
            list_is_empty(&op->node->ops)) &&
           (op->other.in == NULL || op->other.in == op->place.in ||
            fs->renames_parked == 0);
}

/* Whether its helper takes write access to the file. */
static bool opens_for_writing(const struct fs_op *op)
{
    return op->node != NULL &&
           (op->type == FS_OP_CREATE || op->type == FS_OP_MODIFY);
}

/* Linux refuses whichever comes second of an exec and an open for writing. An
 * exec must not fail, so the helper waits for it. The helper also waits a
 * while for the program to exit, since it can only raise ATTRIB until then. */
static bool waits_for_exec(struct fs *fs, struct fs_op *op)
{
    const bool patient =
        op->deferred_ns == 0 || fs->now_ns - op->deferred_ns < EXEC_WAIT_NS;
    if (!opens_for_writing(op) ||
        !fs->hooks->is_starting(op->node, patient ? EXEC_WAIT_NS : 0)) {
        return false;
    }
    op->deferred_ns = op->deferred_ns != 0 ? op->deferred_ns : fs->now_ns;
    fs_timer_set(fs, &fs->replay->retry, fs->now_ns + EXEC_RETRY_NS);
    return true;
}

static void on_retry(struct fs *fs, struct fs_timer *timer)
{
    (void)timer;
    fs_replay_dispatch(fs);
}

bool fs_replay_delays_exec(struct fs_call *c, fs_step *next)
{
    struct fs_replay *r = c->fs->replay;
    for (size_t i = 0; r != NULL && i < FS_HELPERS; i++) {
        const struct fs_op *op = r->helpers[i].op;
        if (op != NULL && op->node == c->node && opens_for_writing(op)) {
            fs_call_wait(c, &r->execs, next);
            return true;
        }
    }
    return false;
}

/* Whether the kernel still holds what the operation is about. */
static bool is_wanted(const struct fs_op *op)
{
    return op->type != FS_OP_STAT && op->type != FS_OP_COMMIT
               ? true
               : op->node->lookups > 0 && op->node->life != FS_GONE &&
                     (!op->unlinks || op->node->empty);
}

/* --- running --- */

static void name_place(const struct fs *fs, const struct fs_place *p,
                       struct buf *path, struct fs_order_name *ret)
{
    buf_clear(path);
    if (fs_node_is_away(p->in)) {
        buf_append(path, bytes_of(FS_AWAY_NAME));
    } else {
        (void)fs_path_of(buf_bytes(&fs->prefix), fs_node_key(p->in), false,
                         path);
    }
    buf_append_byte(path, 0);
    *ret = (struct fs_order_name){
        .directory = p->in->id,
        .path = p->in->joined == NULL ? (const char *)path->data : NULL,
        .name = (const char *)p->name.data};
}

/* Whether it is one of the two operations of fs_replay_lost(). */
static bool is_notice(const struct fs_op *op)
{
    return strcmp((const char *)op->place.name.data, FS_LOST_NAME) == 0;
}

static void order_no_open(const struct fs *fs, struct fs_op *op)
{
    struct stat attr = {.st_mode = 0};
    if (op->node != NULL) {
        fs_attr_of(fs, op->node, &attr);
    }
    op->order.never_opens = (attr.st_mode & 0111) != 0 && !fs->options.no_exec;
    op->order.writes_old = fs->options.events != FS_EVENTS_RENAME;
}

static void start(struct fs *fs, struct fs_helper *h, struct fs_op *op)
{
    op->order = (struct fs_order){
        .type = op->type,
        .special = op->node != NULL ? op->node->special : 0,
        .refresh = fs->options.consistency == FS_SERIALIZABLE,
        .raises = op->raises,
        .evicts = fs->nodes_by_id.count > FS_REPLAY_INODES_MAX &&
                  op->type != FS_OP_UNLINK && op->type != FS_OP_RMDIR &&
                  op->node != NULL && !is_seen(fs, op->node),
        .retry = op->failures > 0,
        .looks = op->looks,
    };
    if (fs->options.no_open) {
        order_no_open(fs, op);
    }
    if (op->type == FS_OP_STAT && op->node->directory) {
        op->node->refresh_queued = false; /* the name may be dropped again */
    }
    if (is_notice(op) && op->type == FS_OP_CREATE) {
        op->place.in->events_lost = false; /* later losses need a new notice */
    }
    name_place(fs, &op->place, &op->path, &op->order.at);
    if (op->other.in != NULL) {
        name_place(fs, &op->other, &op->other_path, &op->order.other);
    }
    op->running = true;
    h->op = op;
    fs->replay->crew->perform(fs->replay->crew, h);
}

static struct fs_helper *idle_helper(struct fs_replay *r)
{
    for (size_t i = 0; i < FS_HELPERS; i++) {
        if (r->helpers[i].op == NULL) {
            return &r->helpers[i];
        }
    }
    return NULL;
}

/* The first operation of the directory that somebody wants; NULL: none. */
static struct fs_op *first_of(struct fs *fs, struct fs_node *d)
{
    while (!list_is_empty(&d->ops)) {
        struct fs_op *op = container_of(d->ops.next, struct fs_place, turn)->op;
        if (op->running || is_wanted(op)) {
            return op;
        }
        fs_op_finish(fs, op);
    }
    return NULL;
}

/* The first operation of any directory that can run. */
static struct fs_op *next_op(struct fs *fs)
{
    struct fs_replay *r = fs->replay;
    list_each_safe (at, &r->busy) {
        struct fs_node *d =
            fs_node_hold(container_of(at, struct fs_node, busy));
        struct fs_op *op = first_of(fs, d);
        const bool found =
            op != NULL && can_run(fs, op) && !waits_for_exec(fs, op);
        if (found) {
            list_remove(at); /* the others have their turn first */
            list_push(&r->busy, at);
        }
        fs_node_drop(fs, d);
        if (found) {
            return op;
        }
    }
    return NULL;
}

void fs_replay_dispatch(struct fs *fs)
{
    struct fs_replay *r = fs->replay;
    struct fs_helper *h;
    while (r != NULL && !fs->stopping && !fs->pauses && !r->yields &&
           !list_is_empty(&r->busy) && (h = idle_helper(r)) != NULL) {
        struct fs_op *op = next_op(fs);
        if (op == NULL) {
            break;
        }
        start(fs, h, op);
    }
}

static void on_resume(struct fs *fs, struct fs_timer *timer)
{
    (void)timer;
    fs->replay->yields = false;
    fs_replay_dispatch(fs);
}

void fs_replay_yield(struct fs *fs, int64_t for_ns)
{
    struct fs_replay *r = fs->replay;
    if (r != NULL && r->queued > 0 && !r->yields) {
        r->yields = true;
        r->resume.fire = on_resume;
        fs_timer_set(fs, &r->resume, fs->now_ns + for_ns);
    }
}

/* Queues it even if the queues are full, and starts nothing. */
static void add_notice(struct fs *fs, struct fs_op *op)
{
    op->place.in->events_lost |= op->type == FS_OP_CREATE;
    op->added = ++fs->replay->added;
    fs_op_enter(fs, op);
    fs->replay->queued++;
}

void fs_replay_lost(struct fs *fs, struct fs_node *directory)
{
    static const enum fs_op_type types[] = {FS_OP_CREATE, FS_OP_UNLINK};
    if (!fs_replays(fs) || !is_seen(fs, directory) || directory->events_lost) {
        return;
    }
    struct fs_node *notice = fs_node_ghost(fs, false);
    for (size_t i = 0; i < count_of(types); i++) {
        struct fs_op *op = op_alloc();
        op->type = types[i];
        op->node = fs_node_hold(notice);
        place_in(op, &op->place, directory, bytes_of(FS_LOST_NAME));
        add_notice(fs, op);
    }
}

static void note_naming(const struct fs_op *op, struct fs_node *n)
{
    if (n != NULL) {
        n->named_by = op->added;
    }
}

void fs_replay_add(struct fs *fs, struct fs_op *op)
{
    struct fs_replay *r = fs->replay;
    if (op == NULL) {
        return;
    }
    if (r->queued >= fs->ops_max) {
        r->overflowed = true;
        fs_replay_lost(fs, op->place.in);
        fs_replay_lost(fs, op->other.in);
        fs_invalidate_for_failure(fs, op);
        fs_op_free(fs, op);
        fs_replay_dispatch(fs);
        return;
    }
    op->added = ++r->added;
    if (op->type == FS_OP_CREATE || op->other.in != NULL) {
        note_naming(op, op->node);
        note_naming(op, op->other_node);
    }
    if (fs_pace_take(fs, op)) {
        return;
    }
    fs_op_enter(fs, op);
    r->queued++;
    r->overflowed = r->overflowed && r->queued > fs->ops_max / 2;
    fs_replay_dispatch(fs);
}

static void add_lookup(struct fs *fs, struct fs_node *n, bool unlinks)
{
    if (!n->directory || !n->seen || n == fs->root || n->refresh_queued) {
        return;
    }
    struct fs_op *op = fs_op_on(fs, FS_OP_STAT, n);
    if (op != NULL && fs_node_is_away(op->place.in)) {
        fs_op_free(fs, op);
    } else if (op != NULL) {
        op->unlinks = unlinks;
        n->refresh_queued = true;
        fs_replay_add(fs, op);
    }
}

void fs_replay_relink(struct fs *fs, struct fs_node *n)
{
    add_lookup(fs, n, false);
}

void fs_replay_unlink(struct fs *fs, struct fs_node *n)
{
    add_lookup(fs, n, true);
}

void fs_replay_prune(struct fs *fs, const struct fs_target *t)
{
    struct fs_node *alias = fs_node_numbered(fs, t->alias);
    if (fs_replays(fs) && alias != NULL) {
        struct fs_op *op = op_alloc();
        op->type = FS_OP_PRUNE;
        place_in(op, &op->place, alias,
                 (struct bytes){t->name.data, t->name.size - 1});
        fs_replay_add(fs, op);
    }
}

void fs_replay_first_poll(struct fs *fs)
{
    if (fs->helpers != NULL && !fs->replay->has_polled) {
        struct fs_op *op = op_alloc();
        fs->replay->has_polled = true;
        op->type = FS_OP_POLL;
        op->place.in = fs_node_hold(fs->root);
        op->place.op = op;
        buf_append_byte(&op->place.name, 0);
        fs_replay_add(fs, op);
    }
}

/* --- what this mount's own calls have told already --- */

/* Moves one end of a rename to the stand-in directory. It takes no turn there:
 * the operation could then wait for a younger one. */
static void send_away(struct fs *fs, struct fs_op *op, struct fs_place *p)
{
    struct fs_place *rest = p == &op->place ? &op->other : &op->place;
    if (rest->in == p->in && list_is_empty(&rest->turn)) {
        list_insert_before(&p->turn, &rest->turn);
    }
    leave(p);
    place_fini(fs, p);
    place_away(fs, op, p);
}

/* Takes one name out of the operation, or both; false: that was all. */
static bool reduce(struct fs *fs, struct fs_op *op, bool first, bool second)
{
    if (op->other.in == NULL || (first && second) ||
        fs_node_is_away(first ? op->other.in : op->place.in)) {
        return false;
    }
    send_away(fs, op, first ? &op->place : &op->other);
    /* What has had the overtaken name lives elsewhere, or not at all. */
    if (second) {
        set_node(fs, &op->node, fs_node_ghost(fs, op->node->directory));
    }
    if (op->type == FS_OP_EXCHANGE && first) {
        op->type = FS_OP_RENAME;
        set_node(fs, &op->other_node, NULL);
    } else if (op->type == FS_OP_RENAME && second) {
        set_node(fs, &op->other_node, NULL);
    }
    return true;
}

void fs_replay_remove_away(struct fs *fs, struct fs_node *n)
{
    if (fs_replays(fs) && n->seen && n->lookups > 0) {
        struct fs_op *op = op_alloc();
        op->type = n->directory ? FS_OP_RMDIR : FS_OP_UNLINK;
        op->node = fs_node_hold(n);
        place_away(fs, op, &op->place);
        add_notice(fs, op);
    }
}

/* If an overtaken or failed operation was to remove an inode, its own watchers
 * must still learn that. `second`: the new name of a rename was overtaken. */
static void keep_removal(struct fs *fs, const struct fs_op *op, bool second)
{
    const bool removes = op->type == FS_OP_UNLINK || op->type == FS_OP_RMDIR ||
                         op->type == FS_OP_REPLACE;
    struct fs_node *n = removes                              ? op->node
                        : op->type == FS_OP_RENAME && second ? op->other_node
                                                             : NULL;
    if (n != NULL && !op->told && fs_node_is_removed(n)) {
        fs_replay_remove_away(fs, n);
    }
}

struct fs_op *fs_op_follow(struct fs *fs, const struct fs_op *op)
{
    const bool writes = op->type == FS_OP_CREATE || op->type == FS_OP_MODIFY ||
                        op->type == FS_OP_REPLACE;
    if ((!writes && op->type != FS_OP_ATTRIB) || op->told ||
        op->revision == 0 || op->node == NULL) {
        return NULL;
    }
    struct fs_op *next = fs_op_on(
        fs, writes && op->node->special == 0 ? FS_OP_MODIFY : FS_OP_ATTRIB,
        op->node);
    if (next != NULL) {
        struct kv_status status;
        kv_status(fs->kv, &status);
        next->revision = status.header.revision; /* not older than the rename */
        next->raises = writes ? 0 : op->raises;
    }
    return next;
}

void fs_replay_overtake(struct fs *fs, const struct fs_target *t,
                        int64_t revision)
{
    if (fs->replay == NULL || list_is_empty(&t->parent->ops)) {
        return;
    }
    const char *name = (const char *)t->name.data;
    struct fs_op *follows[2] = {NULL, NULL}; /* a modification; attributes */
    list_each_safe (at, &t->parent->ops) {
        struct fs_op *op = container_of(at, struct fs_place, turn)->op;
        const bool first = fs_place_is(&op->place, t->parent, name);
        const bool second =
            op->other.in != NULL && fs_place_is(&op->other, t->parent, name);
        /* The worker may open the name once more: see close_with_name(). */
        const bool over =
            op->told && !opens_for_writing(op) && op->type != FS_OP_ATTRIB;
        if ((!first && !second) || over || op->revision >= revision ||
            (op->type == FS_OP_STAT && !op->node->directory)) {
            continue;
        }
        if (op->running) {
            op->overtaken[0] |= first;
            op->overtaken[1] |= second;
            continue;
        }
        keep_removal(fs, op, second);
        if (!reduce(fs, op, first, second)) {
            struct fs_op **next = &follows[op->type == FS_OP_ATTRIB];
            *next = *next != NULL ? *next : fs_op_follow(fs, op);
            fs_op_finish(fs, op);
        }
    }
    fs_replay_add(fs, follows[0]);
    fs_replay_add(fs, follows[1]);
    fs_replay_dispatch(fs);
}

/* A rename fails if a local look-up has moved the directory to its new name
 * already: the kernel does not move it back while it holds the rename's locks.
 * The helper does that first at the next attempt. It also fails if one of its
 * directories cannot be opened any more; then the other half is told.
 * *ret_unmoved gets a held directory that this replay will no longer move. */
static bool retries(struct fs *fs, struct fs_op *op,
                    struct fs_node **ret_unmoved)
{
    if (op->told || op->other.in == NULL) {
        return false;
    }
    if (++op->failures == RENAME_ATTEMPTS) {
        fs_replay_lost(fs, op->place.in);
        fs_replay_lost(fs, op->other.in);
        return false;
    }
    /* Local calls may have moved the old parent into the directory. A stand-in
     * makes no loop; a cached name would have it replace the real one. */
    if (op->failures == RENAME_ATTEMPTS / 2 && op->type == FS_OP_RENAME &&
        op->node->directory && fs_names_cache_s(fs) == 0) {
        *ret_unmoved = fs_node_hold(op->node);
        set_node(fs, &op->node, fs_node_ghost(fs, true));
    }
    const struct fs_node *from = op->place.in;
    const struct fs_node *to = op->other.in;
    const bool first = from->life == FS_GONE && !fs_node_is_away(from);
    const bool second =
        (to->life == FS_GONE || (to->lookups == 0 && to != fs->root)) &&
        !fs_node_is_away(to);
    return op->failures == 1 || (!first && !second) ||
           reduce(fs, op, first, second);
}

void fs_replay_done(struct fs *fs, struct fs_helper *h)
{
    struct fs_op *op = h->op;
    must(op != NULL && op->running);
    h->op = NULL;
    op->running = false;
    if (op->order.looks) {
        fs_pace_saw(fs, h->watched);
    }
    const bool overtaken = fs_op_is_overtaken(op);
    struct fs_node *unmoved = NULL;
    if (overtaken) {
        keep_removal(fs, op, op->overtaken[1]);
    }
    const bool remains =
        overtaken
            ? !op->told && reduce(fs, op, op->overtaken[0], op->overtaken[1])
            : retries(fs, op, &unmoved);
    op->overtaken[0] = op->overtaken[1] = false;
    const bool failed = !remains && !op->told && !overtaken;
    if (failed && op->other.in != NULL && unmoved == NULL) {
        unmoved = fs_node_hold(op->node);
    }
    struct fs_op *follows = overtaken ? fs_op_follow(fs, op) : NULL;
    if (failed) {
        fs_invalidate_for_failure(fs, op);
    }
    if (failed && !fs_node_is_away(op->place.in)) {
        keep_removal(fs, op, true);
    }
    if (!remains) {
        fs_op_finish(fs, op);
    }
    fs_replay_add(fs, follows);
    if (unmoved != NULL) {
        fs_replay_relink(fs, unmoved);
        fs_node_drop(fs, unmoved);
    }
    fs_call_wake(&fs->replay->execs);
    fs_replay_dispatch(fs);
}

struct fs_helper *fs_helper_of(struct fs *fs, fuse_req_t req)
{
    struct fs_replay *r = fs->replay;
    if (r == NULL) {
        return NULL;
    }
    const uint32_t thread = (uint32_t)fuse_req_ctx(req)->pid;
    for (size_t i = 0; i < FS_HELPERS; i++) {
        if (r->helpers[i].thread_id == thread && r->helpers[i].op != NULL) {
            return &r->helpers[i];
        }
    }
    return NULL;
}

/* --- life --- */

void fs_replay_begin(struct fs *fs, struct fs_crew *crew)
{
    must(fs->replay == NULL);
    struct fs_replay *r = xcalloc(1, sizeof *r);
    r->fs = fs;
    r->crew = crew;
    list_init(&r->busy);
    list_init(&r->execs);
    r->retry.fire = on_retry;
    fs_pace_init(r);
    for (size_t i = 0; i < FS_HELPERS; i++) {
        r->helpers[i].replay = r;
    }
    fs->replay = r;
}

void fs_replay_end(struct fs *fs)
{
    struct fs_replay *r = fs->replay;
    if (r == NULL) {
        return;
    }
    for (size_t i = 0; i < FS_HELPERS; i++) {
        if (r->helpers[i].op != NULL) {
            r->helpers[i].op->running = false;
        }
    }
    fs_timer_stop(fs, &r->pace.alarm);
    fs_timer_stop(fs, &r->resume);
    fs_timer_stop(fs, &r->retry);
    while (!list_is_empty(&r->resting)) {
        fs_op_finish(fs, container_of(r->resting.next, struct fs_op, rests));
    }
    while (!list_is_empty(&r->busy)) {
        struct fs_node *d = container_of(r->busy.next, struct fs_node, busy);
        fs_op_finish(fs, container_of(d->ops.next, struct fs_place, turn)->op);
    }
    fs_node_drop(fs, r->away);
    fs->replay = NULL;
    fs_call_wake(&r->execs);
    free(r);
}

bool fs_replay_works(const struct fs *fs)
{
    for (size_t i = 0; fs->replay != NULL && i < FS_HELPERS; i++) {
        if (fs->replay->helpers[i].op != NULL) {
            return true;
        }
    }
    return false;
}

bool fs_replay_holds_locks(const struct fs *fs)
{
    list_each (at, &fs->calls) {
        const struct fs_call *c = container_of(at, struct fs_call, link);
        if (c->kind == FS_CALL_WRITES && c->locked[0] != NULL &&
            c->locked[0]->directory) {
            return true;
        }
    }
    return fs_replay_works(fs);
}

bool fs_replay_will_move(const struct fs_node *in, const struct fs_node *n)
{
    list_each (at, &in->ops) {
        const struct fs_op *op = container_of(at, struct fs_place, turn)->op;
        if (op->other.in != NULL && !op->told &&
            (op->node == n || op->other_node == n)) {
            return true;
        }
    }
    return false;
}

bool fs_replay_moved_back(const struct fs *fs, const struct fs_node *n,
                          int64_t since_ns)
{
    for (size_t i = 0; fs->replay != NULL && i < FS_HELPERS; i++) {
        const struct fs_op *op = fs->replay->helpers[i].op;
        if (op != NULL && op->node == n && op->moved_back_ns != 0 &&
            op->moved_back_ns >= since_ns) {
            return true;
        }
    }
    return false;
}

struct fs_node *fs_replay_leaving(const struct fs_target *t)
{
    const char *name = (const char *)t->name.data;
    size_t count = 0;
    list_each (at, &t->parent->ops) {
        const struct fs_op *op = container_of(at, struct fs_place, turn)->op;
        if (op->other.in != NULL && fs_place_is(&op->place, t->parent, name)) {
            return op->node;
        }
        if (op->type == FS_OP_EXCHANGE &&
            fs_place_is(&op->other, t->parent, name)) {
            return op->other_node;
        }
        if (++count == FS_SEARCH_MAX) {
            break;
        }
    }
    return NULL;
}

bool fs_replay_will_name(const struct fs *fs, const struct fs_node *in,
                         const struct fs_node *n)
{
    /* A replay does not drop a name that the kernel may cache. */
    if (list_is_empty(&in->ops) || fs_names_cache_s(fs) > 0) {
        return false;
    }
    const struct fs_op *first =
        container_of(in->ops.next, struct fs_place, turn)->op;
    return first->added < n->named_by ||
           (first->added == n->named_by && !first->told);
}

/* --- to another process --- */

static int by_order(const void *a, const void *b)
{
    const struct fs_op *x = *(struct fs_op *const *)a;
    const struct fs_op *y = *(struct fs_op *const *)b;
    return x->added < y->added ? -1 : x->added > y->added;
}

/* All that wait for their turn, in the order in which they came. */
static struct fs_op **all_of(const struct fs_replay *r, size_t *ret_count)
{
    struct fs_op **all = (struct fs_op **)xcalloc(r->queued + 1, sizeof *all);
    size_t count = 0;
    list_each (at, &r->resting) {
        all[count++] = container_of(at, struct fs_op, rests);
    }
    list_each (d, &r->busy) {
        list_each (at, &container_of(d, struct fs_node, busy)->ops) {
            struct fs_place *p = container_of(at, struct fs_place, turn);
            if (p == &p->op->place || list_is_empty(&p->op->place.turn)) {
                all[count++] = p->op;
            }
        }
    }
    must(count == r->queued);
    qsort((void *)all, count, sizeof *all, by_order);
    *ret_count = count;
    return all;
}

static void carry_place(struct fs_carry *c, struct fs_op *op,
                        struct fs_place *p)
{
    p->op = op;
    fs_carry_held(c, &p->in);
    CARRY(c, p->name);
}

/* They have their turn anew, once all are there: what one lets go another may
 * hold. */
void fs_ops_carry(struct fs_carry *c)
{
    struct fs *fs = c->fs;
    size_t count = 0;
    struct fs_op **all =
        c->loads || fs->replay == NULL ? NULL : all_of(fs->replay, &count);
    /* The next process makes its own poll, and 0.2.0 knows no pruning. */
    size_t carried = 0;
    for (size_t i = 0; i < count; i++) {
        if (all[i]->type != FS_OP_POLL && all[i]->type != FS_OP_PRUNE) {
            all[carried++] = all[i];
        }
    }
    count = fs_carry_count(c, carried);
    if (c->loads) {
        all = (struct fs_op **)xcalloc(count + 1, sizeof *all);
    }
    for (size_t i = 0; i < count; i++) {
        struct fs_op *op = all[i] = c->loads ? op_alloc() : all[i];
        CARRY(c, op->type);
        carry_place(c, op, &op->place);
        carry_place(c, op, &op->other);
        fs_carry_held(c, &op->node);
        fs_carry_held(c, &op->other_node);
        CARRY(c, op->revision);
        if (c->version >= FS_CARRY_END_REASONS) {
            CARRY(c, op->raises);
        }
    }
    for (size_t i = 0; c->loads && i < count; i++) {
        if (!fs_replays(fs) || !reader_ok(&c->from)) {
            fs_op_free(fs, all[i]);
            continue;
        }
        if (all[i]->type == FS_OP_STAT) {
            all[i]->node->refresh_queued = true;
        }
        if (is_notice(all[i])) {
            add_notice(fs, all[i]);
            fs_replay_dispatch(fs);
        } else {
            fs_replay_add(fs, all[i]);
        }
    }
    free((void *)all);
}
