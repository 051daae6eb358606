/* Replies to the LOOKUP of a directory, which may have been renamed.
 *
 * The kernel keeps one name for a directory. If a LOOKUP finds it under
 * another, the kernel moves the dentry, but only if it gets the rename mutex
 * and the old parent's lock without waiting. If a replay or another call holds
 * either, the path walk fails with ESTALE and is repeated once. So during the
 * second walk no replay starts, and the reply waits for the locks. The holder
 * of those locks may in turn wait for a lock that this look-up holds. There are
 * two ways out:
 *
 *   a detour  a symbolic link to the same name. The kernel releases the lock to
 *             read it, and the READLINK reply waits for the replays.
 *   an alias  a second inode, which needs no move. It gets no events, so it is
 *             for calls that keep no reference, or follow no link.
 *
 * Aliases alone would avoid the wait, but a process that enters the directory
 * through one would get no events from a watch, and its getcwd() fails later.
 *
 * A call that creates a name looks it up under the locks that a move needs, and
 * cannot count on a second walk. It gets an alias until the kernel has moved
 * the directory. */

#include "fs/ops/lookup_directory.h"

#include <errno.h>
#include <sys/stat.h>
#include <unistd.h>

#include "fs/cache/cache.h"
#include "fs/core/attr.h"
#include "fs/core/target.h"
#include "fs/notify/replay.h"
#include "lib/base/payload.h"

/* When a LOOKUP fails, older kernels drop the name from their cache, even if
 * other users may access it. For a directory, that breaks getcwd() in the
 * processes inside it, so a replay puts the name back in the cache. */
void fs_lookup_deny(struct fs_call *c)
{
    struct fs *fs = c->fs;
    struct fs_node *n =
        c->target.kind == FS_TARGET_VALUE || c->target.alias != 0
            ? NULL
            : fs_node_find(fs, true, buf_bytes(&c->target.below));
    if (n != NULL) {
        fs_replay_relink(fs, fs_node_hold(n));
        fs_node_drop(fs, n); /* frees the inode if it is otherwise unused */
    }
    fs_reply_errno(c, EACCES);
}

/* --- detours: making a path walk wait at a symbolic link --- */

/* Returns the lookup state to save for the thread's next request after a
 * detour. */
static struct fs_last_lookup after_detour(const struct fs_call *c)
{
    return (struct fs_last_lookup){.thread = c->who.thread,
                                   .moved = c->op.lookup.moved,
                                   .at_ns = c->fs->now_ns};
}

/* Replies with a detour: a symbolic link to the same name. The link has no key,
 * and its target is kept in last_value. If the kernel was revalidating a cached
 * name, it discards the link and repeats the LOOKUP. So a detour counts only
 * once the link is read. */
static void reply_detour(struct fs_call *c)
{
    struct fs *fs = c->fs;
    const struct fs_last_lookup next = after_detour(c);
    const struct bytes name = {c->target.name.data, c->target.name.size - 1};
    struct fs_node *link = fs_node_ghost(fs, false);
    link->special = S_IFLNK;
    link->size = name.size;
    /* In a sticky directory, only a link's owner may follow it. */
    link->record = (struct fs_record){.given = FS_GIVEN_UID, .uid = c->who.uid};
    fs_node_set_last_value(fs, link, payload_copy_of(name));
    c->uncached = true;
    fs_reply_entry(c, link);
    *fs_last_lookup_of(fs, next.thread) = next;
}

static void read_detour(struct fs_call *c)
{
    struct fs *fs = c->fs;
    struct fs_last_lookup next = after_detour(c);
    next.detoured = true;
    /* If a worker was late, the pause has ended. The next replay would then
     * take the locks before the walk resumes. */
    fs_replay_yield(fs, FS_YIELD_NS);
    if (fs_replay_works(fs) &&
        fs->now_ns - c->op.lookup.moved_ns < FS_YIELD_NS) {
        fs_call_wait(c, &fs->replay->execs, read_detour);
        return;
    }
    fs_reply_bytes(c, payload_bytes(c->node->last_value));
    *fs_last_lookup_of(fs, next.thread) = next;
}

bool fs_lookup_reads_detour(fuse_req_t req, struct fs_node *link)
{
    struct fs *fs = fuse_req_userdata(req);
    if (link->mod_revision != 0 || link->last_value == NULL) {
        return false;
    }
    const uint64_t moved =
        fs_last_lookup_of(fs, fs_asker_of(req).thread)->moved;
    struct fs_call *c = fs_call_begin(fs, req, FS_CALL_READS);
    if (c != NULL) {
        fs_call_hold_node(c, link);
        c->op.lookup.moved = moved;
        c->op.lookup.moved_ns = fs->now_ns;
        read_detour(c);
    }
    return true;
}

/* --- choosing the reply to the LOOKUP --- */

