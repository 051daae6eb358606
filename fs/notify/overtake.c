/* Decides what remains of a replay that has failed, or that a local call has
 * overtaken by changing the same name first (fs-F24). */

#include "fs/core/attr.h"
#include "fs/core/target.h"
#include "fs/notify/backlog.h"
#include "fs/notify/inode_private.h"
#include "fs/notify/invalidation.h"
#include "fs/notify/name_index.h"
#include "fs/notify/op.h"
#include "fs/notify/pace.h"
#include "lib/base/must.h"

/* The most attempts to replay a rename; see retries(). */
#define RENAME_ATTEMPTS 20
/* By default, the kernel removes a file lease 45 s after a refused open. */
#define LEASE_ATTEMPTS (60000 / FS_PACE_LEASE_MS)

/* Redirects one end of a replayed rename to the hidden stand-in directory
 * (fs-F15). The replay does not join that directory's queue, because it could
 * have to wait for a newer replay there. */
static void move_to_stand_in(struct fs *fs, struct fs_op *op,
                             struct fs_place *p)
{
    struct fs_place *rest = p == &op->place ? &op->other : &op->place;
    if (rest->in == p->in && list_is_empty(&rest->turn)) {
        list_insert_before(&p->turn, &rest->turn);
    }
    fs_place_leave(fs, p);
    fs_place_fini(fs, p);
    fs_place_away(fs, op, p);
}

/* Reduces the replay of a rename or exchange to one of its two names. The other
 * name, selected by `first` or `second`, is replaced by a name in a hidden
 * directory. Returns false if no real name would be left to replay. */
static bool reduce(struct fs *fs, struct fs_op *op, bool first, bool second)
{
    if (op->other.in == NULL || (first && second) ||
        fs_node_is_away(first ? op->other.in : op->place.in)) {
        return false;
    }
    move_to_stand_in(fs, op, first ? &op->place : &op->other);
    /* The local call has moved or removed the inode that had the name, so the
     * replay must no longer use that inode. */
    if (second) {
        fs_op_set_node(fs, &op->node, fs_node_ghost(fs, op->node->directory));
    }
    if (op->type == FS_OP_EXCHANGE && first) {
        op->type = FS_OP_RENAME;
        fs_op_set_node(fs, &op->other_node, NULL);
    } else if (op->type == FS_OP_RENAME && second) {
        fs_op_set_node(fs, &op->other_node, NULL);
    }
    return true;
}

/* Called for a replay that has failed, or whose name a local call has changed
 * first. If it was to remove an inode, replays the removal in a hidden
 * directory, so that watchers of that inode are still notified. `second` means
 * that the name concerned is the new name of a rename. */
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

/* Returns a new MODIFY or ATTRIB operation for the inode's current name, or
 * NULL if the inode has no name. */
static struct fs_op *change_of(struct fs *fs, struct fs_node *n, bool writes)
{
    struct fs_op *op = fs_op_on(
        fs, writes && n->special == 0 ? FS_OP_MODIFY : FS_OP_ATTRIB, n);
    if (op != NULL) {
        struct kv_status status;
        kv_status(fs->kv, &status);
        /* Use the current revision, so that the local rename does not cancel
         * this replay as outdated too. */
        op->revision = status.header.revision;
    }
    return op;
}

struct fs_op *fs_op_follow(struct fs *fs, const struct fs_op *op)
{
    const bool writes = op->type == FS_OP_CREATE || op->type == FS_OP_MODIFY ||
                        op->type == FS_OP_REPLACE;
    if ((!writes && op->type != FS_OP_ATTRIB) || op->told ||
        op->revision == 0 || op->node == NULL) {
        return NULL;
    }
    struct fs_op *next = change_of(fs, op->node, writes);
    if (next != NULL && (!writes || next->type == FS_OP_MODIFY)) {
        /* A creation cannot be replayed under the new name, which exists
         * already, so replay a modification instead. */
        next->raises =
            op->raises | (op->type == FS_OP_CREATE ? FS_RAISES_MODIFY : 0);
    }
    return next;
}

/* Whether the operation has yet to report that the name's file or directory was
 * removed, moved or replaced. */
