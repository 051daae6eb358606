/* Events for `%+` directories. A key component that is too long for a file name
 * is split into nested directories, which are marked with `%+`.
 *
 * These directories exist only in the mount, so no store event reports that one
 * has appeared or vanished. Watchers of the parent are instead notified of lost
 * events (fs_replay_lost()), so that they rescan it. */

#include "fs/notify/empty_dirs.h"
#include "fs/notify/replay.h"
#include "fs/notify/revision.h"

/* Whether the event creates or removes the file or directory whose name
 * includes byte `at` of the key. */
static bool changes_entry(const struct kv_event *e, size_t at)
{
    const struct bytes key = e->item.key;
    size_t slashes = 0;
    for (; at < key.size; at++) {
        slashes += key.data[at] == '/';
    }
    if (slashes > 0) {
        return slashes <= e->groups_changed;
    }
    return e->type == KV_EVENT_DELETE || kv_event_creates(e) ||
           e->moved_from.size > 0;
}

static bool has_moved(const struct fs_revision *t, struct bytes directory)
{
    return t->to.size > 0 && (bytes_starts_with(directory, t->to) ||
                              bytes_starts_with(directory, t->from));
}

static void take_one(const struct fs_revision *t, const struct kv_event *e,
                     struct bytes in, struct bytes continued)
{
    struct fs *fs = t->fs;
    struct fs_node *n = fs_node_find(fs, true, continued);
    if (n != NULL && n->state == FS_NODE_EMPTY && e->type == KV_EVENT_PUT) {
        fs_linger_back(fs, n);
    } else if (!t->raised && !has_moved(t, in) &&
               changes_entry(e, continued.size)) {
        fs_replay_lost(fs, fs_node_find(fs, true, in));
        fs_replay_dispatch(fs);
    }
}

void fs_revision_take_continued(const struct fs_revision *t,
                                const struct kv_event *e)
{
    const struct bytes prefix = buf_bytes(&t->fs->prefix);
    const struct bytes key = e->item.key;
    struct bytes in = {key.data,
                       bytes_starts_with(key, prefix) ? prefix.size : 0};
    struct fs_name name;
    while (in.size + FS_CONTINUED_MIN < key.size &&
           fs_path_name(prefix, in, key, &name)) {
        if (name.more) {
            take_one(t, e, in, (struct bytes){key.data, name.covered});
        }
        in.size = name.covered + (name.more ? 0 : 1);
    }
}