static void retry_lookup(struct fs_call *c, struct fs_node *n)
{
    fs_request_retry_in(&c->request, FS_SIGHT_NS);
    fs_node_drop(c->fs, fs_node_hold(n)); /* frees the inode if it is unused */
}

static struct fs_node *alias_of(const struct fs_call *c, struct fs_node *n)
{
    const struct fs_target *t = &c->target;
    return fs_node_alias(c->fs, n, t->alias != 0 ? t->alias : t->parent->id);
}

/* Replies with the directory, a second inode for it (an alias) or a symbolic
 * link to the same name (a detour), or retries later. `does` has the
 * FS_DOES_... flags of the caller's system call. */
static void reply(struct fs_call *c, struct fs_node *n, int does)
{
    struct fs *fs = c->fs;
    const uint32_t thread = c->who.thread;
    uint64_t moved = c->op.lookup.moved;
    int64_t moved_ns = c->op.lookup.moved_ns;
    const bool detoured = c->op.lookup.detoured;
    if (moved != 0) {
        fs_replay_yield(fs, FS_YIELD_NS);
    }
    const bool contended = moved != 0 && fs_replay_holds_locks(fs);
    if (contended && moved == n->id && (does & FS_DOES_HOLD) != 0 &&
        !detoured && fs->options.consistency == FS_LINEARIZABLE) {
        reply_detour(c);
        return;
    }
    if (contended && fs->now_ns - moved_ns < FS_YIELD_NS) {
        retry_lookup(c, n);
        return;
    }
    if (moved == n->id) {
        moved = 0;
        /* If the dentry cannot be moved now, reply with a second inode for the
         * directory, except for a new watch: an error is better than a watch
         * that gets no events. */
        n = contended && (does & FS_DOES_WATCH) == 0 ? alias_of(c, n) : n;
    } else if (n->renamed_ns != 0) {
        moved = n->id;
        moved_ns = fs->now_ns;
        if (fs->replay == NULL || fs->replay->queued == 0) {
            n->renamed_ns = 0; /* no replay is left to restore the old name */
        }
    }
    fs_cache_note_lookup(c, n);
    fs_reply_entry(c, n);
    fs_last_lookup_of(fs, thread)->moved = moved;
    fs_last_lookup_of(fs, thread)->at_ns = moved_ns;
}

void fs_lookup_reply_directory(struct fs_call *c, struct fs_node *n)
{
    struct fs *fs = c->fs;
    const int64_t began_ns = c->op.lookup.began_ns;
    /* Retry if a replay has moved the directory back to its old name during
     * this path walk. The walk holds that dentry, and would resolve `..` to the
     * old parent. */
    const bool moves_back = fs_replay_moved_back(fs, n, began_ns);
    const bool awaits = c->op.lookup.awaits_replays && fs->replay != NULL &&
                        fs->replay->queued > 0;
    if ((moves_back || awaits) && fs->now_ns - began_ns < FS_YIELD_NS) {
        retry_lookup(c, n);
        return;
    }
    /* An inotify watch reveals the names in the directory. Adding one sends the
     * mount no request but this LOOKUP, so the permission is checked here. */
    const bool private = !fs->kernel_checks &&
                         !fs_may_indirectly(fs, n, &c->who, X_OK) &&
                         !fs_may_indirectly(fs, n, &c->who, R_OK);
    /* `due` means that the kernel may have the directory under another name,
     * and would have to move its dentry. The evidence is a path walk that has
     * already failed, or a queued replay that will move the directory. For a
     * directory that no program has looked up, any queued replay is enough,
     * because it may have given the directory a name. */
    const bool due = c->op.lookup.moved == n->id ||
                     (n->renamed_ns != 0 &&
                      (c->op.lookup.moved != 0 || !fs_replays(fs) ||
                       (n->seen ? fs_replay_will_move(c->target.parent, n)
                                : fs->replay->queued > 0)));
    const bool matters =
        private || due || c->target.alias != 0 || c->op.lookup.moved != 0;
    int does = matters && fs->system.doing != NULL && c->who.thread != 0
                   ? fs->system.doing(c->who.thread)
                   : 0;
    if (does == FS_OPENS_UNSEEN && c->op.lookup.sights++ < FS_SIGHTS_MAX) {
        /* /proc shows the thread's system call only once the thread sleeps. */
        retry_lookup(c, n);
        return;
    }
    does = does == FS_OPENS_UNSEEN ? 0 : does;
    if (private && (does & FS_DOES_WATCH) != 0) {
        fs_lookup_deny(c);
    } else if (c->target.alias != 0 ? (does & FS_DOES_WATCH) == 0
                                    : due && (does & FS_DOES_NAME) != 0) {
        /* Reply with a second inode for the directory (an alias). Otherwise the
         * kernel would have to move the dentry, either into a parent that is
         * itself an alias, or while the caller holds the locks that a move
         * needs. */
        fs_reply_entry(c, alias_of(c, n));
    } else {
        reply(c, n, does);
    }
}