static bool displaces(const struct fs_op *op, bool first)
{
    return !op->told &&
           (op->type == FS_OP_UNLINK || op->type == FS_OP_RMDIR ||
            op->type == FS_OP_EXCHANGE || op->type == FS_OP_PRUNE ||
            (op->type == FS_OP_RENAME &&
             (first || op->other_node != NULL || !op->node->directory)));
}

bool fs_replay_displaces(const struct fs *fs, const struct fs_target *t)
{
    const struct fs_place *p = fs_name_index_first(fs, t);
    for (size_t i = 0; p != NULL && i < FS_SEARCH_MAX; i++) {
        if (displaces(p->op, p == &p->op->place)) {
            return true;
        }
        p = fs_name_index_next(p);
    }
    /* If the search stopped early, at FS_SEARCH_MAX, assume that one of the
     * remaining replays removes, moves or replaces the name. */
    return p != NULL;
}

bool fs_replay_moves_away(const struct fs *fs, const struct fs_target *t,
                          const struct fs_node *n)
{
    const struct fs_place *p = fs_name_index_first(fs, t);
    for (size_t i = 0; p != NULL && i < FS_SEARCH_MAX; i++) {
        const struct fs_op *op = p->op;
        const bool is_first = p == &op->place;
        const bool leaves = op->type == FS_OP_EXCHANGE ||
                            (op->type == FS_OP_RENAME && is_first);
        if (leaves && !op->told &&
            (is_first ? op->node : op->other_node) == n) {
            return true;
        }
        p = fs_name_index_next(p);
    }
    return false;
}

void fs_replay_renew(struct fs *fs, const struct fs_target *t)
{
    struct fs_node *n = fs_target_file(fs, t);
    struct fs_node *directory = fs_node_find(fs, true, buf_bytes(&t->below));
    if (fs_names_cache_s(fs) > 0) {
        /* With cached names, the local rename may have moved an outdated
         * inode, so a replay verifies the name. */
        struct fs_op *op = fs_op_alloc();
        op->type = FS_OP_PRUNE;
        fs_op_set_node(fs, &op->node, directory != NULL ? directory : n);
        fs_place_in(op, &op->place, t->parent,
                    (struct bytes){t->name.data, t->name.size - 1});
        fs_replay_add(fs, op);
    }
    if (n == NULL || directory != NULL) {
        fs_replay_lost(fs, t->parent);
        fs_replay_dispatch(fs);
    } else {
        fs_replay_add(fs, change_of(fs, n, true));
    }
}

bool fs_replay_overtake(struct fs *fs, const struct fs_target *t,
                        int64_t revision)
{
    if (fs_name_index_first(fs, t) == NULL) {
        return false;
    }
    bool displaced = false;
    const char *name = (const char *)t->name.data;
    /* If the local call renamed the file, its cancelled replays are repeated
     * under the new name: [0] for a modification, [1] for a change of
     * attributes. */
    struct fs_op *follows[2] = {NULL, NULL};
    for (struct fs_place *p = fs_name_index_first(fs, t); p != NULL;) {
        struct fs_op *op = p->op;
        p = fs_name_index_next(p);
        const bool first = fs_place_is(&op->place, t->parent, name);
        const bool second =
            op->other.in != NULL && fs_place_is(&op->other, t->parent, name);
        /* A replay that has raised its inotify event no longer needs the name.
         * The exceptions are replays whose worker may open the name once more;
         * see close_with_name(). */
        const bool over = op->told && !fs_op_opens_for_writing(op) &&
                          op->type != FS_OP_ATTRIB;
        if ((!first && !second) || over || op->revision >= revision ||
            (op->type == FS_OP_STAT && !op->node->directory)) {
            continue;
        }
        displaced |= displaces(op, first);
        if (op->running) {
            op->overtaken[0] |= first;
            op->overtaken[1] |= second;
            fs_op_touch(fs, op);
            continue;
        }
        keep_removal(fs, op, second);
        if (!reduce(fs, op, first, second)) {
            struct fs_op **next = &follows[op->type == FS_OP_ATTRIB];
            struct fs_op *more = fs_op_follow(fs, op);
            if (*next == NULL) {
                *next = more;
            } else {
                if (more != NULL && more->type == FS_OP_MODIFY) {
                    fs_op_merge(*next, more);
                }
                fs_op_free(fs, more);
            }
            fs_op_finish(fs, op);
        }
    }
    fs_replay_add(fs, follows[0]);
    fs_replay_add(fs, follows[1]);
    fs_replay_dispatch(fs);
    return displaced;
}

