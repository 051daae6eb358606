#include "fs/ops/rename_race.h"

#include <errno.h>
#include <stdio.h>

#include "fs/core/attr.h"
#include "fs/core/quorum.h"
#include "fs/core/target.h"
#include "fs/notify/replay.h"
#include "fs/ops/lookup_directory.h"

/* FUSE requests that are less than this far apart are assumed to belong to one
 * system call. */
#define WALK_NS 1000000000LL

/* Whether the caller may have found the file under its old name. */
static bool may_have_old_name(const struct fs_call *c, const struct fs_node *n)
{
    const struct fs *fs = c->fs;
    const bool found_before = c->op.lookup.previous == n->id &&
                              c->op.lookup.previous_renamed_in != n->renamed_in;
    const bool replays = fs->replay != NULL && fs->replay->queued > 0;
    return n->renamed_ns != 0 &&
           (replays || fs->now_ns - n->renamed_ns < WALK_NS) &&
           (found_before || c->who.thread == 0 || fs_names_cache_s(fs) > 0);
}

bool fs_rename_takes_lookup(struct fs_call *c, struct fs_node *n)
{
    struct fs *fs = c->fs;
    const uint32_t thread = c->who.thread;
    if (!may_have_old_name(c, n) || !fs_is_writable(fs) ||
        fs->system.doing == NULL) {
        return false;
    }
    const bool hidden =
        thread == 0 || (fs->system.is_hidden != NULL &&
                        fs->system.is_hidden(c->who.uid, thread));
    const int does = hidden ? FS_DOES_NAME : fs->system.doing(thread);
    if (does == FS_OPENS_UNSEEN && c->op.lookup.sights++ < FS_SIGHTS_MAX) {
        /* /proc shows the thread's system call only once the thread sleeps. */
        fs_request_retry_in(&c->request, FS_SIGHT_NS);
        return true;
    }
    if (does != FS_OPENS_UNSEEN && does != FS_DOES_NAME) {
        return false;
    }
    struct fs_node *second = fs_node_ghost(fs, false);
    fs_node_joins(fs, second, n);
    fs_reply_entry(c, second);
    /* If the kernel sent this LOOKUP only to revalidate a cached name, it sends
     * another one next. Make sure that the next one is also answered with a
     * substitute inode instead of `n`. */
    fs_last_lookup_of(fs, thread)->node = n->id;
    fs_last_lookup_of(fs, thread)->renamed_in = 0;
    return true;
}

static struct fs_stale_rename *stale_rename_of(const struct fs_call *c)
{
    return &c->fs->stale_renames[c->who.thread % FS_STALE_RENAMES_MAX];
}

bool fs_rename_is_repeated(const struct fs_call *c)
{
    const struct fs_stale_rename *stale = stale_rename_of(c);
    return stale->at_ns != 0 && stale->thread == c->who.thread &&
           c->fs->now_ns - stale->at_ns < WALK_NS;
}

static uint64_t source_of(const struct fs_call *c)
{
    return hash_bytes(buf_bytes(&c->target.key), 0);
}

/* Called when the mount has received every change from before the rename. Fails
 * with ESTALE if one of them moved, removed or replaced the source, or either
 * name of an exchange. Their replays are still queued, because the rename holds
 * the directories' locks. */
static void caught_up(struct fs_call *c)
{
    if (!fs_replay_displaces(c->fs, &c->target) &&
        ((c->flags & RENAME_EXCHANGE) == 0 ||
         !fs_replay_displaces(c->fs, &c->other))) {
        fs_call_continue(c);
        return;
    }
    *stale_rename_of(c) = (struct fs_stale_rename){.thread = c->who.thread,
                                                   .source = source_of(c),
                                                   .at_ns = c->fs->now_ns};
    fs_reply_errno(c, ESTALE);
}

void fs_rename_check_cached(struct fs_call *c, fs_step *next)
{
    if (fs_names_cache_s(c->fs) == 0) {
        next(c);
    } else if (fs_rename_is_repeated(c) &&
               stale_rename_of(c)->source == source_of(c)) {
        stale_rename_of(c)->at_ns = 0;
        next(c);
    } else {
        fs_call_set_continuation(c, next);
        *fs_call_range(c) = fs_op_key(fs_target_key(&c->target)).range;
        fs_call_ask_or_fail(c, caught_up);
    }
}