/* Whether the directory is removed, or the kernel has forgotten it. */
static bool is_out_of_reach(const struct fs *fs, const struct fs_node *d)
{
    return (fs_node_is_gone(d) || (d->lookups == 0 && d != fs->root)) &&
           !fs_node_is_away(d);
}

/* Decides whether a failed rename is retried.
 *
 * A rename fails if a local look-up has already moved the directory to its new
 * name, because the kernel does not move it back while it holds the rename's
 * locks. At the next attempt the worker first moves it back. A rename also
 * fails if one of its directories can no longer be opened; then only the other
 * half is replayed. If the replay gives up moving a directory, *ret_unmoved is
 * set to a reference to that directory. */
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
    /* After repeated failures, assume that local calls have moved the
     * directory's old parent into the directory itself, so that the replay
     * would create a cycle. Replay the rename with a placeholder inode instead.
     * This is not done if the kernel caches names, because the placeholder
     * would then take the real directory's place in that cache. */
    if (op->failures == RENAME_ATTEMPTS / 2 && op->type == FS_OP_RENAME &&
        op->node->directory && fs_names_cache_s(fs) == 0) {
        *ret_unmoved = fs_node_hold(op->node);
        fs_op_set_node(fs, &op->node, fs_node_ghost(fs, true));
        fs_op_touch(fs, op);
    }
    const bool first = is_out_of_reach(fs, op->place.in);
    const bool second = is_out_of_reach(fs, op->other.in);
    return op->failures == 1 || (!first && !second) ||
           reduce(fs, op, first, second);
}

/* Called after `op` has replayed a move of the directory `n`. Records that the
 * kernel now has the directory's current name. Does nothing if a later replay
 * will move the directory again. */
static void note_moved(const struct fs_op *op, const struct fs_place *to,
                       struct fs_node *n)
{
    if (n != NULL && n->directory && n->seen &&
        n->notify->named_by == op->added && !fs_node_is_away(to->in)) {
        n->renamed_ns = 0;
    }
}

/* Returns an operation that raises the CLOSE_WRITE that a file lease has
 * prevented, or NULL. It rests (pace.h), so it delays no directory's queue. */
static struct fs_op *close_after_lease(struct fs *fs, const struct fs_op *op)
{
    if (op->failures == LEASE_ATTEMPTS) {
        fs_replay_lost(fs, op->place.in);
        return NULL;
    }
    struct fs_op *next =
        op->node != NULL ? change_of(fs, op->node, true) : NULL;
    if (next != NULL) {
        next->raises = FS_RAISES_ONLY_CLOSE;
        next->failures = op->failures + 1;
        next->deferred_ns = fs->now_ns;
    }
    return next;
}

void fs_replay_done(struct fs *fs, struct fs_helper *h)
{
    struct fs_op *op = h->op;
    must(op != NULL && op->running);
    h->op = NULL;
    op->running = false;
    if (op->order.looks) {
        fs_pace_saw(fs, h->watched, h->look_cost);
    }
    const bool overtaken = fs_op_is_overtaken(op);
    struct fs_node *unmoved = NULL;
    if (overtaken) {
        keep_removal(fs, op, op->overtaken[1]);
    } else if (op->told && op->other.in != NULL) {
        note_moved(op, &op->other, op->node);
        note_moved(op, &op->place, op->other_node);
    }
    const bool remains =
        overtaken
            ? !op->told && reduce(fs, op, op->overtaken[0], op->overtaken[1])
            : retries(fs, op, &unmoved);
    op->overtaken[0] = op->overtaken[1] = false;
    fs_op_touch(fs, op);
    const bool failed = !remains && !op->told && !overtaken;
    if (failed && op->other.in != NULL && unmoved == NULL) {
        unmoved = fs_node_hold(op->node);
    }
    struct fs_op *follows = overtaken ? fs_op_follow(fs, op) : NULL;
    struct fs_op *closes = h->met_lease ? close_after_lease(fs, op) : NULL;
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
    fs_replay_add(fs, closes);
    if (unmoved != NULL) {
        fs_replay_relink(fs, unmoved);
        fs_node_drop(fs, unmoved);
    }
    fs_backlog_pack(fs);
    fs_call_wake(&fs->replay->execs);
    fs_replay_dispatch(fs);
}
